//! Facts about the state file of a host with every feature in use, which the latest release has to be able to read.
//!
//! ```text
//! format 2                             the number of the format
//! attachments .multicast_route boolean a field of a value, with its type
//! exposed-to [] = "published"          a word, which may be the value of an enumeration
//! tunnels .tunnels.*.mtu integer       a field in a map by the names of peers
//! table/routes .priority integer       a field of an entry in a topic of the table
//! ipam/ledger binary 2                 a value that is not JSON, with its own format if it has one
//! ```
//!
//! A release ignores values with names that it does not know. Its own values must keep their facts, and gain only those
//! in its file `stored-ignored.txt`, unless the format has a higher number.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::{Facts, LATEST, Release, is_word, lines};

const FILE: &str = "stored.txt";

/// File with later facts that the release is known to ignore or to read, such as new fields
const IGNORED: &str = "stored-ignored.txt";

/// Beginning of the names of devices, whose random rest can look like a word
const DEVICE: &str = "vethwe";

/// Returns the facts of a stored value
pub fn facts(name: &str, bytes: &[u8]) -> Facts {
    let mut facts = Facts::new();
    match (name, serde_json::from_slice::<Value>(bytes), bytes.first()) {
        ("format", Ok(number), _) => facts.extend([format!("format {number}")]),
        ("table", Ok(section), _) => describe_section(section, &mut facts),
        (_, Ok(value), _) => describe(&format!("{name} "), &value, &mut facts),
        ("ipam/ledger", Err(_), Some(format)) => facts.extend([format!("{name} binary {format}")]),
        (_, Err(_), _) => facts.extend([format!("{name} binary")]),
    }
    facts
}

/// Adds the facts to the snapshot of a release
pub fn record(release: Release, facts: Facts) -> Result<()> {
    release.record_in(FILE, facts)
}

/// Fails if these facts have the format number of the latest release, but differ in its values
pub fn check(present: &Facts) -> Result<()> {
    let released = lines(&LATEST.directory().join(FILE))?;
    let differences = compare(&released, &LATEST.list(IGNORED)?, present)?;
    ensure!(
        differences.is_empty(),
        "release {} may be unable to read this state; store the change under a new name, raise FORMAT of the store, \
         or list additions that the release ignores in its {IGNORED}:\n{}",
        LATEST.version,
        differences.join("\n")
    );
    Ok(())
}

fn compare(released: &Facts, ignored: &Facts, present: &Facts) -> Result<Vec<String>> {
    if format_number(present)? > format_number(released)? {
        return Ok(Vec::new());
    }
    let is_read = |fact: &&String| released.iter().any(|known| name(known) == name(fact));
    // The facts of its new value are among the added ones.
    let has_a_value_now = |fact: &&String| {
        let field = fact.strip_suffix("null");
        field.is_some_and(|field| present.iter().any(|other| other.starts_with(field)))
    };
    let lost = released
        .difference(present)
        .filter(|fact| !has_a_value_now(fact))
        .map(|fact| format!("lost: {fact}"));
    let added = present
        .difference(released)
        .filter(is_read)
        .filter(|fact| !ignored.contains(*fact))
        .map(|fact| format!("added: {fact}"));
    Ok(lost.chain(added).collect())
}

fn format_number(facts: &Facts) -> Result<u32> {
    let number = facts.iter().find_map(|fact| fact.strip_prefix("format "));
    Ok(number.context("the state has no format")?.parse()?)
}

fn name(fact: &str) -> Option<&str> {
    fact.split(' ').next()
}

/// The keys of the entries are data, and each value is a text in JSON, whose form depends on the topic
fn describe_section(mut section: Value, facts: &mut Facts) {
    let topic = section["head"]["topic"].as_str().unwrap_or_default();
    let place = format!("table/{topic} ");
    if let Some(entries) = section.get_mut("entries").and_then(Value::as_object_mut) {
        for entry in std::mem::take(entries).into_values() {
            let inner = entry.as_str().and_then(|text| serde_json::from_str(text).ok());
            describe(&place, &inner.unwrap_or(entry), facts);
        }
    }
    describe("table ", &section, facts);
}

fn describe(place: &str, value: &Value, facts: &mut Facts) {
    let form = match value {
        Value::String(text) if is_word(text) && !text.starts_with(DEVICE) => format!("= {value}"),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {
            crate::api::kind(value).to_owned()
        }
        Value::Array(items) => {
            for item in items {
                describe(&format!("{place}[]"), item, facts);
            }
            return;
        }
        Value::Object(fields) => {
            for (name, field) in fields {
                let name = if is_data(name) { "*" } else { name };
                describe(&format!("{place}.{name}"), field, facts);
            }
            return;
        }
    };
    facts.insert(format!("{} {form}", place.trim_end()));
}

/// Returns true for a key that is the name of a peer or a hash
fn is_data(key: &str) -> bool {
    key.len() >= 16 && key.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b':')
}

#[cfg(test)]
mod tests {
    use super::*;

    const RELEASED: &str = r#"{"to": ["host"], "mtu": 1400, "address": "10.0.0.1"}"#;

    fn state(format: &str, exposure: &str) -> Facts {
        &facts("format", format.as_bytes()) | &facts("exposure", exposure.as_bytes())
    }

    fn is_readable(present: &Facts, ignored: &[&str]) -> bool {
        let ignored = ignored.iter().map(ToString::to_string).collect();
        compare(&state("2", RELEASED), &ignored, present)
            .unwrap()
            .is_empty()
    }

    #[test]
    fn each_change_of_a_released_value_needs_a_new_format() {
        for (from, to) in [
            (r#""host""#, r#""host", "published""#),
            ("1400", r#""1400""#),
            ("mtu", "size"),
            (r#""mtu": 1400,"#, ""),
            ("1400", r#"1400, "new": true"#),
        ] {
            let changed = RELEASED.replace(from, to);
            assert!(!is_readable(&state("2", &changed), &[]), "{changed}");
            assert!(is_readable(&state("3", &changed), &[]), "{changed}");
        }
    }

    #[test]
    fn empty_field_may_get_a_listed_value_but_not_vanish() {
        let released = state("2", r#"{"name": null, "mtu": 1}"#);
        let filled = state("2", r#"{"name": "cart", "mtu": 1}"#);
        let listed = Facts::from([r#"exposure .name = "cart""#.to_owned()]);
        assert!(compare(&released, &listed, &filled).unwrap().is_empty());
        assert_eq!(compare(&released, &Facts::new(), &filled).unwrap().len(), 1);
        let without = state("2", r#"{"mtu": 1}"#);
        assert_eq!(
            compare(&released, &listed, &without).unwrap(),
            ["lost: exposure .name null"]
        );
    }

    #[test]
    fn keys_that_are_data_are_no_facts() {
        let tunnels = facts("tunnels", br#"{"02:00:00:00:00:01": {"mtu": 1}}"#);
        assert_eq!(Vec::from_iter(tunnels), ["tunnels .*.mtu integer"]);
        let section = br#"{"head": {"topic": "routes"}, "entries": {"21f8": "{\"priority\": 7}"}}"#;
        assert_eq!(
            Vec::from_iter(facts("table", section)),
            [
                r#"table .head.topic = "routes""#,
                "table/routes .priority integer"
            ]
        );
    }

    #[test]
    fn other_data_new_names_and_listed_fields_keep_the_format() {
        let changed = RELEASED.replace("10.0.0.1", "10.0.0.2");
        let changed = changed.replace("1400", r#"1300, "new": true"#);
        let present = &state("2", &changed) | &facts("another", b"[1]");
        assert!(is_readable(&present, &["exposure .new boolean"]));
    }
}
