//! YAML that readers of versions 1.1 and 1.2 understand alike.
//!
//! yaml_serde quotes by the rules of 1.2, and has no setting for it. For readers of 1.1, such as PyYAML and Ansible,
//! `no` is a boolean and a MAC address can be a number.

use anyhow::{Context as _, Result};
use serde::Serialize;
use yaml_serde::Value;

/// Words that are booleans, null or numbers for some readers, in any letter case
const RESERVED: [&str; 11] = [
    "y", "n", "yes", "no", "on", "off", "true", "false", "null", "inf", "nan",
];

/// Returns a document with the fields of the JSON form, in their order
pub(crate) fn yaml(value: &impl Serialize) -> Result<String> {
    let json = serde_json::to_string(value).and_then(|json| serde_json::from_str(&json));
    let lines = lines(&json.context("cannot write YAML")?);
    Ok(lines.join("\n") + "\n")
}

fn lines(value: &Value) -> Vec<String> {
    let mut all = Vec::new();
    if let Some(items) = value.as_sequence().filter(|items| !items.is_empty()) {
        for item in items {
            let marks = std::iter::once("- ").chain(std::iter::repeat("  "));
            all.extend(marks.zip(lines(item)).map(|(mark, line)| format!("{mark}{line}")));
        }
    } else if let Some(fields) = value.as_mapping().filter(|fields| !fields.is_empty()) {
        for (key, value) in fields {
            let key = scalar(key);
            let indent = match value {
                Value::Sequence(items) if !items.is_empty() => "",
                Value::Mapping(fields) if !fields.is_empty() => "  ",
                Value::Null
                | Value::Bool(_)
                | Value::Number(_)
                | Value::String(_)
                | Value::Sequence(_)
                | Value::Mapping(_)
                | Value::Tagged(_) => {
                    all.push(format!("{key}: {}", scalar(value)));
                    continue;
                }
            };
            all.push(format!("{key}:"));
            all.extend(lines(value).iter().map(|line| format!("{indent}{line}")));
        }
    } else {
        all.push(scalar(value));
    }
    all
}

/// Returns a scalar, or an empty collection
fn scalar(value: &Value) -> String {
    match value {
        Value::String(text) => string(text),
        Value::Bool(is) => is.to_string(),
        Value::Number(number) => match number.as_f64().filter(|_| number.is_f64()) {
            // Readers of 1.1 need the point, and do not know every form of an exponent.
            Some(float) if float.fract() == 0.0 => format!("{float:.1}"),
            Some(float) => float.to_string(),
            None => number.to_string(),
        },
        Value::Sequence(_) => "[]".to_owned(),
        Value::Mapping(_) => "{}".to_owned(),
        Value::Null | Value::Tagged(_) => "null".to_owned(),
    }
}

fn string(text: &str) -> String {
    let needs_escape = |c: char| model::is_invisible(c) || matches!(c, '\u{fffe}' | '\u{ffff}');
    if is_plain(text) {
        return text.to_owned();
    }
    if !text.contains(needs_escape) {
        return format!("'{}'", text.replace('\'', "''"));
    }
    let escaped = text.chars().map(|c| match c {
        '"' | '\\' => format!("\\{c}"),
        '\n' => "\\n".to_owned(),
        _ if needs_escape(c) => format!("\\U{:08x}", u32::from(c)),
        _ => c.to_string(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}

/// Returns true if no reader takes the text without quotes for anything else
fn is_plain(text: &str) -> bool {
    let is_harmless = |c: char| c.is_ascii_alphanumeric() || " _-./:,;()=".contains(c);
    let begins_as_text = match text.chars().next() {
        // No number, date or time has a slash, or three points as an address does.
        Some('0'..='9') => text.contains('/') || text.matches('.').count() == 3,
        Some(first) => first.is_ascii_alphabetic() || first == '/',
        None => false,
    };
    begins_as_text
        && text.chars().all(is_harmless)
        && !text.contains(": ")
        && !text.ends_with([' ', ':'])
        && !RESERVED.iter().any(|word| text.eq_ignore_ascii_case(word))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn quotes_keys_and_values_that_some_readers_take_for_other_types() {
        let texts = "no No on OFF y ~ null 1e3 1_000 0x1f 0o7 017 .inf +1 12:34 12:34:56:01:02:03 0.1.0 2026-03-01 \
                     2026-03-01T14:00:00Z = << *a &a !a #a - a: [a] {a} @a %a `a` |";
        for text in texts.split(' ').chain(["", " a", "a: b", "a #b"]) {
            assert_eq!(
                yaml(&json!({ text: text })).unwrap(),
                format!("'{text}': '{text}'\n")
            );
        }
    }

    #[test]
    fn leaves_usual_text_plain() {
        for text in [
            "host1",
            "10.32.0.1",
            "10.32.0.0/12",
            "10.0.0.1:6783",
            "/var/lib/weave",
            "not now",
        ] {
            assert_eq!(yaml(&text).unwrap(), format!("{text}\n"));
        }
    }

    #[test]
    fn nests_collections() {
        let value = json!({
            "a": [{ "b": 1, "c": [[true], []] }, null],
            "d": { "e": {}, "f": 1e21, "g": 1e-7, "h": "it's", "i": "a\n\u{85}\"" },
        });
        let expected = r#"a:
- b: 1
  c:
  - - true
  - []
- null
d:
  e: {}
  f: 1000000000000000000000.0
  g: 0.0000001
  h: 'it''s'
  i: "a\n\U00000085\""
"#;
        assert_eq!(yaml(&value).unwrap(), expected);
    }

    proptest! {
        #[test]
        fn any_text_is_read_back(text in "(?s).{0,12}|[a1:/. ,#-]{0,6}") {
            let value = json!({ &text: [&text] });
            let read: serde_json::Value = yaml_serde::from_str(&yaml(&value).unwrap()).unwrap();
            prop_assert_eq!(read, value);
        }
    }
}
