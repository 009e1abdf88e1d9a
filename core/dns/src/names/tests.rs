mod limits;
mod snapshots;

use proptest::prelude::*;
use replica::{Binding, DerivedKeys, Keys, MAX_PART_BYTES, Replica as _};

use super::*;
use crate::assembly::PIECE_TIMEOUT;
use crate::budget::{MAX_ENTRIES, MAX_WEIGHT, MAX_ZONES};
use crate::copies::EARLY;
use crate::copies::RETENTION;
use crate::message::{decode_summary, encode_summary};
use crate::peer_zone::MAX_REMOVED;
use crate::version::MAX_COUNT;
use crate::zone::Found;

#[test]
fn added_names_are_resolved_listed_and_counted() {
    let mut names = peer(1);
    assert_eq!(names.add("C1", id("a"), ip(1)), Ok(true));
    assert_eq!(names.add("c1.weave.local.", id("a"), ip(1)), Ok(false));
    assert_eq!(names.add("x.c1.weave.local", id("a"), ip(1)), Ok(true));
    assert_eq!(names.count(), 2);
    let listed: Vec<(&str, PeerName)> = names
        .entries()
        .map(|listed| (listed.hostname, listed.origin))
        .collect();
    assert_eq!(listed, [("C1", name(1)), ("x.c1", name(1))]);
    assert!(names.zone().addresses("c1.weave.local").eq([ip(1)]));
    let elsewhere = names.add("c1.example.com", id("a"), ip(1)).unwrap_err();
    assert!(matches!(
        elsewhere,
        AddError::Name(NameError {
            problem: model::NameProblem::OutsideDomain(_),
            ..
        })
    ));
}

#[test]
fn adds_own_entry_equal_to_that_of_another_peer() {
    let (mut here, mut there) = (peer(1), peer(2));
    there.add("c1", id("a"), ip(1)).unwrap();
    here.set_reachable(&[name(2)].into(), now());
    send(&mut there, &mut here);
    for container in ["a", "b"] {
        assert_eq!(here.add("C1", id(container), ip(1)), Ok(true));
        assert_eq!(here.add("c1", id(container), ip(1)), Ok(false));
    }
    assert_eq!(here.count(), 3);
}

#[test]
fn unset_filter_fields_match_any_value() {
    let mut names = peer(1);
    for (name, container, address) in [("c1", "a", 1), ("c1", "b", 2), ("c2", "a", 1), ("c2", "a", 3)] {
        names.add(name, id(container), ip(address)).unwrap();
    }
    let filter = |name: Option<&str>, container: Option<&str>, address: Option<u8>| Filter {
        name: name.map(str::to_owned),
        container: container.map(id),
        address: address.map(ip),
    };
    for (filter, removed) in [
        (filter(Some("c3"), None, None), 0),
        (filter(Some("C1"), Some("b"), Some(1)), 0),
        (filter(Some("C1.weave.local"), None, None), 2),
        (filter(None, Some("a"), Some(3)), 1),
        (filter(None, None, None), 1),
    ] {
        assert_eq!(names.remove(&filter), Ok(removed), "{filter:?}");
    }
    assert_eq!(names.count(), 0);
    assert_eq!(names.names_of(&id("a")).count(), 0);
    assert!(names.remove(&filter(Some("c1.example.com"), None, None)).is_err());
}

#[test]
fn change_is_forwarded_once() {
    let (mut here, mut there) = (peer(1), peer(2));
    there.set_reachable(&[name(1)].into(), now());
    here.add("c1", id("a"), ip(1)).unwrap();
    let [part] = &here.take_changes()[..] else {
        panic!("one change is one part")
    };
    assert_eq!(
        there.merge(relay(), part, &DerivedKeys, now()),
        Ok(Some(part.clone()))
    );
    assert_eq!(there.merge(relay(), part, &DerivedKeys, now()), Ok(None));
    assert!(here.take_changes().is_empty());
    assert!(there.zone().addresses("c1.weave.local").eq([ip(1)]));
    here.remove(&Filter::default()).unwrap();
    send(&mut here, &mut there);
    assert_eq!(there.zone().find("c1.weave.local"), Found::Nothing);
    assert_eq!(there.count(), 0);
}

#[test]
fn a_new_name_travels_without_the_earlier_ones() {
    let mut here = peer(1);
    let sizes = Vec::from_iter((10..40).map(|n| {
        here.add(&format!("c{n}"), id("a"), ip(n)).unwrap();
        here.take_changes().concat().len()
    }));
    assert_eq!(sizes, [sizes[0]; 30]);
}

#[test]
fn delta_after_gap_is_ignored_until_sync() {
    let (mut here, mut there) = (peer(1), peer(2));
    there.set_reachable(&[name(1)].into(), now());
    here.add("c0", id("a"), ip(0)).unwrap();
    send(&mut here, &mut there);
    for n in 0..20 {
        here.add(&format!("x{n}"), id("x"), ip(n)).unwrap();
    }
    let _lost = here.take_changes();
    here.add("last", id("a"), ip(1)).unwrap();
    for part in here.take_changes() {
        assert_eq!(there.merge(relay(), &part, &DerivedKeys, now()), Ok(None));
    }
    assert_eq!(there.count(), 1);
    assert!(there.take_gap());
    sync(&here, &mut there);
    assert_eq!(there.count(), 22);
    assert!(!there.take_gap());
}

#[test]
fn outdated_peer_cannot_restore_removed_entry() {
    let (mut here, mut there, mut third) = (peer(1), peer(2), peer(3));
    for peer in [&mut there, &mut third] {
        peer.set_reachable(&[name(1), name(2), name(3)].into(), now());
    }
    here.add("c1", id("a"), ip(1)).unwrap();
    here.add("c2", id("b"), ip(2)).unwrap();
    sync(&here, &mut there);
    sync(&here, &mut third);
    here.remove(&Filter {
        container: Some(id("a")),
        ..Filter::default()
    })
    .unwrap();
    sync(&here, &mut there);
    assert_eq!(there.count(), 1);
    sync(&third, &mut there);
    assert_eq!(there.count(), 1);
    sync(&there, &mut third);
    assert_eq!(third.zone().find("c1.weave.local"), Found::Nothing);
}

#[test]
fn restart_replaces_entries_of_previous_run() {
    let (mut here, mut there) = (peer(1), peer(2));
    there.set_reachable(&[name(1)].into(), now());
    for n in 0..9 {
        here.add(&format!("c{n}"), id("a"), ip(n)).unwrap();
    }
    sync(&here, &mut there);
    let old = here.summary();
    let mut here = peer_at(1, 2);
    here.add("c3", id("a"), ip(3)).unwrap();
    sync(&here, &mut there);
    assert_eq!(there.count(), 1);
    assert!(there.zone().addresses("c3.weave.local").eq([ip(3)]));
    assert!(!there.missing(&old).unwrap().is_empty());
}

#[test]
fn run_with_lower_epoch_outbids_previous_run() {
    let (mut before, mut there) = (peer_at(1, 7), peer(2));
    there.set_reachable(&[name(1)].into(), now());
    before.add("old", id("a"), ip(1)).unwrap();
    sync(&before, &mut there);
    let mut here = peer_at(1, 3);
    here.add("new", id("b"), ip(2)).unwrap();
    let _sent = here.take_changes();
    sync(&there, &mut here);
    assert_eq!(here.count(), 1);
    send(&mut here, &mut there);
    assert_eq!(there.count(), 1);
    assert!(there.zone().addresses("new.weave.local").eq([ip(2)]));
    assert_eq!(here.summary(), there_with(&there, &here));
}

#[test]
fn names_of_unreachable_peer_do_not_resolve_and_expire() {
    let (mut here, mut there, third) = (peer(1), peer(2), peer(3));
    let start = now();
    there.set_reachable(&[name(1)].into(), start);
    here.add("c1", id("a"), ip(1)).unwrap();
    sync(&here, &mut there);
    there.set_reachable(&[].into(), start);
    assert_eq!(there.count(), 0);
    assert_eq!(there.zone().find("c1.weave.local"), Found::Nothing);
    assert!(there.missing(&third.summary()).unwrap().len() == 1);
    there.set_reachable(&[name(1)].into(), start);
    assert_eq!(there.count(), 1);
    assert_eq!(there.poll_timeout(), None);
    there.set_reachable(&[].into(), start);
    assert_eq!(there.poll_timeout(), Some(start + RETENTION));
    there.handle_timeout(start + RETENTION);
    assert_eq!(there.poll_timeout(), None);
    there.set_reachable(&[name(1)].into(), start + RETENTION);
    assert_eq!(there.count(), 0);
    sync(&here, &mut there);
    assert!(there.zone().addresses("c1.weave.local").eq([ip(1)]));
}

#[test]
fn names_of_returned_peer_wait_for_its_changes_or_for_the_delay() {
    let delay = Duration::from_secs(1);
    for has_changed in [true, false] {
        let mut here = peer(1);
        let mut there = peer(2).with_return_delay(delay);
        there.set_reachable(&[name(1)].into(), now());
        here.add("old", id("a"), ip(1)).unwrap();
        sync(&here, &mut there);
        there.set_reachable(&[].into(), now());
        let returned_at = now();
        there.set_reachable(&[name(1)].into(), returned_at);
        assert_eq!(there.zone().find("old.weave.local"), Found::Nothing);
        if has_changed {
            here.remove(&Filter::default()).unwrap();
            here.add("new", id("b"), ip(2)).unwrap();
            sync(&here, &mut there);
        } else {
            assert_eq!(there.poll_timeout(), Some(returned_at + delay));
            there.handle_timeout(returned_at + delay);
        }
        let resolves = |name| there.zone().find(name) != Found::Nothing;
        assert_eq!(resolves("new.weave.local"), has_changed);
        assert_eq!(resolves("old.weave.local"), !has_changed);
    }
}

#[test]
fn requests_sync_when_refused_origin_becomes_reachable() {
    let (mut here, mut there) = (peer(1), peer(2));
    here.add("c1", id("a"), ip(1)).unwrap();
    send(&mut here, &mut there);
    assert_eq!((there.count(), there.fill().origins), (0, 0));
    assert_eq!(there.fill().refused, [(Refused::Unreachable, 1)].into());
    there.set_reachable(&[name(3)].into(), now());
    assert!(!there.take_sync_request());
    there.set_reachable(&[name(1), name(3)].into(), now());
    assert!(there.take_sync_request());
    assert!(!there.take_sync_request());
    sync(&here, &mut there);
    assert_eq!(there.count(), 1);
}

#[test]
fn zone_that_precedes_the_route_waits_for_it() {
    struct Recorded;
    impl Keys for Recorded {
        fn binding(&self, name: PeerName, key: &replica::IdentityKey) -> Binding {
            DerivedKeys.binding(name, key)
        }
        fn has_record(&self, _name: PeerName) -> bool {
            true
        }
    }
    let (mut here, start) = (peer(1), now());
    here.add("c1", id("a"), ip(1)).unwrap();
    let part = here.take_changes().remove(0);
    for (waits, count) in [(EARLY / 2, 1), (EARLY, 0)] {
        let mut there = peer(2);
        let forwarded = there.merge(relay(), &part, &Recorded, start).unwrap();
        assert_eq!(forwarded.as_ref(), Some(&part));
        assert_eq!(there.zone().find("c1.weave.local"), Found::Nothing);
        assert_eq!(there.count(), 0);
        assert_eq!(there.missing(&peer(3).summary()).unwrap().len(), 2);
        there.handle_timeout(start + waits);
        there.set_reachable(&[name(1)].into(), start + waits);
        assert_eq!(there.count(), count);
        assert!(!there.take_sync_request());
        // From then on, it is a peer like others.
        there.set_reachable(&[].into(), start + waits);
        assert_eq!(there.missing(&peer(3).summary()).unwrap().len(), 1);
        assert_eq!(
            there.poll_timeout(),
            (count == 1).then(|| start + waits + RETENTION)
        );
    }
}

#[test]
fn updates_of_unreachable_peer_do_not_extend_retention() {
    let (mut here, mut there) = (peer(1), peer(2));
    let start = now();
    there.set_reachable(&[name(1)].into(), start);
    here.add("c1", id("a"), ip(1)).unwrap();
    send(&mut here, &mut there);
    there.set_reachable(&[].into(), start);
    here.remove(&Filter::default()).unwrap();
    here.add("c2", id("b"), ip(2)).unwrap();
    send(&mut here, &mut there);
    assert_eq!(there.count(), 0);
    assert_eq!(there.poll_timeout(), Some(start + RETENTION));
    there.set_reachable(&[name(1)].into(), start);
    assert_eq!(there.zone().find("c1.weave.local"), Found::Nothing);
    assert!(there.zone().addresses("c2.weave.local").eq([ip(2)]));
}

/// Step of a network of three, in which the first peer makes changes
#[derive(Debug, Clone)]
enum Step {
    Add(u8),
    Remove(u8),
    /// Sends the changes; true for the peers that receive them
    Tell([bool; 2]),
    /// Sends missing updates from one to another, of which this many arrive
    Sync(usize, usize, usize),
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (0..12u8).prop_map(Step::Add),
        3 => (0..12u8).prop_map(Step::Remove),
        2 => any::<[bool; 2]>().prop_map(Step::Tell),
        3 => (0..3usize, 0..3usize, 0..3usize).prop_map(|(from, to, first)| Step::Sync(from, to, first)),
        1 => Just(Step::Restart),
    ]
}

proptest! {
    /// For any loss and order of messages, a copy equals the origin's zone at the same version and never goes back;
    /// after a full synchronization all are equal.
    #[test]
    fn copies_equal_origin_at_same_version(steps in prop::collection::vec(step(), 0..120)) {
        let all: BTreeSet<PeerName> = [name(0), name(1), name(2)].into();
        let mut peers = [peer(0), peer(1), peer(2)];
        let mut past: BTreeMap<Version, Vec<(u64, Entry)>> = BTreeMap::new();
        let at = now();
        for peer in &mut peers {
            peer.set_reachable(&all, at);
        }
        let list = |part: &PeerZone| part.entries().clone().into_iter().collect::<Vec<_>>();
        past.insert(peers[0].own.version, list(&peers[0].own));
        for step in steps {
            let before = [1, 2].map(|n: usize| version(&peers[n]));
            match step {
                Step::Add(n) => {
                    peers[0].add(&format!("c{}", n % 4), id(&format!("{}", n / 4)), ip(n)).unwrap();
                }
                Step::Remove(n) => {
                    peers[0].remove(&Filter { address: Some(ip(n)), ..Filter::default() }).unwrap();
                }
                Step::Tell(arrives) => {
                    for part in peers[0].take_changes() {
                        for n in 0..2 {
                            if arrives[n] {
                                peers[n + 1].merge(relay(), &part, &DerivedKeys, at).unwrap();
                            }
                        }
                    }
                }
                Step::Sync(from, to, first) if from != to => {
                    let parts = peers[from].missing(&peers[to].summary()).unwrap();
                    for part in parts.iter().take(first) {
                        peers[to].merge(relay(), part, &DerivedKeys, at).unwrap();
                    }
                }
                Step::Sync(..) => {}
                Step::Restart => {
                    let epoch = peers[0].own.version.epoch + 1;
                    peers[0] = peer_at(0, epoch);
                    peers[0].set_reachable(&all, at);
                }
            }
            past.entry(peers[0].own.version).or_insert_with(|| list(&peers[0].own));
            for (n, before) in [1, 2].into_iter().zip(before) {
                prop_assert!(version(&peers[n]) >= before);
                if let Some(copy) = peers[n].others.get(name(0)) {
                    prop_assert_eq!(Some(&list(&copy.zone)), past.get(&copy.zone.version));
                    prop_assert_eq!(copy.zone.digest(), copy.proof.digest);
                }
            }
        }
        for (from, to) in [(0, 1), (1, 2), (0, 2), (2, 0), (1, 0), (2, 1)] {
            let parts = peers[from].missing(&peers[to].summary()).unwrap();
            for part in parts {
                peers[to].merge(relay(), &part, &DerivedKeys, at).unwrap();
            }
        }
        prop_assert_eq!(peers[0].summary(), peers[1].summary());
        prop_assert_eq!(peers[1].summary(), peers[2].summary());
        for peer in &peers {
            prop_assert_eq!(peer.count(), peers[0].own.entries().len());
            let mut fresh = Zone::new(Domain::default());
            for listed in peer.entries() {
                fresh.insert(&listed.entry.name, listed.entry.address);
            }
            for n in 0..4 {
                let name = format!("c{n}.weave.local");
                prop_assert_eq!(peer.zone().find(&name), fresh.find(&name));
            }
        }
    }

    #[test]
    fn merge_accepts_any_bytes(bytes in prop::collection::vec(any::<u8>(), 0..120)) {
        let mut names = peer(1);
        let _merged = names.merge(relay(), &bytes, &DerivedKeys, now());
        let _missing = names.missing(&bytes);
    }
}

fn peer(n: u32) -> Names {
    peer_at(n, 1)
}

fn peer_at(n: u32, epoch: u64) -> Names {
    Names::new(name(n), key(n), epoch, Domain::default())
}

fn key(n: u32) -> Identity {
    let mut seed = [7; 32];
    seed[..4].copy_from_slice(&n.to_le_bytes());
    Identity::from_seed(seed.into())
}

fn name(n: u32) -> PeerName {
    model::Mac::from_bits(0x0200_0000_0000 | u64::from(n)).into()
}

/// A neighbor that forwards messages
fn relay() -> PeerName {
    name(999)
}

fn id(text: &str) -> ContainerId {
    text.parse().unwrap()
}

fn ip(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 32, 0, last)
}

fn now() -> Instant {
    Instant::now()
}

fn send(from: &mut Names, to: &mut Names) {
    for part in from.take_changes() {
        to.merge(relay(), &part, &DerivedKeys, now()).unwrap();
    }
}

/// Sends the updates that are missing in `to`
fn sync(from: &Names, to: &mut Names) {
    for part in from.missing(&to.summary()).unwrap() {
        to.merge(relay(), &part, &DerivedKeys, now()).unwrap();
    }
}

fn version(peer: &Names) -> Option<Version> {
    peer.others.get(name(0)).map(|copy| copy.zone.version)
}

/// Returns the summary of a peer as another has it
fn there_with(there: &Names, of: &Names) -> Vec<u8> {
    encode_summary(&vec![(of.name, there.others.all()[&of.name].zone.version)])
}
