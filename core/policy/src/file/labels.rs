//! The syntax of labels in Kubernetes.
//!
//! Only files are held to it: there, `${APP}` or `*` is a mistake that would select nothing. Docker's labels are
//! free, so stored policies and those of the API can have any.

use super::node::{Content, Fault, Field, Node, shortened};
use crate::spec::is_name;

/// Maximum length of a value, and of a key without its prefix
const NAME_LIMIT: usize = 63;
const SYNTAX: &str = "up to 63 letters and digits of ASCII, with - _ or . between them";

/// Checks all selectors in a part of a valid `spec`
pub(super) fn check(node: &Node<'_>) -> Result<(), Fault> {
    match &node.content {
        Content::List(items) => items.iter().try_for_each(check),
        Content::Map(_) => node.fields()?.0.into_iter().try_for_each(check_field),
        Content::Plain(_) | Content::Quoted(_) | Content::Tagged => Ok(()),
    }
}

fn check_field(Field { key, value, .. }: Field<'_>) -> Result<(), Fault> {
    match key {
        "matchLabels" => value.fields()?.0.iter().try_for_each(|label| {
            check_key(label.key, label.line)?;
            check_value(label.value)
        }),
        // Only the items of matchExpressions have these two.
        "key" => check_key(value.text()?, value.line),
        "values" => value.items()?.iter().try_for_each(check_value),
        _ => check(value),
    }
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
    let message = format!("{key} is no key of a label: that has {SYNTAX}, after an optional domain and /");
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
        _ => "",
    };
    Err(node.fault(format!(
        "{} is no value of a label: that has {SYNTAX}{advice}",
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
