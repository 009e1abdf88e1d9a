//! Code blocks, and the execution of their commands by tests.

use std::fmt;

use crate::transcript::{self, Step};

/// Language of commands that a reader types
const SHELL: &str = "sh";

/// Language of commands behind prompts, with their output
pub(crate) const TRANSCRIPT: &str = "console";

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
    /// Expected exit status of the last command
    status: i32,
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
        let has_commands = [SHELL, TRANSCRIPT].contains(&language.as_str());
        let mut execution = Ok(if has_commands {
            Execution::Run(Place::Host1)
        } else {
            Execution::Text
        });
        let mut status = 0;
        for word in words {
            let stated = word
                .strip_prefix("status=")
                .and_then(|number| number.parse().ok());
            match (stated, attribute(word)) {
                (Some(number), _) if has_commands => status = number,
                (_, Some(found)) if has_commands => execution = Ok(found),
                _ => {
                    execution = Err(InfoError {
                        word: word.to_owned(),
                    })
                }
            }
        }
        Self {
            line,
            language,
            execution,
            text,
            status,
        }
    }

    /// Returns the scripts that the scenario `documentation` runs for this block
    ///
    /// # Errors
    ///
    /// If the info string is invalid.
    pub fn steps(&self) -> Result<Vec<Step>, InfoError> {
        Ok(match self.execution.clone()? {
            Execution::Run(place) => self.scripts(place),
            Execution::Text | Execution::Scenario(_) | Execution::Skip(_) => Vec::new(),
        })
    }

    /// Returns the scripts of a block that names this scenario
    pub fn steps_of(&self, scenario: &str) -> Option<Vec<Step>> {
        self.is_run_by(scenario).then(|| self.scripts(Place::Host1))
    }

    /// Returns true if the info string names this scenario
    pub fn is_run_by(&self, scenario: &str) -> bool {
        matches!(&self.execution, Ok(Execution::Scenario(name)) if name == scenario)
    }

    fn scripts(&self, place: Place) -> Vec<Step> {
        let mut steps = if self.language == TRANSCRIPT {
            transcript::steps(self.line + 1, &self.text)
        } else {
            vec![Step::new(self.line, place, &self.text)]
        };
        if let Some(last) = steps.last_mut() {
            last.status = self.status;
        }
        steps
    }

    /// Returns a line with a prompt that no test runs, although the block gives no reason for that
    pub fn untested_prompt(&self) -> Option<&str> {
        let mut prompts = self.text.lines().filter(|line| transcript::has_prompt(line));
        match self.execution {
            Ok(Execution::Text) => prompts.next(),
            // The lab has only two hosts, so the command of a third one would pass for output.
            Ok(Execution::Run(_)) => prompts.find(|line| transcript::split_prompt(line).is_none()),
            Ok(Execution::Scenario(_) | Execution::Skip(_)) | Err(_) => None,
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
    fn stated_status_belongs_to_the_last_command() {
        let steps = Block::new(1, "console status=3", "$ a\n$ b\n".to_owned())
            .steps()
            .unwrap();
        assert_eq!(steps.iter().map(|step| step.status).collect::<Vec<_>>(), [0, 3]);
    }

    #[test]
    fn prompt_is_run_or_has_a_reason() {
        for (info, text, is_untested) in [
            ("text", "host1$ ls", true),
            ("console", "host3$ ls", true),
            ("console", "host2$ ls", false),
            ("console not-run=cloud", "host3$ ls", false),
            ("text", "it costs 5$ a day", false),
        ] {
            let block = Block::new(1, info, text.to_owned());
            assert_eq!(block.untested_prompt().is_some(), is_untested, "{info}: {text}");
        }
    }

    #[test]
    fn unknown_reason_is_an_error() {
        for info in ["sh not-run", "sh not-run=lazy", "sh host3", "yaml host2"] {
            assert!(Block::new(1, info, String::new()).execution.is_err(), "{info}");
        }
    }
}
