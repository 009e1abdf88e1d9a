//! Limits, and messages of hostile neighbors.

use super::snapshots::large_peer;
use super::*;

#[test]
fn rejects_names_beyond_limit() {
    let mut names = peer(1);
    for n in 0..MAX_ENTRIES {
        names.add(&format!("c{n}"), id(&format!("{n}")), ip(1)).unwrap();
    }
    assert_eq!(names.add("last", id("z"), ip(1)), Err(AddError::Full));
    assert_eq!(names.count(), MAX_ENTRIES);
}

#[test]
fn new_peer_evicts_unreachable_peer() {
    let mut there = peer(1);
    let all: BTreeSet<PeerName> = (2..=MAX_ZONES as u32).map(name).collect();
    there.set_reachable(&all, now());
    for n in 2..=MAX_ZONES as u32 {
        send(&mut peer(n), &mut there);
    }
    assert_eq!(there.others.all().len(), MAX_ZONES - 1);
    let newcomer = peer(9999);
    sync(&newcomer, &mut there);
    assert!(!there.others.all().contains_key(&name(9999)));
    there.set_reachable(&all.iter().copied().skip(1).chain([name(9999)]).collect(), now());
    sync(&newcomer, &mut there);
    assert!(there.others.all().contains_key(&name(9999)));
    assert!(!there.others.all().contains_key(&name(2)));
    assert!(there.summary().len() < MAX_PART_BYTES);
}

/// Returns the messages of a peer with this many entries of 32 bytes of text
fn messages_of(n: u32, entries: usize) -> Vec<Vec<u8>> {
    let mut names = peer(n);
    for entry in 0..entries {
        let (name, container) = (format!("{n}-{entry:09}"), format!("{entry:05}"));
        names
            .add(&name, id(&container), Ipv4Addr::from_bits(entry as u32))
            .unwrap();
    }
    names.take_changes()
}

#[test]
#[ignore = "slow"]
fn hostile_origin_cannot_evict_others_within_their_share() {
    let mut here = peer(1);
    here.set_reachable(&(2..20).map(name).collect(), now());
    let mut receive = |n: u32, entries: usize| {
        for part in messages_of(n, entries) {
            assert_eq!(here.merge(name(n), &part, &DerivedKeys, now()).map(drop), Ok(()));
        }
        assert!(here.fill().weight <= MAX_WEIGHT);
        let of = |n| here.entries().filter(|listed| listed.origin == name(n)).count();
        (2..13).map(of).collect::<Vec<_>>()
    };
    receive(2, 10_000);
    for hostile in 3..12 {
        receive(hostile, MAX_ENTRIES);
    }
    // No room for a peer beyond its share; a peer within its share evicts one beyond it.
    let full = [vec![10_000], vec![MAX_ENTRIES; 9], vec![0]].concat();
    assert_eq!(receive(12, MAX_ENTRIES), full);
    let after = receive(12, 8_000);
    assert_eq!((after[0], after[10]), (10_000, 8_000));
    assert_eq!(after[1..10].iter().sum::<usize>(), 8 * MAX_ENTRIES);
    let refused = here.fill().refused;
    assert!(refused[&Refused::NoRoom] >= 2, "{refused:?}");
    assert_eq!(
        here.zone().find("3-000000007.weave.local") == Found::Nothing,
        after[1] == 0
    );
}

#[test]
#[ignore = "slow"]
fn index_follows_large_peers_in_steps() {
    let (mut here, now) = (peer(1), now());
    let [few, many] = [2..4, 2..8].map(|numbers| numbers.map(name).collect::<BTreeSet<_>>());
    here.set_reachable(&many, now);
    for n in 2..8 {
        for part in messages_of(n, MAX_ENTRIES) {
            here.merge(name(n), &part, &DerivedKeys, now).unwrap();
        }
    }
    let answered = |zone: &Zone| {
        let has = |n: &u32| zone.find(&format!("{n}-000000007.weave.local")) != Found::Nothing;
        (2..8).filter(has).collect::<Vec<_>>()
    };
    assert_eq!(answered(&here.take_zone().unwrap()), [2, 3, 4, 5, 6, 7]);
    for (reachable, expected) in [(&few, vec![2, 3]), (&many, vec![2, 3, 4, 5, 6, 7])] {
        here.set_reachable(reachable, now);
        let mut steps = 1;
        let zone = loop {
            assert_eq!(
                here.count(),
                expected.len() * MAX_ENTRIES,
                "listings follow at once"
            );
            if let Some(zone) = here.take_zone() {
                break zone;
            }
            assert_eq!(here.poll_timeout(), Some(now));
            here.handle_timeout(now);
            steps += 1;
        };
        assert_eq!((answered(&zone), steps), (expected, 4));
    }
    // An index is published even if a peer comes and goes forever.
    let zones = (0..40).filter(|turn| {
        here.set_reachable([&few, &many][turn % 2], now);
        here.take_zone().is_some()
    });
    assert_eq!(zones.count(), 2);
    here.add("own", id("c"), ip(1)).unwrap();
    assert_eq!(here.take_zone().unwrap().addresses("own.weave.local").count(), 1);
}

#[test]
fn names_with_many_labels_count_for_more() {
    let mut here = peer(1);
    let name = |n: u32| format!("{}{n}.weave.local", "a.".repeat(100));
    let fits = (0..200).take_while(|n| here.add(&name(*n), id("c"), ip(1)).is_ok());
    assert_eq!(fits.count(), 78);
}

#[test]
#[ignore = "slow"]
fn invented_origins_cannot_evict_those_of_other_neighbors() {
    let mut here = peer(1);
    here.set_reachable(&(2..4000).map(name).collect(), now());
    // 2 relays for a line of honest hosts; 3 is a hostile member.
    let mut receive = |relay, n, entries| {
        for part in messages_of(n, entries) {
            here.merge(name(relay), &part, &DerivedKeys, now()).unwrap();
        }
    };
    for n in 10..60 {
        receive(2, n, 300);
    }
    for n in 1000..3800 {
        receive(3, n, 58);
    }
    receive(2, 60, 2000);
    let of = |n| here.entries().filter(|listed| listed.origin == name(n)).count();
    assert!((10..60).all(|n| of(n) == 300));
    assert_eq!(of(60), 2000);
    assert!(here.fill().refused[&Refused::NoRoom] > 100);
    assert!(here.fill().weight <= MAX_WEIGHT);
}

#[test]
fn invented_origins_take_no_memory() {
    let mut here = peer(1);
    here.set_reachable(&[name(2)].into(), now());
    for n in 100..5_000 {
        for part in messages_of(n, 1) {
            assert_eq!(here.merge(name(2), &part, &DerivedKeys, now()), Ok(None));
        }
    }
    let fill = here.fill();
    assert_eq!((fill.origins, fill.weight, fill.waiting_bytes), (0, 0, 0));
    assert_eq!(fill.refused, [(Refused::Unreachable, 4_900)].into());
}

#[test]
fn forged_pieces_do_not_affect_those_of_other_neighbors() {
    let mut here = peer(1);
    here.set_reachable(&[name(2), name(3)].into(), now());
    let pieces = large_peer(2).take_changes();
    assert_eq!(pieces.len(), 2);
    let mut spoiled = pieces.clone();
    for piece in &mut spoiled {
        let last = piece.len() - 1;
        piece[last] ^= 1;
    }
    for (relay, piece) in [(3, &spoiled[0]), (2, &pieces[0]), (3, &spoiled[1])] {
        assert_eq!(here.merge(name(relay), piece, &DerivedKeys, now()), Ok(None));
        assert_eq!(here.count(), 0);
    }
    assert_eq!(here.fill().refused, [(Refused::Digest, 1)].into());
    assert_eq!(here.merge(name(2), &pieces[1], &DerivedKeys, now()), Ok(None));
    assert_eq!(here.count(), 10_000);
    assert!(here.take_sync_request());
}

/// A forged message with the last possible epoch made the victim reply with one beyond it
#[test]
fn forged_epoch_does_not_exhaust_own_epoch() {
    let mut here = peer(1);
    here.add("web", id("a"), ip(1)).unwrap();
    let before = here.summary();
    struct Case {
        epoch: u64,
        signer: Identity,
        /// None if the message is malformed
        reason: Option<Refused>,
    }
    let case = |epoch, signer, reason| Case {
        epoch,
        signer,
        reason,
    };
    for Case {
        epoch,
        signer,
        reason,
    } in [
        case(MAX_COUNT, key(2), Some(Refused::OtherKey)),
        case(u64::MAX / 2 - 1, key(2), None),
        case(u64::MAX, key(1), None),
        case(MAX_COUNT, key(1), Some(Refused::Epoch)),
    ] {
        let mut forger = Names::new(name(1), signer, epoch, Domain::default());
        forger.add("web", id("c"), [6, 6, 6, 6].into()).unwrap();
        for part in forger.take_changes() {
            let message = here.merge(relay(), &part, &DerivedKeys, now());
            assert_eq!(message.is_err(), reason.is_none(), "{epoch}");
        }
        assert!(reason.is_none_or(|reason| here.fill().refused.contains_key(&reason)));
        assert_eq!(here.summary(), before);
    }
    let mut later = peer_at(1, MAX_COUNT - 1);
    later.add("web", id("c"), ip(9)).unwrap();
    send(&mut later, &mut here);
    assert_eq!(here.own.version.epoch, MAX_COUNT);
    let mut there = peer(2);
    there.set_reachable(&[name(1)].into(), now());
    sync(&here, &mut there);
    assert!(there.zone().addresses("web.weave.local").eq([ip(1)]));
}

#[test]
fn altered_delta_is_refused_and_snapshot_requested() {
    let (mut here, mut there) = (peer(1), peer(2));
    there.set_reachable(&[name(1)].into(), now());
    here.add("c1", id("a"), ip(1)).unwrap();
    send(&mut here, &mut there);
    here.add("c2", id("a"), ip(2)).unwrap();
    let mut parts = here.take_changes();
    // The message ends with an address and the empty list of removals.
    let at = parts[0].len() - 2;
    parts[0][at] ^= 1;
    assert_eq!(there.merge(relay(), &parts[0], &DerivedKeys, now()), Ok(None));
    assert_eq!(there.count(), 1);
    assert_eq!(there.fill().refused, [(Refused::Digest, 1)].into());
    assert_eq!(decode_summary(&there.summary()).unwrap().len(), 1, "only its own");
    sync(&here, &mut there);
    assert_eq!(there.count(), 2);
    assert_eq!(decode_summary(&there.summary()).unwrap().len(), 2);
}

#[test]
fn bound_key_replaces_unbound_one() {
    struct Bound(replica::IdentityKey);
    impl Keys for Bound {
        fn binding(&self, _name: PeerName, key: &replica::IdentityKey) -> Binding {
            if *key == self.0 {
                Binding::Bound
            } else {
                Binding::Unknown
            }
        }
    }
    let mut here = peer(1);
    here.set_reachable(&[name(2)].into(), now());
    let first = Names::new(name(2), key(7), 9, Domain::default());
    sync(&first, &mut here);
    let (mut other, mut bound) = (peer_at(2, 10), peer(2));
    other.add("c1", id("a"), ip(1)).unwrap();
    bound.add("c2", id("a"), ip(2)).unwrap();
    sync(&other, &mut here);
    assert_eq!(
        (here.count(), here.fill().refused),
        (0, [(Refused::OtherKey, 1)].into())
    );
    for part in bound.take_changes() {
        assert!(
            here.merge(relay(), &part, &Bound(key(2).key()), now())
                .unwrap()
                .is_some()
        );
    }
    assert!(here.zone().addresses("c2.weave.local").eq([ip(2)]));
}
