//! Checks of the language: spelling, beginnings of doc comments and messages, line lengths.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::build::Workspace;
use crate::command::run;
use crate::python;

/// Words that hide the subject of a sentence
const HIDDEN_SUBJECTS: [&str; 10] = [
    "What ", "Who ", "Whom ", "Whose ", "Whether ", "Which ", "Where ", "How ", "Those ", "Such ",
];

/// Beginnings of lines with texts for people
const TEXT_PREFIXES: [&str; 4] = ["/// ", "//! ", "#[error(\"", "log::"];

/// Maximum length of a line in characters
const MAX_COLUMNS: usize = 120;

/// Fails with all places that break a rule
pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    let mut found = Vec::new();
    for path in &workspace.files()? {
        let check: fn(&str) -> Vec<(usize, &'static str)> = match Path::new(path).extension() {
            Some(extension) if extension == "rs" => check_rust,
            Some(extension) if extension == "md" => check_markdown,
            _ => continue,
        };
        let text =
            fs::read_to_string(workspace.root.join(path)).with_context(|| format!("cannot read {path}"))?;
        let problems = check(&text).into_iter();
        found.extend(problems.map(|(line, problem)| format!("{path}:{line}: {problem}")));
    }
    ensure!(found.is_empty(), "language:\n{}", found.join("\n"));
    Ok(())
}

/// Checks the spelling with `typos`, which pip downloads at the first run
pub(crate) fn spelling(workspace: &Workspace) -> Result<()> {
    run(Command::new(python::tool(workspace, "typos")?)
        .args(["--format", "brief"])
        .current_dir(&workspace.root))
}

fn check_rust(text: &str) -> Vec<(usize, &'static str)> {
    let mut found = Vec::new();
    for (line, number) in text.lines().zip(1..) {
        if is_prose(line) && line.chars().count() > MAX_COLUMNS {
            found.push((number, "longer than 120 columns"));
        }
        if hides_subject(line) {
            found.push((number, "starts with a word that hides the subject"));
        }
    }
    found
}

/// Returns true for comments without tables and code; rustfmt wraps all other lines
fn is_prose(line: &str) -> bool {
    let comment = line.trim_start();
    let text = comment.trim_start_matches(['/', '!', ' ']);
    comment.starts_with("//") && !text.starts_with(['|', '#'])
}

fn hides_subject(line: &str) -> bool {
    let line = line.trim_start();
    let Some(prefix) = TEXT_PREFIXES.iter().find(|prefix| line.starts_with(**prefix)) else {
        return false;
    };
    let text = match *prefix {
        "log::" => line.split_once("(\"").map_or("", |(_macro, text)| text),
        prefix => line.trim_start_matches(prefix),
    };
    HIDDEN_SUBJECTS.iter().any(|word| text.starts_with(word))
}

/// Checks the length of lines outside tables and code
fn check_markdown(text: &str) -> Vec<(usize, &'static str)> {
    let mut found = Vec::new();
    let mut in_code = false;
    for (line, number) in text.lines().zip(1..) {
        if line.trim_start().starts_with("```") {
            in_code = !in_code;
        }
        let is_table = line.trim_start().starts_with('|');
        if !in_code && !is_table && line.chars().count() > MAX_COLUMNS {
            found.push((number, "longer than 120 columns"));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_hidden_subjects_in_texts_only() {
        for text in [
            "    /// Whether it runs",
            "//! What weaved does.",
            "#[error(\"Who knows\")]",
            "log::warn!(\"Which way\");",
        ] {
            assert_eq!(check_rust(text).len(), 1, "{text}");
        }
        for text in [
            "/// Returns true if it runs",
            "// What a comment in a body says",
            "let which = Which::One;",
        ] {
            assert!(check_rust(text).is_empty(), "{text}");
        }
    }

    #[test]
    fn allows_long_lines_in_tables_and_code() {
        let long = "x".repeat(MAX_COLUMNS + 1);
        assert_eq!(check_rust(&format!("// {long}")).len(), 1);
        assert!(check_rust(&format!("//! | {long} |\nlet x = \"{long}\";")).is_empty());
        assert_eq!(check_markdown(&long).len(), 1);
        assert!(check_markdown(&format!("| {long} |\n```\n{long}\n```")).is_empty());
    }
}
