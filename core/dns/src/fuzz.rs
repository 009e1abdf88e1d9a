//! Entry points for fuzz targets; only `cargo fuzz` builds this module.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use model::fuzz::Input;
use model::{ContainerId, Domain, PeerName};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use replica::{DerivedKeys, Identity, Replica as _};

use crate::answer::filtered::{Lookup, MAX_RECORDS};
use crate::answer::{self, Answer, Authority, Transport};
use crate::budget::{MAX_WAITING_BYTES, MAX_WEIGHT, Refused};
use crate::entry::Filter;
use crate::message::{BorrowedEntry, ZoneUpdate, decode, decode_summary, encode, encode_summary};
use crate::names::Names;
use crate::peer_zone::PeerZone;
use crate::proof::Proof;
use crate::upstream::{Forward, MAX_SERVERS, ServerReply, servers};

/// Decodes a message and a summary; encoding and decoding again must not change them
pub fn message(bytes: &[u8]) {
    if let Ok(message) = decode(bytes) {
        assert_eq!(decode(&encode(&message)), Ok(message.clone()));
        let _entries = match message {
            ZoneUpdate::Delta(delta) => delta.parse().map(drop),
            ZoneUpdate::Snapshot(snapshot) => snapshot.parse().map(drop),
        };
    }
    if let Ok(versions) = decode_summary(bytes) {
        assert_eq!(decode_summary(&encode_summary(&versions)), Ok(versions));
    }
}

/// Runs a script on a table of names: messages of other peers, own names, reachability, time
pub fn names(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let mut now = Instant::now();
    let mut names = table(0);
    names.set_reachable(&[name(1), name(2)].into(), now);
    while !input.is_empty() {
        let op = input.byte();
        match op & 7 {
            0..=3 => {
                let mut part = input.piece().to_vec();
                if op & 1 == 0
                    && let Ok(message) = decode(&part)
                    && let Some(signed) = signed(&names, message)
                {
                    part = signed;
                }
                let teller = name(op >> 6);
                let merged = names.merge(teller, &part, &DerivedKeys, now);
                let summary = names.summary();
                let again = names.merge(teller, &part, &DerivedKeys, now);
                assert_eq!(merged.is_err(), again.is_err());
                if merged.is_ok() {
                    assert_eq!(again, Ok(None), "a repeated message is no news");
                }
                assert_eq!(names.summary(), summary, "a repeated message changes nothing");
            }
            4 => {
                let peers = (0..4).filter(|n| op & (16 << n) != 0).map(name);
                names.set_reachable(&peers.collect(), now);
            }
            5 => {
                let by = Duration::from_millis(u64::from(input.u16()) << 4);
                now = now.checked_add(by).expect("some hours");
                names.handle_timeout(now);
            }
            6 => {
                let text = String::from_utf8_lossy(input.piece()).into_owned();
                let container = container(op >> 4);
                let _added = names.add(&text, container, Ipv4Addr::from(input.u32()));
            }
            _ => {
                let filter = Filter {
                    container: Some(container(op >> 4)),
                    ..Filter::default()
                };
                let _removed = names.remove(&filter);
            }
        }
    }
    check(&mut names, now);
}

/// Sends the bytes as a query, over each transport
pub fn query(bytes: &[u8]) {
    static ZONE: LazyLock<crate::Zone> = LazyLock::new(|| {
        let mut names = table(0);
        for n in 0..40 {
            let name = if n < 30 { "many" } else { "c1.sub" };
            let _added = names.add(name, container(n), Ipv4Addr::new(10, 32, 0, n));
        }
        if let Ok(prefix) = "fd00:77::/96".parse() {
            names.change_ipv6(prefix, (0..35).map(|n| (Ipv4Addr::new(10, 32, 0, n), 1)));
        }
        names.zone().clone()
    });
    let authority = Authority {
        networks: vec!["10.32.0.0/12".parse().expect("a network")],
        ..Authority::default()
    };
    for transport in [Transport::Udp, Transport::Tcp] {
        let mut rng = StdRng::seed_from_u64(1);
        let subnets = ["10.32.0.0/28".parse().expect("a network")];
        let Answer::Reply(reply) = authority.answer(bytes, transport, Some(&subnets), &ZONE, &mut rng) else {
            continue;
        };
        assert_eq!(reply[..2], bytes[..2], "id of the client");
        assert!(reply[2] & 0x80 != 0, "response flag");
        assert!(reply.len() <= 0xffff, "{} bytes", reply.len());
        hickory_proto::op::Message::from_vec(&reply).expect("a valid reply");
    }
    for answer in [answer::servfail(bytes), answer::refused(bytes)]
        .into_iter()
        .flatten()
    {
        hickory_proto::op::Message::from_vec(&answer).expect("a valid reply");
    }
}

/// Forwards a query, the first piece of the script; the other pieces are replies
pub fn forward(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let how = input.byte();
    let mut now = Instant::now();
    let servers = [1, 2, 3].map(|last| SocketAddr::from(([192, 0, 2, last], 53)));
    let question = input.piece();
    let mut rng = StdRng::seed_from_u64(1);
    let count = usize::from(how & 3);
    let Some(mut forward) = Forward::new(question, &servers[..count], how & 4 != 0, &mut rng, now) else {
        return;
    };
    while !input.is_empty() && !forward.is_over(now) {
        while forward.poll_send(now).is_some() {}
        let op = input.byte();
        let server = servers[usize::from(op) % servers.len()];
        let mut answer = input.piece().to_vec();
        if op & 4 != 0
            && let (Some(theirs), Some(ours)) = (answer.get_mut(..2), forward.query().get(..2))
        {
            theirs.copy_from_slice(ours);
        }
        if op & 8 != 0 {
            forward.failed(server, now);
        } else if let ServerReply::Answer(answer) = forward.handle_reply(server, &answer, now) {
            assert_eq!(answer[..2], question[..2], "id of the client");
            return;
        }
        if op & 16 != 0 {
            now = forward.poll_timeout().max(now);
        }
    }
    if let Some(refusal) = forward.into_error_reply() {
        assert_eq!(refusal[..2], question[..2], "id of the client");
    }
}

/// Filters a query, the first piece of the script; the other pieces are replies of the upstream server
pub fn filtered(bytes: &[u8]) {
    use hickory_proto::op::Message;

    let mut input = Input::new(bytes);
    let transport = if input.byte() & 1 == 0 {
        Transport::Udp
    } else {
        Transport::Tcp
    };
    let query = input.piece();
    let Ok(lookup) = Lookup::read(query, transport) else {
        return;
    };
    let upstream = Message::from_vec(&lookup.upstream_query()).expect("a valid query");
    assert!(upstream.edns.is_none() && upstream.all_sections().next().is_none());
    let _is_private = lookup.is_private_reverse();
    for reply in [lookup.no_name(), lookup.no_records()] {
        Message::from_vec(&reply).expect("a valid reply");
    }
    while !input.is_empty() {
        let Some(resolution) = lookup.resolve(input.piece()) else {
            continue;
        };
        assert_eq!(resolution.reply[..2], query[..2], "id of the client");
        assert!(resolution.addresses.len() <= MAX_RECORDS);
        // Other types of records keep whatever faults the upstream server has given them.
        let reply = Message::from_vec(&resolution.reply);
        for record in reply.iter().flat_map(Message::all_sections) {
            if let hickory_proto::rr::RData::A(address) = &record.data {
                assert!(
                    resolution.addresses.contains(&address.0),
                    "an address that no rule would get"
                );
            }
        }
    }
}

/// Parses a `resolv.conf`
pub fn resolv_conf(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let own = |address| address == Ipv4Addr::LOCALHOST;
    let servers = servers(&text, own, |name| (name == "eth0").then_some(2));
    assert!(servers.len() <= MAX_SERVERS);
    let _domain = text.parse::<Domain>();
    let _name = text.parse::<model::HostName>();
}

/// Signs a message as one of three peers, so that it fits the copy of that peer's zone
fn signed(names: &Names, mut message: ZoneUpdate<BorrowedEntry<'_>>) -> Option<Vec<u8>> {
    let header = match &mut message {
        ZoneUpdate::Delta(delta) => &mut delta.header,
        ZoneUpdate::Snapshot(snapshot) => &mut snapshot.header,
    };
    let number = header.origin.mac().octets()[5];
    header.origin = name(number);
    let (origin, version) = (header.origin, header.version);
    let digest = match message.clone() {
        ZoneUpdate::Delta(delta) => {
            let fresh = PeerZone::new(version.epoch);
            let known = names
                .copy(origin)
                .filter(|zone| zone.version.epoch == version.epoch);
            known.unwrap_or(&fresh).outcome(delta.parse().ok()?).digest()
        }
        ZoneUpdate::Snapshot(snapshot) => {
            let entries = snapshot.parse().ok()?.entries;
            PeerZone::from_snapshot(version, entries.into_iter().collect())
                .ok()?
                .digest()
        }
    };
    let proof = Proof::sign(identity(number), origin, version, digest);
    match &mut message {
        ZoneUpdate::Delta(delta) => delta.header.proof = proof,
        ZoneUpdate::Snapshot(snapshot) => snapshot.header.proof = proof,
    }
    Some(encode(&message))
}

/// Checks the limits of the table, and that another table accepts all of its messages
fn check(names: &mut Names, now: Instant) {
    let fill = names.fill();
    assert!(
        fill.weight <= MAX_WEIGHT && fill.waiting_bytes <= MAX_WAITING_BYTES,
        "{fill:?}"
    );
    let mut other = table(9);
    let all: BTreeSet<PeerName> = (0..4).map(name).collect();
    other.set_reachable(&all, now);
    let changes = names.take_changes();
    let missing = names.missing(&other.summary()).expect("a valid summary");
    for part in changes.iter().chain(&missing) {
        other
            .merge(name(0), part, &DerivedKeys, now)
            .expect("own messages are valid");
    }
    let refused = other.fill().refused;
    assert!(!refused.contains_key(&Refused::Digest), "{refused:?}");
    let list = |names: &Names| -> Vec<String> {
        let mut all: Vec<String> = names.entries().map(|listed| format!("{listed:?}")).collect();
        all.sort();
        all
    };
    assert_eq!(list(names), list(&other), "both tables are equal");
}

fn table(n: u8) -> Names {
    let identity = identity(n).clone();
    Names::new(identity.peer_name(), identity, 1, Domain::default())
}

fn identity(n: u8) -> &'static Identity {
    static IDENTITIES: LazyLock<[Identity; 5]> =
        LazyLock::new(|| [0, 1, 2, 3, 9].map(|seed| Identity::from_seed([seed; 32].into())));
    &IDENTITIES[if n == 9 { 4 } else { usize::from(n & 3) }]
}

fn name(n: u8) -> PeerName {
    identity(n & 3).peer_name()
}

fn container(n: u8) -> ContainerId {
    format!("c{n}").parse().expect("an id")
}
