//! The proxy's unix sockets across a restart.
//!
//! A container that mounts a socket has its inode, and never reaches a new socket at the same path. So systemd, or the
//! weavectl that restarts this program, holds the sockets meanwhile.

use std::collections::BTreeMap;
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

use api::DockerHost;
use service::handover::{self, Offer};

use super::Listener;

/// Name of the sockets among the held files
const NAME: &str = "proxy";

/// The sockets of the previous run, by their paths
#[derive(Debug)]
pub(crate) struct KeptSockets(BTreeMap<PathBuf, UnixListener>);

impl KeptSockets {
    /// Takes those on which this run listens, and removes the others
    pub(crate) fn collect(hosts: &[DockerHost]) -> Self {
        let mut sockets = BTreeMap::new();
        for (_name, file) in service::kept_files()
            .into_iter()
            .chain(handover::collect(place()))
            .filter(|(name, _file)| name == NAME)
        {
            let socket = UnixListener::from(file);
            let Some(path) = socket
                .local_addr()
                .ok()
                .and_then(|address| address.as_pathname().map(Path::to_owned))
            else {
                continue;
            };
            if hosts.contains(&DockerHost::Unix(path.clone())) {
                sockets.insert(path, socket);
            } else {
                let _gone_already = std::fs::remove_file(path);
            }
        }
        Self(sockets)
    }

    pub(crate) fn take(&mut self, host: &DockerHost) -> Option<UnixListener> {
        match host {
            DockerHost::Unix(path) => self.0.remove(path),
            DockerHost::Tcp { .. } => None,
        }
    }
}

/// Gives the sockets to systemd, and offers them to weavectl until the result is dropped
pub(crate) fn offer_sockets(listeners: &[Listener]) -> Option<Offer> {
    let sockets = listeners.iter().filter_map(|listener| match listener {
        Listener::Unix(socket) => Some((NAME, socket.as_fd())),
        Listener::Tcp(_) => None,
    });
    service::release_files(NAME);
    sockets
        .clone()
        .for_each(|(name, socket)| service::keep_file(name, socket));
    let offer = Offer::of_running(place(), sockets);
    offer
        .inspect_err(|error| log::debug!("weavectl restart will replace the proxy's sockets: {error}"))
        .ok()
}

/// Returns true if another process may hold the sockets; systemd does not tell a restart from a stop
pub(super) fn is_held() -> bool {
    let [_of_running, of_holder] = handover::sockets(place());
    std::env::var_os("NOTIFY_SOCKET").is_some() || of_holder.exists()
}

fn place() -> &'static Path {
    Path::new(api::DEFAULT_DOCKER_SOCKET)
}
