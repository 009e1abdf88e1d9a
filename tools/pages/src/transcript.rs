//! Transcripts: commands behind prompts, each followed by its output.

use crate::block::Place;

const PROMPTS: [(&str, Place); 3] = [
    ("$ ", Place::Host1),
    ("host1$ ", Place::Host1),
    ("host2$ ", Place::Host2),
];

/// A shell script that a page shows, with the result that the page promises
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// Line of the page, counted from 1
    pub line: usize,
    /// Hosts that run it
    pub place: Place,
    /// Commands, without a prompt
    pub script: String,
    /// Expected exit status
    pub status: i32,
    /// Headers of the tables in its output; the rows differ from run to run
    pub headers: Vec<String>,
}

impl Step {
    pub(crate) fn new(line: usize, place: Place, script: &str) -> Self {
        Self {
            line,
            place,
            script: script.to_owned(),
            status: 0,
            headers: Vec::new(),
        }
    }

    /// Returns a header that the page shows and the real output lacks; the widths of columns do not count
    pub fn missing_header(&self, output: &str) -> Option<&str> {
        let is_printed = |header: &str| {
            output
                .lines()
                .any(|line| line.split_whitespace().eq(header.split_whitespace()))
        };
        self.headers
            .iter()
            .map(String::as_str)
            .find(|header| !is_printed(header))
    }
}

/// Returns the commands of a transcript whose text begins in this line of its page
pub(crate) fn steps(first_line: usize, text: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for (number, line) in (first_line..).zip(text.lines()) {
        if let Some((place, command)) = split_prompt(line) {
            steps.push(Step::new(number, place, command));
        } else if let Some(step) = steps.last_mut() {
            if step.script.ends_with('\\') {
                step.script.push('\n');
                step.script.push_str(line);
            } else if is_header(line) {
                step.headers.push(line.to_owned());
            }
        }
    }
    steps
}

/// Returns the host and the command of a line whose prompt names a host of the lab
pub(crate) fn split_prompt(line: &str) -> Option<(Place, &str)> {
    PROMPTS
        .into_iter()
        .find_map(|(prompt, place)| Some((place, line.trim_start().strip_prefix(prompt)?)))
}

/// Returns true if a line begins with the prompt of any host
pub(crate) fn has_prompt(line: &str) -> bool {
    line.trim_start()
        .split_once("$ ")
        .is_some_and(|(host, _command)| host.chars().all(char::is_alphanumeric))
}

fn is_header(line: &str) -> bool {
    line.starts_with(char::is_uppercase) && line.contains("  ") && !line.contains(char::is_lowercase)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prompts_select_hosts_and_output_is_not_run() {
        let found = steps(7, "host2$ ls \\\n  -l\ntotal 0\n$ pwd\n/root\n");
        let expected = [
            Step::new(7, Place::Host2, "ls \\\n  -l"),
            Step::new(10, Place::Host1, "pwd"),
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn table_needs_the_same_columns() {
        let step = &steps(1, "$ list\nPEER   IN USE\nhost1  2\n")[0];
        assert_eq!(step.missing_header("PEER  IN USE\nb     7\n"), None);
        assert_eq!(
            step.missing_header("PEER  IN USE  SHARE\n"),
            Some("PEER   IN USE")
        );
    }
}
