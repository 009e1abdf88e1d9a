//! Tables of nftables that exist because of the rules of others.

use std::net::{IpAddr, Ipv6Addr};

use model::{IfName, Mac};
use nftables::expr::{BinaryOperation, FibFlag, MetaKey};
use nftables::stmt::{self, Mangle, NAT, NATFamily, QuotaOrQuotaRef, SetOp};
use nftables::types::NfChainType::{self, Filter};
use nftables::types::NfHook::{Output, Postrouting, Prerouting};

use super::probe::STATION;
use crate::nft;
use crate::subprocess::SubprocessError;
use crate::tables::rule::{
    self, ACCEPT, Expression, IIFNAME, Ip, OIFNAME, Statement, ct, dport, fib_type, field, is, is_not, meta,
    number, prefix, text,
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
    let version = |ip: Ip| is(meta(MetaKey::Nfproto), text(ip.either("ipv4", "ipv6")));
    let to = |ip: Ip, address| {
        Some(NAT {
            addr: Some(address),
            family: Some(ip.either(NATFamily::IP, NATFamily::IP6)),
            port: None,
            flags: None,
        })
    };
    let arriving = Ip::ALL.map(|ip| {
        vec![
            is(IIFNAME, rule::device(device)),
            is_not(field("ether", "daddr"), text(mac)),
            version(ip),
            Statement::DNAT(to(ip, ip.daddr())),
        ]
    });
    let leaving = Ip::ALL.map(|ip| {
        let dnat = BinaryOperation::AND(ct("status"), text("dnat"));
        vec![
            is(OIFNAME, rule::device(device)),
            // In this hook, only routed packets have an input device.
            is(meta(MetaKey::Iif), number(0_u32)),
            is(Expression::BinaryOperation(dnat.into()), number(0_u32)),
            is_not(fib_type(FibFlag::Saddr), text("local")),
            version(ip),
            Statement::SNAT(to(ip, ip.saddr())),
        ]
    });
    Table::default()
        .with_chain(NfChainType::NAT, Prerouting, FIRST_NAT, arriving)
        .with_chain(NfChainType::NAT, Postrouting, FIRST_NAT, leaving)
}

/// Returns rules that keep this host's VXLAN packets out of the connection table: each flow has another source port
///
/// Packets to the addresses in `own` are spared the lookup of a route.
pub(super) fn no_track(port: u16, own: &[IpAddr]) -> Table {
    let to = |address: &IpAddr| is(Ip::of(*address).daddr(), text(address));
    let local = own
        .iter()
        .map(to)
        .chain([is(fib_type(FibFlag::Daddr), text("local"))]);
    let arriving = local.map(|local| vec![dport("udp", port), local, Statement::Notrack, ACCEPT]);
    Table::default()
        .with_chain(Filter, Prerouting, RAW, arriving.collect::<Vec<_>>())
        .with_chain(
            Filter,
            Output,
            RAW,
            [vec![dport("udp", port), Statement::Notrack]],
        )
}

/// Returns rules that record some sources of IPv6 traffic, but not the announcements that every interface sends
///
/// The kernel reports the end of a quota like a change of rules, so nothing has to poll the set.
pub(super) fn ipv6_use(device: &IfName) -> Table {
    let record = [
        is(IIFNAME, rule::device(device)),
        is_not(field("ether", "saddr"), text(STATION)),
        Statement::Set(stmt::Set {
            op: SetOp::Update,
            elem: Ip::V6.saddr(),
            set: "@sources".into(),
        }),
        Statement::Quota(QuotaOrQuotaRef::QuotaRef("first".into())),
    ];
    let unicast = [is_not(Ip::V6.daddr(), prefix("ff00::", 8))];
    let solicitation = [
        is_not(Ip::V6.saddr(), text("::")),
        is(field("icmpv6", "type"), text("nd-neighbor-solicit")),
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
pub(super) async fn ipv6_sources(device: &IfName) -> Result<Vec<Ipv6Addr>, SubprocessError> {
    let table = Purpose::Ipv6.table(device);
    let listing = nft::run(&["list", "set", "ip6", &table, "sources"], "").await?;
    Ok(listing
        .split_whitespace()
        .filter_map(|word| word.trim_end_matches(',').parse().ok())
        .collect())
}

/// Returns rules with which the kernel reports the way of probes
pub(super) fn trace() -> Table {
    let trace = Statement::Mangle(Mangle {
        key: meta(MetaKey::Nftrace),
        value: number(1_u32),
    });
    let rule = vec![is(field("ether", "saddr"), text(STATION)), trace];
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
            let sources = ipv6_sources(&device).await.unwrap();
            assert!(sources.contains(&"fd00::1".parse().unwrap()), "{sources:?}");
        });
    }
}
