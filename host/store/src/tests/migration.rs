//! Values of format 1; the scenario `state-of-releases` has whole files of the releases.

use serde_json::json;

use super::*;

/// Writes a file of format 1 with this identity; returns its bytes
fn format_1(dir: &Path, identity: &serde_json::Value) -> Vec<u8> {
    let store = Store::open(dir).unwrap();
    store.put(Slot::FORMAT, &1).later();
    store.put(Slot::IDENTITY, identity).later();
    drop(store);
    fs::read(dir.join("weaved.redb")).unwrap()
}

#[test]
fn keeps_a_signing_key_and_a_copy_of_the_file() {
    let dir = tempdir().unwrap();
    let seed = [7u8; 32];
    let before = format_1(dir.path(), &json!({"seed": seed, "machine": "m"}));
    for _start in 0..2 {
        let store = Store::open(dir.path()).unwrap();
        assert_eq!(store.secret(Slot::IDENTITY).unwrap().as_slice(), seed);
        assert_eq!(store.value::<String>(Slot::MACHINE).unwrap().unwrap(), "m");
        assert_eq!(store.value::<String>(Slot::NAME).unwrap(), None);
        assert_eq!(store.value::<Vec<String>>(Slot::EXPOSED_TO).unwrap(), None);
        drop(store);
        let copy = dir.path().join("weaved.redb.format-1");
        assert_eq!(fs::read(&copy).unwrap(), before);
        assert_eq!(fs::metadata(copy).unwrap().permissions().mode() & 0o777, 0o600);
    }
}

#[test]
fn refuses_and_keeps_a_file_whose_identity_cannot_be_migrated() {
    for identity in [json!({"machine": "m"}), json!({"private_key": [1, 2]})] {
        let dir = tempdir().unwrap();
        let before = format_1(dir.path(), &identity);
        let error = line(Store::open(dir.path()).unwrap_err());
        assert!(error.contains("the value \"identity\""), "{error}");
        assert_eq!(fs::read(dir.path().join("weaved.redb")).unwrap(), before);
    }
}
