//! The lab's cgroups, which belong to no namespace.
//!
//! They are at the top of the hierarchy. Nothing here enters the cgroups of others: labs beside this one remove theirs
//! at any time.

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
