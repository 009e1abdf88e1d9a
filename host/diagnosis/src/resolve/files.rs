//! The files of a container that its resolver reads.

use std::fs::{self, File};
use std::io::Read as _;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use model::NetnsId;
use nix::libc::{O_DIRECTORY, O_NOFOLLOW, O_PATH};

/// Number of bytes that are read of a file
const SIZE_LIMIT: u64 = 64 * 1024;

/// Texts of `/etc/resolv.conf` and `/etc/hosts`
pub(super) struct Files {
    pub(super) resolv_conf: String,
    pub(super) hosts: String,
}

/// Returns the files of the first process in a namespace that has a `resolv.conf` of its own
pub(super) fn of_container(netns: NetnsId) -> Option<Files> {
    let of_host = identity(Path::new("/etc/resolv.conf"));
    let entries = fs::read_dir("/proc").ok()?.flatten();
    entries.map(|entry| entry.path()).find_map(|process| {
        identity(&process.join("ns/net")).filter(|&(device, inode)| NetnsId::new(device, inode) == netns)?;
        let etc = pin(&process.join("root/etc"), O_DIRECTORY)?;
        let resolv_conf = pin(&path_of(&etc).join("resolv.conf"), 0)?;
        // A process that has only entered the namespace still sees the host's file.
        if identity(&path_of(&resolv_conf)) == of_host {
            return None;
        }
        let hosts = pin(&path_of(&etc).join("hosts"), 0);
        Some(Files {
            resolv_conf: read(&resolv_conf)?,
            hosts: hosts.as_ref().and_then(read).unwrap_or_default(),
        })
    })
}

/// Refers to a file without opening it; a symbolic link of the container is not followed, since it may lead to the host
fn pin(path: &Path, flags: i32) -> Option<File> {
    let flags = flags | O_PATH | O_NOFOLLOW;
    File::options().read(true).custom_flags(flags).open(path).ok()
}

/// Reads only a regular file: the container may have put a pipe or a device in its place
fn read(pinned: &File) -> Option<String> {
    pinned.metadata().ok().filter(fs::Metadata::is_file)?;
    let mut bytes = Vec::new();
    let file = File::open(path_of(pinned)).ok()?;
    file.take(SIZE_LIMIT).read_to_end(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

fn path_of(pinned: &File) -> PathBuf {
    format!("/proc/self/fd/{}", pinned.as_raw_fd()).into()
}

fn identity(path: &Path) -> Option<(u64, u64)> {
    fs::metadata(path).ok().map(|file| (file.dev(), file.ino()))
}
