//! The rules of a guard as tests of nftables.

use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};
use std::net::IpAddr;

use api::PortProtocol;
use policy::{Allow, Direction, MemberSets, Members, Peers, PortRange, merge_ranges};

use super::version::Version;
use crate::tables::rule::{
    CONNECTION_PROTOCOL, End, Field, Ip, PROTOCOL, Rule, SERVER_PORT, Statement, Tuple,
};
use crate::tables::{Set, Table};

/// Begins the names of the sets of selectors and of domains
const PEERS: &str = "peers";

/// Source of the fields of a connection
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum View {
    Conntrack,
    /// An invalid or untracked packet counts as the first one
    Headers,
}

impl View {
    /// Returns the address of the end that the rules of this direction protect
    pub(super) fn own(self, ip: Ip, direction: Direction) -> Field<IpAddr> {
        match (self, direction) {
            (Self::Conntrack, Direction::Egress) => ip.of_connection(Tuple::Original, End::Source),
            (Self::Conntrack, Direction::Ingress) => ip.of_connection(Tuple::Reply, End::Source),
            (Self::Headers, Direction::Egress) => ip.source(),
            (Self::Headers, Direction::Ingress) => ip.destination(),
        }
    }

    pub(super) fn peer(self, ip: Ip, direction: Direction) -> Field<IpAddr> {
        self.own(
            ip,
            match direction {
                Direction::Ingress => Direction::Egress,
                Direction::Egress => Direction::Ingress,
            },
        )
    }

    /// Returns the protocol, and the port of the server
    fn service(self, protocol: PortProtocol) -> (Field<u8>, Field<u16>) {
        match self {
            Self::Conntrack => (CONNECTION_PROTOCOL, SERVER_PORT),
            Self::Headers => (PROTOCOL, End::Destination.port(protocol)),
        }
    }
}

/// Returns a name for some rules and their use, which stays while the members of their selectors change
pub(super) fn shape(version: &Version, allows: &[Allow], usage: impl Hash) -> String {
    let mut digest = Digest(blake3::Hasher::new());
    (version.ip(), usage).hash(&mut digest);
    for Allow { peers, ports } in allows {
        (peers.as_ref().map(Vec::len), ports.as_ref().map(Vec::len)).hash(&mut digest);
        for peers in peers.iter().flatten() {
            match peers {
                Peers::Ranges(ranges) => (true, version.ranges(ranges)).hash(&mut digest),
                Peers::Set(members) => (false, &members.name).hash(&mut digest),
            }
        }
        for range in ports.iter().flatten() {
            (range.protocol as u8, range.first, range.last).hash(&mut digest);
        }
    }
    digest.name()
}

/// Adds the sets of the selectors in some rules to the table itself, so that a new member changes none of its parts
pub(super) fn add_members<'a>(
    table: &mut Table,
    version: &Version,
    sets: &MemberSets,
    allows: impl IntoIterator<Item = &'a Allow>,
) {
    let mut added = BTreeSet::new();
    for peers in allows.into_iter().flat_map(|allow| allow.peers.iter().flatten()) {
        if let Peers::Set(members) = peers
            && added.insert(&members.name)
        {
            table
                .sets
                .insert(set_name(version, members), version.set(&sets.of(members)));
        }
    }
}

/// Returns true for the name of a set from [`add_members`]
pub(crate) fn is_set_of_peers(name: &str) -> bool {
    name.starts_with(PEERS)
}

fn set_name(version: &Version, members: &Members) -> String {
    format!("{}-{}", version.name(PEERS), members.name)
}

/// Returns rules that end with these statements for the allowed packets, and adds all but [`add_members`] to the table
pub(super) fn allowing(
    table: &mut Table,
    allows: &[Allow],
    (version, direction, view): (&Version, Direction, View),
    then: &[Statement],
) -> Vec<Rule> {
    let mut rules = Vec::new();
    for allow in allows {
        let mut peer = |peers| {
            Some(is_among(
                table,
                version,
                view.peer(version.ip(), direction),
                peers,
            ))
        };
        let peers = allow
            .peers
            .as_ref()
            .map_or_else(|| vec![None], |all| all.iter().map(&mut peer).collect());
        let services = allow.ports.as_ref().map_or_else(
            || vec![vec![]],
            |ports| {
                let tests = PortProtocol::ALL.map(|protocol| has_port(table, view, protocol, ports));
                tests.into_iter().flatten().collect()
            },
        );
        for service in services {
            rules.extend(
                peers
                    .iter()
                    .map(|peer| [&service, peer.as_slice(), then].concat()),
            );
        }
    }
    rules
}

/// Matches those of the ports that have this protocol, if there are any
fn has_port(table: &mut Table, view: View, protocol: PortProtocol, ports: &[PortRange]) -> Option<Rule> {
    let ports = ports.iter().filter(|it| it.protocol == protocol);
    let mut ranges = Vec::from_iter(ports.map(|it| (u32::from(it.first), u32::from(it.last) + 1)));
    merge_ranges(&mut ranges);
    let ranges = Vec::from_iter(
        ranges
            .iter()
            .map(|(start, end)| (*start as u16, (end - 1) as u16)),
    );
    let (has_protocol, port) = view.service(protocol);
    let mut rule = vec![has_protocol.is(&(protocol as u8))];
    match ranges[..] {
        [] => return None,
        [(0, u16::MAX)] => {}
        [(first, last)] => rule.push(port.is_between(&first, &last)),
        // nft cannot read its own listing of such a set without a name.
        [_, _, ..] => {
            let name = format!("ports-{}", digest(&ranges));
            rule.push(port.is_in(&name));
            table.sets.insert(name, Set::port_ranges(&ranges));
        }
    }
    Some(rule)
}

/// Returns the test of an address for these peers, and adds its set to the table
fn is_among(table: &mut Table, version: &Version, address: Field<IpAddr>, peers: &Peers) -> Statement {
    let (name, set) = match peers {
        Peers::Ranges(ranges) => {
            let ranges = version.ranges(ranges);
            if let [(first, last)] = &ranges[..] {
                return address.is_between(first, last);
            }
            (
                format!("{}-{}", version.name("blocks"), digest(&ranges)),
                Set::address_ranges(version.ip(), ranges.into_iter()),
            )
        }
        Peers::Set(members) => return address.is_in(&set_name(version, members)),
    };
    let test = address.is_in(&name);
    table.sets.insert(name, set);
    test
}

/// Returns a name for the content of a chain or a set; users choose that content, so it must not collide
pub(super) fn digest(content: &impl Hash) -> String {
    let mut digest = Digest(blake3::Hasher::new());
    content.hash(&mut digest);
    digest.name()
}

struct Digest(blake3::Hasher);

impl Digest {
    fn name(&self) -> String {
        self.0.finalize().to_hex()[..20].to_owned()
    }
}

impl Hasher for Digest {
    fn write(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    fn finish(&self) -> u64 {
        let [a, b, c, d, e, f, g, h, ..] = *self.0.finalize().as_bytes();
        u64::from_le_bytes([a, b, c, d, e, f, g, h])
    }
}
