//! Files that the Go libraries of Weave Net wrote; `files/README.md` describes them.
#![allow(clippy::unwrap_used, reason = "a failure in a helper fails the test")]

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;
use weave_net::{Error, State};

fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/files")
        .join(name)
}

fn database(name: &str) -> Vec<u8> {
    fs::read(path(&format!("{name}.db"))).unwrap()
}

#[test]
fn reads_the_same_values_as_go() {
    for name in ["typical", "small-pages", "many", "empty", "torn"] {
        let expected = fs::read(path(&format!("{name}.json"))).unwrap();
        let expected: Value = serde_json::from_slice(&expected).unwrap();
        let state = State::parse(&database(name)).unwrap();
        assert_eq!(serde_json::to_value(&state).unwrap(), expected, "{name}");
    }
}

#[test]
fn refuses_truncated_and_foreign_files() {
    let file = database("many");
    for (length, error) in [
        (0, Error::Foreign),
        (64, Error::Foreign),
        (8192, Error::Damaged),
        (40_000, Error::Damaged),
    ] {
        assert_eq!(State::parse(&file[..length]), Err(error), "{length} bytes");
    }
    assert_eq!(State::parse(&[b'x'; 70_000]), Err(Error::Foreign));
}
