//! Tables of nftables that weaved cannot write, because another program owns them.

use std::io::Write as _;
use std::process::{Child, Stdio};

use anyhow::{Context as _, Result};

use crate::judge::nft;
use crate::namespace::Namespace;
use crate::requirement::{Skip, is_kernel_before};
use crate::wait::{PATIENCE, wait_until};

/// An empty table that only one `nft` can change; the kernel removes it on drop
#[derive(Debug)]
pub struct TableLock(Child);

impl TableLock {
    /// Replaces a table, such as `inet weave`, which need not exist
    pub fn take(namespace: &Namespace, table: &str) -> Result<Self> {
        if is_kernel_before([5, 13]) {
            return Err(Skip("this kernel cannot lock a table of nftables".to_owned()).into());
        }
        let mut command = namespace.tied_command("nft");
        command
            .arg("--interactive")
            .stdin(Stdio::piped())
            .stdout(Stdio::null());
        let mut lock = Self(command.spawn().context("cannot start nft")?);
        let input = lock.0.stdin.as_mut().context("nft has no input")?;
        writeln!(
            input,
            "add table {table}; delete table {table}; add table {table} {{ flags owner; }}"
        )?;
        wait_until("nft owns the table", PATIENCE, || {
            Ok(nft::table(namespace, table)?.is_some_and(|listing| listing.contains("flags owner")))
        })?;
        Ok(lock)
    }
}

impl Drop for TableLock {
    fn drop(&mut self) {
        let _has_ended = self.0.kill();
        let _status = self.0.wait();
    }
}
