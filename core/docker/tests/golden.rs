//! Recorded requests of Docker's clients to create a container, with the expected rewritten requests.
//!
//! A directory contains `before.json`, the recorded body (the directory's name has the client's version); `policy`,
//! with the policy and the container's name; `after.json`, absent if the request stays unchanged; and `connect.json`,
//! the request after the creation.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::Path;

use docker::create::{Dns, HostnamePolicy, Policy, Rewrite, rewrite};

#[test]
fn rewrites_recorded_requests() {
    let mut cases = 0;
    for case in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden")).unwrap() {
        let case = case.unwrap().path();
        let name = case.display();
        let before = fs::read(case.join("before.json")).unwrap();
        let (policy, container) = policy(&fs::read_to_string(case.join("policy")).unwrap());

        let result = rewrite(&before, container.as_deref(), &policy).unwrap();

        let (after, connect) = match result {
            Rewrite::Unchanged => (None, None),
            Rewrite::Joined { body, connect } => (Some(text(body)), Some(text(connect.body("c0ffee")))),
        };
        assert_eq!(after, read(&case, "after.json"), "{name}");
        assert_eq!(connect, read(&case, "connect.json"), "{name}");
        cases += 1;
    }
    assert!(cases >= 30, "{cases}");
}

#[test]
fn second_rewrite_changes_nothing() {
    for case in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden")).unwrap() {
        let case = case.unwrap().path();
        let Some(after) = read(&case, "after.json") else {
            continue;
        };
        let (policy, container) = policy(&fs::read_to_string(case.join("policy")).unwrap());
        match rewrite(after.as_bytes(), container.as_deref(), &policy).unwrap() {
            // The first rewrite connected the container to the network.
            Rewrite::Unchanged => {
                let before = read(&case, "before.json").unwrap();
                assert!(before.contains(r#""NetworkMode":"none""#), "{}", case.display());
            }
            Rewrite::Joined { body, .. } => assert_eq!(text(body), after, "{}", case.display()),
        }
    }
}

fn read(case: &Path, file: &str) -> Option<String> {
    fs::read_to_string(case.join(file)).ok()
}

fn text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).unwrap()
}

/// Returns the policy and the container's name
fn policy(text: &str) -> (Policy, Option<String>) {
    let value = |key: &str| {
        text.lines()
            .filter_map(|line| line.split_once(' '))
            .find_map(|(name, value)| (name == key).then(|| value.to_owned()))
    };
    let dns = value("dns").map(|dns| {
        let (server, domain) = dns.split_once(' ').unwrap();
        Dns {
            server: server.parse().unwrap(),
            domain: domain.to_owned(),
        }
    });
    let matching = value("match");
    let replacement = value("replacement");
    let policy = Policy {
        dns,
        default_addresses: value("default-addresses").is_none_or(|value| value != "no"),
        hostname: HostnamePolicy::new(
            value("label"),
            matching.as_deref().unwrap_or("(.*)"),
            replacement.as_deref().unwrap_or("$1"),
        )
        .unwrap(),
        network: value("network").as_deref().unwrap_or("weave").to_owned(),
        ..Policy::default()
    };
    (policy, value("name"))
}
