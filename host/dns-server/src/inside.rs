//! Servers inside containers that reach no address of the DNS server: those without a route to this host, and those
//! with a former address of Docker's bridge.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use api::{Problem, ProblemKind, ipv4_addresses};
use endpoints::{Record, Records};
use link::NetnsRef;
use model::ContainerId;
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::DropGuard;

use super::clients::{Asker, Client, Forwarding};
use super::listeners::socket;
use super::responder::{LocalEndpoints, Task};
use super::{RETRY, tcp, udp};

/// A name server of a container, which only weaved's sockets in its namespace can provide
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct InsideServer {
    netns: PathBuf,
    address: Ipv4Addr,
}

/// The running servers, which end with their guards
type Running = BTreeMap<InsideServer, DropGuard>;

/// Serves the containers that need it until `task` is closed
pub(super) async fn serve(
    mut task: Task,
    mut endpoints: LocalEndpoints,
    problems: watch::Sender<Vec<Problem>>,
) {
    let mut running = Running::new();
    // Each attempt is a transaction of nftables, so one that has failed waits for its time, whatever else changes.
    let mut failed: BTreeMap<InsideServer, (Instant, Problem)> = BTreeMap::new();
    loop {
        let (version, wanted) = {
            let records = endpoints.records.borrow_and_update();
            (records.version(), wanted_by(&records))
        };
        // A socket would keep the namespace of an ended container.
        running.retain(|server, _| wanted.contains_key(server));
        failed.retain(|server, _| wanted.contains_key(server));
        for (server, (container, address)) in wanted {
            let is_due = failed.get(&server).is_none_or(|(at, _)| at.elapsed() >= RETRY);
            if running.contains_key(&server) || !is_due {
                continue;
            }
            let has_failed = failed.remove(&server).is_some();
            match start(&mut task, &server, address).await {
                Ok(guard) => drop(running.insert(server, guard)),
                Err(error) => {
                    let problem = Problem {
                        kind: ProblemKind::DnsAddress,
                        subject: container.to_string(),
                        message: format!(
                            "the container cannot use its name server {}: {error:#}",
                            server.address
                        ),
                    };
                    if !has_failed {
                        log::warn!("{container}: {}", problem.message);
                    }
                    failed.insert(server, (Instant::now(), problem));
                }
            }
        }
        problems.send_replace(failed.values().map(|(_, problem)| problem.clone()).collect());
        endpoints.served.send_replace(version);
        tokio::select! {
            () = task.closed.cancelled() => return,
            Ok(()) = endpoints.records.changed() => {}
            () = tokio::time::sleep(RETRY), if !failed.is_empty() => {}
        }
    }
}

/// Returns the servers, each with its container and an address of that
fn wanted_by(records: &Records) -> BTreeMap<InsideServer, (ContainerId, Ipv4Addr)> {
    let server = |record: &Record| {
        let server = InsideServer {
            address: record.dns_server?,
            netns: record.netns.clone()?,
        };
        let address = *ipv4_addresses(&record.addresses).first()?;
        Some((server, (record.id.container.clone(), address)))
    };
    records.iter().filter_map(server).collect()
}

/// Starts the server of the container that has `address` on the network
async fn start(task: &mut Task, server: &InsideServer, address: Ipv4Addr) -> Result<DropGuard> {
    let netns = NetnsRef::Path(server.netns.clone()).open()?;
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
    let asked = server.address;
    let udp_port = udp.local_addr()?.port();
    let tcp_port = tcp.local_addr()?.port();
    let redirect = move || netfilter::redirect::dns_queries(asked, udp_port, tcp_port);
    netns
        .run(redirect)
        .await?
        .context("cannot redirect its queries")?;
    let asker = Asker {
        address: address.into(),
        kind: Client::Container,
        forwarding: match server.address {
            docker::create::INTERNAL_DNS => Forwarding::Never,
            _other => Forwarding::AsDocker,
        },
    };
    let closed = task.closed.child_token();
    let tasks = task.tasks.clone();
    tasks.spawn(udp::serve(task.child(&closed, Some(asker)), udp));
    tasks.spawn(tcp::serve(task.child(&closed, Some(asker)), tcp));
    Ok(closed.drop_guard())
}
