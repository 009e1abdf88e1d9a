//! Files that other programs, or a kill, leave in the place of the state.

use std::time::{Duration, Instant};

use super::*;

#[test]
fn writes_the_state_again_after_another_program_took_it_away() {
    type Harm = fn(&Path, &Path);
    let harms: [(&str, Harm, bool); 5] = [
        ("deleted", |file, _| fs::remove_file(file).unwrap(), false),
        (
            "directory",
            |file, _| fs::remove_dir_all(file.parent().unwrap()).unwrap(),
            false,
        ),
        ("renamed", |file, other| fs::rename(other, file).unwrap(), true),
        (
            "copied",
            |file, other| assert!(fs::copy(other, file).unwrap() > 0),
            true,
        ),
        ("emptied", |file, _| fs::write(file, "").unwrap(), true),
    ];
    for (name, harm, leaves_file) in harms {
        let (dir, other) = (tempdir().unwrap(), tempdir().unwrap());
        filled(dir.path());
        durable(
            Store::open(other.path())
                .unwrap()
                .put_secret(Slot::IDENTITY, &[1; 32]),
        );
        let (path, store) = (dir.path().join("weaved.redb"), Store::open(dir.path()).unwrap());
        durable(store.put_secret(Slot::IDENTITY, &[2; 32]));
        // The times of files have the resolution of the kernel's tick.
        std::thread::sleep(Duration::from_millis(20));
        harm(&path, &other.path().join("weaved.redb"));

        // No change asks for the write.
        let end = Instant::now() + Duration::from_secs(60);
        let has_key = |file: Vec<u8>| file.windows(32).any(|window| window == [2; 32]);
        while !fs::read(&path).is_ok_and(has_key) {
            assert!(Instant::now() < end, "{name}: {:?}", store.status());
            std::thread::sleep(Duration::from_millis(20));
        }
        durable(store.written());
        assert!(
            matches!(Store::open(dir.path()), Err(StoreError::InUse { .. })),
            "{name}"
        );
        assert_eq!(
            dir.path().join("weaved.redb.replaced").exists(),
            leaves_file,
            "{name}"
        );
        drop(store);
        check_filled(&Store::open(dir.path()).unwrap(), name);
    }
}

#[test]
fn acknowledges_no_change_in_a_deleted_file() {
    let dir = tempdir().unwrap();
    let store = Store::open(dir.path()).unwrap();
    durable(store.put(Slot::EPOCH, &7u64));
    fs::remove_file(dir.path().join("weaved.redb")).unwrap();
    durable(store.put(Slot::STOPPED, &true));
    let killed = tempdir().unwrap();
    fs::copy(dir.path().join("weaved.redb"), killed.path().join("weaved.redb")).unwrap();
    let store = Store::open(killed.path()).unwrap();
    assert_eq!(store.value(Slot::EPOCH).unwrap(), Some(7u64));
    assert_eq!(store.value(Slot::STOPPED).unwrap(), Some(true));
}

#[test]
fn gives_a_new_file_its_name_only_with_its_first_transaction() {
    let dir = tempdir().unwrap();
    let mut file = StateFile::new(dir.path());
    file.open().unwrap();
    assert!(!file.path().exists());
    file.write(&[(Slot::FORMAT.key(), Some(bytes(b"2".to_vec())))])
        .unwrap();
    let names = fs::read_dir(dir.path())
        .unwrap()
        .map(|entry| entry.unwrap().file_name());
    assert_eq!(names.collect::<Vec<_>>(), ["weaved.redb"]);
}

#[test]
fn starts_afresh_only_from_a_file_whose_creation_failed() {
    let dir = tempdir().unwrap();
    let path = dir.path().join("weaved.redb");
    let mut damaged = filled(dir.path());
    damaged[..9].fill(0);
    fs::write(&path, &damaged).unwrap();
    assert!(matches!(Store::open(dir.path()), Err(StoreError::Foreign { .. })));

    let mut header_only = damaged;
    header_only[4096..].fill(0);
    for content in [header_only, vec![0; 1 << 20]] {
        fs::write(&path, content).unwrap();
        fs::write(dir.path().join("weaved.redb.new"), "half a file").unwrap();
        check_filled_again(dir.path());
    }
}

#[test]
fn a_reset_takes_over_any_state_that_no_weaved_uses() {
    let dir = tempdir().unwrap();
    let store = Store::open(dir.path()).unwrap();
    let in_use = Directory::new(dir.path()).take_over();
    assert!(matches!(in_use, Err(StoreError::InUse { .. })));
    drop(store);
    fs::write(dir.path().join("weaved.redb"), "damaged").unwrap();
    Directory::new(dir.path()).take_over().unwrap();
    Directory::new(&dir.path().join("absent")).take_over().unwrap();
}

#[test]
fn sets_keep_exactly_their_last_elements() {
    let dir = tempdir().unwrap();
    let store = Store::open(dir.path()).unwrap();
    store.put_set(Slot::OUTSIDE_NAMES, &["a", "b/\"c"]).later();
    store.put_set(Slot::OUTSIDE_NAMES, &["b/\"c", "d"]).later();
    drop(store);
    let store = Store::open(dir.path()).unwrap();
    assert_eq!(store.set::<String>(Slot::OUTSIDE_NAMES).unwrap(), ["b/\"c", "d"]);
}

#[test]
fn recognizes_a_restored_file() {
    type Change = fn(&Path);
    let changes: [(&str, Change, bool); 4] = [
        ("untouched", |_| (), false),
        ("moved", |file| sh(file, "mv $0 $0.old; mv $0.old $0"), false),
        // Where the time of creation is unknown, a backup must be two seconds old.
        (
            "unpacked",
            |file| sh(file, "sleep 2; cp -p $0 $0.old; mv $0.old $0"),
            true,
        ),
        ("overwritten", |file| sh(file, "touch -d '3 minutes' $0"), true),
    ];
    for (name, change, expected) in changes {
        let dir = tempdir().unwrap();
        filled(dir.path());
        change(&dir.path().join("weaved.redb"));
        let found = Store::open(dir.path()).unwrap().value(Slot::RESTORED).unwrap();
        assert_eq!(found, expected.then_some(Restored::Found), "{name}");
    }
}

fn sh(file: &Path, script: &str) {
    testkit::run("sh", &["-ec", script, &file.to_string_lossy()]);
}

fn check_filled_again(dir: &Path) {
    filled(dir);
    check_filled(&Store::open(dir).unwrap(), "after a failed creation");
}
