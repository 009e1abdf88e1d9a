//! The lab's cgroups, which belong to no namespace.
//!
//! They are at the top of the hierarchy. Nothing here enters the cgroups of others: labs beside this one remove theirs
//! at any time.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::command::run_here;
use crate::namespace::NAMED;

/// Enters the top of the hierarchy; succeeds at once on a kernel without these cgroups
const ENTER: &str = "mount -t cgroup2 cgroup2 \"$1\" 2>/dev/null || exit 0
cd \"$1\"";

const LIST: &str = "for group in \"$2\"*; do [ ! -d \"$group\" ] || echo \"$group\"; done";

const REMOVE: &str = "for group in \"$2\"*; do
    for _ in $(seq 50); do
        [ -d \"$group\" ] || break
        find \"$group\" -depth -type d -exec rmdir {} + || sleep 0.1
    done
done";

/// Returns the names of the cgroups with this prefix
pub fn named(prefix: &str) -> Result<Vec<String>> {
    Ok(at_the_top(LIST, prefix)?.lines().map(str::to_owned).collect())
}

/// Removes cgroups by name prefix, with all below them; their processes are already ending
pub(crate) fn remove(prefix: &str) -> Result<()> {
    at_the_top(REMOVE, prefix).map(drop)
}

/// Runs a script in a separate mount namespace, where any directory can serve as the mount point
fn at_the_top(script: &str, prefix: &str) -> Result<String> {
    let script = format!("{ENTER}\n{script}");
    let unshare = ["unshare", "--mount", "--propagation", "private"];
    run_here(&[&unshare[..], &["sh", "-c", &script, "sh", NAMED, prefix]].concat())?.ok()
}

/// A limit on the CPU time of a process, until it is dropped
#[derive(Debug)]
pub struct CpuLimit {
    group: PathBuf,
    pid: i32,
}

impl CpuLimit {
    /// Limits a process to this share of a core, with the usual period of 100 ms
    pub fn new(pid: i32, percent: u32) -> Result<Self> {
        let (top, file) = match Path::new("/sys/fs/cgroup/cpu/cpu.cfs_quota_us").exists() {
            true => ("/sys/fs/cgroup/cpu", "cpu.cfs_quota_us"),
            false => ("/sys/fs/cgroup", "cpu.max"),
        };
        let group = Path::new(top).join(format!("weave-lab-limit-{pid}"));
        fs::create_dir(&group)?;
        let limit = Self { group, pid };
        fs::write(limit.group.join(file), (percent * 1000).to_string())?;
        fs::write(limit.group.join("cgroup.procs"), pid.to_string())?;
        Ok(limit)
    }
}

impl Drop for CpuLimit {
    fn drop(&mut self) {
        let _has_ended = fs::write(self.group.with_file_name("cgroup.procs"), self.pid.to_string());
        if let Err(error) = fs::remove_dir(&self.group) {
            eprintln!("cannot remove {}: {error}", self.group.display());
        }
    }
}
