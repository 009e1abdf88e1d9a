//! Import of databases that the Go libraries of Weave Net wrote.
#![allow(clippy::unwrap_used, reason = "a failure in a helper fails the test")]

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Output;

use serde_json::Value;
use tempfile::tempdir;

use crate::support::{MockWeaved, weavectl};

mod support;

const IDS: [&str; 2] = [
    "454e61a0dab08cf26fc86a9ce002c9f1addd82259abc4191bd0debdce5afb163",
    "6b66866c3e47985162bb58d2b2aedb933e574a7742166fbd4bbfff3fe1f478fa",
];

fn file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../core/weave-net/tests/files")
        .join(name)
}

fn import(file: &Path, flags: &[&str]) -> Output {
    let mut command = weavectl(Path::new("/nonexistent.sock"));
    command.arg("import").arg(file).args(flags).output().unwrap()
}

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).unwrap()
}

#[test]
fn prints_settings_addresses_and_commands() {
    let dir = tempdir().unwrap();
    let path = dir.path().join("weavedata.db");
    fs::copy(file("typical.db"), &path).unwrap();

    let output = import(&path, &[]);

    let expected = format!(
        "\
peer         7a:c0:00:00:00:01
range        10.32.0.0/12
targets      host2 192.0.2.3:7000 fd00::1
this host    10.32.0.1/12
454e61a0dab0 10.32.0.2/12
6b66866c3e47 10.32.0.3/12 10.2.1.1/24
others       10.32.0.4/12

To continue with these settings, and with WEAVE_PASSWORD if the network had a password:
  weavectl launch --ipalloc-range=10.32.0.0/12 host2 192.0.2.3:7000 fd00::1
  weavectl expose 10.32.0.1/12
  weavectl import --attach {}
",
        path.display()
    );
    assert_eq!(
        (text(&output.stdout), text(&output.stderr)),
        (expected.as_str(), "")
    );
    assert_eq!(fs::read(&path).unwrap(), fs::read(file("typical.db")).unwrap());
}

#[test]
fn prints_json_for_programs() {
    let output = import(&file("many.db"), &["--format", "json"]);
    let printed: Value = serde_json::from_slice(&output.stdout).unwrap();
    let expected: Value = serde_json::from_slice(&fs::read(file("many.json")).unwrap()).unwrap();
    assert_eq!(printed, expected);
}

#[test]
fn attaches_containers_with_their_addresses() {
    let attached = r#"{"container":"c1","interface":"ethwe","mac":"02:00:00:00:00:01",
        "addresses":["10.32.0.2/12"],"granted":["10.32.0.2/12"]}"#;
    let health = ("GET /v1/health", 200, r#"{"ready":true,"pid":1,"version":"1"}"#);
    let run = |status: u16, body: &str| {
        let mock = MockWeaved::with_replies(&[health, ("POST /v1/containers/attach", status, body)]);
        let path = file("typical.db");
        let output = mock.run(&["import", "--attach", path.to_str().unwrap()]);
        (output, mock.requests())
    };

    let (output, requests) = run(200, attached);

    assert_eq!(
        text(&output.stdout),
        "454e61a0dab0 10.32.0.2/12\n6b66866c3e47 10.32.0.2/12\n"
    );
    let attach = |id: &str, addresses: &str| {
        format!(
            r#"POST /v1/containers/attach {{"container":"{id}","addresses":[{addresses}],"multicast_route":true,"dns":true}}"#
        )
    };
    assert_eq!(
        requests,
        [
            "GET /v1/health".to_owned(),
            attach(IDS[0], r#""10.32.0.2/12""#),
            attach(IDS[1], r#""10.32.0.3/12","10.2.1.1/24""#),
        ]
    );

    let (output, _) = run(404, r#"{"message":"no","kind":"not_found"}"#);
    let gone = "weavectl: container 454e61a0dab0 does not exist; skipped\n";
    assert!(text(&output.stderr).starts_with(gone), "{output:?}");
    assert_eq!(output.status.code(), Some(0));

    let (output, _) = run(409, r#"{"message":"in use","kind":"conflict"}"#);
    let failed = "\
weavectl: warning: container 454e61a0dab0: in use
weavectl: warning: container 6b66866c3e47: in use
weavectl: 2 of 2 containers are not attached; remove the causes and repeat the command
";
    assert_eq!((output.status.code(), text(&output.stderr)), (Some(1), failed));
}

#[test]
fn refuses_database_in_use() {
    let dir = tempdir().unwrap();
    let path = dir.path().join("weavedata.db");
    fs::copy(file("typical.db"), &path).unwrap();
    let lock = File::open(&path).unwrap();
    lock.lock().unwrap();

    let output = import(&path, &[]);

    let error = format!(
        "weavectl: Weave Net is running and uses {}; stop it first: docker stop weave\n",
        path.display()
    );
    assert_eq!(
        (output.status.code(), text(&output.stderr)),
        (Some(1), error.as_str())
    );
    lock.unlock().unwrap();
    assert_eq!(import(&path, &[]).status.code(), Some(0));
}

#[test]
fn reports_unusable_files_and_remedies() {
    for (path, code, expected) in [
        (
            PathBuf::from("/nonexistent.db"),
            4,
            "docker cp weavedb:/weavedb/weavedata.db .",
        ),
        (file("empty.db"), 1, "Weave Net never ran with it"),
        (file("many.json"), 1, "not a database of Weave Net"),
    ] {
        let output = import(&path, &[]);
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(text(&output.stderr).contains(expected), "{output:?}");
    }
    let stopped = import(&file("typical.db"), &["--attach"]);
    assert!(
        text(&stopped.stderr).contains("weaved is not running"),
        "{stopped:?}"
    );
}
