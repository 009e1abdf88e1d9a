//! Queries that a container sends to Docker's resolver, and that reach this server first.
//!
//! | name | answered by |
//! |---|---|
//! | of a container on this host and a common network | Docker, as without weaved |
//! | otherwise in the zone | this server |
//! | any other | Docker, which asks the container's own servers by the container's own routes |
//!
//! weave-docker reports the names of the first kind. Without a report, as just after a start, Docker is asked for them.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use api::DockerResolver;
use dns::Transport;
use dns::docker_resolver::{LocalNames, Verdict, address_query, verdict};
use link::Netns;
use socket2::{Domain, Socket, Type};
use tokio::net::{TcpSocket, UdpSocket};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::{forward, framing};

/// The address of Docker's resolver
pub(super) const DOCKER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);

/// The source of this server's own queries, by which they pass its redirection
pub(super) const OWN_SOURCE: Ipv4Addr = docker::create::INTERNAL_DNS;

/// Docker waits four seconds for each of three servers
const ANSWER_TIMEOUT: Duration = Duration::from_secs(13);

/// Time for Docker's answer if this server can ask the same servers; Docker 20.10 sends none if it reaches none
const HEAD_START: Duration = Duration::from_millis(50);

/// Time for a report about a container that has just started, or for Docker's answer about one of its own
const LOCAL_TIMEOUT: Duration = Duration::from_secs(1);

/// Time after which a report proves nothing; weave-docker repeats it much sooner
const OUTDATED: Duration = Duration::from_secs(30);

/// The network namespace of a container with Docker's resolver
#[derive(Debug)]
pub(super) struct Sandbox {
    /// Its path in Docker
    pub(super) path: PathBuf,
    pub(super) netns: Netns,
    /// Policies keep the container, and with it Docker's resolver, from servers that they do not list
    pub(super) is_isolated: AtomicBool,
}

/// The latest report of weave-docker
#[derive(Debug, Default)]
pub(super) struct Reports(watch::Sender<Option<Report>>);

#[derive(Debug)]
struct Report {
    received: Instant,
    resolvers: BTreeMap<String, DockerResolver>,
    names: LocalNames,
}

impl Reports {
    pub(super) fn set(&self, resolvers: BTreeMap<String, DockerResolver>) {
        let mut names = LocalNames::default();
        for (network, of_container) in resolvers.values().flat_map(|resolver| &resolver.networks) {
            names.add(network, of_container.iter().cloned());
        }
        self.0.send_replace(Some(Report {
            received: Instant::now(),
            resolvers,
            names,
        }));
    }

    /// Returns true if Docker answers for a name by itself; none without a report about the container
    pub(super) fn is_local(&self, sandbox: &Sandbox, name: &str) -> Option<bool> {
        self.read(sandbox, |resolver, names| {
            let name = resolver.links.get(name).map_or(name, String::as_str);
            resolver.networks.keys().any(|network| names.has(network, name))
        })
    }

    /// Like [`Self::is_local`], by a question to Docker unless a report comes first
    pub(super) async fn find_out(&self, sandbox: &Sandbox, name: &str, query: &[u8]) -> bool {
        let probe = async {
            let reply = sandbox.ask(&address_query(query)?, Transport::Udp).await?;
            Some(verdict(&reply) == Verdict::Local)
        };
        tokio::select! {
            () = self.wait_for(sandbox) => self.is_local(sandbox, name) == Some(true),
            is_local = probe => is_local == Some(true),
        }
    }

    /// Like [`Sandbox::ask`], but gives up soon on an outside name that this server has to resolve for the container
    pub(super) async fn ask_docker(
        &self,
        sandbox: &Sandbox,
        name: &str,
        query: &[u8],
        transport: Transport,
    ) -> Option<Vec<u8>> {
        let gives_up = async {
            sleep(HEAD_START).await;
            self.needs_proxy(sandbox).await && self.is_local(sandbox, name) == Some(false)
        };
        tokio::select! {
            reply = sandbox.ask(query, transport) => reply,
            true = gives_up => None,
        }
    }

    /// Returns true if this server has to ask the host's servers for a container, as policies always allow
    pub(super) async fn needs_proxy(&self, sandbox: &Sandbox) -> bool {
        if !sandbox.is_isolated.load(Ordering::Relaxed) {
            return false;
        }
        self.wait_for(sandbox).await;
        self.read(sandbox, |resolver, _names| resolver.uses_host_servers) == Some(true)
    }

    /// Waits for a report about a container, for a limited time
    async fn wait_for(&self, sandbox: &Sandbox) {
        let mut reports = self.0.subscribe();
        let reported = async {
            while self.read(sandbox, |_resolver, _names| ()).is_none() && reports.changed().await.is_ok() {}
        };
        let _or_too_late = timeout(LOCAL_TIMEOUT, reported).await;
    }

    fn read<T>(&self, sandbox: &Sandbox, read: impl FnOnce(&DockerResolver, &LocalNames) -> T) -> Option<T> {
        let report = self.0.borrow();
        let report = report
            .as_ref()
            .filter(|report| report.received.elapsed() < OUTDATED)?;
        Some(read(report.resolvers.get(sandbox.path.to_str()?)?, &report.names))
    }
}

impl Sandbox {
    /// Returns the reply of Docker's resolver; none if it does not answer
    async fn ask(&self, query: &[u8], transport: Transport) -> Option<Vec<u8>> {
        let reply = timeout(ANSWER_TIMEOUT, self.exchange(query, transport))
            .await
            .ok()?;
        reply
            .inspect_err(|error| {
                log::debug!(
                    "no response from Docker's resolver in {}: {error}",
                    self.path.display()
                )
            })
            .ok()
    }

    async fn exchange(&self, query: &[u8], transport: Transport) -> io::Result<Vec<u8>> {
        let kind = match transport {
            Transport::Udp => Type::DGRAM,
            Transport::Tcp => Type::STREAM,
        };
        let open = move || Socket::new(Domain::IPV4, kind.nonblocking().cloexec(), None);
        let socket = self.netns.run(open).await.map_err(io::Error::other)??;
        socket.bind(&SocketAddr::from((OWN_SOURCE, 0)).into())?;
        let server = SocketAddr::from((DOCKER, 53));
        if transport == Transport::Tcp {
            let mut stream = TcpSocket::from_std_stream(socket.into()).connect(server).await?;
            framing::write(&mut stream, query).await?;
            return framing::read(&mut stream).await;
        }
        let socket = UdpSocket::from_std(socket.into())?;
        socket.connect(server).await?;
        socket.send(query).await?;
        forward::receive(&socket).await
    }
}
