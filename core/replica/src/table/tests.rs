use std::time::Duration;

use zeroize::Zeroizing;

use super::*;
use crate::{DerivedKeys, MAX_PART_BYTES, Replica};

struct Notes<const SECONDS: u32>;

impl<const SECONDS: u32> Topic for Notes<SECONDS> {
    const NAME: &'static str = "notes";
    const LIFETIME: Lifetime = Lifetime::seconds(SECONDS);
    type Key = String;
    type Value = u32;
}

type Lasting = Notes<{ u32::MAX }>;

fn identity(host: u8) -> Identity {
    Identity::from_seed(Zeroizing::new([host; 32]))
}

fn names(hosts: &[u8]) -> BTreeSet<PeerName> {
    hosts.iter().map(|host| identity(*host).peer_name()).collect()
}

fn table(host: u8) -> Table {
    let mut table = Table::new(identity(host).peer_name(), identity(host), 1);
    table.set_members(names(&[1, 2, 3]));
    table.set_reachable(&names(&[1, 2, 3]), Instant::now());
    table
}

fn notes(keys: impl IntoIterator<Item = u32>) -> Vec<(String, u32)> {
    keys.into_iter().map(|key| (format!("{key:08}"), key)).collect()
}

fn values(table: &Table) -> Vec<u32> {
    table
        .entries::<Lasting>()
        .map(|(_author, _key, value)| value)
        .collect()
}

fn merge(to: &mut Table, parts: &[Vec<u8>]) -> Vec<Vec<u8>> {
    parts
        .iter()
        .filter_map(|part| to.merge(to.name, part, &DerivedKeys, Instant::now()).unwrap())
        .collect()
}

fn sync(from: &Table, to: &mut Table) -> Vec<Vec<u8>> {
    merge(to, &from.missing(&to.summary()).unwrap())
}

#[test]
fn a_change_costs_its_keys_and_a_missed_one_is_noticed() {
    let [mut author, mut reader] = [1, 2].map(table);
    author.publish::<Lasting>(notes(0..1000)).unwrap();
    merge(&mut reader, &author.take_changes());
    author.publish::<Lasting>(notes(1..1001)).unwrap();
    let lost = author.take_changes();
    assert!(lost.concat().len() < 200);
    author.publish::<Lasting>(notes(2..1002)).unwrap();
    assert!(merge(&mut reader, &author.take_changes()).is_empty());
    assert!(reader.take_gap());
    assert!(
        sync(&author, &mut reader).concat().len() < 250,
        "only the difference is passed on"
    );
    assert!(merge(&mut reader, &lost).is_empty());
    assert_eq!(values(&reader), Vec::from_iter(2..1002));
}

#[test]
fn an_unknown_topic_is_stored_and_reaches_a_newcomer_until_its_absent_author_is_removed() {
    let [mut author, mut older, mut newcomer] = [1, 2, 3].map(table);
    author.publish::<Lasting>(notes([7])).unwrap();
    sync(&author, &mut older);
    let stored = serde_json::to_string(&Vec::from_iter(
        older.take_unstored().into_iter().map(|(_name, section)| section),
    ))
    .unwrap();
    older = table(2);
    older.restore(serde_json::from_str(&stored).unwrap());
    for host in [&mut older, &mut newcomer] {
        host.set_reachable(&names(&[2, 3]), Instant::now());
    }
    sync(&older, &mut newcomer);
    assert_eq!(values(&newcomer), [7]);
    newcomer.set_members(names(&[2, 3]));
    sync(&older, &mut newcomer);
    assert!(newcomer.is_empty());
    assert!(matches!(newcomer.take_unstored()[..], [(_, None)]));
}

#[test]
fn entries_end_with_the_grace_of_their_topic() {
    fn count_after<const GRACE: u32>(seconds: u64, returns: bool) -> usize {
        let [mut author, mut reader] = [1, 2].map(table);
        author.publish::<Notes<GRACE>>(notes([7])).unwrap();
        sync(&author, &mut reader);
        assert_eq!(reader.take_unstored().is_empty(), GRACE == 0);
        let now = Instant::now();
        reader.set_reachable(&names(&[2]), now);
        if returns {
            reader.set_reachable(&names(&[1, 2]), now);
        }
        reader.handle_timeout(now + Duration::from_secs(seconds));
        values(&reader).len()
    }
    assert_eq!(count_after::<0>(0, false), 0);
    assert_eq!(count_after::<10>(9, false), 1);
    assert_eq!(count_after::<10>(10, false), 0);
    assert_eq!(count_after::<10>(10, true), 1);
}

#[test]
fn no_changed_bit_yields_other_entries() {
    let mut author = table(1);
    author.publish::<Lasting>(notes([7])).unwrap();
    let part = author.take_changes().concat();
    for position in 0..part.len() {
        let mut changed = part.clone();
        changed[position] ^= 1;
        let mut reader = table(2);
        let _may_be_malformed = reader.merge(author.name, &changed, &DerivedKeys, Instant::now());
        assert!(
            reader.is_empty() || reader.sections == author.sections,
            "{position}"
        );
    }
}

#[test]
fn another_key_counts_only_for_an_absent_author_and_never_beside_the_right_one() {
    let [mut author, mut reader] = [1, 2].map(table);
    author.publish::<Lasting>(notes([7])).unwrap();
    let mut impostor = Table::new(author.name, identity(3), 99);
    impostor.publish::<Lasting>(notes([8])).unwrap();
    assert!(sync(&impostor, &mut reader).is_empty());
    reader.set_reachable(&names(&[2]), Instant::now());
    for (sender, expected) in [(&impostor, 8), (&author, 7), (&impostor, 7)] {
        sync(sender, &mut reader);
        assert_eq!(values(&reader), [expected]);
    }
}

#[test]
fn writers_and_readers_hold_an_author_to_its_budget() {
    let [mut author, mut reader] = [1, 2].map(table);
    let fitting = AUTHOR_BYTES - 256 - 64 - 1;
    for letter in ["a", "b"] {
        author.publish::<Lasting>([(letter.repeat(fitting), 1)]).unwrap();
        let parts = author.take_changes();
        assert!(parts[0].len() <= MAX_PART_BYTES);
        assert_eq!(merge(&mut reader, &parts).len(), 1);
    }
    assert_eq!(
        author.publish::<Lasting>([("c".repeat(fitting + 1), 1)]),
        Err(WriteError::OverBudget)
    );
    let further = |topic: usize| {
        Section::sign(
            (author.name, &identity(1)),
            &topic.to_string(),
            Lifetime::REACHABLE,
            1,
            Entries::new(),
        )
        .update_from(None)
    };
    let topics = Vec::from_iter((0..=AUTHOR_TOPICS).map(further));
    assert!(merge(&mut reader, &topics).is_empty());
    assert_eq!(*reader.crowded_out(), names(&[1]));
    assert_eq!(merge(&mut table(3), &topics).len(), AUTHOR_TOPICS);
}

#[test]
fn the_present_entries_win_over_those_of_a_lost_state() {
    let [mut earlier, mut present, mut reader] = [1, 1, 2].map(table);
    earlier.set_epoch(5);
    earlier.publish::<Lasting>(notes([7])).unwrap();
    present.publish::<Lasting>(notes([8])).unwrap();
    sync(&earlier, &mut reader);
    sync(&reader, &mut present);
    merge(&mut reader, &present.take_changes());
    assert_eq!(values(&reader), [8]);
}

#[test]
fn hosts_without_a_topic_are_named_also_after_a_downgrade() {
    let [mut author, mut upgraded] = [1, 2].map(|host| table(host).with_topic::<Lasting>());
    let mut older = table(3);
    let mut epochs = BTreeMap::from([(author.name, 1), (upgraded.name, 1), (older.name, 1)]);
    assert_eq!(author.hosts_without_topics(&epochs), []);
    author.publish::<Lasting>(notes([7])).unwrap();
    for other in [&mut upgraded, &mut older] {
        sync(&author, other);
        merge(&mut author, &other.take_changes());
    }
    assert_eq!(
        author.hosts_without_topics(&epochs),
        [("notes", vec![older.name])]
    );
    epochs.insert(upgraded.name, 2);
    assert_eq!(
        author.hosts_without_topics(&epochs),
        [("notes", Vec::from_iter(names(&[2, 3])))]
    );
}

#[test]
fn an_update_has_the_documented_bytes() {
    let mut author = table(1);
    author.publish::<Lasting>([("k".to_owned(), 7)]).unwrap();
    let head = [
        &author.name.mac().octets()[..],
        b"\x05notes",
        &[252, 255, 255, 255, 255], // lifetime
        &[251, 0, 4],               // version
        blake3::hash(b"\x01\x01k\x017").as_bytes(),
    ]
    .concat();
    let signature = identity(1).sign(crate::Purpose::Addresses, &[b"\x05table", &head[..]].concat());
    let changes = b"\x01\x01\x01k\x01\x017";
    assert_eq!(
        author.take_changes(),
        [[&head[..], &identity(1).key().0, &signature.bytes(), changes].concat()]
    );
}

struct Archive;

impl Topic for Archive {
    const NAME: &'static str = "archive";
    const LIFETIME: Lifetime = Lifetime::UNTIL_REMOVED;
    const MAX_BYTES: usize = 1 << 10;
    const HAS_ANNEXES: bool = true;
    type Key = String;
    type Value = String;
}

#[test]
fn annexes_take_what_exceeds_a_topic_and_leave_their_author_its_budget() {
    let [mut author, mut reader] = [1, 2].map(|host| table(host).with_topic::<Archive>());
    let pages = |keys: std::ops::Range<u32>| keys.map(|key| (format!("{key:04}"), "x".repeat(500)));
    author.publish::<Archive>(pages(0..2000)).unwrap();
    author.publish::<Lasting>(notes(0..4000)).unwrap();
    merge(&mut reader, &author.take_changes());
    assert!(reader.take_change::<Archive>());
    assert_eq!(reader.entries::<Archive>().count(), 2000);
    assert_eq!(values(&reader).len(), 4000);

    // No other entry moves into the room that one has left.
    author
        .publish::<Archive>(pages(0..2000).filter(|(key, _page)| key != "0002"))
        .unwrap();
    let changes = author.take_changes();
    assert!(changes.concat().len() < 500);
    merge(&mut reader, &changes);
    assert!(reader.take_change::<Archive>());

    assert_eq!(
        author.publish::<Archive>(pages(0..12_000)),
        Err(WriteError::OverBudget)
    );
    assert_eq!(author.entries::<Archive>().count(), 1999);
}
