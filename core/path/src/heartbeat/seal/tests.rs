use std::collections::BTreeSet;

use proptest::prelude::*;

use super::super::HeartbeatFields;
use super::*;

const FIELDS: HeartbeatFields = HeartbeatFields {
    id: 0x0102_0304_0506_0708,
    sequence: 0xa1,
    size: 1500,
};
const KEY: [u8; 32] = [0x42; 32];
const PATHS: [PathKind; 2] = [PathKind::Fastdp, PathKind::Sleeve];

fn sealer(path: PathKind) -> HeartbeatSealer {
    HeartbeatSealer::new(Zeroizing::new(KEY), path)
}

fn opener(path: PathKind) -> HeartbeatOpener {
    HeartbeatOpener::new(Zeroizing::new(KEY), path)
}

/// Returns a body with this counter, sealed as specified
fn body(counter: u64) -> [u8; Heartbeat::LEN] {
    let mut sealer = sealer(PathKind::Sleeve);
    sealer.next = Some(counter);
    sealer.seal(Heartbeat::Ping(FIELDS)).unwrap()
}

#[test]
fn ping_and_pong_round_trip() {
    let mut sealer = sealer(PathKind::Fastdp);
    let mut opener = opener(PathKind::Fastdp);
    struct Case {
        heartbeat: Heartbeat,
        kind: u8,
        counter: u8,
        mac: [u8; 16],
    }
    let cases = [
        Case {
            heartbeat: Heartbeat::Ping(FIELDS),
            kind: 0x01,
            counter: 0,
            mac: PING_MAC,
        },
        Case {
            heartbeat: Heartbeat::Pong(FIELDS),
            kind: 0x02,
            counter: 1,
            mac: PONG_MAC,
        },
    ];
    for case in cases {
        let Case {
            heartbeat,
            kind,
            counter,
            mac,
        } = case;
        let bytes = [
            0x02, // version
            kind, // ping or pong
            0x05, 0xdc, // size: 1500
            0x00, 0x00, 0x00, 0xa1, // sequence
            0x01, 0x02, 0x03, 0x04, 0x05, 0x06, 0x07, 0x08, // id
            0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, counter, // counter
        ];
        let body = [&bytes[..], &mac].concat();
        assert_eq!(sealer.seal(heartbeat).unwrap()[..], body, "{heartbeat:?}");
        let padded = [&body[..], &[0; 99]].concat();
        assert_eq!(opener.open(&padded), Ok(heartbeat), "padding is ignored");
    }
}

/// BLAKE3 with a key of 32 bytes 0x42 over 0x01 and the 24 bytes of the ping above
const PING_MAC: [u8; 16] = [
    0x25, 0xd7, 0x1e, 0xd6, 0xaf, 0x24, 0xe0, 0x95, 0xfe, 0x86, 0xba, 0x33, 0x37, 0xf0, 0xfa, 0x2f,
];
/// Same for the pong
const PONG_MAC: [u8; 16] = [
    0x34, 0xd2, 0x28, 0x04, 0x80, 0x48, 0x64, 0x5b, 0x94, 0x3e, 0xb4, 0x24, 0x8f, 0x20, 0x41, 0xb3,
];

#[test]
fn rejects_any_changed_bit() {
    let good = sealer(PathKind::Sleeve).seal(Heartbeat::Ping(FIELDS)).unwrap();
    let mut opener = opener(PathKind::Sleeve);
    for bit in 0..good.len() * 8 {
        let mut bad = good;
        bad[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(opener.open(&bad), Err(HeartbeatOpenError::Forged), "bit {bit}");
    }
    assert_eq!(
        opener.open(&good),
        Ok(Heartbeat::Ping(FIELDS)),
        "forgeries do not change the state"
    );
}

#[test]
fn rejects_heartbeat_of_another_path_or_key() {
    for (from, to) in [(PATHS[0], PATHS[1]), (PATHS[1], PATHS[0])] {
        let body = sealer(from).seal(Heartbeat::Ping(FIELDS)).unwrap();
        assert_eq!(opener(to).open(&body), Err(HeartbeatOpenError::Forged));
    }
    let body = sealer(PathKind::Fastdp).seal(Heartbeat::Ping(FIELDS)).unwrap();
    let mut other = HeartbeatOpener::new(Zeroizing::new([0x43; 32]), PathKind::Fastdp);
    assert_eq!(other.open(&body), Err(HeartbeatOpenError::Forged));
}

#[test]
fn accepts_each_heartbeat_once() {
    let mut opener = opener(PathKind::Sleeve);
    assert_eq!(opener.open(&body(5)), Ok(Heartbeat::Ping(FIELDS)));
    assert_eq!(opener.open(&body(5)), Err(HeartbeatOpenError::Replayed));
    assert_eq!(opener.open(&body(3)), Ok(Heartbeat::Ping(FIELDS)), "late but new");
    assert_eq!(opener.open(&body(3)), Err(HeartbeatOpenError::Replayed));
    assert_eq!(opener.open(&body(200)), Ok(Heartbeat::Ping(FIELDS)));
    assert_eq!(opener.open(&body(73)), Ok(Heartbeat::Ping(FIELDS)), "127 behind");
    assert_eq!(
        opener.open(&body(72)),
        Err(HeartbeatOpenError::Replayed),
        "outside the window"
    );
}

#[test]
fn rejects_unknown_version_and_kind() {
    for (at, byte) in [(0, 0x01), (1, 0x00), (1, 0x03)] {
        let mut bytes = body(0);
        bytes[at] = byte;
        let mac = mac_of(&KEY, PathKind::Sleeve, &bytes[..SIGNED]);
        bytes[SIGNED..].copy_from_slice(&mac);
        assert_eq!(
            opener(PathKind::Sleeve).open(&bytes),
            Err(HeartbeatOpenError::Malformed)
        );
    }
    assert_eq!(
        opener(PathKind::Sleeve).open(&body(0)[..39]),
        Err(HeartbeatOpenError::Malformed)
    );
}

#[test]
fn sealer_never_repeats_a_counter() {
    let mut sealer = sealer(PathKind::Sleeve);
    sealer.next = Some(u64::MAX);
    assert!(sealer.seal(Heartbeat::Ping(FIELDS)).is_some());
    assert_eq!(sealer.seal(Heartbeat::Ping(FIELDS)), None);
    assert_eq!(sealer.seal(Heartbeat::Ping(FIELDS)), None);
    let last = opener(PathKind::Sleeve).open(&body(u64::MAX));
    assert_eq!(
        last,
        Err(HeartbeatOpenError::Replayed),
        "the last counter has no successor"
    );
}

#[test]
fn debug_output_omits_the_key() {
    let text = format!("{:?} {:?}", sealer(PathKind::Sleeve), opener(PathKind::Sleeve));
    assert!(!text.contains("66") && !text.contains("key"), "{text}");
}

proptest! {
    #[test]
    fn window_matches_a_set_of_all_counters(
        start in 0..1_000u64,
        steps in prop::collection::vec(-200i64..200, 1..300),
    ) {
        let mut window = ReplayWindow { next: 0, seen: 0 };
        let mut recorded = BTreeSet::new();
        let mut at = start;
        for step in steps {
            at = at.saturating_add_signed(step);
            let too_old = recorded.last().is_some_and(|highest| at + 128 <= *highest);
            let fresh = !too_old && !recorded.contains(&at);
            prop_assert_eq!(window.record(at), fresh, "{}", at);
            if fresh {
                recorded.insert(at);
            }
        }
    }

    #[test]
    fn sealed_heartbeat_opens_only_on_its_path(id: u64, sequence: u32, size: u16, pong: bool) {
        let fields = HeartbeatFields { id, sequence, size };
        let heartbeat = if pong { Heartbeat::Pong(fields) } else { Heartbeat::Ping(fields) };
        for path in PATHS {
            let body = sealer(path).seal(heartbeat).unwrap();
            for other in PATHS {
                let expected = if other == path { Ok(heartbeat) } else { Err(HeartbeatOpenError::Forged) };
                prop_assert_eq!(opener(other).open(&body), expected);
            }
        }
    }

    #[test]
    fn arbitrary_bytes_never_open(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
        let refused = opener(PathKind::Fastdp).open(&bytes).unwrap_err();
        let expected = if bytes.len() < Heartbeat::LEN { HeartbeatOpenError::Malformed } else { HeartbeatOpenError::Forged };
        prop_assert_eq!(refused, expected);
    }
}
