//! Single messages of one hostile member, each of which once took something.

use std::time::Duration;

use ipam::Rejection;

use crate::hostile::{
    Hostile, introduce, known_ledger, ledger, owner, rejected, span, unharmed, whole, world,
};
use crate::world::{identity, name};
use ipam::hostile::{
    At, Ballot, Body, Decision, ForcedRemoval, Heir, Piece, Record, Register, Removal, Span, Value, Vote,
};

#[test]
fn rejects_ledger_of_greatest_lineage() {
    let hostile = Hostile::new(200);
    let mut world = world(&hostile);
    for n in 0..2 {
        let malformed = world.inject(
            hostile.owner.name,
            n,
            &hostile.part(ledger(u64::MAX, hostile.owner)),
        );
        assert!(malformed);
    }
    unharmed(&mut world);
}

#[test]
fn rejects_lineage_that_one_stranger_supports() {
    let hostile = Hostile::new(200);
    let mut world = world(&hostile);
    // The oldest there can be, begun in 2020.
    let lineage = (1 << 63) - (1_577_836_800_000 << 20);
    let mut record = Record::new(hostile.owner, &hostile.identity);
    record.at = At { lineage, index: 0 };
    let record = record.sign(&hostile.identity);
    for n in 0..2 {
        for body in [
            Body::Records(vec![record.clone()]),
            ledger(lineage, hostile.owner),
        ] {
            assert!(!world.inject(hostile.owner.name, n, &hostile.part(body)));
        }
        assert_eq!(rejected(&world, n, Rejection::NoSupport), 1);
    }
    world.advance(Duration::from_secs(60));
    unharmed(&mut world);
}

#[test]
fn rejects_registers_of_stranger() {
    let hostile = Hostile::new(200);
    let mut world = world(&hostile);
    for n in 0..2 {
        let lineage = world.status(n).lineage.unwrap();
        let piece = hostile.piece(whole(), lineage, 7);
        world.inject(hostile.owner.name, n, &hostile.part(Body::Space(vec![piece])));
        assert!(rejected(&world, n, Rejection::NoTitle) > 0);
    }
    unharmed(&mut world);
}

#[test]
fn rejects_register_without_owners_signature() {
    let hostile = Hostile::new(200);
    let mut world = world(&hostile);
    for n in 0..2 {
        let status = world.status(n);
        let other = status
            .owners
            .iter()
            .find(|owner| owner.owner.name == name(1 - n))
            .unwrap();
        let register = Register {
            lineage: status.lineage.unwrap(),
            epoch: 0,
            version: 9,
            owner: hostile.owner,
            by: other.owner,
        };
        let piece = Piece::signed(whole(), register, &hostile.identity);
        world.inject(hostile.owner.name, n, &hostile.part(Body::Space(vec![piece])));
        assert_eq!(rejected(&world, n, Rejection::BadSignature), 1);
    }
    unharmed(&mut world);
}

#[test]
#[ignore = "slow"]
fn rejects_million_pieces_without_storing_them() {
    let hostile = Hostile::new(200);
    let mut world = world(&hostile);
    let lineage = world.status(0).lineage.unwrap();
    // One signature for all: what is not this peer's to write is refused before it is looked at.
    let one = hostile.piece(whole(), lineage, 7);
    let Span { first, last } = whole();
    let addresses: Vec<u32> = (first..=last).collect();
    for some in addresses.chunks(4096) {
        let pieces = some.iter().map(|address| Piece {
            span: span(*address, *address),
            ..one
        });
        world.inject(
            hostile.owner.name,
            0,
            &hostile.part(Body::Space(pieces.collect())),
        );
    }
    assert_eq!(rejected(&world, 0, Rejection::NoTitle), 1 << 20);
    assert!(world.status(0).entries.len() < 10);
    unharmed(&mut world);
}

#[test]
fn limits_pieces_of_one_writer() {
    let mut world = world(&Hostile::new(200));
    let status = world.status(0);
    let other = status
        .owners
        .iter()
        .find(|owner| owner.owner.name == name(1))
        .unwrap()
        .owner;
    let entry = status.entries.iter().find(|entry| entry.owner == other).unwrap();
    let first = u32::from(entry.first);
    let hostile = Hostile {
        identity: identity(1),
        owner: other,
    };
    let pieces: Vec<Piece> = (0..6000)
        .map(|n| {
            let register = Register {
                lineage: status.lineage.unwrap(),
                epoch: entry.epoch,
                version: entry.version + 1 + u64::from(n % 2),
                owner: other,
                by: other,
            };
            Piece::signed(span(first + n, first + n), register, &hostile.identity)
        })
        .collect();
    for some in pieces.chunks(3000) {
        world.inject(other.name, 0, &hostile.part(Body::Space(some.to_vec())));
    }
    let budgets = world.status(0).budgets;
    let pieces = budgets.iter().find(|budget| budget.name == "pieces").unwrap();
    assert!((4000..4200).contains(&pieces.used), "{pieces:?}");
    assert!(rejected(&world, 0, Rejection::OverBudget) > 1000);
}

#[test]
fn rejects_long_chain_of_removed_owners() {
    let hostile = Hostile::new(200);
    let mut world = world(&hostile);
    let lineage = world.status(0).lineage.unwrap();
    for part in 0..9 {
        let gone = (0..2000u64).map(|n| {
            let n = part * 2000 + n;
            let heir = Heir {
                generation: 0,
                heir: owner(hostile.owner.name, n + 1),
            };
            (owner(hostile.owner.name, n), heir)
        });
        let Body::Ledger(mut body) = ledger(lineage, hostile.owner) else {
            unreachable!()
        };
        body.roll = None;
        body.gone = gone.collect();
        world.inject(hostile.owner.name, 0, &hostile.part(Body::Ledger(body)));
    }
    let budgets = world.status(0).budgets;
    let gone = budgets.iter().find(|budget| budget.name == "gone").unwrap();
    assert_eq!(gone.used, 0);
    unharmed(&mut world);
}

#[test]
#[ignore = "slow"]
fn limits_records_of_invented_owners() {
    let mut world = world(&Hostile::new(200));
    for n in 0..2000u32 {
        let hostile = Hostile::numbered(n);
        let mut record = Record::new(hostile.owner, &hostile.identity);
        record.repeats = (0..1024)
            .map(|n| (owner(name(9), (1 << 61) + n), 1 << 61))
            .collect();
        record.acks = (0..512).map(|n| owner(name(9), (1 << 61) + n)).collect();
        let record = record.sign(&hostile.identity);
        world.inject(hostile.owner.name, 0, &hostile.part(Body::Records(vec![record])));
    }
    let status = world.status(0);
    for budget in status.budgets {
        assert!(budget.used <= budget.most, "{budget:?}");
    }
    assert!(rejected(&world, 0, Rejection::OverBudget) > 1000);
    let host = &world.hosts[0];
    let heard = host.disk.as_ref().unwrap().heard.as_ref().unwrap().len();
    assert!(heard < 32 << 20, "{heard}");
    unharmed(&mut world);
}

#[test]
fn rejects_record_with_foreign_key() {
    let hostile = Hostile::new(200);
    let mut world = world(&hostile);
    for n in 0..2 {
        for of in 0..2 {
            let forged = Record::new(owner(name(of), (1 << 62) - 1), &hostile.identity);
            let record = forged.sign(&hostile.identity);
            world.inject(hostile.owner.name, n, &hostile.part(Body::Records(vec![record])));
        }
        assert_eq!(rejected(&world, n, Rejection::ForeignKey), 2);
    }
    unharmed(&mut world);
}

#[test]
fn decision_with_one_signature_counts_as_forced_removal() {
    let hostile = Hostile::new(200);
    let mut world = world(&hostile);
    introduce(&mut world, &hostile);
    world.crash(1);
    world.advance(Duration::from_secs(10));
    let stranger = owner(name(77), 1 << 50);
    // A generation that nobody could outbid, and an heir that nobody has met
    for (generation, heir) in [(1 << 61, hostile.owner), (0, stranger)] {
        let mut body = known_ledger(&world);
        let at = body.roll.as_ref().unwrap().at;
        let gone = body.roll.as_ref().unwrap().voters[1];
        let value = Value::Next {
            voters: vec![hostile.owner],
            remove: vec![Removal {
                owner: gone,
                heir: Heir { generation, heir },
                expired: false,
            }],
        };
        let ballot = Ballot {
            round: 1,
            proposer: hostile.owner,
        };
        let vote = Vote::signed(hostile.owner, at, ballot, value.clone(), &hostile.identity);
        let signature = vote.accepted.unwrap().signature;
        body.decisions.push(Decision {
            at,
            ballot,
            value,
            by: vec![(hostile.owner, signature)],
        });
        world.inject(hostile.owner.name, 0, &hostile.part(Body::Ledger(body)));
    }
    assert_eq!(rejected(&world, 0, Rejection::NoQuorum), 2);
    world.start(1, false);
    world.advance(Duration::from_secs(30));
    unharmed(&mut world);
}

#[test]
fn limits_forced_removals_of_one_member() {
    let hostile = Hostile::new(200);
    let mut world = world(&hostile);
    introduce(&mut world, &hostile);
    let mut body = known_ledger(&world);
    let words =
        (0..200).map(|n| ForcedRemoval::signed(owner(name(77), 1 + n), hostile.owner, &hostile.identity));
    body.words = words.collect();
    world.inject(hostile.owner.name, 0, &hostile.part(Body::Ledger(body)));
    let budgets = world.status(0).budgets;
    let words = budgets.iter().find(|budget| budget.name == "words").unwrap();
    assert_eq!((words.used, words.most), (128, 256));
    assert_eq!(rejected(&world, 0, Rejection::OverBudget), 72);
    unharmed(&mut world);
}
