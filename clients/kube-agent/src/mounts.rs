//! Finds a mount of this container that no longer shows its directory of the node.
//!
//! A bind mount follows its directory when that is renamed or deleted. Only a new container gets the present one.

use std::fs;

/// The suffix by which the kernel marks the source of a mount as deleted
const DELETED: &str = "//deleted";

/// The mounts of this container at one time
#[derive(Debug)]
pub(crate) struct Mounts(String);

impl Mounts {
    pub(crate) fn now() -> Self {
        Self(fs::read_to_string("/proc/self/mountinfo").unwrap_or_default())
    }

    /// Returns true if the directory behind a mount point is deleted, or was renamed after `earlier`
    pub(crate) fn is_stale(&self, point: &str, earlier: &Self) -> bool {
        self.source(point).is_some_and(|source| {
            source.ends_with(DELETED) || earlier.source(point).is_some_and(|first| first != source)
        })
    }

    /// Returns the path of the topmost mount's directory in its file system
    fn source(&self, point: &str) -> Option<&str> {
        self.0.lines().rev().find_map(|line| {
            let mut fields = line.split(' ').skip(3);
            let source = fields.next()?;
            (fields.next()? == point).then_some(source)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mount_is_stale_once_its_directory_is_deleted_or_renamed() {
        let of = |source: &str| Mounts(format!("31 25 254:0 {source} /host/bin rw - ext4 /dev/vda rw\n"));
        for (first, present, is_stale) in [
            ("/opt/cni/bin", "/opt/cni/bin", false),
            ("/opt/cni/bin", "/opt/cni.old/bin", true),
            ("/opt/cni/bin", "/opt/cni/bin//deleted", true),
            ("/opt/cni/bin//deleted", "/opt/cni/bin//deleted", true),
        ] {
            assert_eq!(
                of(present).is_stale("/host/bin", &of(first)),
                is_stale,
                "{present}"
            );
            assert!(!of(present).is_stale("/host/etc", &of(first)));
        }
    }
}
