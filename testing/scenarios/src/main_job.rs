//! The judge of the main job: iperf3 between containers of two hosts is forwarded by the kernel.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::{Flow, FlowAction};
use lab::backend::{self, Backend};
use lab::judge::iperf::{self, Stream};
use lab::judge::ovs::{self, DATAPATH};
use lab::judge::path::carried;
use lab::namespace::Namespace;
use lab::topology::Host;
use lab::wait::{Look, wait_for, wait_until};
use lab::weave::MEETING;

/// Rate of the stream in Mbit/s; it leaves emulated CPUs time for heartbeats
const RATE: u32 = 16;
/// Number of bytes over which the shares of the paths are measured
const SAMPLE: u64 = 2 << 20;
/// Part of them that flows have to show; they count the headers of an offloaded segment once
const COUNTED: u64 = SAMPLE / 10 * 9;

/// A container at one end of the stream
pub(crate) struct End<'a> {
    /// Its host
    pub(crate) host: &'a Host,
    /// Runs weavectl there with these arguments, and returns its output
    pub(crate) ctl: &'a dyn Fn(&str) -> Result<String>,
    /// Its network namespace
    pub(crate) container: &'a Namespace,
    /// Name of its interface on the network
    pub(crate) interface: &'a str,
}

/// Bytes that a host has carried so far
#[derive(Debug)]
struct Counters {
    /// Through the TAP device of the sleeve
    sleeve: u64,
    /// Into and out of tunnels, by `weavectl flows dump`
    dumped: u64,
    /// The same by `ovs-dpctl`; none on a bridge
    datapath: Option<u64>,
    /// By each flow of the accelerator, which takes them past those of the switch; after a change of the path, a
    /// connection has flows from two ports
    accelerated: BTreeMap<(String, [SocketAddr; 2]), u64>,
}

/// Runs iperf3 to an address of the second end, and fails unless the kernels of both hosts forward it
pub(crate) fn run(ends: &[End<'_>; 2], address: Ipv4Addr, what: &str) -> Result<()> {
    for end in ends {
        has_backend_of_run(end.host)?;
        wait_for("the hosts use fastdp", MEETING, || {
            let connections = (end.ctl)("status connections")?;
            ensure!(connections.contains(" fastdp"), "{connections}");
            Ok(Look::Done(()))
        })?;
    }
    let stream = start(ends, address)?;
    is_in_kernel(ends, what)?;
    stream.stop_after(Duration::ZERO).map(drop)
}

/// Starts iperf3 to an address of the second end
pub(crate) fn start([near, far]: &[End<'_>; 2], address: Ipv4Addr) -> Result<Stream> {
    iperf::start_slow(near.container, far.container, address, RATE)
}

/// Fails if the host has fallen back to the other back end, with which it would pass for the wrong reason
pub(crate) fn has_backend_of_run(host: &Host) -> Result<()> {
    let links = host.namespace().ip_json(&["link", "show", "dev", DATAPATH])?;
    let kind = &links[0]["linkinfo"]["info_kind"];
    let wanted = Backend::of_this_run();
    ensure!(kind == wanted.name(), "{host} has {kind}, not {wanted}");
    Ok(())
}

/// Fails unless the flows of both hosts count the next bytes of the running stream, and the sleeve does not
pub(crate) fn is_in_kernel(ends: &[End<'_>; 2], what: &str) -> Result<()> {
    let [near, far] = ends;
    let arrived = || carried(far.container, far.interface, "bytes");
    let before = [near.counters()?, far.counters()?];
    let enough = arrived()? + SAMPLE;
    wait_until("the stream goes on", 2 * MEETING, || Ok(arrived()? >= enough))?;
    for (end, before) in ends.iter().zip(before) {
        let grown = end.counters()?.since(&before);
        let accelerated: u64 = grown.accelerated.values().sum();
        let by_kernel = grown.datapath.map(|bytes| format!("ovs-dpctl counts {bytes}, "));
        let finding = format!(
            "{what}: of at least {SAMPLE} bytes on {}, {}flows dump shows {} and {accelerated} accelerated, \
             and the sleeve carried {}",
            end.host,
            by_kernel.unwrap_or_default(),
            grown.dumped,
            grown.sleeve
        );
        ensure!(grown.sleeve < SAMPLE / 100, finding);
        ensure!(grown.dumped + accelerated > COUNTED, finding);
        ensure!(
            grown.datapath.is_none_or(|bytes| bytes + accelerated > COUNTED),
            finding
        );
        println!("{finding}");
    }
    Ok(())
}

impl End<'_> {
    fn counters(&self) -> Result<Counters> {
        let host = self.host.namespace();
        let json = (self.ctl)("flows dump --format json")?;
        let flows: Vec<Flow> = serde_json::from_str(&json).context("flows dump is not JSON")?;
        let has_tunnel = |flow: &&Flow| flow.tunnel.is_some() || flow.actions.iter().any(sets_tunnel);
        let by_connection = |flow: &Flow| {
            let connection = flow.connection?;
            let ends = [connection.source, connection.destination];
            Some(((flow.in_port.to_string(), ends), flow.bytes))
        };
        Ok(Counters {
            sleeve: carried(host, "weave-sleeve", "bytes")?,
            dumped: flows.iter().filter(has_tunnel).map(|flow| flow.bytes).sum(),
            datapath: backend::is_openvswitch().then(|| tunneled(host)).transpose()?,
            accelerated: flows.iter().filter_map(by_connection).collect(),
        })
    }
}

impl Counters {
    fn since(mut self, before: &Self) -> Self {
        for (connection, bytes) in &mut self.accelerated {
            *bytes = bytes.saturating_sub(before.accelerated.get(connection).copied().unwrap_or_default());
        }
        let datapath = self.datapath.zip(before.datapath);
        Self {
            sleeve: self.sleeve - before.sleeve,
            dumped: self.dumped.saturating_sub(before.dumped),
            datapath: datapath.map(|(now, before)| now.saturating_sub(before)),
            accelerated: self.accelerated,
        }
    }
}

fn tunneled(host: &Namespace) -> Result<u64> {
    let mut flows = ovs::flows(host)?;
    flows.retain(|flow| flow.from_tunnel.is_some() || !flow.into_tunnels.is_empty());
    Ok(flows.iter().map(|flow| flow.bytes).sum())
}

fn sets_tunnel(action: &FlowAction) -> bool {
    if let FlowAction::CheckPktLen {
        greater, less_equal, ..
    } = action
    {
        return greater.iter().chain(less_equal).any(sets_tunnel);
    }
    matches!(action, FlowAction::Tunnel(_))
}
