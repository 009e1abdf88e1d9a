//! Zones that are sent as a whole, in one or several pieces.

use super::*;

#[test]
fn peer_with_old_copy_receives_snapshot() {
    let (mut here, mut there) = (peer(1), peer(2));
    there.set_reachable(&[name(1)].into(), now());
    here.add("stays", id("s"), ip(1)).unwrap();
    here.add("goes", id("g"), ip(2)).unwrap();
    sync(&here, &mut there);
    here.remove(&Filter {
        container: Some(id("g")),
        ..Filter::default()
    })
    .unwrap();
    for n in 0..MAX_REMOVED {
        here.add(&format!("c{n}"), id("a"), ip(3)).unwrap();
        here.remove(&Filter {
            container: Some(id("a")),
            ..Filter::default()
        })
        .unwrap();
    }
    assert!(here.own.floor() > 2);
    sync(&here, &mut there);
    assert!(there.entries().map(|listed| listed.hostname).eq(["stays"]));
}

#[test]
fn large_snapshot_takes_effect_when_complete() {
    let (mut here, mut there, mut third) = (peer(1), peer(2), peer(3));
    there.set_reachable(&[name(1)].into(), now());
    third.set_reachable(&[name(1)].into(), now());
    let label = "x".repeat(57);
    for n in 0..12_000 {
        here.add(&format!("{label}{n}"), id(&format!("{n}")), ip(1))
            .unwrap();
    }
    let mut pieces = here.take_changes();
    assert!(pieces.len() > 1);
    assert!(pieces.iter().all(|piece| piece.len() <= MAX_PART_BYTES));
    pieces.reverse();
    let last = pieces.pop().unwrap();
    for piece in &pieces {
        for _twice in 0..2 {
            assert_eq!(there.merge(relay(), piece, &DerivedKeys, now()), Ok(None));
        }
        assert_eq!(there.count(), 0);
        assert_eq!(there.missing(&peer(3).summary()).unwrap().len(), 1);
    }
    assert!(!there.take_sync_request());
    assert_eq!(there.merge(relay(), &last, &DerivedKeys, now()), Ok(None));
    assert_eq!(there.count(), 12_000);
    assert!(there.take_sync_request(), "neighbors may lack the snapshot");
    assert_eq!(there.assemblies.bytes(), 0);
    // A copy is split into the same pieces, and one more change is sent as a delta.
    sync(&there, &mut third);
    assert_eq!(third.count(), 12_000);
    here.add("last", id("z"), ip(1)).unwrap();
    let summary = there.summary();
    assert!(
        here.missing(&summary)
            .unwrap()
            .iter()
            .map(Vec::len)
            .sum::<usize>()
            < 300
    );
    sync(&here, &mut there);
    assert_eq!(there.count(), 12_001);
}

/// Returns a peer with 10,000 names, which are sent in two pieces; the number of a name is also its container
pub(super) fn large_peer(n: u32) -> Names {
    let mut names = peer(n);
    let label = "x".repeat(50);
    for n in 0..10_000 {
        names
            .add(&format!("{n}-{label}"), id(&format!("{n:064}")), ip(1))
            .unwrap();
    }
    names
}

#[test]
fn pieces_of_different_versions_are_not_mixed() {
    let (mut here, mut there) = (large_peer(1), peer(2));
    there.set_reachable(&[name(1)].into(), now());
    let before = here.own_updates(None);
    here.remove(&Filter {
        container: Some(id(&"0".repeat(64))),
        ..Filter::default()
    })
    .unwrap();
    let after = here.own_updates(None);
    assert_eq!((before.len(), after.len()), (2, 2));
    let mut put = |part: &[u8]| {
        assert_eq!(there.merge(relay(), part, &DerivedKeys, now()), Ok(None));
        there.count()
    };
    let counts = [
        &before[0], &after[0], &before[1], &after[0], &after[1], &before[0],
    ]
    .map(|part| put(part));
    assert_eq!(counts, [0, 0, 0, 0, 9_999, 9_999]);
    assert_eq!(there.assemblies.bytes(), 0);
}

#[test]
fn unfinished_snapshot_times_out() {
    let (mut here, mut there) = (large_peer(1), peer(2));
    let start = now();
    there.set_reachable(&[name(1)].into(), start);
    there
        .merge(relay(), &here.take_changes()[0], &DerivedKeys, start)
        .unwrap();
    assert!(there.fill().waiting_bytes > 500_000);
    assert_eq!(there.poll_timeout(), Some(start + PIECE_TIMEOUT));
    there.handle_timeout(start + PIECE_TIMEOUT);
    assert_eq!((there.poll_timeout(), there.fill().waiting_bytes), (None, 0));
}
