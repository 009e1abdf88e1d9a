//! `policy list`, whose YAML and JSON `policy apply` reads again.

use std::collections::BTreeMap;

use anyhow::Result;
use api::ListedPolicy;
use policy::{DOMAINS_ANNOTATION, Spec, file};
use serde::Serialize;

use crate::print::{self, Format};
use crate::text;

/// A policy with its domains in the form in which users write them
#[derive(Debug, Serialize)]
struct AsWritten {
    #[serde(flatten)]
    listed: ListedPolicy,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    annotations: BTreeMap<&'static str, String>,
}

impl AsWritten {
    fn new(listed: &ListedPolicy) -> Self {
        let mut listed = listed.clone();
        let mut annotations = BTreeMap::new();
        if let Some((spec, domains)) = Spec::parse(&listed.spec)
            .ok()
            .and_then(|spec| spec.split_domains())
        {
            listed.spec = spec.without_scope().to_json();
            annotations.insert(DOMAINS_ANNOTATION, domains);
        }
        Self { listed, annotations }
    }
}

pub(super) fn print(listed: &[ListedPolicy], format: Format) -> Result<()> {
    let policies = Vec::from_iter(listed.iter().map(AsWritten::new));
    let indented = match format {
        Format::Text | Format::Wide => return print::answer(&listed, format, |all| text::Policies(all)),
        Format::Yaml => print::yaml(&policies)?,
        Format::Json => as_yaml_too(&serde_json::to_string_pretty(&policies)?) + "\n",
    };
    if indented.len() <= file::LIMIT {
        return print::text(&indented);
    }
    // Indentation can take five times the room of the policies. JSON without it is YAML too.
    let lines: Vec<String> = policies
        .iter()
        .map(serde_json::to_string)
        .collect::<Result<_, _>>()?;
    print::text(&format!("[\n{}\n]\n", as_yaml_too(&lines.join(",\n"))))
}

/// Escapes the characters that JSON allows in strings, and YAML does not
fn as_yaml_too(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    for character in json.chars() {
        match character {
            '\u{7f}'..='\u{9f}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}' => {
                escaped += &format!("\\u{:04x}", u32::from(character))
            }
            other => escaped.push(other),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    #[test]
    fn escapes_what_yaml_refuses() {
        assert_eq!(super::as_yaml_too("\"a\u{7f}é\""), r#""a\u007fé""#);
    }
}
