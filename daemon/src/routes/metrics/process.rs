//! Metrics of the process, with the names that all exporters use.

use procfs::process::{LimitValue, Process};
use procfs::{ProcResult, WithCurrentSystemInfo as _};

use super::families::Families;

/// Adds the metrics of this process; none if the kernel does not report them
pub(super) fn add(families: &mut Families) {
    if let Err(error) = try_add(families) {
        log::debug!("cannot read the metrics of this process: {error}");
    }
}

fn try_add(families: &mut Families) -> ProcResult<()> {
    let process = Process::myself()?;
    let stat = process.stat()?;
    let open = process.fd_count()?;
    let limit = match process.limits()?.max_open_files.soft_limit {
        LimitValue::Value(limit) => limit as f64,
        LimitValue::Unlimited => f64::INFINITY,
    };
    let ticks = procfs::ticks_per_second() as f64;
    let boot = procfs::boot_time_secs()? as f64;
    families.counter(
        "process_cpu_seconds_total",
        "User and system CPU time.",
        (stat.utime + stat.stime) as f64 / ticks,
    );
    for (name, help, value) in [
        ("process_open_fds", "Open file descriptors.", open as f64),
        ("process_max_fds", "Limit of open file descriptors.", limit),
        (
            "process_virtual_memory_bytes",
            "Virtual memory.",
            stat.vsize as f64,
        ),
        (
            "process_resident_memory_bytes",
            "Resident memory.",
            stat.rss_bytes().get() as f64,
        ),
        (
            "process_start_time_seconds",
            "Time of the start, in seconds of Unix time.",
            boot + stat.starttime as f64 / ticks,
        ),
        ("process_threads", "Threads.", stat.num_threads as f64),
    ] {
        families.gauge(name, help, value);
    }
    Ok(())
}
