//! Slow, full and read-only disks.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};

use super::preload::Preload;
use crate::command::run_here;
use crate::topology::Host;
use crate::weave::Launch;

/// A disk with delayed `fdatasync`, for a single weaved
#[derive(Debug)]
pub struct SlowDisk(Preload);

impl SlowDisk {
    /// Creates a disk without a delay
    pub fn create(host: &Host) -> Result<Self> {
        Preload::compile(host, "disk", include_str!("disk.c")).map(Self)
    }

    /// Returns launch options for the weaved with this disk
    pub fn under(&self, launch: &Launch) -> Launch {
        self.0.under(launch)
    }

    /// Sets the delay of each `fdatasync`
    pub fn take(&self, delay: Duration) -> Result<()> {
        self.0.set(delay.as_millis())
    }
}

/// A file system of 4 MiB in memory, mounted on a host's state directory; unmounted on drop
#[derive(Debug)]
pub struct SmallDisk {
    mounted: PathBuf,
}

impl SmallDisk {
    /// Creates an empty file system
    pub fn mount(host: &Host) -> Result<Self> {
        Self::mount_at(host.state_dir(), "4m")
    }

    /// Puts all files of a host into memory, as `/run` is on a real one
    pub fn mount_for_all(host: &Host) -> Result<Self> {
        Self::mount_at(host.files().to_owned(), "64m")
    }

    fn mount_at(mounted: PathBuf, size: &str) -> Result<Self> {
        fs::create_dir_all(&mounted)?;
        let path = mounted.to_string_lossy().into_owned();
        run_here(&[
            "mount",
            "-t",
            "tmpfs",
            "-o",
            &format!("size={size},mode=0700"),
            "weave-lab",
            &path,
        ])?
        .ok()?;
        Ok(Self { mounted })
    }

    /// Fills the file system completely, even if it was full before: a file may have shrunk since
    pub fn fill(&self) -> Result<()> {
        let mut file = fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.filler())?;
        while file.write_all(&[1; 4096]).is_ok() {}
        Ok(())
    }

    /// Frees space
    pub fn free(&self) -> Result<()> {
        fs::remove_file(self.filler()).context("cannot free the disk")
    }

    /// Makes the file system read-only, or writable
    pub fn set_read_only(&self, read_only: bool) -> Result<()> {
        let options = if read_only { "remount,ro" } else { "remount,rw" };
        let path = self.mounted.to_string_lossy().into_owned();
        run_here(&["mount", "-o", options, &path])?.ok().map(drop)
    }

    /// Returns the mount point
    pub fn path(&self) -> &Path {
        &self.mounted
    }

    fn filler(&self) -> PathBuf {
        self.mounted.join("filler")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let path = self.mounted.to_string_lossy().into_owned();
        if let Err(error) = run_here(&["umount", "-l", &path]).and_then(crate::command::Finished::ok) {
            eprintln!("cannot unmount {path}: {error:#}");
        }
    }
}
