//! Entry points of this crate for fuzz targets; only `cargo fuzz` builds it.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use ipnetwork::Ipv4Network;
use model::fuzz::Input;
use model::{ContainerId, Mac, PeerName};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use replica::encoding::encode;
use replica::{DerivedKeys, Identity, Purpose, Replica as _};

use crate::MAX_OWNERS;
use crate::config::{Config, Init, MAX_VOTERS, Timers};
use crate::decision::{Accepted, ForcedRemoval, Vote};
use crate::machine::Ipam;
use crate::output::{Output, Ticket};
use crate::register::{Piece, SignedSpan, message};
use crate::state::{Held, State};
use crate::status::Entry;
use crate::wire::{Body, Ledger, MAX_DECISIONS, Part, Summary, decode};

/// Reads a part and a summary of the state; each is the same after it was written and read again
///
/// Also reads the bytes as a list of addresses, and as a summary of those.
pub fn wire(bytes: &[u8]) {
    if let Ok(part) = Part::parse(bytes) {
        assert_eq!(Part::parse(&encode(&part)), Ok(part));
    }
    if let Ok(summary) = Summary::parse(bytes) {
        assert_eq!(Summary::parse(&encode(&summary)), Ok(summary));
    }
    let identity = Identity::from_seed([1; 32].into());
    let name = identity.peer_name();
    let mut holders = crate::Holders::new(name, identity, 1, None);
    let _parts = holders.missing(bytes);
    let _news = holders.merge(name, bytes, &DerivedKeys, Instant::now());
}

/// Runs a machine by a script of received parts, reachable peers, requests and pauses
pub fn told(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let how = input.byte();
    let mut now = Instant::now();
    let mut ipam = Ipam::new(config(how), None, None, UNIX_MS, StdRng::seed_from_u64(1), now);
    while !input.is_empty() {
        act(&mut ipam, &mut input, &mut now);
        while ipam.poll_output().is_some() {}
    }
    let _status = ipam.status(now);
    check(&mut ipam, now);
}

/// Starts a machine with a stored state of these parts, each with its length in two bytes before it
pub fn stored(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let how = input.byte();
    let mut part = || Some(input.piece().to_vec()).filter(|part| !part.is_empty());
    let state = State {
        space: part(),
        ledger: part(),
        record: part(),
        heard: part(),
        addresses: [(
            [10, 32, 0, 7].into(),
            Held {
                container: container(1),
                network: network([10, 32, 0, 7], 24),
            },
        )]
        .into(),
    };
    let mut now = Instant::now();
    let away = (how & 4 != 0).then_some(Duration::from_secs(1));
    let rng = StdRng::seed_from_u64(1);
    let mut ipam = Ipam::new(config(how), Some(state), away, UNIX_MS, rng, now);
    while !input.is_empty() {
        act(&mut ipam, &mut input, &mut now);
        while ipam.poll_output().is_some() {}
    }
    check(&mut ipam, now);
}

fn act(ipam: &mut Ipam, input: &mut Input<'_>, now: &mut Instant) {
    let op = input.byte();
    let ticket = Ticket(u64::from(op >> 4));
    match op & 0xf {
        0..=6 => {
            let mut part = input.piece().to_vec();
            if let Some(mut told) = decode::<Part>(&part)
                && op & 1 == 0
            {
                told.range = ipam.range();
                sign(&mut told);
                part = encode(&told);
            }
            let before = ipam.merge(name(1), &part, &DerivedKeys, *now);
            let summary = ipam.summary();
            if before.is_err() {
                assert_eq!(ipam.merge(name(2), &part, &DerivedKeys, *now), before);
                assert_eq!(ipam.summary(), summary, "what is malformed changes nothing");
            } else {
                // One statement may make another one believable that came before it.
                let mut again = || ipam.merge(name(2), &part, &DerivedKeys, *now);
                let known = (0..MAX_ECHOES).any(|_| again() == Ok(None));
                assert!(known, "what is known already is no news");
            }
        }
        7 => {
            *now = later(*now, Duration::from_millis(u64::from(input.u16()) << 4));
            ipam.handle_timeout(*now);
        }
        8 => {
            if let Some(due) = ipam.poll_timeout() {
                *now = due.max(*now);
                ipam.handle_timeout(*now);
            }
        }
        9 => {
            let mask = input.byte();
            let peers: BTreeSet<PeerName> = (0..8).filter(|n| mask & (1 << n) != 0).map(name).collect();
            ipam.reachable(&peers, *now);
        }
        10 => ipam.allocate(ticket, container(op >> 4), network([10, 32, 0, 0], 24), *now),
        11 => {
            let address = network([10, 32, 0, input.byte()], 24);
            ipam.claim(ticket, container(op >> 4), address, *now);
        }
        12 => {
            ipam.release(&container(op >> 4), None, *now);
        }
        13 => ipam.remove_peer(ticket, name(op >> 4), *now),
        14 => ipam.prime(ticket, *now),
        _ => ipam.leave(*now),
    }
}

/// More than the statements of one part that depend on each other
const MAX_ECHOES: usize = 2 * MAX_DECISIONS;

/// Signs all that is in a part as hostile members could, each for its own name
fn sign(part: &mut Part) {
    let identity = Identity::from_seed([2; 32].into());
    let mut signers = BTreeSet::new();
    match &mut part.body {
        Body::Nothing => {}
        Body::Space(pieces) => {
            for Piece {
                span,
                register,
                signed,
            } in pieces
            {
                signers.insert(register.writer.name);
                let signature = identity.sign(Purpose::Addresses, &message(*span, register));
                *signed = Some(SignedSpan {
                    span: *span,
                    signature,
                });
            }
        }
        Body::Ledger(Ledger {
            decisions, forced, ..
        }) => {
            for decision in decisions {
                let (at, ballot, value) = (decision.slot, decision.ballot, &decision.value);
                for (voter, signature) in &mut decision.signatures {
                    signers.insert(voter.name);
                    *signature = Accepted::sign(*voter, at, ballot, value.clone(), &identity).signature;
                }
            }
            for removal in forced {
                signers.insert(removal.signer.name);
                *removal = ForcedRemoval::sign(removal.owner, removal.generation, removal.signer, &identity);
            }
        }
        Body::Records(records) => {
            for record in records {
                let owner = record.owner;
                if let Some(Vote { slot, accepted, .. }) = &mut record.vote {
                    let sign = |it: Accepted| Accepted::sign(owner, *slot, it.ballot, it.value, &identity);
                    *accepted = accepted.take().map(sign);
                }
                record.key = identity.key();
                record.sign(&identity);
            }
        }
    }
    let signers = signers.into_iter().take(MAX_OWNERS);
    part.keys = signers.map(|name| (name, identity.key())).collect();
}

/// Checks that the machine is within its bounds, and that another one accepts all that it sends
fn check(ipam: &mut Ipam, now: Instant) {
    let status = ipam.status(now);
    let mut budgets = status.budgets.iter();
    let records = budgets.find(|budget| budget.name == "records");
    assert!(
        records.is_some_and(|records| records.used <= MAX_OWNERS + 1),
        "too many records"
    );
    let addresses: u64 = status.owners.iter().map(|owner| owner.addresses).sum();
    let len = |entry: &Entry| u64::from(u32::from(entry.last) - u32::from(entry.first)) + 1;
    let owned: u64 = status.entries.iter().map(len).sum();
    assert_eq!(
        addresses, owned,
        "the number of addresses by owner is that of the entries"
    );
    assert!(
        owned <= u64::from(status.range.size()),
        "more addresses than there are"
    );
    let other = Config {
        name: name(9),
        ..config(2)
    };
    let mut other = Ipam::new(other, None, None, UNIX_MS, StdRng::seed_from_u64(2), now);
    let told = ipam.take_changes();
    let lacked = ipam.missing(&other.summary()).expect("a summary of our own");
    for part in told.iter().chain(&lacked) {
        other
            .merge(status.owner.name, part, &DerivedKeys, now)
            .expect("nobody is told what no peer would send");
    }
    while let Some(output) = ipam.poll_output() {
        if let Output::Keep(change) = output {
            let mut state = State::default();
            state.apply(change);
        }
    }
}

fn config(how: u8) -> Config {
    let init = match how & 3 {
        0 => Init::Consensus { peers: Some(3) },
        1 => Init::Seed([name(0), name(1)].into()),
        2 => Init::Observer,
        _ => Init::Consensus { peers: Some(1) },
    };
    Config {
        name: name(0),
        identity: Identity::from_seed([1; 32].into()),
        range: network([10, 32, 0, 0], 22),
        init,
        expected_peers: 1,
        lease: (how & 8 != 0).then_some(Duration::from_secs(600)),
        voters: MAX_VOTERS,
        timers: Timers::default(),
    }
}

fn later(now: Instant, by: Duration) -> Instant {
    now.checked_add(by).expect("some hours")
}

fn name(n: u8) -> PeerName {
    PeerName::from(Mac::new([2, 0, 0, 0, 0, n]))
}

fn container(n: u8) -> ContainerId {
    format!("c{n}").parse().expect("an id")
}

fn network(address: [u8; 4], prefix: u8) -> Ipv4Network {
    Ipv4Network::new(address.into(), prefix).expect("a prefix")
}

const UNIX_MS: u64 = 1_700_000_000_000;
