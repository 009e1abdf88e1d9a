//! Servers inside containers that reach no address of the DNS server: those without a route to this host, and those
//! with a former address of Docker's bridge.

use std::net::Ipv4Addr;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context as _, Result};
use endpoints::wanted::NameServer;
use link::Netns;
use netfilter::redirect::Redirection;
use tokio::net::{TcpListener, UdpSocket};
use tokio_util::sync::DropGuard;

use super::clients::{Asker, Client, Forwarding};
use super::listeners::socket;
use super::responder::Task;
use super::{tcp, udp};

/// Starts servers inside containers
#[derive(Debug)]
pub struct InsideServers(pub(super) Mutex<Task>);

/// A running server; it ends when it is dropped, and keeps its namespace alive until then
#[derive(Debug)]
pub struct InsideServer {
    /// The rule by which the queries of the container reach it
    pub redirection: Redirection,
    _running: DropGuard,
}

impl InsideServers {
    /// Starts a server on the loopback device of a container
    pub async fn start(&self, netns: &Netns, wanted: NameServer) -> Result<InsideServer> {
        let bind = || -> std::io::Result<_> {
            // The container may use any port that is chosen in advance, of either protocol.
            let any = (Ipv4Addr::LOCALHOST, 0).into();
            let udp = socket(any, socket2::Type::DGRAM)?;
            let tcp = socket(any, socket2::Type::STREAM)?;
            Ok((
                UdpSocket::from_std(udp.into())?,
                TcpListener::from_std(tcp.into())?,
            ))
        };
        let (udp, tcp) = netns.run(bind).await?.context("cannot open a socket")?;
        let redirection = Redirection {
            server: wanted.server,
            udp: udp.local_addr()?.port(),
            tcp: tcp.local_addr()?.port(),
        };
        let asker = Asker {
            address: wanted.client.into(),
            kind: Client::Container,
            forwarding: match wanted.server {
                docker::create::INTERNAL_DNS => Forwarding::Never,
                _other => Forwarding::AsDocker,
            },
        };
        let mut task = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let closed = task.closed.child_token();
        let tasks = task.tasks.clone();
        tasks.spawn(udp::serve(task.child(&closed, Some(asker)), udp));
        tasks.spawn(tcp::serve(task.child(&closed, Some(asker)), tcp));
        Ok(InsideServer {
            redirection,
            _running: closed.drop_guard(),
        })
    }
}
