//! `policy list`, whose YAML and JSON `policy apply` reads again.

use anyhow::Result;
use api::ListedPolicy;
use policy::file;

use crate::print::{self, Format};
use crate::text;

pub(super) fn print(policies: &[ListedPolicy], format: Format) -> Result<()> {
    let indented = match format {
        Format::Text | Format::Wide => return print::answer(&policies, format, |all| text::Policies(all)),
        Format::Yaml => print::yaml(&policies)?,
        Format::Json => as_yaml_too(&serde_json::to_string_pretty(policies)?) + "\n",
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
