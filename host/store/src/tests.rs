use std::fs;
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use redb::{Database, TableDefinition};
use tempfile::tempdir;

use super::tables::FORMAT;
use super::*;

#[test]
fn values_outlive_the_store() {
    let dir = tempdir().unwrap();
    let store = Store::open(dir.path()).unwrap();
    assert_eq!(store.value::<u64>(Slot::EPOCH).unwrap(), None);
    store.put(Slot::EPOCH, &7u64).later();
    store.put_attachment("a", &"one").later();
    drop(store);
    let store = Store::open(dir.path()).unwrap();
    assert_eq!(store.value::<u64>(Slot::EPOCH).unwrap(), Some(7));
    assert_eq!(store.attachments::<String>().unwrap(), ["one"]);
    store.remove_attachment("a").later();
    store.remove_attachment("a").later();
    assert!(store.attachments::<String>().unwrap().is_empty());
    let mode = fs::metadata(dir.path().join("weaved.redb"))
        .unwrap()
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o600);
}

#[tokio::test]
async fn preempted_thread_does_not_take_back_a_finished_write() {
    let dir = tempdir().unwrap();
    let store = Store::open(dir.path()).unwrap();
    let mut progress = store.progress();
    let written = store.put(Slot::EPOCH, &7u64);
    let number = written.number().unwrap();
    progress.wait_for(|it| it.durable >= number).await.unwrap();
    store.shared.publish(Progress::default());
    assert_eq!(progress.borrow().durable, number);
    written.wait().await.unwrap();
}

#[tokio::test]
async fn writes_awaited_changes_at_once_and_others_after_a_pause() {
    let dir = tempdir().unwrap();
    let store = Store::open(dir.path()).unwrap();
    let mut progress = store.progress();
    store.put(Slot::EPOCH, &0u64).wait().await.unwrap();
    progress.borrow_and_update();
    let (start, mut transactions) = (Instant::now(), 0);
    for epoch in 1..=100u64 {
        store.put(Slot::EPOCH, &epoch).later();
        tokio::time::sleep(Duration::from_millis(2)).await;
        transactions += u32::from(progress.has_changed().unwrap());
        progress.borrow_and_update();
    }
    let most = start.elapsed().as_millis() / 750 + 1;
    assert!(u128::from(transactions) <= most, "{transactions}, not {most}");
    // A pause between two writes would delay every pair, and a busy machine delays only some.
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let start = Instant::now();
        for epoch in [7u64, 8] {
            store.put(Slot::EPOCH, &epoch).wait().await.unwrap();
        }
        if start.elapsed() < Duration::from_millis(700) {
            break;
        }
        assert!(Instant::now() < deadline, "{:?}", start.elapsed());
    }
}

#[test]
fn repeats_a_failed_write_at_least_every_five_seconds() {
    let next = |last: &Duration| Some(writer::back_off_after(Some(*last)));
    let delays = std::iter::successors(Some(writer::back_off_after(None)), next);
    let milliseconds: Vec<u128> = delays.take(7).map(|delay| delay.as_millis()).collect();
    assert_eq!(milliseconds, [250, 500, 1000, 2000, 4000, 5000, 5000]);
}

#[test]
fn refuses_and_keeps_damaged_files() {
    let dir = tempdir().unwrap();
    let path = dir.path().join("weaved.redb");
    let whole = filled(dir.path());
    // The first four bytes identify the format of redb.
    let used: Vec<usize> = (4..whole.len()).filter(|at| whole[*at] != 0).collect();
    let mut damaged: Vec<(String, Vec<u8>)> = Vec::new();
    for at in used.iter().step_by(97).copied().chain(4..64) {
        let mut bytes = whole.clone();
        bytes[at] = !bytes[at];
        damaged.push((format!("byte {at}"), bytes));
    }
    for len in [5, 64, 4096, whole.len() / 3, whole.len() - 1] {
        damaged.push((format!("cut to {len}"), whole[..len].to_vec()));
    }
    let noise = |at: usize| (at as u8).wrapping_mul(167) ^ (at >> 8) as u8;
    let magic = &whole[..9];
    let rest = (0..100_000).map(noise);
    damaged.push(("noise".to_owned(), magic.iter().copied().chain(rest).collect()));

    let mut refused = 0;
    for (what, bytes) in damaged {
        fs::write(&path, &bytes).unwrap();
        match Store::open(dir.path()) {
            Err(error) => {
                let line = line(error);
                assert!(line.contains("weaved.redb cannot be used"), "{what}: {line}");
                assert!(!line.contains('\n'), "{what}: {line}");
                assert_eq!(fs::read(&path).unwrap(), bytes, "{what}");
                refused += 1;
            }
            // The damaged byte belongs to an unused page.
            Ok(store) => check_filled(&store, &what),
        }
    }
    assert!(refused > 50, "{refused}");
}

#[test]
fn refuses_and_keeps_foreign_files() {
    let dir = tempdir().unwrap();
    let path = dir.path().join("weaved.redb");
    let others = {
        const TABLE: TableDefinition<'_, &str, u64> = TableDefinition::new("shopping");
        let database = Database::create(&path).unwrap();
        let write = database.begin_write().unwrap();
        write.open_table(TABLE).unwrap().insert("eggs", 12).unwrap();
        write.commit().unwrap();
        drop(database);
        fs::read(&path).unwrap()
    };
    for content in [&b"my thesis"[..], b"red", &others] {
        fs::write(&path, content).unwrap();
        let error = Store::open(dir.path()).unwrap_err();
        let expected = "is not a weaved state file; move it away to start afresh";
        assert_eq!(error.to_string(), format!("{} {expected}", path.display()));
        assert_eq!(fs::read(&path).unwrap(), content);
    }
}

#[test]
fn refuses_and_keeps_file_of_a_newer_version() {
    let dir = tempdir().unwrap();
    let path = dir.path().join("weaved.redb");
    filled(dir.path());
    let store = Store::open(dir.path()).unwrap();
    store.put(Slot::FORMAT, &(FORMAT + 1)).later();
    drop(store);
    let content = fs::read(&path).unwrap();
    let error = Store::open(dir.path()).unwrap_err();
    let expected = format!(
        "{} has format {}, this weaved knows format {FORMAT}; move it away to start afresh",
        path.display(),
        FORMAT + 1
    );
    assert_eq!(error.to_string(), expected);
    assert_eq!(fs::read(&path).unwrap(), content);
}

#[test]
fn accepts_empty_file_after_a_kill() {
    let dir = tempdir().unwrap();
    let path = dir.path().join("weaved.redb");
    let redb_alone = {
        drop(Database::create(&path).unwrap());
        fs::read(&path).unwrap()
    };
    for content in [&[][..], &redb_alone] {
        fs::write(&path, content).unwrap();
        let store = Store::open(dir.path()).unwrap();
        store.put(Slot::EPOCH, &7u64).later();
        drop(store);
        let again = Store::open(dir.path()).unwrap();
        assert_eq!(again.value::<u64>(Slot::EPOCH).unwrap(), Some(7));
    }
}

#[test]
fn keeps_durable_changes_after_a_kill() {
    let dir = tempdir().unwrap();
    let path = dir.path().join("weaved.redb");
    let store = Store::open(dir.path()).unwrap();
    durable(store.put(Slot::EPOCH, &7u64));
    // A kill leaves a file that was not closed.
    let content = fs::read(&path).unwrap();
    drop(store);
    fs::write(&path, content).unwrap();
    let store = Store::open(dir.path()).unwrap();
    assert_eq!(store.value::<u64>(Slot::EPOCH).unwrap(), Some(7));
}

#[test]
fn refuses_file_that_another_process_uses() {
    let dir = tempdir().unwrap();
    let path = dir.path().join("weaved.redb");
    let content = filled(dir.path());
    let mut other = Command::new("flock")
        .args(["--exclusive", "--no-fork"])
        .arg(&path)
        .args(["sh", "-c", "echo ready; exec sleep 600"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut ready = [0; 6];
    other.stdout.as_mut().unwrap().read_exact(&mut ready).unwrap();
    let error = Store::open(dir.path()).unwrap_err();
    let expected = "another weaved uses the state in";
    let advice = "give this one its own --state-dir";
    assert_eq!(
        error.to_string(),
        format!("{expected} {}; {advice}", path.display())
    );
    assert_eq!(fs::read(&path).unwrap(), content);

    other.kill().unwrap();
    other.wait().unwrap();
    check_filled(&Store::open(dir.path()).unwrap(), "the other process ended");
}

#[test]
fn refuses_to_open_the_same_state_twice() {
    let dir = tempdir().unwrap();
    let first = Store::open(dir.path()).unwrap();
    assert!(matches!(Store::open(dir.path()), Err(StoreError::InUse { .. })));

    // The file has a lock of its own, for file systems that cannot lock a directory. It must outlast the first write.
    durable(first.put(Slot::EPOCH, &7u64));
    let file = fs::File::open(dir.path().join("weaved.redb")).unwrap();
    assert!(matches!(file.try_lock(), Err(fs::TryLockError::WouldBlock)));
}

#[test]
fn names_a_directory_that_cannot_be_created() {
    let dir = tempdir().unwrap();
    let file = dir.path().join("file");
    fs::write(&file, b"").unwrap();
    let error = Store::open(&file.join("state")).unwrap_err();
    let line = line(error);
    let expected = format!("cannot open the state in {}: ", file.join("state").display());
    assert!(line.starts_with(&expected), "{line}");
}

/// Creates a state file with values; returns its bytes
fn filled(dir: &Path) -> Vec<u8> {
    let store = Store::open(dir).unwrap();
    store.put(Slot::EPOCH, &7u64).later();
    for n in 0..20 {
        store.put_attachment(&format!("{n:02}"), &"x".repeat(n)).later();
    }
    drop(store);
    fs::read(dir.join("weaved.redb")).unwrap()
}

#[track_caller]
fn check_filled(store: &Store, what: &str) {
    assert_eq!(store.value::<u64>(Slot::EPOCH).unwrap(), Some(7), "{what}");
    let attachments = store.attachments::<String>().unwrap();
    let expected: Vec<String> = (0..20).map(|n| "x".repeat(n)).collect();
    assert_eq!(attachments, expected, "{what}");
}

/// Waits until a change is on disk
#[track_caller]
fn durable(written: Written) {
    assert!(refusal(written).is_none());
}

/// Waits for a change; returns the reason if it is not on disk
fn refusal(written: Written) -> Option<StoreError> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .unwrap();
    runtime.block_on(written.wait()).err()
}

mod disks;
mod interference;
mod migration;
