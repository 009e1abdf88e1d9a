mod each_kind;
mod ipv6;
mod of_containers;

use hickory_proto::op::{Edns, Message, OpCode, Query};
use hickory_proto::rr::{Name, RData, Record};
use proptest::prelude::*;
use rand::SeedableRng as _;
use rand::rngs::StdRng;

use super::*;
use crate::Names;
use model::Domain;

#[test]
fn names_with_invalid_bytes_do_not_exist() {
    for label in [&b"c\xc11"[..], b"a.b", b"c1\0", b"c?1"] {
        let mut query = query("c1.weave.local.", RecordType::A);
        query.queries[0].name = Name::from_labels([label, b"weave", b"local"]).unwrap();
        let reply = reply(&query, Transport::Udp);
        assert_eq!(reply.metadata.response_code, ResponseCode::NXDomain, "{label:?}");
        assert_eq!(reply.queries, query.queries);
    }
}

#[test]
fn refusals_have_an_opt_record_if_the_query_has_one() {
    type Harm = fn(&mut Vec<u8>);
    let harms: [(Harm, _); 3] = [
        (|bytes| bytes[2] |= 4 << 3, ResponseCode::NotImp),
        // No question, as in a request for a cookie
        (
            |bytes| {
                bytes[5] = 0;
                bytes.drain(12..32);
            },
            ResponseCode::FormErr,
        ),
        // A record is missing at the end.
        (|bytes| bytes[11] += 1, ResponseCode::FormErr),
    ];
    for (harm, code) in harms {
        for payload in [None, Some(4096)] {
            let mut query = query("c1.weave.local.", RecordType::A);
            query.edns = payload.map(edns);
            let (mut bytes, mut rng) = (query.to_vec().unwrap(), StdRng::seed_from_u64(1));
            harm(&mut bytes);
            let Answer::Reply(reply) = authority().answer(&bytes, Transport::Udp, None, &zone(1), &mut rng)
            else {
                panic!("no reply")
            };
            let reply = Message::from_vec(&reply).unwrap();
            assert_eq!(
                (reply.metadata.response_code, reply.edns.is_some()),
                (code, payload.is_some())
            );
        }
    }
}

#[test]
fn reply_keeps_case_of_query() {
    let reply = reply(&query("c1.WEAVE.local.", RecordType::A), Transport::Udp);
    assert_eq!(reply.queries[0].name.to_string(), "c1.WEAVE.local.");
    assert_eq!(reply.answers[0].name.to_string(), "c1.WEAVE.local.");
}

#[test]
fn negative_reply_has_ttl_in_soa() {
    let reply = reply(&query("c3.weave.local.", RecordType::A), Transport::Udp);
    let RData::SOA(soa) = &reply.authorities[0].data else {
        panic!("no SOA")
    };
    assert_eq!(
        (soa.minimum, soa.mname.to_string()),
        (7, "weave.local.".to_owned())
    );
    assert_eq!(soa.rname.to_string(), "hostmaster.weave.local.");
}

#[test]
fn returns_all_addresses_in_random_order() {
    let zone = zone(50);
    let mut rng = StdRng::seed_from_u64(1);
    let bytes = query("many.weave.local.", RecordType::A).to_vec().unwrap();
    let mut first = std::collections::BTreeMap::new();
    for _ in 0..500 {
        let Answer::Reply(reply) = authority().answer(&bytes, Transport::Tcp, Some(&[]), &zone, &mut rng)
        else {
            panic!("no reply")
        };
        let reply = Message::from_vec(&reply).unwrap();
        let mut all: Vec<String> = reply
            .answers
            .iter()
            .map(|record| record.data.to_string())
            .collect();
        *first.entry(all[0].clone()).or_insert(0) += 1;
        all.sort();
        all.dedup();
        assert_eq!(all.len(), 50);
    }
    assert!(first.len() > 40, "{first:?}");
}

#[test]
fn addresses_in_client_subnet_come_first_in_truncated_reply() {
    let bytes = query("many.weave.local.", RecordType::A).to_vec().unwrap();
    let subnet: Ipv4Network = "10.33.0.37/28".parse().unwrap();
    let mut rng = StdRng::seed_from_u64(1);
    for (transport, count) in [(Transport::Udp, 29), (Transport::Tcp, 50)] {
        let mut ask = |subnets| authority().answer(&bytes, transport, subnets, &zone(50), &mut rng);
        assert_eq!(ask(None), Answer::NeedsSubnets);
        let Answer::Reply(reply) = ask(Some(&[subnet])) else {
            panic!("no reply")
        };
        let reply = Message::from_vec(&reply).unwrap();
        assert_eq!(reply.answers.len(), count);
        let addresses = reply.answers.iter().map(|record| record.data.to_string());
        let is_near = addresses.map(|address| subnet.contains(address.parse().unwrap()));
        let is_near: Vec<bool> = is_near.collect();
        assert!(is_near.is_sorted_by(|one, next| one >= next), "{is_near:?}");
        assert_eq!(is_near.iter().filter(|near| **near).count(), 16);
    }
}

#[test]
fn datagram_is_truncated_to_payload_size() {
    // Header 12, question 22, OPT 11, 16 bytes per address
    struct Case {
        payload: Option<u16>,
        count: usize,
        fits: usize,
    }
    let case = |payload, count, fits| Case { payload, count, fits };
    for Case { payload, count, fits } in [
        case(None, 50, 29),
        case(None, 29, 29),
        case(Some(100), 50, 29),
        case(Some(512), 50, 29),
        case(Some(700), 50, 40),
        case(Some(1232), 50, 50),
        case(Some(4096), 300, 253),
        case(Some(65_535), 300, 253),
    ] {
        let mut query = query("many.weave.local.", RecordType::A);
        query.edns = payload.map(edns);
        let zone = zone(count);
        let bytes = answered(&zone, &query, Transport::Udp);
        assert!(bytes.len() <= usize::from(payload.unwrap_or(512)).clamp(512, 4096));
        let reply = Message::from_vec(&bytes).unwrap();
        assert_eq!(reply.answers.len(), fits, "{payload:?}");
        assert_eq!(reply.metadata.truncation, fits < count, "{payload:?}");
        assert_eq!(reply.edns.is_some(), payload.is_some());
        let whole = Message::from_vec(&answered(&zone, &query, Transport::Tcp)).unwrap();
        assert_eq!((whole.answers.len(), whole.metadata.truncation), (count, false));
    }
}

#[test]
fn tcp_reply_is_limited_to_64_kib() {
    let bytes = answered(
        &zone(5000),
        &query("many.weave.local.", RecordType::A),
        Transport::Tcp,
    );
    assert_eq!(
        Message::from_vec(&bytes).unwrap().answers.len(),
        (65_535 - 34) / 16
    );
}

#[test]
fn replies_for_longest_names_fit_into_datagram() {
    let long = [["d"; 40].join("."), "e".repeat(63)].join(".");
    let mut names = Names::new(
        "02:00:00:00:00:01".parse().unwrap(),
        replica::Identity::from_seed([7; 32].into()),
        1,
        long.parse().unwrap(),
    );
    let host = format!("{}.{long}", ["h"; 54].join("."));
    assert_eq!(host.len(), 251);
    names
        .add(&host, "id".parse().unwrap(), [10, 32, 0, 1].into())
        .unwrap();
    let zone = names.take_zone().unwrap();
    for (name, kind) in [
        (host.as_str(), RecordType::A),
        (host.as_str(), RecordType::AAAA),
        ("1.0.32.10.in-addr.arpa.", RecordType::PTR),
        ("1.0.32.10.in-addr.arpa.", RecordType::A),
        ("255.255.32.10.in-addr.arpa.", RecordType::PTR),
    ] {
        let mut query = query(name, kind);
        query.edns = Some(edns(512));
        let bytes = answered(&zone, &query, Transport::Udp);
        assert!(bytes.len() <= 512, "{name} {kind}");
        let reply = Message::from_vec(&bytes).unwrap();
        assert_eq!(reply.answers.len() + reply.authorities.len(), 1, "{name} {kind}");
    }
}

#[test]
fn replies_with_edns_to_edns() {
    let mut query = query("c1.weave.local.", RecordType::A);
    assert!(reply(&query, Transport::Udp).edns.is_none());
    query.edns = Some(edns(1232));
    query.edns.as_mut().unwrap().set_dnssec_ok(true);
    let answered = reply(&query, Transport::Udp).edns.unwrap();
    assert_eq!((answered.version(), answered.max_payload()), (0, 1232));
    assert!(answered.flags().dnssec_ok);
    query.edns.as_mut().unwrap().set_version(1);
    let refused = reply(&query, Transport::Udp);
    assert_eq!(
        u16::from(refused.metadata.response_code),
        u16::from(ResponseCode::BADVERS)
    );
    assert_eq!((refused.edns.unwrap().version(), refused.answers.len()), (0, 0));
}

#[test]
fn refuses_other_classes_and_zone_transfers() {
    for class in [DNSClass::CH, DNSClass::HS, DNSClass::NONE, DNSClass::from(0x8001)] {
        let mut query = query("c1.weave.local.", RecordType::A);
        query.queries[0].query_class = class;
        assert_eq!(
            reply(&query, Transport::Udp).metadata.response_code,
            ResponseCode::Refused,
            "{class}"
        );
    }
    for kind in [RecordType::AXFR, RecordType::IXFR] {
        let reply = reply(&query("example.com.", kind), Transport::Tcp);
        assert_eq!(reply.metadata.response_code, ResponseCode::Refused);
    }
    let mut any = query("c1.weave.local.", RecordType::A);
    any.queries[0].query_class = DNSClass::ANY;
    assert_eq!(text(&reply(&any, Transport::Udp).answers), "10.32.0.1");
}

#[test]
fn replies_to_malformed_messages_with_error_or_not_at_all() {
    let good = query("c1.weave.local.", RecordType::A).to_vec().unwrap();
    let code = |change: &dyn Fn(&mut Vec<u8>)| {
        let mut bytes = good.clone();
        change(&mut bytes);
        match ask_bytes(&bytes) {
            Answer::Reply(reply) => {
                assert_eq!((reply.len(), &reply[..2]), (12, &bytes[..2]));
                Some(reply[3] & 15)
            }
            Answer::Drop => None,
            Answer::Forward | Answer::NeedsSubnets => panic!("forwarded"),
        }
    };
    assert_eq!(code(&|bytes| bytes.truncate(11)), None);
    assert_eq!(code(&|bytes| bytes[2] |= 0x80), None);
    assert_eq!(code(&|bytes| bytes.truncate(12)), Some(1));
    assert_eq!(code(&|bytes| bytes.truncate(20)), Some(1));
    assert_eq!(code(&|bytes| bytes[5] = 0), Some(1));
    assert_eq!(code(&|bytes| bytes[5] = 2), Some(1));
    assert_eq!(code(&|bytes| bytes[7] = 1), Some(1));
    // A name that is a pointer to itself
    assert_eq!(code(&|bytes| bytes[12..14].copy_from_slice(&[0xc0, 12])), Some(1));
    for opcode in [1, 2, 4, 5, 15] {
        assert_eq!(code(&|bytes| bytes[2] |= opcode << 3), Some(4), "{opcode}");
    }
}

#[test]
fn servfail_repeats_question() {
    let mut query = query("www.example.com.", RecordType::A);
    query.edns = Some(edns(1232));
    let reply = Message::from_vec(&servfail(&query.to_vec().unwrap()).unwrap()).unwrap();
    assert_eq!(reply.metadata.response_code, ResponseCode::ServFail);
    assert!(!reply.metadata.authoritative && reply.edns.is_some());
    assert_eq!(
        (reply.queries, reply.metadata.id),
        (query.queries, query.metadata.id)
    );
    assert_eq!(servfail(&[0; 5]), None);
}

proptest! {
    #[test]
    fn accepts_any_bytes(bytes in prop::collection::vec(any::<u8>(), 0..80)) {
        check_reply(&bytes)?;
    }

    /// The reply to a damaged query is readable and has its id.
    #[test]
    fn accepts_damaged_queries(
        edns in any::<bool>(),
        changes in prop::collection::vec((2..60usize, any::<u8>()), 0..4),
        cut in 0..60usize,
        name in prop::sample::select(vec!["c1.weave.local.", "9.0.32.10.in-addr.arpa.", "many.weave.local.", "c1."]),
    ) {
        let mut query = query(name, RecordType::A);
        query.edns = edns.then(|| tests::edns(1232));
        let mut bytes = query.to_vec().unwrap();
        for (at, byte) in changes {
            if let Some(there) = bytes.get_mut(at) {
                *there = byte;
            }
        }
        if cut > 50 {
            bytes.truncate(cut);
        }
        check_reply(&bytes)?;
    }
}

fn check_reply(bytes: &[u8]) -> Result<(), TestCaseError> {
    let _failure = servfail(bytes);
    for transport in [Transport::Udp, Transport::Tcp] {
        let mut rng = StdRng::seed_from_u64(1);
        if let Answer::Reply(reply) = authority().answer(bytes, transport, Some(&[]), &zone(100), &mut rng) {
            prop_assert_eq!(&reply[..2], &bytes[..2]);
            prop_assert!(reply[2] & 0x80 != 0);
            let opcode = OpCode::from_u8((reply[2] >> 3) & 15);
            if opcode == OpCode::Query {
                prop_assert!(Message::from_vec(&reply).is_ok());
            }
        }
    }
    Ok(())
}

fn authority() -> Authority {
    Authority {
        ttl: 7,
        networks: vec!["10.32.0.0/12".parse().unwrap()],
    }
}

/// Returns a zone with some names, and one with this many addresses
fn zone(many: usize) -> Zone {
    let mut names = Names::new(
        "02:00:00:00:00:01".parse().unwrap(),
        replica::Identity::from_seed([7; 32].into()),
        1,
        Domain::default(),
    );
    for (name, address) in [
        ("C1", [10, 32, 0, 1]),
        ("z", [10, 32, 0, 1]),
        ("a.b.weave.local", [10, 32, 0, 2]),
        ("outside", [192, 0, 2, 1]),
    ] {
        names.add(name, "id".parse().unwrap(), address.into()).unwrap();
    }
    for n in 0..many {
        let address = Ipv4Addr::from_bits(0x0a21_0000 + n as u32);
        names
            .add("many", format!("{n}").parse().unwrap(), address)
            .unwrap();
    }
    names.take_zone().unwrap()
}

fn query(name: &str, kind: RecordType) -> Message {
    let mut message = Message::query();
    message.metadata.id = 0x1234;
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
    message
}

fn edns(payload: u16) -> Edns {
    let mut edns = Edns::new();
    edns.set_max_payload(payload);
    edns
}

fn ask_bytes(bytes: &[u8]) -> Answer {
    authority().answer(
        bytes,
        Transport::Udp,
        None,
        &zone(0),
        &mut StdRng::seed_from_u64(1),
    )
}

fn ask(query: &Message, transport: Transport) -> Answer {
    authority().answer(
        &query.to_vec().unwrap(),
        transport,
        None,
        &zone(0),
        &mut StdRng::seed_from_u64(1),
    )
}

fn answered(zone: &Zone, query: &Message, transport: Transport) -> Vec<u8> {
    let mut rng = StdRng::seed_from_u64(1);
    match authority().answer(&query.to_vec().unwrap(), transport, Some(&[]), zone, &mut rng) {
        Answer::Reply(bytes) => bytes,
        other @ (Answer::Forward | Answer::NeedsSubnets | Answer::Drop) => panic!("{other:?}"),
    }
}

fn reply(query: &Message, transport: Transport) -> Message {
    Message::from_vec(&answered(&zone(0), query, transport)).unwrap()
}

/// Returns the data of records, without the numbers of an SOA
fn text(records: &[Record]) -> String {
    let data = |record: &Record| {
        if let RData::SOA(soa) = &record.data {
            format!("{} {}", soa.mname, soa.rname)
        } else {
            record.data.to_string()
        }
    };
    records.iter().map(data).collect::<Vec<_>>().join(" ")
}
