//! The syntax of labels in Kubernetes.
//!
//! In a file, `${APP}` or `*` is likely a mistake that selects nothing. Docker's labels are free, though, so another
//! syntax causes only a warning.

use super::node::{Content, Fault, Field, Node, shortened};
use crate::spec::is_name;

/// Maximum length of a value, and of a key without its prefix
const NAME_LIMIT: usize = 63;
const SYNTAX: &str = "up to 63 letters and digits of ASCII, with - _ or . between them";
const IF_MEANT: &str = "; if it is right, --any-labels hides this warning";

/// Returns the faults of all selectors in a part of a valid `spec`
pub(super) fn faults(node: &Node<'_>) -> Vec<Fault> {
    match &node.content {
        Content::List(items) => items.iter().flat_map(faults).collect(),
        Content::Map(_) => fields(node).flat_map(faults_of_field).collect(),
        Content::Plain(_) | Content::Quoted(_) | Content::Tagged => Vec::new(),
    }
}

fn faults_of_field(Field { key, value, .. }: Field<'_>) -> Vec<Fault> {
    let checks: Vec<_> = match key {
        "matchLabels" => fields(value)
            .flat_map(|label| [check_key(label.key, label.line), check_value(label.value)])
            .collect(),
        // Only the items of matchExpressions have these two.
        "key" => vec![value.text().and_then(|key| check_key(key, value.line()))],
        "values" => value.items().into_iter().flatten().map(check_value).collect(),
        _ => return faults(value),
    };
    checks.into_iter().filter_map(Result::err).collect()
}

fn fields<'a>(map: &'a Node<'a>) -> impl Iterator<Item = Field<'a>> {
    map.fields().into_iter().flat_map(|fields| fields.0)
}

fn check_key(key: &str, line: usize) -> Result<(), Fault> {
    let is_domain =
        |prefix: &str| prefix.len() <= 253 && prefix.split('.').all(|part| is_name(part, 253, "-"));
    let is_valid = match key.split_once('/') {
        Some((prefix, name)) => is_domain(prefix) && is_label_name(name),
        None => is_label_name(key),
    };
    if is_valid {
        return Ok(());
    }
    let key = spelled(key);
    let message = format!(
        "the key {key} matches only as it is written; those of Kubernetes have {SYNTAX}, \
         after an optional domain and /{IF_MEANT}"
    );
    Err(Fault::new(message, line))
}

fn check_value(node: &Node<'_>) -> Result<(), Fault> {
    let value = node.text()?;
    if value.is_empty() || is_label_name(value) {
        return Ok(());
    }
    let advice = match value {
        _ if value.contains(['$', '{']) => "; fill in the variable first",
        _ if value.contains('*') => "; for any value, use matchExpressions with Exists",
        _ if value.contains([',', '|']) => "; for several values, use matchExpressions with In",
        _ => IF_MEANT,
    };
    Err(node.fault(format!(
        "the value {} matches only as it is written; those of Kubernetes have {SYNTAX}{advice}",
        spelled(value)
    )))
}

fn is_label_name(text: &str) -> bool {
    is_name(&text.to_ascii_lowercase(), NAME_LIMIT, "-_.")
}

/// Quotes a text, with escapes for the characters that only look like ASCII
fn spelled(text: &str) -> String {
    format!("\"{}\"", shortened(text, NAME_LIMIT + 1).escape_default())
}
