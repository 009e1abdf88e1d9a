//! The main job, short enough for every kernel: traffic between ordinary hosts stays in the kernel.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::FlowAction;
use lab::backend::Backend;
use lab::fault::{self, Traffic};
use lab::judge::iperf;
use lab::judge::ovs::DATAPATH;
use lab::judge::path::carried;
use lab::ordinary;
use lab::requirement::Kernel;
use lab::site::Site;
use lab::topology::{Container, Lab};
use lab::wait::wait_until;
use lab::weave::{MEETING, VXLAN_PORT};
use model::PathKind::{Fastdp, Sleeve};

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "kernel-path",
    "ordinary hosts with default options: iperf3 stays in the kernel, also after VXLAN was blocked",
    act,
)
.on(Kernel::Any);

/// Rate of the stream in Mbit/s; it leaves emulated CPUs time for heartbeats
const RATE: u32 = 16;
/// Number of bytes over which the share of the sleeve is measured
const SAMPLE: u64 = 2 << 20;

fn act(lab: &mut Lab) -> Result<()> {
    let sites = ordinary::sites(lab, ["host1", "host2"])?;
    let [near, far] = &sites;
    for site in &sites {
        site.host.launch(&ordinary::launch(&sites)?)?;
        has_backend_of_run(site)?;
    }
    sites.iter().try_for_each(Site::attach)?;
    let witness = near.witness(far)?;
    let (from, to) = (near.container.namespace(), far.container.namespace());
    let stream = iperf::start_slow(from, to, far.address, RATE)?;
    witness.follows(&far.host, Fastdp)?;
    stream_is_in_kernel(&sites, "after the launch")?;

    let cut = fault::cut(&near.host, &far.host, Traffic::Udp(VXLAN_PORT))?;
    witness.follows(&far.host, Sleeve)?;
    cut.heal()?;
    witness.follows(&far.host, Fastdp).context("after the block")?;
    stream_is_in_kernel(&sites, "after the block")?;
    stream.stop_after(Duration::ZERO).map(drop)
}

/// A host that falls back to the other back end would pass for the wrong reason
fn has_backend_of_run(site: &Site) -> Result<()> {
    let links = site
        .host
        .namespace()
        .ip_json(&["link", "show", "dev", DATAPATH])?;
    let (kind, wanted) = (&links[0]["linkinfo"]["info_kind"], Backend::of_this_run());
    ensure!(kind == wanted.name(), "{} has {kind}, not {wanted}", site.host);
    Ok(())
}

fn stream_is_in_kernel(sites: &[Site; 2], when: &str) -> Result<()> {
    let [near, far] = sites;
    let by_tap = |site: &Site| carried(site.host.namespace(), "weave-sleeve", "bytes");
    let arrived = || carried(far.container.namespace(), Container::INTERFACE, "bytes");
    let dumped_before = [dumped(near)?, dumped(far)?];
    let tap_before = [by_tap(near)?, by_tap(far)?];
    let enough = arrived()? + SAMPLE;
    wait_until("the stream goes on", 2 * MEETING, || Ok(arrived()? >= enough))?;
    for (site, before) in sites.iter().zip(tap_before) {
        let bytes = by_tap(site)? - before;
        let finding = format!(
            "{when}, the TAP of {} carried {bytes} of {SAMPLE} bytes",
            site.host
        );
        ensure!(bytes < SAMPLE / 100, finding);
        println!("{finding}");
    }
    for (site, before) in sites.iter().zip(dumped_before) {
        let bytes = dumped(site)?.saturating_sub(before);
        // Flows count the headers of an offloaded segment once.
        ensure!(
            bytes > SAMPLE / 10 * 9,
            "{when}, flows dump on {} shows {bytes} of {SAMPLE} bytes",
            site.host
        );
    }
    Ok(())
}

/// Returns the bytes that `weavectl flows dump` shows into and out of tunnels
fn dumped(site: &Site) -> Result<u64> {
    let mut flows = site.host.flows()?;
    flows.retain(|flow| flow.tunnel.is_some() || flow.actions.iter().any(sets_tunnel));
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
