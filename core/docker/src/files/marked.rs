//! Lines added to a text, with markers for their removal.

/// Marker before the added lines
const BEGIN: &str = "# begin: by weavectl attach";
/// Marker after the added lines
const END: &str = "# end: by weavectl attach";
/// Prefix of a commented-out line
const ASIDE: &str = "# weavectl attach set aside: ";

/// Returns the text without added lines and markers
pub fn original(text: &str) -> String {
    split(text).1
}

/// Returns the added lines
pub(super) fn added_lines(text: &str) -> Vec<&str> {
    split(text).0
}

/// Replaces the added lines by `lines`, and comments out the original lines for which `is_conflicting` returns true
pub(super) fn replace_added(text: &str, lines: &[String], is_conflicting: impl Fn(&str) -> bool) -> String {
    let text = original(text);
    if lines.is_empty() {
        return text;
    }
    let mut whole = format!("{BEGIN}\n");
    for line in lines {
        whole.push_str(line);
        whole.push('\n');
    }
    whole.push_str(END);
    whole.push('\n');
    for line in text.split_inclusive('\n') {
        if is_conflicting(line.trim_end()) {
            whole.push_str(ASIDE);
        }
        whole.push_str(line);
    }
    whole
}

/// Returns the added lines, and the text without them and without markers
fn split(text: &str) -> (Vec<&str>, String) {
    let (mut added, mut rest) = (Vec::new(), String::new());
    let mut lines = text
        .split_inclusive('\n')
        .map(|line| line.trim_start_matches(ASIDE));
    while let Some(line) = lines.next() {
        match line.trim_end() {
            BEGIN => {
                // Without an end marker, another program changed the text: added lines cannot be identified.
                let is_end = |line: &str| line.trim_end() == END;
                if let Some(count) = lines.clone().position(is_end) {
                    added.extend(lines.by_ref().take(count).map(str::trim_end));
                }
            }
            END => {}
            _other => rest.push_str(line),
        }
    }
    (added, rest)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn original_is_restored(text in any_text(), lines in prop::collection::vec("[a-z.]{1,9}", 0..4)) {
    let once = replace_added(&text, &lines, |line| line.starts_with('a'));
    prop_assert_eq!(original(&once), text);
    prop_assert_eq!(replace_added(&once, &lines, |line| line.starts_with('a')), once.clone());
    prop_assert_eq!(added_lines(&once), lines);
        }

        #[test]
        fn removes_markers_from_damaged_text(text in any_damaged()) {
    let whole = original(&text);
    prop_assert_eq!(original(&whole), whole.clone());
    prop_assert_eq!(original(&replace_added(&whole, &["x".to_owned()], |line| line == "a")), whole);
        }
    }

    fn any_text() -> impl Strategy<Value = String> {
        "([ab \t#]{0,5}\n){0,5}[ab#\r]{0,5}"
    }

    fn any_damaged() -> impl Strategy<Value = String> {
        let line = prop_oneof![Just(BEGIN), Just(END), Just(ASIDE), Just("a"), Just("")];
        prop::collection::vec((line, prop_oneof![Just("\n"), Just("\r\n"), Just("")]), 0..8)
            .prop_map(|lines| lines.into_iter().flat_map(|(line, end)| [line, end]).collect())
    }
}
