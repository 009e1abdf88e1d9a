//! Removal of the lab's cgroups, which belong to no namespace.

use std::path::Path;

use anyhow::{Context as _, Result};

use crate::command::run_here;

/// Runs in a separate mount namespace; succeeds on a kernel without these cgroups
const REMOVE: &str = "mount -t cgroup2 cgroup2 \"$1\" 2>/dev/null || exit 0
cd \"$1\"
for _ in $(seq 50); do
    find . -mindepth 1 -depth -type d -path \"./$2*\" -exec rmdir {} + && exit
    sleep 0.1
done";

/// Removes cgroups by name prefix, with all below them; their processes are already ending
///
/// `place` is a directory that contains them.
pub(crate) fn remove(prefix: &str, place: &Path) -> Result<()> {
    let place = place.to_str().context("a path that is not UTF-8")?;
    let line = [
        "unshare",
        "--mount",
        "--propagation",
        "private",
        "sh",
        "-c",
        REMOVE,
        "sh",
        place,
        prefix,
    ];
    run_here(&line)?.ok().map(drop)
}
