//! `/etc/hosts` and `/etc/resolv.conf` of a manually attached Docker container.
//!
//! Docker keeps these files in its own directory and mounts them into the container. They are changed in place, because
//! the container would not see a replacement. Files that users mounted there stay unchanged.

use std::fs::{File, OpenOptions};
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use ::docker::create::Dns;
use ::docker::files::hosts::{self, OwnName};
use ::docker::files::{original, resolv_conf};
use anyhow::{Context as _, Result, ensure};
use nix::fcntl::OFlag;

/// Maximum size of a file in bytes; containers can write to these files
const LIMIT: u64 = 1 << 20;

/// Files of a container, and its settings in Docker
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Files {
    /// Path of its `/etc/hosts` on the host
    pub(crate) hosts: PathBuf,
    /// Path of its `/etc/resolv.conf` on the host
    pub(crate) resolv_conf: PathBuf,
    /// `Config.Hostname`
    pub(crate) hostname: String,
    /// `Config.Domainname`
    pub(crate) domainname: String,
    /// Created with `--dns`
    pub(crate) has_custom_dns: bool,
    /// Created with `--dns-search`
    pub(crate) has_custom_search: bool,
    /// Created with `--net=none`
    pub(crate) has_no_network: bool,
    /// Docker's path of the network namespace, if a user-defined network has given it Docker's resolver
    pub(crate) sandbox_with_resolver: Option<String>,
}

impl Files {
    /// Makes the container use this DNS server, unless it has custom ones
    pub(crate) fn set_dns(&self, dns: &Dns) -> Result<()> {
        if self.has_custom_dns {
            return Ok(());
        }
        ensure!(
            !self.has_no_network,
            "a container with --net=none cannot reach the DNS server of weaved on Docker's bridge: container names do not \
            resolve in it"
        );
        change(&self.resolv_conf, "resolv.conf", |text| {
            Ok(resolv_conf::with_dns(text, dns, self.has_custom_search)?)
        })
        .context("container names do not resolve in it")
    }

    /// Adds the container's own name with its addresses on the network, if any, and other names
    pub(crate) fn add_hosts(&self, addresses: &[IpAddr], others: &[(String, IpAddr)]) -> Result<()> {
        let own = OwnName {
            hostname: &self.hostname,
            domainname: &self.domainname,
            addresses,
        };
        let own = Some(&own).filter(|own| !own.addresses.is_empty() && !own.hostname.is_empty());
        change(&self.hosts, "hosts", |text| {
            Ok(Some(hosts::with(text, own, others)))
        })
        .context("cannot add names to /etc/hosts")
    }

    /// Removes lines with these addresses
    pub(crate) fn remove_hosts(&self, addresses: &[IpAddr]) -> Result<()> {
        change(&self.hosts, "hosts", |text| {
            Ok(Some(hosts::without(text, addresses)))
        })
    }

    /// Restores both files to their state before the attachment
    pub(crate) fn restore(&self) -> Result<()> {
        let hosts = change(&self.hosts, "hosts", |text| Ok(Some(original(text))));
        change(&self.resolv_conf, "resolv.conf", |text| Ok(Some(original(text)))).and(hosts)
    }
}

/// Changes one of Docker's files in place; `to` returns nothing to keep it
fn change(path: &Path, name: &str, to: impl FnOnce(&str) -> Result<Option<String>>) -> Result<()> {
    let unchanged = || format!("{} was not changed", path.display());
    let mut file = open(path, name).with_context(unchanged)?;
    let mut before = String::new();
    (&mut file)
        .take(LIMIT)
        .read_to_string(&mut before)
        .with_context(unchanged)?;
    let Some(after) = to(&before)
        .with_context(unchanged)?
        .filter(|after| *after != before)
    else {
        return Ok(());
    };
    file.seek(SeekFrom::Start(0)).with_context(unchanged)?;
    file.write_all(after.as_bytes())
        .and_then(|()| file.set_len(after.len().try_into().unwrap_or(LIMIT)))
        .with_context(|| format!("cannot write {} completely", path.display()))
}

fn open(path: &Path, name: &str) -> Result<File> {
    ensure!(is_docker_file(path, name), "the file does not belong to Docker");
    // Docker creates no symbolic links in this path.
    ensure!(
        std::fs::canonicalize(path)? == path,
        "the path contains a symbolic link"
    );
    let mut options = OpenOptions::new();
    options.read(true).write(true);
    options.custom_flags((OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits());
    let file = options.open(path)?;
    let found = file.metadata()?;
    ensure!(found.is_file(), "not a regular file");
    ensure!(found.len() < LIMIT, "the file is larger than {LIMIT} bytes");
    Ok(file)
}

/// Returns true for the path of such a file in Docker's directory: `…/containers/ID/NAME`
fn is_docker_file(path: &Path, name: &str) -> bool {
    let mut parts = path.iter().rev().map(|part| part.to_str().unwrap_or_default());
    let is_id = |text: &str| text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    path.is_absolute()
        && parts.next() == Some(name)
        && parts.next().is_some_and(is_id)
        && parts.next() == Some("containers")
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt as _, symlink};

    use tempfile::{TempDir, tempdir_in};

    use super::*;

    const ID: &str = "7e83f5abb7575f30440b528e72590664b1fb717a5843a59a09f6c819b87fd413";
    const RESOLV_CONF: &str = "nameserver 8.8.8.8\n";
    const HOSTS: &str = "127.0.0.1\tlocalhost\n172.17.0.2\tc1\n";

    fn setup() -> (TempDir, Files) {
        let root = tempdir_in(std::env::temp_dir().canonicalize().unwrap()).unwrap();
        let directory = root.path().join("containers").join(ID);
        std::fs::create_dir_all(&directory).unwrap();
        let files = Files {
            hosts: directory.join("hosts"),
            resolv_conf: directory.join("resolv.conf"),
            hostname: "c1".to_owned(),
            domainname: String::new(),
            has_custom_dns: false,
            has_custom_search: false,
            has_no_network: false,
            sandbox_with_resolver: None,
        };
        std::fs::write(&files.hosts, HOSTS).unwrap();
        std::fs::write(&files.resolv_conf, RESOLV_CONF).unwrap();
        (root, files)
    }

    fn dns() -> Dns {
        Dns {
            server: [172, 17, 0, 1].into(),
            domain: "weave.local".to_owned(),
        }
    }

    fn text(path: &Path) -> String {
        std::fs::read_to_string(path).unwrap()
    }

    #[test]
    fn changes_files_in_place_and_restores_them() {
        let (_directory, files) = setup();
        let inode = |path: &Path| std::fs::metadata(path).unwrap().ino();
        let before = [inode(&files.hosts), inode(&files.resolv_conf)];
        files.set_dns(&dns()).unwrap();
        files.add_hosts(&[[10, 32, 0, 1].into()], &[]).unwrap();
        assert!(text(&files.resolv_conf).contains("\nnameserver 172.17.0.1\nsearch weave.local\n"));
        assert!(text(&files.hosts).contains("\n10.32.0.1\tc1\n"));
        assert_eq!([inode(&files.hosts), inode(&files.resolv_conf)], before);
        files.remove_hosts(&[[10, 32, 0, 1].into()]).unwrap();
        assert_eq!(text(&files.hosts), HOSTS);
        files.restore().unwrap();
        assert_eq!(
            (text(&files.resolv_conf).as_str(), text(&files.hosts).as_str()),
            (RESOLV_CONF, HOSTS)
        );
    }

    #[test]
    fn keeps_custom_dns_servers() {
        let (_directory, files) = setup();
        let own = Files {
            has_custom_dns: true,
            ..files.clone()
        };
        own.set_dns(&dns()).unwrap();
        let alone = Files {
            has_no_network: true,
            ..files.clone()
        };
        assert!(alone.set_dns(&dns()).is_err());
        assert_eq!(text(&files.resolv_conf), RESOLV_CONF);
        std::fs::write(&files.resolv_conf, "nameserver 127.0.0.11\n").unwrap();
        let error = crate::exit::one_line(&files.set_dns(&dns()).unwrap_err());
        assert!(error.contains("dns-args"), "{error}");
    }

    #[test]
    fn refuses_files_outside_of_dockers_directory() {
        let (directory, files) = setup();
        let outside = directory.path().join("outside");
        std::fs::write(&outside, RESOLV_CONF).unwrap();
        std::fs::remove_file(&files.resolv_conf).unwrap();
        symlink(&outside, &files.resolv_conf).unwrap();
        assert!(files.set_dns(&dns()).is_err());
        let mounted = Files {
            resolv_conf: outside.clone(),
            ..files.clone()
        };
        assert!(mounted.set_dns(&dns()).is_err());
        assert_eq!(text(&outside), RESOLV_CONF);
        // A symbolic link in the path.
        let link = directory.path().join("link");
        symlink(directory.path(), &link).unwrap();
        let by_link = Files {
            hosts: link.join("containers").join(ID).join("hosts"),
            ..files
        };
        assert!(by_link.add_hosts(&[[10, 32, 0, 1].into()], &[]).is_err());
        assert_eq!(text(&by_link.hosts), HOSTS);
    }

    #[test]
    fn keeps_too_large_file() {
        let (_directory, files) = setup();
        File::options()
            .write(true)
            .open(&files.hosts)
            .unwrap()
            .set_len(LIMIT)
            .unwrap();
        assert!(files.add_hosts(&[[10, 32, 0, 1].into()], &[]).is_err());
    }
}
