//! The accelerated share of a container's packets, for scenarios with the real rules of other programs.

use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use lab::backend;
use lab::judge::chatter::Protocol::Tcp;
use lab::judge::netstat::Netstat;
use lab::judge::ovs;
use lab::judge::pool::{Pool, Shape};
use lab::namespace::Namespace;
use lab::requirement::is_kernel_before;
use lab::topology::Host;
use lab::wait::{Look, PATIENCE, wait_for, wait_until};

use super::stage::{PORT, Part, shield_leases};
use super::ways::start_counting;

/// Segments of a slow pool in about a second
const POOL_SAMPLE: i64 = 160;
/// Its share; heartbeats weigh in so small a sample, and short leases would carry next to nothing
const POOL_PERCENT: f64 = 75.0;

/// Prepares a host for [`wait_accelerated`], before the connections are made
pub(crate) fn prepare(host: &Host) -> Result<()> {
    shield_leases(host)?;
    start_counting(host)
}

/// Fails unless slow connections from a container of this host are accelerated there, which any obstacle prevents
pub(crate) fn accelerates_slow_pool(
    host: &Host,
    client: &Namespace,
    server: &Namespace,
    address: Ipv4Addr,
) -> Result<()> {
    if is_kernel_before([6, 1]) {
        println!("the accelerator is not tried: it needs Linux 6.1");
        return Ok(());
    }
    prepare(host)?;
    let _pool = Pool::start(client, server, (address, PORT).into(), Shape::slow(Tcp))?;
    wait_accelerated(host, client, POOL_SAMPLE, POOL_PERCENT)
}

/// Waits until this share of a sample of a container's TCP segments skips both the switch and the tunnel of its host
pub(crate) fn wait_accelerated(host: &Host, container: &Namespace, sample: i64, percent: f64) -> Result<()> {
    let segments = || {
        let counters = Netstat::of(container)?;
        anyhow::Ok(counters.count("TcpInSegs")? + counters.count("TcpOutSegs")?)
    };
    let (finding, _took) = wait_for("the connections are accelerated", 3 * PATIENCE, || {
        // The parts count for longer than the container, and all traffic, so the shares are lower bounds.
        let switched = switched_packets(host)?;
        let tunneled = Part::Tunnel.packets(host)?;
        let first = segments()?;
        wait_until("the traffic goes on", PATIENCE, || {
            Ok(segments()? >= first + sample)
        })?;
        let total = segments()? - first;
        let skipping = |before: u64, after: u64| {
            let seen = after.checked_sub(before).context("flows were removed")?;
            anyhow::Ok(100.0 * (1.0 - seen as f64 / total as f64))
        };
        let switch = skipping(switched, switched_packets(host)?)?;
        let tunnel = skipping(tunneled, Part::Tunnel.packets(host)?)?;
        let finding =
            format!("{host}: of {total} packets, {switch:.1} % skip the switch and {tunnel:.1} % the tunnel");
        // A counter that has never seen a packet would prove nothing.
        ensure!(switched > 0 && tunneled > 0, "{host} does not count");
        ensure!(switch.min(tunnel) >= percent, finding);
        Ok(Look::Done(finding))
    })?;
    println!("{finding}");
    Ok(())
}

/// Returns the packets that containers and tunnels have sent into the switch
fn switched_packets(host: &Host) -> Result<u64> {
    if !backend::is_openvswitch() {
        return Part::Switch.packets(host);
    }
    let mut flows = ovs::flows(host.namespace())?;
    // A packet matches a flow in each stage, and one to a Service enters again from the host's own port.
    flows.retain(|flow| !flow.line.contains("recirc_id(0x") && !flow.line.contains("in_port(0)"));
    Ok(flows.iter().map(|flow| flow.packets).sum())
}
