//! Tables of nftables that exist because of the rules of others.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv6Addr};

use api::PortProtocol::Udp;
use model::{IfName, Mac};
use policy::discovery::NEIGHBOR_SOLICITATION;

use super::probe::STATION;
use crate::tables::ChainKind::{Filter, Nat};
use crate::tables::Hook::{Output, Postrouting, Prerouting};
use crate::tables::rule::{
    self, ACCEPT, DESTINATION_MAC, End, Field, ICMPV6_TYPE, INPUT_DEVICE, Ip, SOURCE_MAC, Statement,
    VXLAN_FLAGS, to_port,
};
use crate::tables::{Purpose, Set, Table};

/// Priority before all usual ones
const FIRST: i32 = -1000;
/// Priority before connection tracking
const RAW: i32 = -300;
/// Earliest priority that the kernel permits for NAT
const FIRST_NAT: i32 = -199;

/// The flags of a VXLAN header (RFC 7348)
const HAS_VNI: u32 = 0x0800_0000;

/// Returns rules that keep NAT of others from frames between ports of the bridge, whose own address is `mac`
///
/// The first translation of a connection is final, and these translate each address to itself. Packets that a container
/// sends to its gateway are translated as before, and so are their replies, which `notrack` would break.
pub(super) fn no_nat(device: &IfName, mac: Mac) -> Table {
    let arriving = Ip::ALL.map(|ip| {
        vec![
            INPUT_DEVICE.is(device),
            DESTINATION_MAC.is_not(&mac),
            Statement::KeepAddress(End::Destination, ip),
        ]
    });
    let leaving = Ip::ALL.map(|ip| {
        [
            rule::is_bridged_by(device),
            vec![Statement::KeepAddress(End::Source, ip)],
        ]
        .concat()
    });
    Table::default()
        .with_chain(Nat, Prerouting, FIRST_NAT, arriving)
        .with_chain(Nat, Postrouting, FIRST_NAT, leaving)
}

/// Returns rules that keep this host's VXLAN packets out of the connection table: each flow has another source port
///
/// Packets to the addresses in `own` are spared the lookup of a route.
pub(super) fn no_track(port: u16, own: &[IpAddr], neighbors: &BTreeSet<IpAddr>) -> Table {
    let mut table = Table::default();
    let mut arriving = Vec::new();
    let mut leaving = Vec::new();
    for ip in Ip::ALL {
        let set = ip.set_name("neighbors");
        // Masquerading may give a client this port, and its server may run on a neighbor. Its replies need conntrack.
        let is_vxlan = |neighbor: Field<IpAddr>| {
            vec![to_port(Udp, port), VXLAN_FLAGS.is(&HAS_VNI), neighbor.is_in(&set)]
        };
        let own = own.iter().filter(|address| Ip::of(**address) == ip);
        for is_local in own
            .map(|address| ip.destination().is(address))
            .chain([End::Destination.is_local()])
        {
            arriving.push([is_vxlan(ip.source()), vec![is_local, Statement::Notrack, ACCEPT]].concat());
        }
        leaving.push([is_vxlan(ip.destination()), vec![Statement::Notrack, ACCEPT]].concat());
        table = table.with_set(&set, Set::addresses(ip, neighbors));
    }
    table
        .with_chain(Filter, Prerouting, RAW, arriving)
        .with_chain(Filter, Output, RAW, leaving)
}

/// Returns rules that record some sources of IPv6 traffic, but not the announcements that every interface sends
///
/// The kernel reports the end of a quota like a change of rules, so nothing has to poll the set.
pub(super) fn ipv6_use(device: &IfName) -> Table {
    let record = [
        INPUT_DEVICE.is(device),
        SOURCE_MAC.is_not(&STATION),
        Ip::V6.source().record_in("sources"),
        Statement::Quota("first"),
    ];
    let unicast = [Ip::V6.destination().is_outside(Ip::V6.multicast())];
    let solicitation = [
        Ip::V6.source().is_not(&Ipv6Addr::UNSPECIFIED.into()),
        ICMPV6_TYPE.is(&NEIGHBOR_SOLICITATION),
    ];
    let rules = [&unicast[..], &solicitation].map(|traffic| [traffic, &record].concat());
    let table = Table {
        quotas: [("first", 1)].into(),
        ..Table::default()
    };
    table
        .with_set("sources", Set::recent(Ip::V6, 8, 600))
        .with_chain(Filter, Prerouting, FIRST, rules)
}

/// Returns the addresses that the rules of [`ipv6_use`] recorded
pub(super) fn ipv6_sources(device: &IfName) -> io::Result<Vec<Ipv6Addr>> {
    let keys = Purpose::Ipv6.keys(device, "sources")?;
    let addresses = keys.into_iter().filter_map(|key| <[u8; 16]>::try_from(key).ok());
    Ok(addresses.map(Ipv6Addr::from).collect())
}

/// Returns rules with which the kernel reports the way of probes
pub(super) fn trace() -> Table {
    let rule = vec![SOURCE_MAC.is(&STATION), Statement::Trace];
    Table::default().with_chain(Filter, Prerouting, FIRST, [rule])
}

#[cfg(test)]
mod tests {
    use service::repairs::Repairs;
    use testkit::{on_a_host, sh};

    use super::*;
    use crate::tables::Tables;

    #[test]
    #[cfg_attr(not(has_root), ignore = "needs root")]
    fn kernel_accepts_the_tables_and_records_sources() {
        on_a_host(|_links| async {
            let device: IfName = "lo".parse().unwrap();
            let tables = Tables::new(device.clone(), Repairs::default());
            for (purpose, table, rule) in [
                (
                    Purpose::NoNat,
                    no_nat(&device, STATION),
                    "fib saddr type != local snat ip6 to ip6 saddr",
                ),
                (
                    Purpose::NoTrack,
                    no_track(6784, &["192.0.2.1".parse().unwrap()], &BTreeSet::new()),
                    "ip saddr @neighbors4 ip daddr 192.0.2.1 notrack accept",
                ),
                (
                    Purpose::Ipv6,
                    ipv6_use(&"v1".parse().unwrap()),
                    "quota name \"first\"",
                ),
                (
                    Purpose::Trace,
                    trace(),
                    "ether saddr 02:70:72:6f:62:65 meta nftrace set 1",
                ),
            ] {
                tables.set_table(purpose, Some(table)).await.unwrap();
                let listing = sh("nft list ruleset");
                assert!(listing.contains(rule), "{listing}");
            }
            sh("ip link add v0 up type veth peer v1; ip link set v1 up; ip address add fd00::1/64 dev v0 nodad
                for _ in $(seq 50); do
                    nft list set ip6 lo-ipv6 sources | grep -q fd00 && break; ping -c1 -W0.1 fd00::2 || true
                done");
            let sources = ipv6_sources(&device).unwrap();
            assert!(sources.contains(&"fd00::1".parse().unwrap()), "{sources:?}");
        });
    }
}
