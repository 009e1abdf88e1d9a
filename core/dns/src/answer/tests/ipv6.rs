//! Replies with derived IPv6 addresses.

use std::net::Ipv6Addr;

use super::*;

const C1: Ipv4Addr = Ipv4Addr::new(10, 32, 0, 1);

fn change(zone: &mut Zone, addresses: impl IntoIterator<Item = Ipv4Addr>, hosts: i32) {
    let changes = addresses.into_iter().map(|address| (address, hosts));
    zone.change_ipv6("fd00:77::/96".parse().unwrap(), changes);
}

fn ask(zone: &Zone, name: &str, kind: RecordType) -> Message {
    Message::from_vec(&answered(zone, &query(name, kind), Transport::Udp)).unwrap()
}

/// Returns the first record, or else the response code
fn outcome(zone: &Zone, name: &str, kind: RecordType) -> String {
    let reply = ask(zone, name, kind);
    match reply.answers.first() {
        Some(record) => record.data.to_string(),
        None => format!("{:?}", reply.metadata.response_code),
    }
}

fn reverse_name(address: &str) -> String {
    Name::from(address.parse::<Ipv6Addr>().unwrap()).to_string()
}

#[test]
fn a_name_has_the_derived_address_while_any_host_lists_it() {
    let mut zone = zone(0);
    for (hosts, expected) in [
        (1, "fd00:77::a20:1"),
        (1, "fd00:77::a20:1"),
        (-1, "fd00:77::a20:1"),
        (-1, "NoError"),
    ] {
        change(&mut zone, [C1], hosts);
        assert_eq!(outcome(&zone, "C1.weave.local.", RecordType::AAAA), expected);
        assert_eq!(outcome(&zone, "c1.", RecordType::AAAA), expected);
        assert_eq!(outcome(&zone, "a.b.weave.local.", RecordType::AAAA), "NoError");
    }
}

#[test]
fn reverse_names_of_the_prefix_are_answered_and_others_forwarded() {
    let mut zone = zone(0);
    change(&mut zone, [C1], 1);
    let known = reverse_name("fd00:77::a20:1");
    for (name, expected) in [
        (known.clone(), "C1.weave.local."),
        (known.to_uppercase(), "C1.weave.local."),
        (known[2..].to_owned(), "NoError"),
        (format!("0.{known}"), "NXDomain"),
        (format!("x{known}"), "NXDomain"),
        (reverse_name("fd00:77::a20:2"), "NXDomain"),
    ] {
        assert_eq!(outcome(&zone, &name, RecordType::PTR), expected, "{name}");
    }
    for name in [&reverse_name("fd00:78::a20:1"), &known[18..]] {
        let bytes = query(name, RecordType::PTR).to_vec().unwrap();
        let answer = authority().answer(&bytes, Transport::Udp, None, &zone, &mut StdRng::seed_from_u64(1));
        assert_eq!(answer, Answer::Forward, "{name}");
    }
}

#[test]
fn a_datagram_of_512_bytes_has_room_for_17_addresses() {
    for (count, is_truncated) in [(17, false), (18, true)] {
        let mut zone = zone(50);
        change(&mut zone, (0..count).map(|n| Ipv4Addr::new(10, 33, 0, n)), 1);
        let reply = ask(&zone, "many.weave.local.", RecordType::AAAA);
        assert_eq!(
            (reply.answers.len(), reply.metadata.truncation),
            (17, is_truncated)
        );
    }
}
