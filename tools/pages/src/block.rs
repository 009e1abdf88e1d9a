//! Code blocks, and the execution of their commands by tests.

use std::fmt;

/// Language of commands that a reader types
const SHELL: &str = "sh";

/// A code block
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Block {
    /// Line of the page, counted from 1
    pub line: usize,
    /// Language; empty if there is none
    pub language: String,
    /// Execution of the commands
    pub execution: Result<Execution, InfoError>,
    /// Content
    pub text: String,
}

/// Execution of a block
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Execution {
    /// No commands
    Text,
    /// Run by the scenario `documentation`
    Run(Place),
    /// The same commands are run by the scenario with this name
    Scenario(String),
    /// Not run
    Skip(NotRun),
}

/// Hosts on which commands run
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// The first host
    Host1,
    /// The second host
    Host2,
    /// The first host, then the second
    EachHost,
}

/// Reason for commands that no scenario runs
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotRun {
    /// They need an account of a cloud provider
    Cloud,
    /// They need a program or service that the hosts of the lab lack
    Environment,
    /// They build or test this project, so the tests themselves run them
    Development,
    /// They contain a placeholder, or a part of a command line
    Template,
}

/// Invalid info string of a code block
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InfoError {
    /// Invalid word
    pub word: String,
}

impl Block {
    pub(crate) fn new(line: usize, info: &str, text: String) -> Self {
        let mut words = info.split_whitespace();
        let language = words.next().unwrap_or_default().to_owned();
        let mut execution = Ok(match language.as_str() {
            SHELL => Execution::Run(Place::Host1),
            _ => Execution::Text,
        });
        for word in words {
            execution = match attribute(word) {
                Some(found) if language == SHELL => Ok(found),
                Some(_) | None => Err(InfoError {
                    word: word.to_owned(),
                }),
            };
        }
        Self {
            line,
            language,
            execution,
            text,
        }
    }
}

fn attribute(word: &str) -> Option<Execution> {
    if let Some(name) = word.strip_prefix("scenario=") {
        return Some(Execution::Scenario(name.to_owned()));
    }
    Some(match word {
        "host1" => Execution::Run(Place::Host1),
        "host2" => Execution::Run(Place::Host2),
        "each-host" => Execution::Run(Place::EachHost),
        "not-run=cloud" => Execution::Skip(NotRun::Cloud),
        "not-run=environment" => Execution::Skip(NotRun::Environment),
        "not-run=development" => Execution::Skip(NotRun::Development),
        "not-run=template" => Execution::Skip(NotRun::Template),
        _ => return None,
    })
}

impl fmt::Display for InfoError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` is not an attribute of this code block", self.word)
    }
}

impl std::error::Error for InfoError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_run_unless_marked() {
        for (info, execution) in [
            ("", Execution::Text),
            ("yaml", Execution::Text),
            ("sh", Execution::Run(Place::Host1)),
            ("sh host2", Execution::Run(Place::Host2)),
            ("sh not-run=cloud", Execution::Skip(NotRun::Cloud)),
            ("sh scenario=package", Execution::Scenario("package".to_owned())),
        ] {
            assert_eq!(
                Block::new(1, info, String::new()).execution,
                Ok(execution),
                "{info}"
            );
        }
    }

    #[test]
    fn unknown_reason_is_an_error() {
        for info in ["sh not-run", "sh not-run=lazy", "sh host3", "yaml host2"] {
            assert!(Block::new(1, info, String::new()).execution.is_err(), "{info}");
        }
    }
}
