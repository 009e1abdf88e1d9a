use hickory_proto::op::MessageType;
use hickory_proto::rr::rdata::{A, CNAME};

use super::*;

fn name(text: &str) -> Name {
    Name::from_ascii(text).unwrap()
}

fn query(text: &str, kind: RecordType) -> Message {
    let mut query = Message::new(7, MessageType::Query, OpCode::Query);
    query.add_query(Query::query(name(text), kind));
    query
}

fn lookup(query: &Message, transport: Transport) -> Lookup {
    Lookup::read(&query.to_vec().unwrap(), transport).unwrap()
}

/// Returns a reply with records such as `a.test. b.test.` for an alias, and `b.test. 192.0.2.1`
fn upstream(lookup: &Lookup, records: impl IntoIterator<Item = String>) -> Message {
    let mut reply = Message::from_vec(&lookup.upstream_query())
        .unwrap()
        .into_response();
    for record in records {
        let (owner, data) = record.split_once(' ').unwrap();
        let data = data.parse().map_or_else(
            |_| RData::CNAME(CNAME(name(data))),
            |address| RData::A(A(address)),
        );
        reply.add_answer(Record::from_rdata(name(owner), 30, data));
    }
    reply
}

#[test]
fn takes_only_the_addresses_at_the_end_of_the_chain() {
    let lookup = lookup(&query("A.test.", RecordType::A), Transport::Udp);
    for (records, wanted) in [
        ("a.test. 192.0.2.1", Some("a.test: 192.0.2.1")),
        (
            "c.test. 192.0.2.1,B.test. c.test.,a.test. b.test.",
            Some("a.test b.test c.test: 192.0.2.1"),
        ),
        (
            "other.test. 192.0.2.9,a.test. 192.0.2.1",
            Some("a.test: 192.0.2.1"),
        ),
        (
            "a.test. b.test.,a.test. 192.0.2.9,b.test. 192.0.2.1",
            Some("a.test b.test: 192.0.2.1"),
        ),
        ("other.test. b.test.,b.test. 192.0.2.9", Some("a.test: ")),
        (
            "a.test. b\\.c.test.,b.c.test. 192.0.2.9",
            Some("a.test b?c.test: "),
        ),
        ("a.test. a.test.", None),
        ("a.test. b.test.,b.test. a.test.,b.test. 192.0.2.9", None),
    ] {
        let reply = upstream(&lookup, records.split(',').map(str::to_owned));
        let resolution = lookup.resolve(&reply.to_vec().unwrap());
        let found = resolution.as_ref().map(|resolution| {
            let addresses = Vec::from_iter(resolution.addresses.iter().map(Ipv4Addr::to_string));
            format!("{}: {}", resolution.names.join(" "), addresses.join(" "))
        });
        assert_eq!(found.as_deref(), wanted, "{records}");
        if let Some(resolution) = resolution {
            let reply = Message::from_vec(&resolution.reply).unwrap();
            assert_eq!(reply.metadata.id, 7);
            assert_eq!(reply.queries[0].name.to_ascii(), "A.test.");
            assert_eq!(
                reply.answers.len(),
                resolution.names.len() - 1 + resolution.addresses.len()
            );
        }
    }
}

#[test]
fn failures_and_truncated_replies_resolve_nothing() {
    let lookup = lookup(&query("a.test.", RecordType::A), Transport::Udp);
    let whole = upstream(&lookup, ["a.test. 192.0.2.1".to_owned()]);
    let mut truncated = whole.clone();
    truncated.metadata.truncation = true;
    let mut refused = whole.clone();
    refused.metadata.response_code = ResponseCode::Refused;

    assert!(is_truncated(&truncated.to_vec().unwrap()) && !is_truncated(&whole.to_vec().unwrap()));
    for reply in [truncated, refused] {
        assert_eq!(lookup.resolve(&reply.to_vec().unwrap()), None);
    }
}

#[test]
fn reply_fits_the_client() {
    let plain = query("a.test.", RecordType::A);
    let mut with_edns = plain.clone();
    with_edns.edns.get_or_insert_default().set_max_payload(1232);
    for (query, transport, limit, is_whole) in [
        (&plain, Transport::Udp, 512, false),
        (&with_edns, Transport::Udp, 1232, false),
        (&plain, Transport::Tcp, 65_535, true),
    ] {
        let lookup = lookup(query, transport);
        let records = (0..300).map(|number| format!("a.test. {}", Ipv4Addr::from_bits(0xc612_0000 + number)));
        let resolution = lookup
            .resolve(&upstream(&lookup, records).to_vec().unwrap())
            .unwrap();
        let reply = Message::from_vec(&resolution.reply).unwrap();

        assert_eq!(resolution.addresses.len(), MAX_RECORDS);
        assert!(resolution.reply.len() <= limit && !reply.answers.is_empty());
        assert_eq!(reply.metadata.truncation, !is_whole);
        assert_eq!(reply.edns.is_some(), query.edns.is_some());
        assert_eq!(
            reply.to_vec().unwrap().len(),
            resolution.reply.len(),
            "no bytes trail"
        );
    }
}

#[test]
fn upstream_server_learns_only_name_and_type() {
    let mut talkative = query("sEcReT.test.", RecordType::TXT);
    talkative.edns.get_or_insert_default().set_max_payload(4242);
    talkative.metadata.checking_disabled = true;
    talkative.add_additional(Record::from_rdata(
        name("leak.test."),
        1,
        RData::A(A::new(1, 2, 3, 4)),
    ));

    let [one, other] = [talkative, query("secret.test.", RecordType::TXT)];
    assert_eq!(
        lookup(&one, Transport::Tcp).upstream_query(),
        lookup(&other, Transport::Udp).upstream_query()
    );
}

#[test]
fn only_whole_private_addresses_have_private_reverse_names() {
    for (text, wanted) in [
        ("1.0.96.10.in-addr.arpa.", true),
        ("data.1.0.96.10.in-addr.arpa.", false),
        ("1.2.0.192.in-addr.arpa.", false),
    ] {
        assert_eq!(
            lookup(&query(text, RecordType::PTR), Transport::Udp).is_private_reverse(),
            wanted,
            "{text}"
        );
    }
}
