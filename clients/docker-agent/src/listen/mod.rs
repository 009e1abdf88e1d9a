//! Listeners for clients of Docker: unix sockets, and TCP ports with or without TLS.

mod address_file;
mod former_socket;
mod kept;
mod tcp;
mod tls;

use std::path::Path;
use std::sync::Arc;

use api::{DockerHost, DockerListener};
use service::{BindError, Socket};

pub(crate) use self::address_file::AddressFile;
pub(crate) use self::former_socket::{link_former_driver, link_former_socket, unlink_former_socket};
pub(crate) use self::kept::{KeptSockets, offer_sockets};
pub(crate) use self::tcp::{Port, TcpError};
pub(crate) use self::tls::Tls;

/// A listener
#[derive(Debug)]
pub(crate) enum Listener {
    /// A unix socket
    Unix(Socket),
    /// A TCP port
    Tcp(Port),
}

impl Listener {
    /// Listens on an address; a unix socket gets the owner and group of Docker's socket, a TCP port uses `tls` if given
    pub(crate) async fn bind(
        host: &DockerHost,
        docker: Option<&Path>,
        tls: Option<&Arc<Tls>>,
        kept: Option<std::os::unix::net::UnixListener>,
    ) -> Result<Self, ListenError> {
        match host {
            DockerHost::Unix(path) => {
                let socket = Socket::adopt_or_bind(path, kept).await?;
                Ok(Self::Unix(match docker {
                    Some(docker) => socket.owned_like(docker),
                    None => socket,
                }))
            }
            DockerHost::Tcp { host, port } => {
                let port = Port::bind(host, *port, tls.map(Arc::clone)).await?;
                Ok(Self::Tcp(port))
            }
        }
    }

    /// Stops listening; a socket that waits for the next weave-docker keeps its file
    pub(crate) fn close(self) {
        if let Self::Unix(socket) = self
            && kept::is_held()
        {
            socket.leave_file();
        }
    }

    /// Returns the listen address
    pub(crate) fn listen_address(&self) -> DockerListener {
        match self {
            Self::Unix(socket) => DockerListener {
                host: DockerHost::Unix(std::path::absolute(socket.path()).unwrap_or_default()),
                tls: false,
            },
            Self::Tcp(port) => port.listen_address(),
        }
    }
}

/// Cannot listen on an address; nothing was changed
#[derive(Debug, thiserror::Error)]
pub(crate) enum ListenError {
    /// A unix socket
    #[error(transparent)]
    Unix(#[from] BindError),
    /// A TCP port
    #[error(transparent)]
    Tcp(#[from] TcpError),
}
