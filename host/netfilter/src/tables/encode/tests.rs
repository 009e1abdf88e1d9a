//! `nft` reads back each kind of statement and of set.

use std::collections::BTreeSet;
use std::net::IpAddr;

use api::PortProtocol::{Sctp, Udp};
use model::{IfName, Mac, Vni};
use netlink::netfilter::NftOwner;
use testkit::{on_a_host, sh};

use crate::tables::place::{Family, Place};
use crate::tables::rule::*;
use crate::tables::{Chain, ChainKind, Hook, Set, Table, TableError};

fn address(text: &str) -> IpAddr {
    text.parse().unwrap()
}

fn write(family: Family, table: &Table) -> Result<(), TableError> {
    let place = Place::unlocked(family, "test");
    let mut batch = place.batch();
    let mut encoder = place.encoder(&mut batch);
    encoder.renew_table(netlink::netfilter::nftables::TableFlags::empty());
    encoder.fill(table)?;
    Ok(NftOwner::open()?.run(&batch)?)
}

fn listing() -> String {
    Vec::from_iter(sh("nft list ruleset").split_whitespace()).join(" ")
}

fn sets() -> Table {
    let addresses = BTreeSet::from(["192.0.2.1", "fd00::1"].map(address));
    let networks = ["10.0.0.0/24", "10.0.1.0/24", "128.0.0.0/1", "::/1", "fd00::/64"];
    let networks = BTreeSet::from(networks.map(|text| text.parse().unwrap()));
    let jumps = || addresses.iter().map(|address| (*address, "other".to_owned()));
    let mut table = Table::default()
        .with_set("ports", Set::port_ranges(&[(0, 0), (81, 255), (400, u16::MAX)]))
        .with_set("devices", Set::device_pairs(&["web".parse().unwrap()]));
    table
        .chains
        .insert("other".to_owned(), Chain::regular(Vec::new()));
    for ip in Ip::ALL {
        table = table
            .with_set(&ip.set_name("addresses"), Set::addresses(ip, &addresses))
            .with_set(&ip.set_name("networks"), Set::networks(ip, &networks))
            .with_set(&ip.set_name("pairs"), Set::address_pairs(ip, &addresses))
            .with_set(&ip.set_name("jumps"), Set::jumps(ip, jumps()));
    }
    table
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn nft_lists_each_kind_of_set() {
    on_a_host(|_links| async {
        write(Family::Inet, &sets()).unwrap();
        let listing = listing();
        for expected in [
            "set ports { type inet_service flags interval elements = { 0, 81-255, 400-65535 } }",
            r#"set devices { type ifname . ifname elements = { "web" . "web" } }"#,
            "set addresses4 { type ipv4_addr elements = { 192.0.2.1 } }",
            "set addresses6 { type ipv6_addr elements = { fd00::1 } }",
            "type ipv4_addr flags interval elements = { 10.0.0.0/24, 10.0.1.0/24, 128.0.0.0/1 }",
            "type ipv6_addr flags interval elements = { ::/1, fd00::/64 }",
            "type ipv4_addr . ipv4_addr elements = { 192.0.2.1 . 192.0.2.1 }",
            "type ipv6_addr . ipv6_addr elements = { fd00::1 . fd00::1 }",
            "map jumps6 { type ipv6_addr : verdict elements = { fd00::1 : jump other } }",
        ] {
            assert!(listing.contains(expected), "{expected}\n{listing}");
        }
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn nft_lists_each_kind_of_statement() {
    on_a_host(|_links| async {
        let device: IfName = "weave".parse().unwrap();
        let mac = Mac::new([2, 0, 0, 0, 0, 1]);
        let client = Ip::V6.of_connection(Tuple::Original, End::Source);
        let asked_for = Ip::V4.of_connection(Tuple::Original, End::Destination);
        let limit = Statement::Limit {
            per_second: 200,
            burst: 500,
        };
        let for_ip = [
            (INPUT_DEVICE.is(&device), r#"iifname "weave""#),
            (OUTPUT_DEVICE.starts_with("veth"), r#"oifname "veth*""#),
            (INPUT_DEVICE.does_not_start_with("veth"), r#"iifname != "veth*""#),
            (
                INPUT_DEVICE.with_other_is_not_in(OUTPUT_DEVICE, "devices"),
                "iifname . oifname != @devices",
            ),
            (SOURCE_MAC.is_not(&mac), "ether saddr != 02:00:00:00:00:01"),
            (Ip::V4.source().is(&address("192.0.2.1")), "ip saddr 192.0.2.1"),
            (
                Ip::V4.destination().is_inside("224.0.0.0/4".parse().unwrap()),
                "ip daddr 224.0.0.0/4",
            ),
            (Ip::V6.source().is_in("networks6"), "ip6 saddr @networks6"),
            (
                Ip::V6.destination().is_outside("fd00::/63".parse().unwrap()),
                "ip6 daddr != fd00::/63",
            ),
            (
                Ip::V6.destination().selects_chain("jumps6"),
                "ip6 daddr vmap @jumps6",
            ),
            (
                Ip::V4.source().with_other_is_in(Ip::V4.destination(), "pairs4"),
                "ip saddr . ip daddr @pairs4",
            ),
            (
                Ip::V6.source().with_other_is_in(Ip::V6.destination(), "pairs6"),
                "ip6 saddr . ip6 daddr @pairs6",
            ),
            (to_port(Udp, 6784), "udp dport 6784"),
            (End::Destination.port(Sctp).is_in("ports"), "sctp dport @ports"),
            (ICMPV6_TYPE.is(&135), "icmpv6 type nd-neighbor-solicit"),
            (
                has_state(&[State::Invalid, State::Untracked]),
                "ct state invalid,untracked",
            ),
            (
                has_state(&[State::Established, State::Related]),
                "ct state established,related",
            ),
            (is_translated(), "ct status dnat"),
            (is_reply(), "ct direction reply"),
            (client.is(&address("fd00::1")), "ct original ip6 saddr fd00::1"),
            (
                asked_for.is_not_in("addresses4"),
                "ct original ip daddr != @addresses4",
            ),
            (End::Destination.is_local(), "fib daddr type local"),
            (limit, "limit rate 200/second burst 500 packets"),
            (
                Statement::Log {
                    group: 6783,
                    prefix: Some("why"),
                },
                "log prefix \"why\" group 6783",
            ),
            (Statement::Trace, "meta nftrace set 1"),
            (goto("other"), "goto other"),
        ];
        let for_bridges = [
            (
                Ip::V4.destination().is(&address("192.0.2.1")),
                "ip daddr 192.0.2.1",
            ),
            (Ip::V6.source().is(&address("fd00::1")), "ip6 saddr fd00::1"),
            (ARP_SENDER_MAC.is(&mac), "arp saddr ether 02:00:00:00:00:01"),
            (
                ARP_SENDER_ADDRESS.is(&address("192.0.2.1")),
                "arp saddr ip 192.0.2.1",
            ),
            (ETHER_TYPE.is_not(&0x0800), "ether type != ip"),
            (DESTINATION_MAC.is(&mac), "ether daddr 02:00:00:00:00:01"),
        ];
        for (family, cases) in [(Family::Inet, &for_ip[..]), (Family::Bridge, &for_bridges)] {
            let rules = Vec::from_iter(cases.iter().map(|(statement, _text)| vec![statement.clone()]));
            write(
                family,
                &sets().with_chain(ChainKind::Filter, Hook::Forward, 0, rules),
            )
            .unwrap();
            let texts = Vec::from_iter(cases.iter().map(|(_statement, text)| *text));
            let expected = format!("policy accept; {} }}", texts.join(" "));
            assert!(listing().contains(&expected), "{expected}\n{}", listing());
        }
    });
}

#[test]
fn refuses_a_constant_of_another_size() {
    let rule = [Ip::V4.source().is(&address("fd00::1"))];
    let refused = super::rule::expressions(&rule, Family::Inet);
    assert!(matches!(refused, Err(TableError::Invalid(_))), "{refused:?}");
    super::rule::expressions(&[VNI.is(&Vni::truncated(1))], Family::Inet).unwrap();
}
