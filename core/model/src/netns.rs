//! Identity of a network namespace.

/// Identity of a namespace; equal for all references to the same namespace
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NetnsId {
    device: u64,
    inode: u64,
}

impl NetnsId {
    /// Returns the identity of the namespace whose file has these numbers
    pub const fn new(device: u64, inode: u64) -> Self {
        Self { device, inode }
    }

    /// Returns the inode number, as `ls -L -i /proc/PID/ns/net` and `lsns` print it
    pub const fn inode(self) -> u64 {
        self.inode
    }
}
