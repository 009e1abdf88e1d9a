//! A listening unix socket and its file.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::fs::{
    DirBuilderExt as _, FileTypeExt as _, MetadataExt as _, PermissionsExt as _, lchown,
};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::unistd::Group;
use tokio::net::{UnixListener, UnixSocket, UnixStream};

use crate::descriptors::Reserve;
use crate::owned_file::OwnedFile;

/// Time limit for the connection that finds out if another program listens
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// Pause after a failed accept, mostly for lack of file descriptors
const ACCEPT_PAUSE: Duration = Duration::from_millis(500);

/// Interval of the checks that the file still exists: cleanup tools of /run remove it
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Mode of the file: only its owner and group may connect
const MODE: u32 = 0o660;

/// Maximum number of connections that wait to be accepted
const BACKLOG: u32 = 1024;

/// A listening socket, whose file is removed on drop
#[derive(Debug)]
pub struct Socket {
    listener: UnixListener,
    file: OwnedFile,
    owner: Owner,
    reserve: Reserve,
}

/// Owner and group of a socket's file
#[derive(Debug, Clone, PartialEq, Eq)]
enum Owner {
    /// User and group of this process
    Process,
    /// Owner and group of another file
    Like(PathBuf),
    /// User of this process, and a group if it exists
    Group(&'static str),
}

impl Socket {
    /// Listens on `path` with mode 0660, and replaces a socket without a listener
    pub async fn bind(path: &Path) -> Result<Self, BindError> {
        let error = |source| BindError::Socket {
            path: path.to_owned(),
            source,
        };
        match fs::symlink_metadata(path) {
            Ok(metadata) if metadata.file_type().is_socket() => {
                if let Ok(Ok(_stream)) = tokio::time::timeout(PROBE_TIMEOUT, UnixStream::connect(path)).await
                {
                    return Err(BindError::InUse {
                        path: path.to_owned(),
                    });
                }
                fs::remove_file(path).map_err(error)?;
            }
            Ok(_other) => {
                return Err(BindError::NotASocket {
                    path: path.to_owned(),
                });
            }
            Err(_absent) => {}
        }
        let (listener, file) = listen(path).map_err(error)?;
        Ok(Self::new(listener, file))
    }

    /// Goes on with a socket of the previous run if `path` still leads to it; otherwise like [`Self::bind`]
    pub async fn adopt_or_bind(
        path: &Path,
        kept: Option<std::os::unix::net::UnixListener>,
    ) -> Result<Self, BindError> {
        let adopted = async {
            let kept = kept?;
            kept.set_nonblocking(true).ok()?;
            // Clients see the process that has called `listen` last as their peer.
            nix::sys::socket::listen(&kept, nix::sys::socket::Backlog::MAXCONN).ok()?;
            let peer = UnixStream::connect(path).await.ok()?.peer_cred().ok()?.pid()?;
            (u32::try_from(peer) == Ok(std::process::id())).then(|| UnixListener::from_std(kept).ok())?
        };
        match adopted.await {
            Some(listener) => Ok(Self::new(listener, OwnedFile::at(path))),
            None => Self::bind(path).await,
        }
    }

    fn new(listener: UnixListener, file: OwnedFile) -> Self {
        Self {
            listener,
            file,
            owner: Owner::Process,
            reserve: Reserve::default(),
        }
    }

    /// Closes this descriptor of the socket, but leaves its file for the next run
    pub fn leave_file(self) {
        self.file.leave();
    }

    /// Gives the socket the owner and group of another file, if this process is permitted to
    pub fn owned_like(mut self, other: &Path) -> Self {
        self.owner = Owner::Like(other.to_owned());
        self.apply_owner();
        self
    }

    /// Gives the socket to a group, if it exists and this process is permitted to
    pub fn in_group(mut self, name: &'static str) -> Self {
        self.owner = Owner::Group(name);
        self.apply_owner();
        self
    }

    fn apply_owner(&self) {
        match &self.owner {
            Owner::Process => {}
            Owner::Like(other) => self.copy_owner(other),
            Owner::Group(name) => self.set_group(name),
        }
    }

    fn set_group(&self, name: &str) {
        let path = self.path();
        let given = match Group::from_name(name) {
            Ok(Some(group)) => give(path, None, group.gid.as_raw()),
            Ok(None) => return,
            Err(error) => Err(error.into()),
        };
        if let Err(error) = given {
            log::info!("cannot give {} to the group {name}: {error}", path.display());
        }
    }

    fn copy_owner(&self, other: &Path) {
        let path = self.path();
        let given = fs::metadata(other).and_then(|theirs| give(path, Some(theirs.uid()), theirs.gid()));
        if let Err(error) = given {
            log::info!(
                "cannot give {} the owner and group of {}: {error}",
                path.display(),
                other.display()
            );
        }
    }

    /// Listens on a new socket if the file was removed
    fn restore(&mut self) {
        if !self.file.is_removed() {
            return;
        }
        match listen(self.path()) {
            Ok((listener, file)) => {
                (self.listener, self.file) = (listener, file);
                self.apply_owner();
                log::warn!("{} was removed; created it again", self.path().display());
            }
            Err(error) => log::debug!("cannot create {} again: {error}", self.path().display()),
        }
    }

    /// Returns the path of the socket
    pub fn path(&self) -> &Path {
        self.file.path()
    }

    /// Accepts the next connection
    ///
    /// Cancel-safe: a connection that was not returned stays in the queue.
    pub async fn accept(&mut self) -> UnixStream {
        self.reserve.refill();
        loop {
            match tokio::time::timeout(CHECK_INTERVAL, self.listener.accept()).await {
                Err(_timeout) => self.restore(),
                Ok(Ok((stream, _unnamed))) => return stream,
                // The next attempt has descriptors.
                Ok(Err(error)) if self.reserve.release_for(&error) => {}
                Ok(Err(error)) => {
                    log::warn!("cannot accept at {}: {error}", self.path().display());
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }
}

impl std::os::fd::AsFd for Socket {
    fn as_fd(&self) -> std::os::fd::BorrowedFd<'_> {
        self.listener.as_fd()
    }
}

/// Changes the group of a file, and its owner if one is given, unless they are right already
fn give(path: &Path, owner: Option<u32>, group: u32) -> io::Result<()> {
    let file = fs::symlink_metadata(path)?;
    if file.gid() == group && owner.is_none_or(|owner| file.uid() == owner) {
        return Ok(());
    }
    lchown(path, owner, Some(group))
}

/// Returns a listening socket and its file
fn listen(path: &Path) -> io::Result<(UnixListener, OwnedFile)> {
    if let Some(dir) = path.parent().filter(|dir| !dir.as_os_str().is_empty()) {
        let mut builder = fs::DirBuilder::new();
        builder.recursive(true).mode(0o755).create(dir)?;
    }
    let socket = bound(path)?;
    let file = OwnedFile::at(path);
    // The umask may have cleared bits of the mode.
    fs::set_permissions(path, fs::Permissions::from_mode(MODE))?;
    Ok((socket.listen(BACKLOG)?, file))
}

/// Returns a bound socket whose file has the right mode from the start
///
/// Linux creates the file with the mode of the socket itself, less the umask.
fn bound(path: &Path) -> io::Result<UnixSocket> {
    let socket = UnixSocket::new_stream()?;
    let descriptor = File::from(socket.as_fd().try_clone_to_owned()?);
    descriptor.set_permissions(fs::Permissions::from_mode(MODE))?;
    socket.bind(path)?;
    Ok(socket)
}

/// The socket could not be bound; nothing was changed
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// Another program listens on the path
    #[error("another program listens on {}; stop it, or choose another path", path.display())]
    InUse {
        /// The socket
        path: PathBuf,
    },
    /// The path is a file of another type
    #[error("cannot create the socket {}: a file is in its place; move the file, or choose another path", path.display())]
    NotASocket {
        /// The file
        path: PathBuf,
    },
    /// The kernel refused
    #[error("cannot create the socket {}", path.display())]
    Socket {
        /// The socket
        path: PathBuf,
        /// Cause that the kernel reports
        #[source]
        source: io::Error,
    },
}

#[cfg(test)]
mod tests {
    use nix::sys::resource::{Resource, setrlimit};
    use nix::sys::stat::{Mode, umask};
    use tempfile::tempdir;

    use super::*;

    #[tokio::test]
    async fn replaces_stale_socket_but_not_active_one() {
        let directory = tempdir().unwrap();
        let path = directory.path().join("deep/er/docker.sock");
        let first = Socket::bind(&path).await.unwrap();
        let error = Socket::bind(&path).await.unwrap_err().to_string();
        assert!(error.starts_with("another program listens on"), "{error}");
        drop(first);
        assert!(!path.exists());
        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        assert!(path.exists());
        let second = Socket::bind(&path).await.unwrap();
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o660);
        drop(second);
        assert!(!path.exists());
    }

    #[tokio::test]
    async fn creates_file_with_right_mode() {
        let directory = tempdir().unwrap();
        let before = umask(Mode::empty());
        let made = bound(&directory.path().join("made")).map(|_socket| ());
        umask(Mode::from_bits_truncate(0o077));
        let served = Socket::bind(&directory.path().join("served")).await;
        umask(before);
        made.unwrap();
        let _served = served.unwrap();
        for name in ["made", "served"] {
            let mode = fs::metadata(directory.path().join(name))
                .unwrap()
                .permissions()
                .mode();
            assert_eq!(mode & 0o777, 0o660, "{name}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn creates_removed_file_again() {
        let directory = tempdir().unwrap();
        let path = directory.path().join("weaved.sock");
        let mut socket = Socket::bind(&path).await.unwrap();
        fs::remove_file(&path).unwrap();
        let connects = async {
            loop {
                match UnixStream::connect(&path).await {
                    Ok(stream) => return stream,
                    Err(_absent) => tokio::time::sleep(CHECK_INTERVAL).await,
                }
            }
        };
        let (_server, _client) = tokio::join!(socket.accept(), connects);
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o660);
        drop(socket);
        assert!(!path.exists());
    }

    #[tokio::test]
    async fn keeps_file_that_is_not_a_socket() {
        let directory = tempdir().unwrap();
        let path = directory.path().join("file");
        fs::write(&path, "kept").unwrap();
        assert!(matches!(
            Socket::bind(&path).await,
            Err(BindError::NotASocket { .. })
        ));
        assert_eq!(fs::read_to_string(&path).unwrap(), "kept");
    }

    #[tokio::test]
    async fn keeps_file_that_replaced_the_socket() {
        let directory = tempdir().unwrap();
        let path = directory.path().join("docker.sock");
        let socket = Socket::bind(&path).await.unwrap();
        fs::rename(&path, directory.path().join("elsewhere")).unwrap();
        fs::write(&path, "another's").unwrap();
        drop(socket);
        assert!(path.exists());
    }

    #[tokio::test]
    async fn accepts_clients_of_a_process_without_descriptors() {
        let directory = tempdir().unwrap();
        let path = directory.path().join("socket");
        let mut socket = Socket::bind(&path).await.unwrap();
        // The limit is that of this process, and each test has its own.
        setrlimit(Resource::RLIMIT_NOFILE, 64, 64).unwrap();
        let clients = [(); 3].map(|()| UnixSocket::new_stream().unwrap());
        socket.reserve.refill();
        let _all: Vec<File> = std::iter::from_fn(|| File::open("/dev/null").ok()).collect();
        for client in clients {
            let (_server, _client) = tokio::join!(socket.accept(), client.connect(&path));
        }
    }
}
