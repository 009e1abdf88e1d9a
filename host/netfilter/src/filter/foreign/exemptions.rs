//! Tables of nftables that exist because of the rules of others.

use std::io;
use std::net::{IpAddr, Ipv6Addr};

use api::PortProtocol::Udp;
use model::{IfName, Mac};
use policy::discovery::NEIGHBOR_SOLICITATION;

use super::probe::STATION;
use crate::tables::ChainKind::{Filter, Nat};
use crate::tables::Hook::{Output, Postrouting, Prerouting};
use crate::tables::rule::{
    self, ACCEPT, DESTINATION_MAC, End, ICMPV6_TYPE, INPUT_DEVICE, Ip, OUTPUT_DEVICE, SOURCE_MAC, Statement,
    to_port,
};
use crate::tables::{Purpose, Set, Table};

/// Priority before all usual ones
const FIRST: i32 = -1000;
/// Priority before connection tracking
const RAW: i32 = -300;
/// Earliest priority that the kernel permits for NAT
const FIRST_NAT: i32 = -199;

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
        vec![
            OUTPUT_DEVICE.is(device),
            // In this hook, only routed packets have an input device.
            rule::has_no_input_device(),
            rule::is_not_translated(),
            End::Source.is_not_local(),
            Statement::KeepAddress(End::Source, ip),
        ]
    });
    Table::default()
        .with_chain(Nat, Prerouting, FIRST_NAT, arriving)
        .with_chain(Nat, Postrouting, FIRST_NAT, leaving)
}

/// Returns rules that keep this host's VXLAN packets out of the connection table: each flow has another source port
///
/// Packets to the addresses in `own` are spared the lookup of a route.
pub(super) fn no_track(port: u16, own: &[IpAddr]) -> Table {
    let to = |address: &IpAddr| Ip::of(*address).destination().is(address);
    let local = own.iter().map(to).chain([End::Destination.is_local()]);
    let arriving = local.map(|local| vec![to_port(Udp, port), local, Statement::Notrack, ACCEPT]);
    Table::default()
        .with_chain(Filter, Prerouting, RAW, arriving.collect::<Vec<_>>())
        .with_chain(
            Filter,
            Output,
            RAW,
            [vec![to_port(Udp, port), Statement::Notrack]],
        )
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
                    no_track(6784, &["192.0.2.1".parse().unwrap()]),
                    "192.0.2.1 notrack accept\n\t\tudp dport 6784 fib daddr type local notrack",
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
