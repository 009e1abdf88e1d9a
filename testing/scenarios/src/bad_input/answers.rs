//! Requirements for error messages, and state that invalid commands must not change.

use anyhow::{Result, ensure};
use lab::command::Finished;
use lab::topology::Host;
use lab::wait::{Look, PATIENCE, wait_for};

/// Exit code for an invalid command line
const USAGE: i32 = 2;

/// Collected errors of a step
#[derive(Debug, Default)]
pub(super) struct Answers {
    judged: usize,
    wrong: Vec<String>,
}

impl Answers {
    /// The result must be an error in one line with this word; the usage may follow for an invalid command line
    pub(super) fn judge(&mut self, finished: &Finished, word: &str) {
        self.judged += 1;
        let text = finished.stderr.trim();
        let first = text.lines().next().unwrap_or_default();
        let is_right = match finished.status.code() {
            Some(USAGE) => first.contains(word),
            Some(code) => code != 0 && text == first && first.contains(word),
            None => false,
        };
        if !is_right {
            self.wrong
                .push(format!("should have {word:?} in one line: {finished}"));
        }
    }

    /// Also requires this exit code
    pub(super) fn judge_code(&mut self, finished: &Finished, code: i32, word: &str) {
        self.judge(finished, word);
        if finished.status.code() != Some(code) {
            self.wrong
                .push(format!("should have ended with {code}: {finished}"));
        }
    }

    /// Adds another error
    pub(super) fn fault(&mut self, text: String) {
        self.wrong.push(text);
    }

    /// Fails unless all results were as required
    pub(super) fn finish(self) -> Result<()> {
        let Self { judged, wrong } = self;
        ensure!(
            wrong.is_empty(),
            "{} of the answers are not as they should be:\n{}",
            wrong.len(),
            wrong.join("\n")
        );
        println!("{judged} errors, each reported in one line");
        Ok(())
    }

    pub(super) fn unchanged(&mut self, what: &str, before: &State, after: &State) {
        if before != after {
            self.wrong.push(format!("{what} changed {before:?} to {after:?}"));
        }
    }
}

/// State that a command could change: devices, processes, and the status of weaved
#[derive(Debug, PartialEq, Eq)]
pub(super) struct State {
    devices: Vec<String>,
    processes: Vec<String>,
    containers: Option<String>,
    targets: Option<String>,
    addresses: Option<String>,
    names: Option<String>,
}

pub(super) fn state_of(host: &Host) -> Result<State> {
    let told = |line: &[&str]| {
        host.weavectl(line)
            .ok()
            .filter(|answer| answer.status.success())
            .map(|answer| answer.stdout)
    };
    Ok(State {
        devices: host.namespace().devices()?.into_iter().collect(),
        processes: lasting_processes(host)?,
        containers: told(&["ps"]),
        targets: told(&["status", "targets"]),
        addresses: told(&["status", "ipam"]),
        names: told(&["status", "dns"]),
    })
}

/// Returns the names of the processes, once no short-lived ones of weaved are running: it checks the packet filter
/// after changes, independent of requests
fn lasting_processes(host: &Host) -> Result<Vec<String>> {
    let look = || {
        let all = host.namespace().processes()?;
        let is_weaved = |id| {
            all.iter()
                .any(|process| process.pid == id && process.name == "weaved")
        };
        let passing = all.iter().find(|process| process.parent.is_some_and(is_weaved));
        Ok(match passing {
            Some(process) => Look::NotYet(format!("{process:?}")),
            None => Look::Done(all.into_iter().map(|process| process.name).collect()),
        })
    };
    let (names, _took) = wait_for("weaved runs no other program", PATIENCE, look)?;
    Ok(names)
}
