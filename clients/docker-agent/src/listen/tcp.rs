//! TCP listener.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use api::{DockerHost, DockerListener};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::tls::Tls;
use crate::stream::{Stream, tune};

/// Maximum number of concurrent clients of a port; further clients wait. Each client needs three of the process's
/// thousand file descriptors
const CLIENTS: usize = 256;

/// Pause after a failed accept, mostly for lack of file descriptors
const ACCEPT_PAUSE: Duration = Duration::from_millis(500);

/// Number of ports that the kernel may propose for port 0
const PORT_ATTEMPTS: usize = 32;

/// A bound TCP port
#[derive(Debug)]
pub(crate) struct Port {
    /// One for each address of the name
    listeners: Vec<TcpListener>,
    address: DockerListener,
    tls: Option<Arc<Tls>>,
    permits: Arc<Semaphore>,
}

/// An accepted connection before the TLS handshake
#[derive(Debug)]
pub(crate) struct IncomingConnection {
    stream: TcpStream,
    peer: SocketAddr,
    tls: Option<Arc<Tls>>,
    permit: OwnedSemaphorePermit,
}

impl Port {
    /// Listens on a port of an IP address, or of each local address of a name
    pub(crate) async fn bind(name: &str, port: u16, tls: Option<Arc<Tls>>) -> Result<Self, TcpError> {
        let host = |port| DockerHost::Tcp {
            host: name.to_owned(),
            port,
        };
        let failed = |source: io::Error| TcpError::new(host(port), source);
        let found: Vec<SocketAddr> = tokio::net::lookup_host((name, port))
            .await
            .map_err(|source| TcpError::NoAddress {
                name: name.to_owned(),
                source,
            })?
            .collect();
        let (listeners, port) = bind_all(&found, port).await.map_err(failed)?;
        let address = DockerListener {
            host: host(port),
            tls: tls.is_some(),
        };
        if !address.tls {
            log::warn!(
                "{} accepts unencrypted, unauthenticated connections: every client that reaches it controls this host; \
        secure it with --tlsverify",
                address.host
            );
        }
        Ok(Self {
            listeners,
            address,
            tls,
            permits: Arc::new(Semaphore::new(CLIENTS)),
        })
    }

    /// Returns the listen address
    pub(crate) fn listen_address(&self) -> DockerListener {
        self.address.clone()
    }

    /// Accepts the next connection; waits while the maximum number of clients is connected
    ///
    /// Cancel-safe: a connection that was not returned stays in the queue.
    pub(crate) async fn accept(&self) -> IncomingConnection {
        loop {
            match self.try_accept().await {
                Ok(connection) => return connection,
                Err(error) => {
                    log::warn!("cannot accept a connection on {}: {error}", self.address.host);
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    async fn try_accept(&self) -> io::Result<IncomingConnection> {
        let permits = Arc::clone(&self.permits);
        let permit = permits.acquire_owned().await.map_err(io::Error::other)?;
        let accepted = std::future::poll_fn(|context| {
            let mut all = self
                .listeners
                .iter()
                .map(|listener| listener.poll_accept(context));
            all.find(Poll::is_ready).unwrap_or(Poll::Pending)
        });
        let (stream, peer) = accepted.await?;
        Ok(IncomingConnection {
            stream,
            peer,
            tls: self.tls.clone(),
            permit,
        })
    }
}

/// Binds one port on all addresses that permit it, and returns its number; fails if none does
async fn bind_all(addresses: &[SocketAddr], port: u16) -> io::Result<(Vec<TcpListener>, u16)> {
    let mut binding = Binding::attempt(addresses, port).await?;
    // For port 0, the kernel chooses one that is free on the first address, but maybe not on the others.
    for _attempt in 1..PORT_ATTEMPTS {
        if port != 0 || binding.failures.is_empty() {
            break;
        }
        binding = Binding::attempt(addresses, port).await?;
    }
    if binding.listeners.is_empty() {
        let last = binding.failures.pop().map(|(_address, error)| error);
        return Err(last.unwrap_or_else(|| io::ErrorKind::AddrNotAvailable.into()));
    }
    for (address, error) in &binding.failures {
        log::warn!(
            "cannot listen on {address}, so its clients do not reach the proxy: {error}; give --docker-proxy another \
             port, or one address"
        );
    }
    Ok((binding.listeners, binding.port))
}

/// The result of binding one port on several addresses
#[derive(Debug, Default)]
struct Binding {
    port: u16,
    listeners: Vec<TcpListener>,
    /// Without the addresses of other hosts
    failures: Vec<(SocketAddr, io::Error)>,
}

impl Binding {
    async fn attempt(addresses: &[SocketAddr], port: u16) -> io::Result<Self> {
        let mut binding = Self {
            port,
            ..Self::default()
        };
        // A name that has several lines in /etc/hosts can resolve to the same address twice.
        for mut address in BTreeSet::from_iter(addresses.iter().copied()) {
            address.set_port(binding.port);
            match TcpListener::bind(address).await {
                Ok(listener) => {
                    binding.port = listener.local_addr()?.port();
                    binding.listeners.push(listener);
                }
                Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {}
                Err(error) => binding.failures.push((address, error)),
            }
        }
        Ok(binding)
    }
}

impl IncomingConnection {
    /// Returns the client's stream, and its permit, to be held until the stream ends; nothing if the handshake fails
    pub(crate) async fn accept(self) -> Option<(Stream, OwnedSemaphorePermit)> {
        let Self {
            stream,
            peer,
            tls,
            permit,
        } = self;
        if let Err(error) = tune(&stream) {
            log::debug!("cannot configure the connection from {peer}: {error}");
            return None;
        }
        match tls {
            None => Some((Stream::Tcp(stream), permit)),
            Some(tls) => match tls.accept_tls(stream).await {
                Ok(stream) => Some((stream, permit)),
                Err(error) => {
                    log::debug!("TLS handshake with {peer} failed: {error}");
                    None
                }
            },
        }
    }
}

/// Cannot listen on a port; nothing was changed
#[derive(Debug, thiserror::Error)]
pub(crate) enum TcpError {
    /// Unknown host name
    #[error("cannot resolve {name}; give --docker-proxy an address of this host")]
    NoAddress {
        /// The name
        name: String,
        /// Error of the resolver
        #[source]
        source: io::Error,
    },
    /// The port is in use
    #[error("another program listens on {0}; stop it, or give --docker-proxy another port")]
    InUse(DockerHost),
    /// The address does not belong to this host
    #[error(
        "{0} is not an address of this host; give --docker-proxy an address of this host, or 0.0.0.0 for all"
    )]
    NotOurs(DockerHost),
    /// Privileged port
    #[error("no permission to listen on {0}; give --docker-proxy a port of 1024 or above")]
    Denied(DockerHost),
    /// Other error
    #[error("cannot listen on {host}")]
    Refused {
        /// The listen address
        host: DockerHost,
        /// Cause
        #[source]
        source: io::Error,
    },
}

impl TcpError {
    fn new(host: DockerHost, source: io::Error) -> Self {
        let kind = source.kind();
        if kind == io::ErrorKind::AddrInUse {
            Self::InUse(host)
        } else if kind == io::ErrorKind::AddrNotAvailable {
            Self::NotOurs(host)
        } else if kind == io::ErrorKind::PermissionDenied {
            Self::Denied(host)
        } else {
            Self::Refused { host, source }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn bind_errors_name_the_remedy() {
        let first = Port::bind("127.0.0.1", 0, None).await.unwrap();
        let DockerHost::Tcp { port, .. } = first.listen_address().host else {
            panic!("{first:?} is a TCP port");
        };
        assert_ne!(port, 0);
        let error = Port::bind("127.0.0.1", port, None).await.unwrap_err().to_string();
        assert!(
            error.starts_with("another program listens on tcp://127.0.0.1:"),
            "{error}"
        );
        let error = Port::bind("192.0.2.1", port, None).await.unwrap_err().to_string();
        assert!(error.contains("is not an address of this host"), "{error}");
        let error = Port::bind("no..host", port, None).await.unwrap_err().to_string();
        assert!(error.contains("no..host"), "{error}");
    }

    #[tokio::test]
    async fn listens_on_every_address_of_a_name() {
        let addresses = [1, 2].map(|last| SocketAddr::from(([127, 0, 0, last], 0)));
        let (_listeners, port) = bind_all(&addresses, 0).await.unwrap();
        for address in addresses {
            TcpStream::connect((address.ip(), port)).await.unwrap();
        }
    }

    #[tokio::test]
    async fn chosen_port_is_free_on_every_address() {
        let addresses = [3, 4, 3].map(|last| SocketAddr::from(([127, 0, 77, last], 0)));
        // The kernel chooses among 7,000 ports, so about ten of the first choices meet one of these.
        let _taken = [(); 200].map(|()| std::net::TcpListener::bind(addresses[1]).unwrap());
        for _round in 0..350 {
            let (listeners, _port) = bind_all(&addresses, 0).await.unwrap();
            assert_eq!(listeners.len(), 2);
        }
    }
}
