//! Colors of verdicts and states in texts for people.

/// Words with their ANSI colors: in the first column, or as a cell of a table
const COLORS: [(&str, &str); 11] = [
    ("ok:", "32"),
    ("ok", "32"),
    ("degraded:", "1;31"),
    ("failed", "1;31"),
    ("warning", "33"),
    ("skipped", "2"),
    ("reconnecting", "33"),
    ("pending", "33"),
    ("retrying", "1;31"),
    ("unreachable", "1;31"),
    ("relayed", "36"),
];

/// Colors each line by its first word that has a color, and emphasizes the headers of tables
pub(super) fn paint(text: &str) -> String {
    text.split_inclusive('\n').map(line).collect()
}

fn line(line: &str) -> String {
    let (text, end) = line.strip_suffix('\n').map_or((line, ""), |text| (text, "\n"));
    let is_header = text.contains("  ") && text.chars().all(|c| c.is_ascii_uppercase() || " _%/".contains(c));
    if is_header {
        return format!("\x1b[1m{text}\x1b[0m{end}");
    }
    let found = COLORS
        .iter()
        .find_map(|(word, color)| Some((place(text, word)?, word, color)));
    match found {
        Some((at, word, color)) => {
            let (before, after) = (&text[..at], &text[at + word.len()..]);
            format!("{before}\x1b[{color}m{word}\x1b[0m{after}{end}")
        }
        None => line.to_owned(),
    }
}

/// Returns the position of a word that is a whole cell
fn place(text: &str, word: &str) -> Option<usize> {
    text.match_indices(word).map(|(at, _word)| at).find(|at| {
        let (before, after) = (&text[..*at], &text[at + word.len()..]);
        let begins = before.is_empty() || before.ends_with("  ");
        let ends = after.is_empty() || after.starts_with("  ") || word.ends_with(':');
        begins && ends
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colors_whole_cells_only() {
        for (text, painted) in [
            ("ok: 2 other hosts\n", "\x1b[32mok:\x1b[0m 2 other hosts\n"),
            ("degraded: h2: lost", "\x1b[1;31mdegraded:\x1b[0m h2: lost"),
            ("PEER   STATE\n", "\x1b[1mPEER   STATE\x1b[0m\n"),
            ("h2     retrying  -\n", "h2     \x1b[1;31mretrying\x1b[0m  -\n"),
            (
                "warning  password  the last attempt failed\n",
                "\x1b[33mwarning\x1b[0m  password  the last attempt failed\n",
            ),
            ("ok-host  established\n", "ok-host  established\n"),
            ("\n", "\n"),
        ] {
            assert_eq!(paint(text), painted);
        }
    }
}
