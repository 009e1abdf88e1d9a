//! Start requests of old clients, with the expected rewritten requests.
//!
//! `tests/start` contains an inspection for each kind of container, and `cases`: each line has the kind of the
//! container, the body of the request and, after `=>`, the rewritten body; without `=>` the request stays unchanged.
//! The networks to disconnect first follow after `leaving`.

#![allow(clippy::unwrap_used)]

use std::fs;

use docker::start::{has_host_settings, rewrite};

#[test]
fn rewrites_recorded_starts() {
    let mut cases = 0;
    for line in read("cases").lines() {
        let (case, disconnect) = line.split_once(" leaving ").unwrap_or((line, ""));
        let (case, after) = match case.split_once(" => ") {
            Some((case, after)) => (case, Some(after)),
            None => (case, None),
        };
        let (kind, before) = case.split_once(' ').unwrap();
        let inspection = read(&format!("{kind}.json"));

        let rewritten = rewrite(before.as_bytes(), inspection.as_bytes(), "weave");

        assert!(
            rewritten.is_none() || has_host_settings(before.as_bytes()),
            "{line}"
        );
        let disconnected = rewritten.as_ref().map(|start| start.disconnect.join(" "));
        assert_eq!(disconnected.unwrap_or_default(), disconnect, "{line}");
        let body = rewritten.map(|start| String::from_utf8(start.body).unwrap());
        assert_eq!(body.as_deref(), after, "{line}");
        if let Some(body) = body
            && disconnect.is_empty()
        {
            assert_eq!(
                rewrite(body.as_bytes(), inspection.as_bytes(), "weave"),
                None,
                "{line}"
            );
        }
        cases += 1;
    }
    assert!(cases >= 30, "{cases}");
}

fn read(file: &str) -> String {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/start");
    fs::read_to_string(format!("{directory}/{file}")).unwrap()
}
