//! Network namespaces: references, identity, and execution of code inside.

use std::fmt;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

pub use model::NetnsId;
use nix::errno::Errno;
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::statfs::{FsType, fstatfs};

use crate::devices::ioctl;

/// Reference to a network namespace
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum NetnsRef {
    /// File of the namespace: `/run/netns/blue`, `/proc/1234/ns/net`, the sandbox key of a container runtime
    Path(PathBuf),
    /// Namespace of a process on this host
    Pid(u32),
    /// Name from `ip netns add`
    Name(String),
}

impl NetnsRef {
    /// Returns the path of the namespace file
    pub fn path(&self) -> Result<PathBuf, NetnsError> {
        match self {
            Self::Path(path) => Ok(path.clone()),
            Self::Pid(pid) => Ok(PathBuf::from(format!("/proc/{pid}/ns/net"))),
            Self::Name(name)
                if name.is_empty() || name == "." || name == ".." || name.contains(['/', '\0']) =>
            {
                Err(NetnsError::BadName(name.clone()))
            }
            Self::Name(name) => Ok(Path::new(IP_NETNS_DIR).join(name)),
        }
    }

    /// Opens the namespace
    pub fn open(&self) -> Result<Netns, NetnsError> {
        let file = File::open(self.path()?).map_err(|error| self.missing_or(error))?;
        self.check(file)
    }

    /// Opens the namespace of a container; returns an error if it is `host`, the host's own namespace
    pub fn open_container(&self, host: NetnsId) -> Result<Netns, NetnsError> {
        let netns = self.open()?;
        if netns.id == host {
            return Err(NetnsError::Host(self.clone()));
        }
        Ok(netns)
    }

    fn missing_or(&self, error: io::Error) -> NetnsError {
        let absent = matches!(
            error.raw_os_error().map(Errno::from_raw),
            Some(Errno::ENOENT | Errno::ESRCH | Errno::ENOTDIR)
        );
        match self {
            Self::Pid(pid) if absent => NetnsError::NoProcess(*pid),
            Self::Path(_) | Self::Name(_) if absent => NetnsError::Gone(self.clone()),
            Self::Pid(_) | Self::Path(_) | Self::Name(_) => NetnsError::Open {
                netns: self.clone(),
                source: error,
            },
        }
    }

    fn check(&self, file: File) -> Result<Netns, NetnsError> {
        let open_error = |source| NetnsError::Open {
            netns: self.clone(),
            source,
        };
        let kind = fstatfs(&file)
            .map_err(|errno| open_error(errno.into()))?
            .filesystem_type();
        if kind != NSFS_MAGIC || ioctl::namespace_type(file.as_fd()) != Ok(libc::CLONE_NEWNET) {
            return Err(NetnsError::NotANetworkNamespace(self.clone()));
        }
        Netns::of_file(file).map_err(open_error)
    }
}

impl fmt::Display for NetnsRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Path(path) => write!(f, "{}", path.display()),
            Self::Pid(pid) => write!(f, "process {pid}"),
            Self::Name(name) => write!(f, "netns {name}"),
        }
    }
}

/// Open network namespace; it exists at least as long as this handle
#[derive(Debug)]
pub struct Netns {
    file: File,
    id: NetnsId,
}

impl Netns {
    /// Opens the namespace of the calling thread
    pub fn current() -> Result<Self, NetnsError> {
        NetnsRef::Path(PathBuf::from(THREAD_NETNS)).open()
    }

    /// Moves the calling thread into a new namespace, and opens that
    pub fn create() -> io::Result<Self> {
        unshare(CloneFlags::CLONE_NEWNET)?;
        Self::of_file(File::open(THREAD_NETNS)?)
    }

    /// Wraps an open namespace file
    pub(crate) fn of_file(file: File) -> io::Result<Self> {
        let meta = file.metadata()?;
        let id = NetnsId::new(meta.dev(), meta.ino());
        Ok(Self { file, id })
    }

    /// Returns the identity of the namespace
    pub const fn id(&self) -> NetnsId {
        self.id
    }

    /// Returns a second handle for the same namespace
    pub fn try_clone(&self) -> io::Result<Self> {
        Ok(Self {
            file: self.file.try_clone()?,
            id: self.id,
        })
    }

    /// Runs `job` on a new thread in the namespace and waits for it
    ///
    /// Sockets opened by `job` stay in the namespace. The Tokio context is that of the caller, so sockets and
    /// tasks created by `job` belong to the caller's runtime. Dropping the future does not stop the job.
    ///
    /// `job` must not call `spawn_blocking`: a new thread of the pool would inherit the namespace, and keep it for the
    /// jobs of all others.
    pub async fn run<T, F>(&self, job: F) -> Result<T, EnterError>
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        let file = self.file.try_clone().map_err(EnterError::Thread)?;
        let runtime = tokio::runtime::Handle::try_current().ok();
        let (reply, result) = tokio::sync::oneshot::channel();
        std::thread::Builder::new()
            .name("netns".to_owned())
            .spawn(move || {
                let _context = runtime.as_ref().map(tokio::runtime::Handle::enter);
                let result = match setns(&file, CloneFlags::CLONE_NEWNET) {
                    Ok(()) => Ok(job()),
                    Err(errno) => Err(EnterError::Setns(errno)),
                };
                // The caller may have dropped the future.
                let _ = reply.send(result);
            })
            .map_err(EnterError::Thread)?;
        result.await.map_err(|_dropped| EnterError::Panicked)?
    }
}

impl AsFd for Netns {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

/// Network namespace not opened; nothing was changed
#[derive(Debug, thiserror::Error)]
pub enum NetnsError {
    /// The process does not exist or has exited, so the container has ended
    #[error("process {0} does not exist")]
    NoProcess(u32),
    /// The file or name does not exist
    #[error("{0}: no such network namespace")]
    Gone(NetnsRef),
    /// The file is not a network namespace, but for example a regular file that `ip netns` left behind
    #[error("{0} is not a network namespace")]
    NotANetworkNamespace(NetnsRef),
    /// Namespace of the host: containers that share it cannot be attached
    #[error("{0} is in the host's own network namespace")]
    Host(NetnsRef),
    /// Invalid name for `ip netns`
    #[error("invalid name of a network namespace: {0:?}")]
    BadName(String),
    /// Other error, probably missing permissions
    #[error("cannot open the network namespace {netns}")]
    Open {
        /// Reference to the namespace
        netns: NetnsRef,
        /// Error from the kernel
        #[source]
        source: io::Error,
    },
}

/// No thread could run in the namespace
#[derive(Debug, thiserror::Error)]
pub enum EnterError {
    /// The process has reached its limit of threads or file descriptors; nothing was done
    #[error("cannot start a thread for the network namespace")]
    Thread(#[source] io::Error),
    /// The kernel rejected the change of namespace, because `CAP_SYS_ADMIN` is missing; nothing was done
    #[error("cannot enter the network namespace")]
    Setns(#[source] Errno),
    /// The job panicked; it may be partly done
    #[error("the job in the network namespace panicked")]
    Panicked,
}

/// `thread-self`, not `self`: threads of one process can be in different namespaces
const THREAD_NETNS: &str = "/proc/thread-self/ns/net";
const IP_NETNS_DIR: &str = "/run/netns";
const NSFS_MAGIC: FsType = FsType(0x6e73_6673);

#[cfg(test)]
mod tests;
