//! `logs`: the log of weaved or weave-docker, in a file or the journal.

mod selection;

use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use clap::Args;
use clap::builder::ArgPredicate;
use jiff::Timestamp;

use self::selection::Lines;
use crate::exit::NotFound;
use crate::launch::runs_systemd;
use crate::process;
use crate::report::output;

#[derive(Debug, Args)]
pub(crate) struct LogsArgs {
    /// Print new lines as they are written
    #[arg(long, short)]
    pub(crate) follow: bool,
    /// Number of lines to begin with, or `all`, which is the default with --since
    #[arg(long, short = 'n', visible_alias = "tail", value_name = "COUNT", value_parser = selection::count)]
    #[arg(
        default_value = "200",
        default_value_if("since", ArgPredicate::IsPresent, "all")
    )]
    pub(crate) lines: Lines,
    /// Begin at a time, such as 2026-03-01T14:00:00Z, or so long ago, such as 10m
    #[arg(long, value_name = "TIME", value_parser = selection::time)]
    pub(crate) since: Option<Timestamp>,
    /// Print the log of weave-docker instead of weaved
    #[arg(long)]
    pub(crate) docker: bool,
}

pub(crate) fn logs(args: &LogsArgs, socket: &Path) -> Result<()> {
    let program = if args.docker { "weave-docker" } else { "weaved" };
    let mut command = match log_file(program, socket) {
        Some(path) => {
            let start = selection::for_tail(&path, args.lines, args.since);
            let start = start.with_context(|| format!("cannot read {}", path.display()))?;
            let mut command = Command::new("tail");
            command.args(args.follow.then_some("-F")).arg(start).arg(path);
            command
        }
        None if runs_systemd() => {
            let mut command = Command::new("journalctl");
            command.args(args.follow.then_some("--follow"));
            command.args(["--unit", program, "--no-pager"]);
            command.args(selection::for_journal(program, args.lines, args.since));
            command
        }
        None => {
            let text =
                format!("{program} has no log on this host: it was never launched, or its log was removed");
            return Err(NotFound(text).into());
        }
    };
    let name = command.get_program().to_owned();
    Err(command.exec()).with_context(|| format!("cannot run {}", name.display()))
}

/// Returns the last lines of the log of a program
pub(crate) fn latest(program: &str, socket: &Path, lines: u32) -> String {
    let lines = lines.to_string();
    match log_file(program, socket) {
        Some(path) => output(&["tail", "-n", &lines, &path.display().to_string()]),
        None => output(&["journalctl", "--unit", program, "--no-pager", "--lines", &lines]),
    }
}

/// Returns the file to which a program writes its log; none if that is the journal
pub(crate) fn log_file(program: &str, socket: &Path) -> Option<PathBuf> {
    let usual = Path::new("/var/log").join(program).with_extension("log");
    let Some(running) = process::find_running(program, socket) else {
        return usual.exists().then_some(usual);
    };
    let file = fs::read_link(format!("/proc/{}/fd/2", running.pid())).ok()?;
    file.is_file().then_some(file)
}
