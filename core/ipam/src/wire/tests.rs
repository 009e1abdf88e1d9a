//! The bytes of each format, one field a line.

use model::Mac;
use replica::Signature;
use replica::encoding::encode;

use super::*;
use crate::configuration::Slot;
use crate::decision::{Accepted, Ballot, Removal, Value, Vote};
use crate::record::{TransferRefusal, TransferRequest};
use crate::register::{Register, SignedSpan};

fn owner(n: u8) -> Owner {
    Owner {
        name: PeerName::from(Mac::new([2, 0, 0, 0, 0, n])),
        incarnation: Incarnation(n.into()),
    }
}

fn key() -> IdentityKey {
    replica::Identity::from_seed([7; 32].into()).key()
}

fn signature() -> Signature {
    Signature::default()
}

const SLOT: Slot = Slot {
    lineage: Lineage(1 << 62),
    index: 3,
};

fn ballot() -> Ballot {
    Ballot {
        round: 5,
        proposer: owner(1),
    }
}

fn value() -> Value {
    let heir = Heir {
        generation: 0,
        heir: owner(1),
    };
    let removal = Removal {
        owner: owner(2),
        heir,
        expired: true,
    };
    Value::Next {
        voters: vec![owner(3)],
        remove: vec![removal],
    }
}

fn record() -> Record {
    let accepted = Accepted {
        ballot: ballot(),
        value: value(),
        signature: signature(),
    };
    let want = TransferRequest {
        number: 300,
        donor: owner(2),
        span: Span {
            first: 1,
            last: 70_000,
        },
        exact: false,
    };
    let refused = TransferRefusal {
        requester: owner(2),
        number: 1,
        in_use: true,
    };
    Record {
        version: 4,
        requests_start: true,
        has_free: true,
        vote: Some(Vote {
            slot: SLOT,
            promised: ballot(),
            accepted: Some(accepted),
        }),
        slot: SLOT,
        nonce: 8,
        echoes: vec![(owner(2), 6)],
        expired: (SLOT, vec![owner(4)]),
        absent: vec![owner(8)],
        declared_dead: vec![owner(5)],
        inherits: vec![owner(6)],
        acks: vec![owner(7)],
        requests: vec![want],
        refusals: vec![refused],
        uses: vec![10],
        ..Record::new(owner(1), Incarnation(1), true, key())
    }
}

fn part(body: Body) -> Part {
    Part {
        range: "10.32.0.0/12".parse().unwrap(),
        sender: owner(1).name,
        keys: vec![(owner(1).name, key())],
        body,
    }
}

fn piece() -> Piece {
    Piece {
        span: Span { first: 1, last: 2 },
        register: Register {
            lineage: SLOT.lineage,
            epoch: 1,
            version: 2,
            owner: owner(2),
            writer: owner(1),
        },
        signed: Some(SignedSpan {
            span: Span { first: 1, last: 9 },
            signature: signature(),
        }),
    }
}

const RANGE: &[u8] = b"\x0c10.32.0.0/12";
const KEY: &[u8] = &[
    234, 74, 108, 99, 226, 156, 82, 10, 190, 245, 80, 123, 19, 46, 197, 249, 149, 71, 118, 174, 190, 190,
    123, 146, 66, 30, 234, 105, 20, 70, 210, 44,
];
const ONE: &[u8] = &[2, 0, 0, 0, 0, 1, 1];
const TWO: &[u8] = &[2, 0, 0, 0, 0, 2, 2];
const THREE: &[u8] = &[2, 0, 0, 0, 0, 3, 3];
const SLOT_BYTES: &[u8] = &[253, 0, 0, 0, 0, 0, 0, 0, 64, 3];
const UNSIGNED: &[u8] = &[0; 64];
/// One voter, and one owner removed: an heir of generation 0, and lapsed
const NEXT: &[&[u8]] = &[&[1, 1], THREE, &[1], TWO, &[0], ONE, &[1]];

/// Checks that the value is encoded as these fields, and decoded from them
fn is<T: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(value: &T, fields: &[&[u8]]) {
    let bytes = fields.concat();
    assert_eq!(encode(value), bytes);
    assert_eq!(decode::<T>(&bytes).as_ref(), Some(value));
}

#[test]
fn encodes_part_of_another_range() {
    let name = &ONE[..6];
    is(&part(Body::Nothing), &[RANGE, name, &[1], name, KEY, &[0]]);
}

#[test]
fn encodes_part_of_space() {
    let name = &ONE[..6];
    let head = [RANGE, name, &[1], name, KEY, &[1, 1]].concat();
    let lineage = &SLOT_BYTES[..9];
    let piece_bytes = [&[1, 2], lineage, &[1, 2], TWO, ONE, &[1, 1, 9], UNSIGNED].concat();
    is(&part(Body::Space(vec![piece()])), &[&head, &piece_bytes]);
}

#[test]
fn encodes_ledger() {
    let heir = Heir {
        generation: 1,
        heir: owner(1),
    };
    let decision = Decision {
        slot: SLOT,
        ballot: ballot(),
        value: value(),
        signatures: vec![(owner(1), signature())],
    };
    let removal = ForcedRemoval {
        owner: owner(2),
        generation: 1,
        signer: owner(1),
        signature: signature(),
    };
    let ledger = Ledger {
        configuration: Some(Configuration {
            slot: SLOT,
            founders: [owner(1)].into(),
            voters: [owner(2)].into(),
        }),
        removed: vec![(owner(3), heir)],
        decisions: vec![decision],
        forced: vec![removal],
    };
    let next = NEXT.concat();
    let configuration = [&[1], SLOT_BYTES, &[1], ONE, &[1], TWO].concat();
    let removed = [&[1], THREE, &[1], ONE].concat();
    let decision = [&[1], SLOT_BYTES, &[5], ONE, &next, &[1], ONE, UNSIGNED].concat();
    let removal = [&[1], TWO, &[1], ONE, UNSIGNED].concat();
    is(&ledger, &[&configuration, &removed, &decision, &removal]);
}

#[test]
fn encodes_founders() {
    let value = Value::First {
        lineage: SLOT.lineage,
        founders: vec![owner(1)],
    };
    is(&value, &[&[0], &SLOT_BYTES[..9], &[1], ONE]);
}

#[test]
fn encodes_record() {
    let next = NEXT.concat();
    let vote = [&[1], SLOT_BYTES, &[5], ONE, &[1, 5], ONE, &next, UNSIGNED].concat();
    is(
        &record(),
        &[
            ONE,
            // born, version, elector, calls, left, free
            &[1, 4, 1, 1, 0, 1],
            &vote,
            SLOT_BYTES,
            // question, repeats
            &[8, 1],
            TWO,
            &[6],
            // lapsed
            SLOT_BYTES,
            &[1, 2, 0, 0, 0, 0, 4, 4],
            // away
            &[1, 2, 0, 0, 0, 0, 8, 8],
            // said, inherits, acks
            &[1, 2, 0, 0, 0, 0, 5, 5],
            &[1, 2, 0, 0, 0, 0, 6, 6],
            &[1, 2, 0, 0, 0, 0, 7, 7],
            // wants: 300 of 1 to 70,000, not exact
            &[1, 251, 44, 1],
            TWO,
            &[1, 252, 112, 17, 1, 0, 0],
            // refused
            &[1],
            TWO,
            &[1, 1],
            // uses
            &[1, 10],
            KEY,
            UNSIGNED,
        ],
    );
}

#[test]
fn encodes_summary() {
    let summary = Summary {
        range: "10.32.0.0/12".parse().unwrap(),
        space: vec![[1; 16]],
        ledger: [2; 16],
        lineage: Some(SLOT.lineage),
        records: vec![(owner(1), Incarnation(1), 4)],
    };
    let lineage = &SLOT_BYTES[..9];
    is(
        &summary,
        &[RANGE, &[1], &[1; 16], &[2; 16], &[1], lineage, &[1], ONE, &[1, 4]],
    );
}

#[test]
fn encodes_signed_messages() {
    let piece = piece();
    let span = [1u8, 9];
    let register = [&SLOT_BYTES[..9], &[1, 2], TWO, ONE].concat();
    let signed = piece.signed.unwrap();
    assert_eq!(
        crate::register::message(signed.span, &piece.register),
        [b"\x08register", &span[..], &register].concat()
    );
    assert_eq!(
        crate::decision::acceptance(owner(1), SLOT, ballot(), &value()),
        [b"\x0aacceptance", ONE, SLOT_BYTES, &[5], ONE, &NEXT.concat()].concat()
    );
}

#[test]
fn decodes_seeds_of_fuzzer() {
    let seeds = concat!(env!("CARGO_MANIFEST_DIR"), "/../../testing/fuzz/seeds/ipam_wire");
    for seed in std::fs::read_dir(seeds).unwrap() {
        let path = seed.unwrap().path();
        let bytes = std::fs::read(&path).unwrap();
        let is_read = Part::parse(&bytes).is_ok() || Summary::parse(&bytes).is_ok();
        assert!(is_read, "{}", path.display());
    }
}
