//! A full host with default options: 250 containers with 100,000 connections, and then more than get leases.
//!
//! A round has to be much shorter than a lease, which needs an idle machine and no guest.

use std::net::UdpSocket;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use lab::ordinary;
use lab::requirement::allow_open_files;
use lab::topology::{Host, Lab};
use lab::wait::{PATIENCE, wait_until};

use super::stage::{Part, needs_accelerator};
use super::ways::start_counting;

const CONTAINERS: usize = 250;

/// Sockets in each container; each has a connection to each port of the server, which saves file descriptors
const SOCKETS: usize = 50;

/// Ports of the server for 100,000 connections, and for more than the limit
const SERVER_PORTS: usize = 8;
const TOO_MANY_PORTS: usize = 12;

/// Rounds after which each connection has asked for a lease
const MAX_ADMISSION_ROUNDS: usize = 24;

/// Shares of the packets that skip the switch: right after the admission, and later, when some renew their leases
const ADMITTED_PERCENT: u64 = 85;
const SKIPPED_PERCENT: u64 = 75;

/// The share with the programs on all ports, less the witnesses and the renewals
const ALL_PORTS_PERCENT: u64 = 90;

pub(super) fn act(lab: &mut Lab) -> Result<()> {
    allow_open_files((CONTAINERS * SOCKETS + 2000) as u64)?;
    let [near, far] = &ordinary::mesh(lab, ["near", "far"])?;
    needs_accelerator(&near.host)?;
    start_counting(&near.host)?;
    let mut clients = Vec::new();
    for number in 3..3 + CONTAINERS {
        let container = lab.container(&format!("c{number}"))?;
        let address = format!("10.32.0.{number}");
        near.host.attach(&container, &[&format!("{address}/24")])?;
        clients.extend(container.namespace().enter(|| sockets(&address, SOCKETS))?);
    }
    let servers = far
        .container
        .namespace()
        .enter(|| sockets(&far.address.to_string(), TOO_MANY_PORTS))?;

    // Each port takes two grace periods of RCU to get the programs.
    wait_until("all ports skip the switch", 5 * PATIENCE, || {
        Ok(round(&near.host, &clients, &servers[..1])? >= ALL_PORTS_PERCENT)
    })?;

    let mut turn = 0;
    // The connections come into use port by port, and the earlier ones take turns so that none becomes idle.
    let mut bring_into_use = |port: usize| {
        for _round in 0..MAX_ADMISSION_ROUNDS {
            turn = (turn + 1) % port.max(1);
            round(&near.host, &clients, &servers[turn..=turn])?;
            // The leases that have run out meanwhile are renewed first.
            round(&near.host, &clients, &servers[port..=port])?;
            if round(&near.host, &clients, &servers[port..=port])? >= ADMITTED_PERCENT {
                return Ok(true);
            }
        }
        anyhow::Ok(false)
    };
    let all_skip = || {
        for server in servers[..SERVER_PORTS].chunks(1) {
            // One packet renews a lease, but does not get a new one.
            round(&near.host, &clients, server)?;
            let skipped = round(&near.host, &clients, server)?;
            ensure!(skipped >= SKIPPED_PERCENT, "only {skipped} % skip the switch");
        }
        Ok(())
    };
    for port in 0..SERVER_PORTS {
        ensure!(
            bring_into_use(port)?,
            "the connections to port number {port} get no leases"
        );
    }
    all_skip()?;
    println!("{} connections skip the switch", clients.len() * SERVER_PORTS);
    let mut further = (SERVER_PORTS..TOO_MANY_PORTS).map(bring_into_use);
    let refused = further.find(|is_admitted| !matches!(is_admitted, Ok(true)));
    refused.context("the limit is not reached")??;
    all_skip().context("beyond the limit")?;
    near.host.stop()?;
    round(&near.host, &clients, &servers)
        .context("after the stop")
        .map(drop)
}

fn sockets(address: &str, count: usize) -> Result<Vec<UdpSocket>> {
    let bind = |_number| {
        let socket = UdpSocket::bind((address, 0))?;
        socket.set_read_timeout(Some(PATIENCE))?;
        Ok(socket)
    };
    (0..count).map(bind).collect()
}

/// Exchanges two datagrams on each connection, and fails on a loss; returns the percentage that skipped the switch
fn round(host: &Host, clients: &[UdpSocket], servers: &[UdpSocket]) -> Result<u64> {
    let before = Part::Switch.packets(host)?;
    let begun = Instant::now();
    for server in servers {
        let address = server.local_addr()?;
        for client in clients {
            client.send_to(b"?", address)?;
            let (_length, source) = server.recv_from(&mut [0]).context("a request is lost")?;
            server.send_to(b"!", source)?;
            client.recv(&mut [0]).context("a reply is lost")?;
        }
    }
    let connections = (clients.len() * servers.len()) as u64;
    let switched = Part::Switch.packets(host)?.abs_diff(before);
    let skipped = 100 * (2 * connections).saturating_sub(switched) / (2 * connections);
    println!(
        "{connections} connections in {:.1?}: {skipped} % skipped the switch",
        begun.elapsed()
    );
    Ok(skipped)
}
