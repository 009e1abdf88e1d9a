//! The other interfaces of isolated containers: their rules, or the report that they have none.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use anyhow::Context as _;

use link::NetnsId;
use model::{IfName, Ipv6Prefix};
use netfilter::network_policy::outside;
use netlink::netfilter::OldConnections;
use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;
use policy::{Direction, OpenWay, Opening, Outside, Rulebook};

use super::interfaces::Interface;
use crate::namespaces::namespace::Namespace;

/// Number of containers that one inspection visits; the next one goes on with the others
const AT_ONCE: usize = 8;

/// Maximum number of open ways in a report: two for each port that a bridge can have
const WAYS: usize = 2048;

#[derive(Debug, Default)]
pub(super) struct Insides {
    containers: BTreeMap<NetnsId, Inside>,
    last_inspected: Option<NetnsId>,
    /// Rules of an earlier run have been removed
    is_started: bool,
}

/// The wanted state of a container
#[derive(Debug, Clone, PartialEq, Eq)]
struct Wanted {
    namespace: Namespace,
    /// Its interfaces and addresses on this network
    own: Vec<IfName>,
    addresses: Vec<Ipv4Addr>,
    rules: Option<Outside>,
    audits: bool,
    /// It is isolated for ingress and for egress, and the rules do not cover that
    uncovered: [bool; 2],
}

#[derive(Debug)]
struct Inside {
    wanted: Wanted,
    found: Found,
    /// Cause for which its rules are not in force
    failure: Option<String>,
}

/// Result of a visit
#[derive(Debug, Default)]
struct Found {
    fingerprint: Option<u64>,
    /// Its other interfaces, each with an address
    interfaces: Vec<String>,
    /// Their IPv4 addresses
    addresses: BTreeSet<Ipv4Addr>,
    denied: BTreeSet<Opening>,
}

impl Insides {
    /// Returns true if a container may have rules, of this run or of an earlier one
    pub(super) fn has_work(&self) -> bool {
        !self.is_started || !self.containers.is_empty()
    }

    /// Writes the rules that have changed
    pub(super) async fn update(&mut self, interfaces: &[Interface], rulebook: Option<&Rulebook>) {
        let is_first = !std::mem::replace(&mut self.is_started, true);
        let mut wanted: BTreeMap<NetnsId, Wanted> = BTreeMap::new();
        for interface in interfaces.iter().filter(|it| !it.is_pod()) {
            let Some(namespace) = &interface.namespace else {
                continue;
            };
            let new = || Wanted::new(namespace, &interface.device, rulebook);
            let container = wanted.entry(namespace.id).or_insert_with(new);
            container.own.push(interface.inner.clone());
            container.addresses.extend(&interface.claim.addresses);
        }
        let mut before = std::mem::take(&mut self.containers);
        for (id, wanted) in wanted {
            let is_concerned = wanted.rules.is_some() || wanted.uncovered.contains(&true);
            if !is_concerned {
                if is_first {
                    remove_rules(&wanted.namespace).await;
                }
                continue;
            }
            let inside = match before.remove(&id).filter(|known| known.wanted == wanted) {
                Some(known) => known,
                None => Inside::write(wanted).await,
            };
            self.containers.insert(id, inside);
        }
        for gone in before.values().filter(|gone| gone.wanted.rules.is_some()) {
            remove_rules(&gone.wanted.namespace).await;
        }
    }

    /// Visits some containers, and repairs their rules; returns true if the report changes, and the new denials
    pub(super) async fn inspect(&mut self) -> (bool, Vec<Opening>) {
        let ids = self.containers.keys().copied();
        let (later, earlier): (Vec<_>, Vec<_>) = ids.partition(|id| Some(*id) > self.last_inspected);
        let (mut has_changed, mut denials) = (false, Vec::new());
        for id in later.into_iter().chain(earlier).take(AT_ONCE) {
            self.last_inspected = Some(id);
            let Some(inside) = self.containers.get_mut(&id) else {
                continue;
            };
            let wanted = inside.wanted.clone();
            let found = inside.wanted.namespace.visit(move || wanted.look()).await;
            let next = match found {
                Ok(found) if inside.failure.is_none() && found.fingerprint == inside.found.fingerprint => {
                    Inside {
                        wanted: inside.wanted.clone(),
                        found,
                        failure: None,
                    }
                }
                Ok(_) | Err(_) => Inside::write(inside.wanted.clone()).await,
            };
            has_changed |= next.found.interfaces != inside.found.interfaces || next.failure != inside.failure;
            denials.extend(next.found.denied.difference(&inside.found.denied));
            *inside = next;
        }
        (has_changed, denials)
    }

    /// Returns the interfaces by which containers escape their policies
    pub(super) fn open_ways(&self) -> Vec<OpenWay> {
        let open = self
            .containers
            .values()
            .filter(|it| it.wanted.uncovered.contains(&true));
        let ways = open.flat_map(|Inside { wanted, found, .. }| {
            let ends = wanted
                .addresses
                .first()
                .into_iter()
                .cycle()
                .zip(&found.interfaces);
            ends.map(|(address, interface)| OpenWay::new(*address, interface.clone(), wanted.uncovered))
        });
        ways.take(WAYS).collect()
    }

    /// Returns the address on this network for each address that an isolated container has on another interface
    pub(super) fn aliases(&self) -> BTreeMap<Ipv4Addr, Ipv4Addr> {
        let pairs = self.containers.values().flat_map(|Inside { wanted, found, .. }| {
            found
                .addresses
                .iter()
                .copied()
                .zip(wanted.addresses.first().copied().into_iter().cycle())
        });
        pairs.collect()
    }

    /// Returns the causes for which containers lack their rules, by their addresses
    pub(super) fn failures(&self) -> BTreeMap<Ipv4Addr, String> {
        let failed = self.containers.values().filter(|it| it.wanted.rules.is_some());
        failed
            .filter_map(|it| Some((*it.wanted.addresses.first()?, it.failure.clone()?)))
            .collect()
    }
}

impl Inside {
    async fn write(wanted: Wanted) -> Self {
        let inside = wanted.clone();
        let written = wanted.namespace.visit(move || inside.write()).await;
        Self {
            wanted,
            failure: written.as_ref().err().cloned(),
            found: written.unwrap_or_default(),
        }
    }
}

impl Wanted {
    fn new(namespace: &Namespace, device: &str, rulebook: Option<&Rulebook>) -> Self {
        let rules = rulebook.and_then(|rulebook| rulebook.outside.get(device));
        let is_uncovered = |direction| rulebook.is_some_and(|it| it.leaves_outside_open(device, direction));
        Self {
            namespace: namespace.clone(),
            own: Vec::new(),
            addresses: Vec::new(),
            rules: rules.cloned(),
            audits: rulebook.is_some_and(|rulebook| rulebook.plan.audits),
            uncovered: [Direction::Ingress, Direction::Egress].map(is_uncovered),
        }
    }

    /// Writes the rules in the calling thread's namespace, and tells conntrack there who the servers are
    fn write(&self) -> anyhow::Result<Found> {
        let Some(rules) = &self.rules else {
            outside::remove()?;
            return self.look();
        };
        outside::set(rules, &self.own, self.audits)?;
        let mut sockets = netlink::tcp_sockets().context("cannot list its sockets")?;
        sockets.retain(|it| !it.local.ip().is_loopback() && self.is_outside(it.local.ip()));
        if !sockets.is_empty() {
            let table = OldConnections::open()?;
            for (client, server) in sockets.iter().map(netlink::TcpSocket::ends) {
                if !table.correct(client, server)? {
                    table.add(client, server, 0)?;
                }
            }
        }
        self.look()
    }

    /// Reads the state in the calling thread's namespace
    fn look(&self) -> anyhow::Result<Found> {
        let mut interfaces = BTreeMap::new();
        let mut local = BTreeSet::new();
        let mut local_ipv6 = BTreeSet::new();
        for found in getifaddrs()? {
            let is_other = !found.flags.contains(InterfaceFlags::IFF_LOOPBACK)
                && !self.own.iter().any(|own| own.as_str() == found.interface_name);
            let Some(address) = found.address.filter(|_address| is_other) else {
                continue;
            };
            local.extend(address.as_sockaddr_in().map(|it| it.ip()));
            let ipv6 = address.as_sockaddr_in6().map(|it| it.ip());
            local_ipv6.extend(ipv6);
            let ipv6 = ipv6
                .filter(|it| !it.is_unicast_link_local())
                .map(|it| it.to_string());
            if let Some(text) = address.as_sockaddr_in().map(|it| it.ip().to_string()).or(ipv6) {
                interfaces.entry(found.interface_name).or_insert(text);
            }
        }
        let interfaces = interfaces
            .iter()
            .map(|(name, address)| format!("{name} ({address})"));
        let mut found = Found {
            interfaces: interfaces.collect(),
            addresses: local,
            ..Found::default()
        };
        if let Some(rules) = &self.rules {
            found.fingerprint = outside::fingerprint()?;
            found.denied = outside::denials(rules)?
                .into_iter()
                .map(|it| self.on_network(it, &found.addresses, &local_ipv6))
                .collect();
        }
        Ok(found)
    }

    /// Replaces the container's address on another interface with that by which policies know it
    fn on_network(
        &self,
        mut opening: Opening,
        ipv4: &BTreeSet<Ipv4Addr>,
        ipv6: &BTreeSet<Ipv6Addr>,
    ) -> Opening {
        match (&mut opening, self.addresses.first(), self.prefix()) {
            (Opening::Ipv4(attempt), Some(own), _) if ipv4.contains(&attempt.to) => attempt.to = *own,
            (Opening::Ipv4(attempt), Some(own), _) => attempt.from = *own,
            (Opening::Ipv6(attempt), Some(own), Some(prefix)) if ipv6.contains(&attempt.to) => {
                attempt.to = prefix.address(*own)
            }
            (Opening::Ipv6(attempt), Some(own), Some(prefix)) => attempt.from = prefix.address(*own),
            (_, _, _) => {}
        }
        opening
    }

    fn prefix(&self) -> Option<Ipv6Prefix> {
        let (twins, _rules) = self.rules.as_ref()?.ipv6.as_ref()?;
        Some(twins.prefix())
    }

    /// Returns true if the rules judge the connections of an address of the container
    fn is_outside(&self, address: IpAddr) -> bool {
        match address {
            IpAddr::V4(address) => !self.addresses.contains(&address),
            IpAddr::V6(address) => self.prefix().is_some_and(|prefix| !prefix.contains(address)),
        }
    }
}

/// Removes the rules of a container that may have ended
pub(crate) async fn remove_rules(namespace: &Namespace) {
    if let Err(cause) = namespace.visit(|| Ok(outside::remove()?)).await {
        log::debug!("cannot remove the rules of policies from a container: {cause}");
    }
}
