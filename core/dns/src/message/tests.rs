use proptest::prelude::*;
use replica::Identity;

use super::*;
use crate::version::MAX_COUNT;
use model::HostName;

/// Origin, epoch, sequence
const STATE: [u8; 8] = [2, 0, 0, 0, 0, 1, 5, 3];

#[test]
fn encodes_delta() {
    let bytes = [
        &[0][..], // delta
        &STATE,
        &proof_bytes(),
        &[1],                                                      // from
        &[1, 3],                                                   // one added entry, with sequence 3
        &[4, b'c', b'1', b'.', b'x', 2, b'i', b'd', 10, 32, 0, 1], // name, container, address
        &[1, 1],                                                   // one removed entry, which had sequence 1
    ]
    .concat();
    let message = ZoneUpdate::Delta(Delta {
        header: header(3),
        from: 1,
        added: vec![(3, entry("c1.x"))],
        removed: vec![1],
    });
    assert_eq!(decode_entries(&bytes), Ok(message.clone()));
    assert_eq!(encode(&borrow(&message)), bytes);
}

#[test]
fn encodes_snapshot_piece() {
    let bytes = [
        &[1][..], // snapshot
        &STATE,
        &proof_bytes(),
        &[1, 2],                                                   // the second piece of two
        &[1, 3],                                                   // one entry, with sequence 3
        &[4, b'c', b'1', b'.', b'x', 2, b'i', b'd', 10, 32, 0, 1], // name, container, address
    ]
    .concat();
    let message = ZoneUpdate::Snapshot(Snapshot {
        header: header(3),
        piece: 1,
        pieces: 2,
        entries: vec![(3, entry("c1.x"))],
    });
    assert_eq!(decode_entries(&bytes), Ok(message.clone()));
    assert_eq!(encode(&borrow(&message)), bytes);
}

#[test]
fn signs_origin_version_and_digest() {
    let statement = [
        &b"weaved names\0"[..],
        &[2, 0, 0, 0, 0, 1],       // origin
        &[5, 0, 0, 0, 0, 0, 0, 0], // epoch
        &[3, 0, 0, 0, 0, 0, 0, 0], // sequence
        &[7; 32],                  // digest
    ]
    .concat();
    let signature = ring::signature::Ed25519KeyPair::from_seed_unchecked(&[9; 32])
        .unwrap()
        .sign(&statement);
    assert_eq!(proof_bytes()[64..], *signature.as_ref());
    assert!(header(3).proof.holds(origin(), header(3).version));
    assert!(!header(3).proof.holds(origin(), header(4).version));
}

#[test]
fn rejects_invalid_updates() {
    let delta = Delta {
        header: header(9),
        from: 4,
        added: vec![(6, entry("c1.x")), (9, entry("c2.x"))],
        removed: vec![2, 5],
    };
    assert!(decode(&encode(&borrow(&ZoneUpdate::Delta(delta.clone())))).is_ok());
    let invalid: [fn(&mut Delta<Entry>); 13] = [
        |delta| delta.header.origin = Mac::BROADCAST.into(),
        |delta| delta.header.origin = Mac::ZERO.into(),
        |delta| delta.header.version.epoch = MAX_COUNT + 1,
        |delta| delta.header.version.sequence = MAX_COUNT + 1,
        |delta| delta.from = 9,
        |delta| delta.from = 6,
        |delta| delta.added[1].0 = 6,
        |delta| delta.added[1].0 = 10,
        // Duplicate removal
        |delta| delta.removed = vec![2, 2],
        |delta| delta.removed = vec![5, 2],
        |delta| delta.removed = vec![0, 5],
        // Removal of a later entry, and removal of an added one
        |delta| delta.removed = vec![2, 10],
        |delta| delta.removed = vec![2, 6],
    ];
    for (number, change) in invalid.iter().enumerate() {
        let mut delta = delta.clone();
        change(&mut delta);
        assert!(
            decode(&encode(&borrow(&ZoneUpdate::Delta(delta)))).is_err(),
            "{number}"
        );
    }
    let snapshot = Snapshot {
        header: header(9),
        piece: 0,
        pieces: 1,
        entries: vec![(6, entry("c1.x")), (9, entry("c2.x"))],
    };
    assert!(decode(&encode(&borrow(&ZoneUpdate::Snapshot(snapshot.clone())))).is_ok());
    let invalid: [fn(&mut Snapshot<Entry>); 5] = [
        |snapshot| snapshot.piece = 1,
        |snapshot| snapshot.pieces = 0,
        |snapshot| snapshot.pieces = MAX_PIECES + 1,
        |snapshot| snapshot.entries[0].0 = 0,
        |snapshot| snapshot.entries[1].0 = 10,
    ];
    for (number, change) in invalid.iter().enumerate() {
        let mut snapshot = snapshot.clone();
        change(&mut snapshot);
        assert!(
            decode(&encode(&borrow(&ZoneUpdate::Snapshot(snapshot)))).is_err(),
            "{number}"
        );
    }
}

#[test]
fn rejects_invalid_names() {
    for name in ["", "a b", "c1.x.", "a..b"] {
        let name = BorrowedEntry {
            name,
            container: "id",
            address: [10, 32, 0, 1],
        };
        let message = ZoneUpdate::Snapshot(Snapshot {
            header: header(9),
            piece: 0,
            pieces: 1,
            entries: vec![(1, name)],
        });
        assert!(decode_entries(&encode(&message)).is_err(), "{name:?}");
    }
}

#[test]
fn rejects_length_beyond_message() {
    // A list of 2^32 entries, and a name of 2^32 bytes
    let header = [&[1][..], &STATE, &proof_bytes(), &[0, 1]].concat();
    let list = [&header[..], &[252, 255, 255, 255, 255, 1, 4, b'c']].concat();
    let name = [&header[..], &[1, 1, 252, 255, 255, 255, 255, b'c']].concat();
    assert!(decode(&list).is_err());
    assert!(decode(&name).is_err());
}

proptest! {
    #[test]
    fn decode_accepts_any_bytes(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let _told = decode(&bytes);
        let _stamps = decode_summary(&bytes);
    }

    #[test]
    fn valid_updates_round_trip(kind in 0..2u8, tail in prop::collection::vec(0..8u8, 0..60)) {
        let bytes = [&[kind][..], &STATE, &proof_bytes(), &tail].concat();
        if let Ok(message) = decode_entries(&bytes) {
            prop_assert_eq!(encode(&borrow(&message)), bytes);
        }
    }

    #[test]
    fn summary_round_trips(versions in prop::collection::btree_map(1..100u8, (0..9u64, 0..9u64), 0..9)) {
        let versions: Versions = versions
            .into_iter()
            .map(|(n, (epoch, sequence))| (Mac::new([2, 0, 0, 0, 0, n]).into(), Version { epoch, sequence }))
            .collect();
        prop_assert_eq!(decode_summary(&encode_summary(&versions)), Ok(versions));
    }
}

fn origin() -> PeerName {
    Mac::new([2, 0, 0, 0, 0, 1]).into()
}

fn header(sequence: u64) -> Header {
    let (identity, version) = (
        Identity::from_seed([9; 32].into()),
        Version { epoch: 5, sequence },
    );
    Header {
        origin: origin(),
        version,
        proof: Proof::sign(&identity, origin(), version, [7; 32]),
    }
}

/// Key, digest, signature
fn proof_bytes() -> Vec<u8> {
    let proof = header(3).proof;
    let bytes = to_bytes(&proof);
    assert_eq!((&bytes[..32], &bytes[32..64]), (&proof.key.0[..], &[7; 32][..]));
    assert_eq!(bytes.len(), 128);
    bytes
}

fn decode_entries(bytes: &[u8]) -> Result<ZoneUpdate<Entry>, Malformed> {
    Ok(match decode(bytes)? {
        ZoneUpdate::Delta(delta) => ZoneUpdate::Delta(delta.parse()?),
        ZoneUpdate::Snapshot(snapshot) => ZoneUpdate::Snapshot(snapshot.parse()?),
    })
}

fn entry(name: &str) -> Entry {
    Entry {
        name: name.parse::<HostName>().unwrap(),
        container: "id".parse().unwrap(),
        address: [10, 32, 0, 1].into(),
    }
}

fn borrow(message: &ZoneUpdate<Entry>) -> ZoneUpdate<BorrowedEntry<'_>> {
    match message {
        ZoneUpdate::Delta(delta) => ZoneUpdate::Delta(Delta {
            header: delta.header,
            from: delta.from,
            added: borrow_entries(&delta.added),
            removed: delta.removed.clone(),
        }),
        ZoneUpdate::Snapshot(snapshot) => ZoneUpdate::Snapshot(Snapshot {
            header: snapshot.header,
            piece: snapshot.piece,
            pieces: snapshot.pieces,
            entries: borrow_entries(&snapshot.entries),
        }),
    }
}

fn borrow_entries(entries: &[(u64, Entry)]) -> Vec<(u64, BorrowedEntry<'_>)> {
    entries
        .iter()
        .map(|(added, entry)| (*added, entry.into()))
        .collect()
}
