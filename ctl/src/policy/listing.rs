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
        Format::Json => serde_json::to_string_pretty(policies)? + "\n",
    };
    if indented.len() <= file::LIMIT {
        return print::text(&indented);
    }
    // Indentation can take five times the room of the policies. JSON without it is YAML too.
    let lines: Vec<String> = policies
        .iter()
        .map(serde_json::to_string)
        .collect::<Result<_, _>>()?;
    print::text(&format!("[\n{}\n]\n", lines.join(",\n")))
}
