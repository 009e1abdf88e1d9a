//! Clocks of CPU time, in nanoseconds; in the guest that counts instructions, each is one instruction.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result};
use nix::time::{ClockId, clock_getcpuclockid};
use nix::unistd::Pid;

/// Returns the time of this thread, which includes the whole way of each packet that it sends over veth pairs
pub(super) fn of_this_thread() -> Result<f64> {
    read(ClockId::CLOCK_THREAD_CPUTIME_ID)
}

pub(super) fn of_processes(pids: &[i32]) -> Result<f64> {
    pids.iter()
        .map(|pid| read(clock_getcpuclockid(Pid::from_raw(*pid))?))
        .sum()
}

/// Returns the time in which a machine with one CPU was not idle, with its interrupts
pub(super) fn of_this_machine() -> Result<f64> {
    // /proc/stat has the same in steps of 10 ms.
    let timers = fs::read_to_string("/proc/timer_list")?;
    let sleep_time = |name| {
        let value = crate::machine::field(&timers, name).context("the kernel shows no idle time")?;
        anyhow::Ok(value.trim_end_matches(" nsecs").parse::<f64>()?)
    };
    Ok(read(ClockId::CLOCK_MONOTONIC)? - sleep_time(".idle_sleeptime")? - sleep_time(".iowait_sleeptime")?)
}

fn read(clock: ClockId) -> Result<f64> {
    Ok(Duration::from(clock.now()?).as_nanos() as f64)
}
