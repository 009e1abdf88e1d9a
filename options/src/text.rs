//! Text as editors save it, and lists as people type them.

/// Byte order mark
pub(crate) const BOM: char = '\u{feff}';

/// Returns the items of a list with commas or white space
pub(crate) fn items(list: &str) -> impl Iterator<Item = &str> {
    let is_separator = |c: char| c == ',' || c == BOM || c.is_whitespace();
    list.split(is_separator).filter(|item| !item.is_empty())
}
