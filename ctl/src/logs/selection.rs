//! First line that `logs` prints, by `--lines` and `--since`.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::Path;

use jiff::{SignedDuration, Timestamp};
use options::Period;

use crate::process;

/// Value of `--lines`
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lines {
    All,
    Last(u32),
}

/// Parses the value of `--lines`
pub(super) fn count(text: &str) -> Result<Lines, &'static str> {
    match text {
        "all" => Ok(Lines::All),
        _ => text.parse().map(Lines::Last).or(Err("expected a number, or all")),
    }
}

/// Parses the value of `--since`
pub(super) fn time(text: &str) -> Result<Timestamp, &'static str> {
    time_at(text, Timestamp::now())
        .ok_or("expected a duration such as 10m, or a time with its zone such as 2026-03-01T14:00:00+01:00")
}

fn time_at(text: &str, now: Timestamp) -> Option<Timestamp> {
    let period = text.parse().map(Period::get).ok();
    let ago = period.or_else(|| Some(text.parse::<SignedDuration>().ok()?.unsigned_abs()));
    match ago {
        Some(ago) => now.checked_sub(ago).ok(),
        None => text.parse().ok(),
    }
}

/// Returns the flag of `tail` that selects the lines of a file
pub(super) fn for_tail(path: &Path, lines: Lines, since: Option<Timestamp>) -> io::Result<String> {
    Ok(match (lines, since) {
        (Lines::All, None) => "-n+1".to_owned(),
        (Lines::Last(count), None) => format!("-n{count}"),
        (_, Some(since)) => format!(
            "-c+{}",
            1 + offset(BufReader::new(File::open(path)?), lines, since)?
        ),
    })
}

/// Returns the flags of `journalctl` that select the lines of a unit
pub(super) fn for_journal(unit: &str, lines: Lines, since: Option<Timestamp>) -> Vec<String> {
    let all = "--lines=all".to_owned();
    let since = since.map(|since| format!("--since=@{}", since.as_second().max(0)));
    let Lines::Last(count) = lines else {
        return since.into_iter().chain([all]).collect();
    };
    // With both flags, some versions print the first lines after the time instead of the last ones.
    let last = format!("--lines={count}");
    let has_fewer = |since: &String| {
        let entries = process::output("journalctl", &["--unit", unit, "--output=json", since, &last]);
        entries.is_ok_and(|entries| entries.lines().count() < count as usize)
    };
    match since.filter(has_fewer) {
        Some(since) => vec![since, all],
        None => vec![last],
    }
}

/// Returns the number of bytes before the selected lines; a line without a time belongs to the one before it
fn offset(mut log: impl BufRead, lines: Lines, since: Timestamp) -> io::Result<usize> {
    let mut starts = VecDeque::new();
    let mut end = 0;
    let mut line = Vec::new();
    while log.read_until(b'\n', &mut line)? > 0 {
        if !starts.is_empty() || time_of(&line).is_some_and(|time| time >= since) {
            starts.push_back(end);
        }
        match lines {
            Lines::All if !starts.is_empty() => break,
            Lines::Last(count) if starts.len() > count as usize => drop(starts.pop_front()),
            Lines::All | Lines::Last(_) => {}
        }
        end += line.len();
        line.clear();
    }
    Ok(starts.front().copied().unwrap_or(end))
}

/// Returns the time of a line in either format of the log
fn time_of(line: &[u8]) -> Option<Timestamp> {
    match line.strip_prefix(b"[") {
        Some(rest) => str::from_utf8(rest.split(|byte| *byte == b' ').next()?)
            .ok()?
            .parse()
            .ok(),
        None => {
            let object: serde_json::Value = serde_json::from_slice(line).ok()?;
            object.get("time")?.as_str()?.parse().ok()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn since_is_a_duration_or_a_time_with_a_zone() {
        let now = "2026-03-01T14:00:00Z".parse().unwrap();
        for (text, expected) in [
            ("10m", Some("2026-03-01T13:50:00Z")),
            ("1h30m", Some("2026-03-01T12:30:00Z")),
            ("1d", Some("2026-02-28T14:00:00Z")),
            ("2026-03-01T14:00:00+01:00", Some("2026-03-01T13:00:00Z")),
            ("2026-03-01T14:00:00", None),
            ("10", None),
            ("99999999d", None),
            ("", None),
        ] {
            let found = time_at(text, now).map(|time| time.to_string());
            assert_eq!(found.as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn selects_the_last_lines_since_a_time() {
        let log = [
            "[2026-03-01T14:00:00.000Z INFO  weaved] one\n",
            "  its second line\n",
            "{\"message\":\"two\",\"time\":\"2026-03-01T14:00:02.000Z\"}\n",
            "[2026-03-01T14:00:03.000Z WARN  weaved] three\n",
            "  its second line",
        ];
        for (second, lines, first) in [
            (0, Lines::All, 0),
            (1, Lines::All, 2),
            (2, Lines::All, 2),
            (3, Lines::Last(9), 3),
            (0, Lines::Last(2), 3),
            (0, Lines::Last(0), 5),
            (4, Lines::All, 5),
        ] {
            let since = format!("2026-03-01T14:00:0{second}Z").parse().unwrap();
            let found = offset(log.concat().as_bytes(), lines, since).unwrap();
            assert_eq!(found, log[..first].concat().len(), "{second} {lines:?}");
        }
    }
}
