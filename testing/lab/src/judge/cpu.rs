//! CPU time of a process, from the kernel.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use nix::unistd::{SysconfVar, sysconf};

/// Returns the CPU time of a process, in user space and in the kernel (`/proc/PID/stat`, fields 14 and 15)
///
/// The resolution is the kernel's tick, usually 10 ms.
pub fn time_of(pid: i32) -> Result<Duration> {
    time_in(&format!("/proc/{pid}/stat"), OWN)
}

/// Returns the CPU time of the programs that a process has run to their end
pub fn time_of_children(pid: i32) -> Result<Duration> {
    time_in(&format!("/proc/{pid}/stat"), CHILDREN)
}

/// Returns the page faults of the programs that a process has run to their end; even the shortest one adds some
pub fn faults_of_children(pid: i32) -> Result<u64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    field(&stat, FAULTS_OF_CHILDREN).context("unexpected format of a process's stat")
}

/// Returns the CPU time of a process's first thread
pub fn time_of_first_thread(pid: i32) -> Result<Duration> {
    time_in(&format!("/proc/{pid}/task/{pid}/stat"), OWN)
}

/// Returns the CPU time of the thread of weaved that runs the control plane: tokio's worker
pub fn time_of_control_thread(pid: i32) -> Result<Duration> {
    // The list is in the order of creation, and later threads of tokio run blocking calls.
    let thread = first_thread_named(pid, "tokio")?;
    time_in(&format!("{}/stat", thread.display()), OWN)
}

/// Returns how often the thread with this name has gone to sleep
pub fn sleeps_of_thread(pid: i32, name: &str) -> Result<u64> {
    let status = fs::read_to_string(first_thread_named(pid, name)?.join("status"))?;
    let count = status
        .lines()
        .find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
    Ok(count.context("no count of context switches")?.trim().parse()?)
}

/// Returns the directory of the first thread whose name has this beginning
fn first_thread_named(pid: i32, beginning: &str) -> Result<PathBuf> {
    for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
        let thread = thread?.path();
        if fs::read_to_string(thread.join("comm")).is_ok_and(|name| name.starts_with(beginning)) {
            return Ok(thread);
        }
    }
    bail!("process {pid} has no thread named {beginning}")
}

/// Returns the state of a process: `R` while it runs or waits for a CPU, `S` while it sleeps, and so on
pub(crate) fn state_of(pid: i32) -> Result<char> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let after_name = stat.rsplit(") ").next().unwrap_or_default();
    after_name.chars().next().context("no state")
}

/// Positions of fields after the name of a process
const FAULTS_OF_CHILDREN: usize = 8;
const OWN: usize = 11;
const CHILDREN: usize = 13;

fn time_in(path: &str, at: usize) -> Result<Duration> {
    let stat = fs::read_to_string(path).with_context(|| format!("cannot read {path}"))?;
    let ticks = ticks(&stat, at).with_context(|| format!("unexpected format of {path}"))?;
    let per_second = sysconf(SysconfVar::CLK_TCK)?.context("the kernel has no tick")?;
    Ok(Duration::from_secs(ticks) / u32::try_from(per_second)?)
}

fn ticks(stat: &str, at: usize) -> Option<u64> {
    let user = field(stat, at)?;
    let system = field(stat, at + 1)?;
    Some(user + system)
}

fn field(stat: &str, at: usize) -> Option<u64> {
    // The name, in parentheses, may contain any character.
    let (_name, rest) = stat.rsplit_once(')')?;
    rest.split_whitespace().nth(at)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_name_may_have_any_character() {
        let stat = "7 (a) 1 (b) S 1 7 7 0 -1 4194560 900 0 3 0 25 17 0 0 20 0 4 0 100 1 2 3";

        assert_eq!(ticks(stat, OWN), Some(42));
        assert_eq!(ticks("7 (weaved) S 1", OWN), None);
    }
}
