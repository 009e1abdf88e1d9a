//! Second mounts of the network namespaces that weaved cannot see, because it runs in a container.
//!
//! That container has the host's /run/netns. Unlike an open file that is passed to it, a mount there also serves each
//! later weaved. It keeps the namespace alive, so a link beside the socket ties it to the runtime's own path.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{fs, io};

use api::{AddedInterface, InterfaceRef, InterfaceRequest};
use cni::{Code, Failure};
use link::{NetnsId, NetnsRef};
use nix::mount::{MntFlags, MsFlags, mount, umount2};

use crate::warn;
use crate::weaved::Weaved;

/// Directory of the mounts, and the one of the links beside the socket
const MOUNTS: &str = "/run/netns";
const LINKS: &str = "netns";

/// The mount for one interface, which has the name of its end on the host
#[derive(Debug)]
struct SecondMount {
    path: PathBuf,
    link: PathBuf,
}

/// Creates an interface, wherever its namespace is mounted
pub(crate) fn add(request: &InterfaceRequest, weaved: &Weaved) -> Result<AddedInterface, Failure> {
    let original = Path::new(&request.netns);
    match weaved.add(request) {
        Err(failure) if may_be_hidden(original, &failure) => {}
        outcome => return outcome,
    }
    remove_ended(weaved);
    let second = SecondMount::named(
        link::host_end(&request.container, &request.interface).as_str(),
        weaved,
    );
    let unseen = |cause: String| {
        Code::UnknownContainer.because(format!("weaved does not see {}, {cause}", request.netns))
    };
    // A repeated ADD fails, and must leave the mount of the first one.
    let is_new = id_of(&second.path) != id_of(original);
    if is_new && let Err(error) = second.create(original) {
        second.remove();
        return Err(unseen(format!(
            "which cannot be mounted in {MOUNTS} ({error}); give weaved that path"
        )));
    }
    let netns = second.path.display().to_string();
    weaved
        .add(&InterfaceRequest {
            netns,
            ..request.clone()
        })
        .map_err(|failure| {
            if is_new {
                second.remove();
            }
            match failure.code == Code::UnknownContainer as u32 {
                true => unseen(format!(
                    "nor new mounts in {MOUNTS}; make that a shared mount, and give it to weaved"
                )),
                false => failure,
            }
        })
}

/// Removes the mount of an interface, if it has one
pub(crate) fn remove(interface: &InterfaceRef, weaved: &Weaved) {
    let second = SecondMount::named(
        link::host_end(&interface.container, &interface.interface).as_str(),
        weaved,
    );
    if second.link.is_symlink() {
        second.remove();
    }
}

/// Removes the mounts of the namespaces that their runtime has given up without a DEL
pub(crate) fn remove_ended(weaved: &Weaved) {
    for entry in fs::read_dir(weaved.socket().with_file_name(LINKS))
        .into_iter()
        .flatten()
        .flatten()
    {
        if matches!(entry.path().try_exists(), Ok(false)) {
            SecondMount::named(&entry.file_name().to_string_lossy(), weaved).remove();
        }
    }
}

fn may_be_hidden(netns: &Path, failure: &Failure) -> bool {
    // Where weaved is, the path can be a bare mount point, or that of another process with the same number.
    let is_about_path = [Code::UnknownContainer as u32, Code::Configuration as u32].contains(&failure.code);
    is_about_path
        && !netns.starts_with(MOUNTS)
        && id_of(netns).is_some_and(|id| Some(id) != id_of(Path::new("/proc/self/ns/net")))
}

fn id_of(netns: &Path) -> Option<NetnsId> {
    Some(NetnsRef::Path(netns.to_owned()).open().ok()?.id())
}

impl SecondMount {
    fn named(name: &str, weaved: &Weaved) -> Self {
        Self {
            path: Path::new(MOUNTS).join(name),
            link: weaved.socket().with_file_name(LINKS).join(name),
        }
    }

    fn create(&self, original: &Path) -> io::Result<()> {
        self.remove();
        for directory in [&self.link, &self.path]
            .into_iter()
            .filter_map(|file| file.parent())
        {
            fs::create_dir_all(directory)?;
        }
        // The link comes first and goes last, so that a killed plugin leaves no mount without one.
        symlink(std::path::absolute(original)?, &self.link)?;
        fs::File::create(&self.path)?;
        Ok(mount(
            Some(original),
            &self.path,
            None::<&str>,
            MsFlags::MS_BIND,
            None::<&str>,
        )?)
    }

    fn remove(&self) {
        let _not_mounted = umount2(&self.path, MntFlags::MNT_DETACH);
        for file in [&self.path, &self.link] {
            if let Err(error) = fs::remove_file(file)
                && error.kind() != io::ErrorKind::NotFound
            {
                return warn(&format_args!("cannot remove {}: {error}", file.display()));
            }
        }
    }
}
