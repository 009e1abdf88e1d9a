//! Ordinary traffic: pools of slow connections, first packets, and the commands of weavectl that end them.

use std::io::{Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use lab::ipv6::IpVersion::V6;
use lab::judge::chatter::Protocol::{Tcp, Udp};
use lab::judge::pool::{Pool, Shape};
use lab::parallel::at_once;
use lab::topology::Lab;
use lab::wait::{Look, PATIENCE, only_promises, wait_for};
use serde_json::json;

use super::stage::{Part, SERVICES, Stage};
use super::ways::{counts_each, pass};
use crate::policies::{app, apply, only, policy};

/// Address of the second container of the near host
const NEIGHBOR: Ipv4Addr = Ipv4Addr::new(10, 32, 0, 200);

/// Rounds of a slow pool after which its devices have the programs, and its connections their leases
pub(super) const WARM_ROUNDS: u64 = 30;

/// New connections of each protocol in one measurement
const NEW_CONNECTIONS: u64 = 50;

pub(super) fn act(lab: &mut Lab) -> Result<()> {
    let stage = Stage::create(lab, true)?;
    if only_promises() {
        return stage.common_changes_of_others();
    }
    let [near, far, _] = &stage.sites;
    near.host.attach(&stage.spare, &[&format!("{NEIGHBOR}/24")])?;
    let destinations = [
        [NEIGHBOR.into(), V6.of(far.address)],
        [V6.of(SERVICES[1]), SERVICES[0].into()],
        [far.address.into(), V6.of(SERVICES[1])],
    ];
    for pair in destinations {
        stage.skipping_pools(pair).context("without a policy")?;
    }
    stage.first_packets().context("first packets")?;
    stage.common_changes_of_others()?;
    stage.classes_lose_nothing().context("classes of tc")?;

    let client = near.container.namespace().name();
    let server = far.container.namespace().name();
    near.host.ctl(&["policy", "label", client, "app=client"])?;
    near.host
        .ctl(&["policy", "label", stage.spare.namespace().name(), "app=server"])?;
    far.host.ctl(&["policy", "label", server, "app=server"])?;
    let muted = json!({"podSelector": app("muted"), "policyTypes": ["Egress"]});
    apply(&far.host, &[only("client", "server")])?;
    apply(&near.host, &[policy("muted", muted)])?;

    let pools = stage.skipping_pools(destinations[0]).context("with a policy")?;
    near.host.ctl(&["policy", "label", client, "app=muted"])?;
    end_within(pools, Duration::ZERO).context("label")?;
    near.host.ctl(&["policy", "label", client, "app=client"])?;

    let pools = stage
        .skipping_pools(destinations[1])
        .context("with the first label")?;
    apply(&far.host, &[only("nobody", "server")])?;
    end_within(pools, Duration::ZERO).context("policy")?;
    apply(&far.host, &[only("client", "server")])?;

    let pools = stage
        .skipping_pools(destinations[2])
        .context("with the first policy")?;
    near.host.ctl(&["detach", client])?;
    end_within(pools, Duration::ZERO).context("detach")
}

pub(super) fn short_leases(lab: &mut Lab) -> Result<()> {
    let stage = Stage::create(lab, true)?;
    let pools = stage.service_pools()?;
    stage.wait_skipped(&pools)?;
    for host in stage.members() {
        host.restart_with(&["--accelerator-leases=short"])?;
    }
    pass(&pools, WARM_ROUNDS)?;
    for host in stage.members() {
        for part in [Part::Switch, Part::Tunnel] {
            counts_each(&pools, 2, || part.packets(host)).with_context(|| format!("{part:?} of {host}"))?;
        }
    }
    stage
        .leased_connection(&stage.listen()?, 0)
        .map(drop)
        .context("a busy connection")
}

impl Stage {
    /// Starts a pool from the near container to a new port of the far one, or of its [`NEIGHBOR`]
    pub(super) fn pool(&self, address: IpAddr, shape: Shape) -> Result<Pool> {
        let server = if address == NEIGHBOR {
            &self.spare
        } else {
            &self.sites[1].container
        };
        let client = self.sites[0].container.namespace();
        Pool::start(
            client,
            server.namespace(),
            (address, self.new_port()).into(),
            shape,
        )
    }

    /// Starts a slow pool of each protocol to a Service, so that the near host's filter sees them on both back ends
    pub(super) fn service_pools(&self) -> Result<Vec<Pool>> {
        let start = |protocol| self.pool(SERVICES[1].into(), Shape::slow(protocol));
        Ok(vec![start(Tcp)?, start(Udp)?])
    }

    /// Starts two slow pools, and waits until they skip their way
    fn skipping_pools(&self, [by_tcp, by_udp]: [IpAddr; 2]) -> Result<Vec<Pool>> {
        let pools = vec![
            self.pool(by_tcp, Shape::slow(Tcp))?,
            self.pool(by_udp, Shape::slow(Udp))?,
        ];
        self.wait_skipped(&pools)
            .with_context(|| format!("{} and {}", pools[0], pools[1]))?;
        Ok(pools)
    }

    /// Connections with one request pass the switch, but not the tunnel
    fn first_packets(&self) -> Result<()> {
        let [near, far, _] = &self.sites;
        let port = self.new_port();
        let server = far.container.namespace();
        let listener = server.enter(|| Ok(TcpListener::bind((far.address, port))?))?;
        let responder = server.enter(|| Ok(UdpSocket::bind((far.address, port))?))?;
        responder.set_read_timeout(Some(PATIENCE))?;
        let call = |_number| {
            let mut stream = TcpStream::connect_timeout(&(SERVICES[0], port).into(), PATIENCE)?;
            listener.accept()?.0.write_all(b"!")?;
            stream.read_to_end(&mut Vec::new())?;
            let socket = UdpSocket::bind((near.address, 0))?;
            socket.set_read_timeout(Some(PATIENCE))?;
            socket.send_to(b"?", (SERVICES[0], port))?;
            responder.send_to(b"!", responder.recv_from(&mut [0])?.1)?;
            socket.recv(&mut [0])?;
            Ok(())
        };
        for host in self.members() {
            wait_for("they skip only the tunnel", PATIENCE, || {
                let tunneled = Part::Tunnel.packets(host)?;
                let switched = Part::Switch.packets(host)?;
                near.container
                    .namespace()
                    .enter(|| (0..NEW_CONNECTIONS).try_for_each(call))?;
                let tunneled = Part::Tunnel.packets(host)? - tunneled;
                let switched = Part::Switch.packets(host)?.saturating_sub(switched);
                // A call has two datagrams, and at least seven segments.
                ensure!(
                    2 * tunneled < NEW_CONNECTIONS && switched >= 9 * NEW_CONNECTIONS,
                    "for {NEW_CONNECTIONS} calls, the tunnel of {host} saw {tunneled} packets and its switch {switched}"
                );
                Ok(Look::Done(()))
            })?;
        }
        Ok(())
    }
}

/// Fails if a request arrives that is sent later than this time from now
pub(super) fn end_within(pools: Vec<Pool>, limit: Duration) -> Result<()> {
    let change = Instant::now();
    at_once(&pools, Pool::ceases)?;
    // The second look finds a pool that has come back while another one was ending.
    for pool in pools {
        let late = pool.ceases()?.saturating_duration_since(change);
        ensure!(late <= limit, "{pool} passed for another {late:?}");
    }
    Ok(())
}
