//! Metrics of the process, with the names that all exporters use.

use std::{fs, io};

use nix::sys::resource::{Resource, getrlimit};
use nix::unistd::{SysconfVar, sysconf};

use super::families::Families;

/// Adds the metrics of this process; none if the kernel does not report them
pub(super) fn add(families: &mut Families) {
    if let Err(error) = try_add(families) {
        log::debug!("cannot read the metrics of this process: {error}");
    }
}

fn try_add(families: &mut Families) -> io::Result<()> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    // Fields have the numbers of proc_pid_stat(5). The second is the name, which may contain any character.
    let after_name = stat.rsplit(") ").next().unwrap_or_default();
    let field = |field: usize| number(after_name.split(' ').nth(field - 3));
    let (user_time, system_time, threads) = (field(14)?, field(15)?, field(20)?);
    let (start_time, virtual_bytes, resident_pages) = (field(22)?, field(23)?, field(24)?);
    let system = fs::read_to_string("/proc/stat")?;
    let boot = number(system.lines().find_map(|line| line.strip_prefix("btime ")))?;
    let ticks = sysconf(SysconfVar::CLK_TCK)?.ok_or(io::ErrorKind::Unsupported)? as f64;
    let page = sysconf(SysconfVar::PAGE_SIZE)?.ok_or(io::ErrorKind::Unsupported)? as f64;
    let open = fs::read_dir("/proc/self/fd")?.count();
    // Linux has no unlimited number of descriptors.
    let (limit, _hard_limit) = getrlimit(Resource::RLIMIT_NOFILE)?;
    families.counter(
        "process_cpu_seconds_total",
        "User and system CPU time.",
        (user_time + system_time) / ticks,
    );
    for (name, help, value) in [
        ("process_open_fds", "Open file descriptors.", open as f64),
        ("process_max_fds", "Limit of open file descriptors.", limit as f64),
        ("process_virtual_memory_bytes", "Virtual memory.", virtual_bytes),
        (
            "process_resident_memory_bytes",
            "Resident memory.",
            resident_pages * page,
        ),
        (
            "process_start_time_seconds",
            "Time of the start, in seconds of Unix time.",
            boot + start_time / ticks,
        ),
        ("process_threads", "Threads.", threads),
    ] {
        families.gauge(name, help, value);
    }
    Ok(())
}

fn number(text: Option<&str>) -> io::Result<f64> {
    let number = text.and_then(|text| text.parse().ok());
    number.ok_or_else(|| io::ErrorKind::InvalidData.into())
}
