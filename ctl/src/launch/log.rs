//! The last error in the log of weaved, after a failed start.

use std::fmt;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};

use crate::exit::clean;
use crate::process::wait_until;

/// Number of bytes read from the end of a log
const TAIL: u64 = 64 * 1024;

/// Time limit for the journal to store the last lines of a program that has ended
const JOURNAL_LIMIT: Duration = Duration::from_secs(2);

/// Log of weaved or weave-docker
#[derive(Debug)]
pub(super) enum Log {
    /// A file, beginning at an offset
    File { path: PathBuf, from: u64 },
    /// The journal, beginning at a Unix time
    Journal { unit: &'static str, since: Duration },
}

impl fmt::Display for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { path, .. } => write!(f, "{}", path.display()),
            Self::Journal { unit, .. } => write!(f, "in journalctl -u {unit}"),
        }
    }
}

impl Log {
    /// Returns the part of a file that is written from now on
    pub(super) fn file(path: PathBuf) -> Self {
        let from = path.metadata().map_or(0, |metadata| metadata.len());
        Self::File { path, from }
    }

    /// Returns the messages of a unit from now on
    pub(super) fn journal(unit: &'static str) -> Self {
        let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        Self::Journal { unit, since }
    }

    /// Returns the last error without time and level
    pub(super) fn last_error(&self) -> Option<String> {
        let (unit, since) = match self {
            Self::File { path, from } => return last_error(&read_end(path, *from).unwrap_or_default()),
            Self::Journal { unit, since } => (unit, since),
        };
        let messages = |filter: &[&str]| journal(unit, *since, filter).unwrap_or_default();
        let last_line = |text: String| text.lines().last().map(|line| clean(&message(line)));
        // The errors of systemd about the unit come last, and say only that it failed.
        let own = format!("--identifier={}", unit.trim_end_matches(".service"));
        let mut error = None;
        let is_found = || {
            // An invalid command line is printed before the logger starts.
            error = last_line(messages(&[&own, "--priority=err"])).or_else(|| last_error(&messages(&[&own])));
            error.is_some()
        };
        wait_until(is_found, JOURNAL_LIMIT);
        error.or_else(|| last_line(messages(&["--priority=err"])))
    }
}

fn last_error(text: &str) -> Option<String> {
    text.lines()
        .rfind(|line| is_error(line))
        .map(|line| clean(&message(line)))
}

fn read_end(path: &Path, from: u64) -> io::Result<String> {
    let mut file = File::open(path)?;
    let len = file.metadata()?.len();
    file.seek(SeekFrom::Start(from.max(len.saturating_sub(TAIL)).min(len)))?;
    let mut bytes = Vec::new();
    file.take(TAIL).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns the unit's messages that pass the options of journalctl in `filter`
fn journal(unit: &str, since: Duration, filter: &[&str]) -> io::Result<String> {
    let since = format!("@{}.{:06}", since.as_secs(), since.subsec_micros());
    let output = Command::new("journalctl")
        .args(["--unit", unit, "--since", &since])
        .args(["--output=cat", "--no-pager", "--lines=200"])
        .args(filter)
        .stdin(Stdio::null())
        .output()?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Returns the message of a line in JSON, or without the prefix `[time LEVEL module]`
fn message(line: &str) -> String {
    json_field(line, "message").unwrap_or_else(|| {
        let rest = line.strip_prefix('[').and_then(|rest| rest.split_once("] "));
        let message = rest.map_or(line, |(_time_and_level, message)| message);
        message.trim_start_matches("error: ").to_owned()
    })
}

fn json_field(line: &str, name: &str) -> Option<String> {
    let object: serde_json::Value = serde_json::from_str(line).ok()?;
    Some(object.get(name)?.as_str()?.to_owned())
}

/// Returns true for a line of level ERROR, and for an error that was printed without the logger
fn is_error(line: &str) -> bool {
    line.contains(" ERROR ")
        || line.to_ascii_lowercase().starts_with("error")
        || line.starts_with("weavectl: ")
        || json_field(line, "level").is_some_and(|level| level == "error")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_has_no_time_and_level() {
        let log = "[2026-01-01T00:00:00Z ERROR weaved] cannot listen: [::]:6783 is taken";
        assert!(is_error(log));
        assert_eq!(message(log), "cannot listen: [::]:6783 is taken");
        assert_eq!(message("error: no such flag"), "no such flag");
        let json = r#"{"level":"error","message":"port taken"}"#;
        assert_eq!(last_error(json).as_deref(), Some("port taken"));
        assert!(!is_error("[2026-01-01T00:00:00Z INFO  weaved] starting"));
    }
}
