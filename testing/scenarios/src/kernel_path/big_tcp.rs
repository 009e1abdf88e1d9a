//! BIG TCP, judged by counters of nftables in the sending container.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Result, ensure};
use lab::judge::{iperf, nft};
use lab::ordinary;
use lab::requirement::{Kernel, Skip};
use lab::site::Site;
use lab::topology::Lab;
use lab::wait::{Look, wait_for, wait_until};
use lab::weave::MEETING;
use model::PathKind::Fastdp;

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "big-tcp",
    "a running stream has packets above 64 KiB exactly while all devices of the underlay take them",
    act,
)
.on(Kernel::OwnFirst);

const SERVICE: Ipv4Addr = Ipv4Addr::new(10, 96, 0, 1);

const USUAL: u32 = 1 << 16;
const LARGE: u32 = 3 << 16;

/// Time limit for a new size, of which the kernel reports nothing: it includes a complete check
const PATIENCE: Duration = Duration::from_secs(90);

const COUNTERS: &str = "table ip sizes { counter full {}; counter large {}; chain sent { \
    type filter hook output priority 0; meta length > 60000 counter name full; meta length > 65536 counter name large; }; }";

/// Number of full packets in a sample
const SAMPLE: u64 = 500;

fn act(lab: &mut Lab) -> Result<()> {
    let sites = ordinary::sites(lab, ["host1", "host2"])?;
    let [near, far] = &sites;
    let host = near.host.namespace();
    host.ip(&["link", "add", "probe", "type", "vxlan", "id", "1", "dstport", "1"])?;
    let possible = host.ip_json(&["link", "show", "probe"])?[0]["tso_max_size"].as_u64();
    ensure!(
        possible > Some(USUAL.into()),
        Skip("VXLAN takes packets above 64 KiB since Linux 7.3".to_owned())
    );
    for site in &sites {
        site.host.launch(&ordinary::launch(&sites)?)?;
    }
    sites.iter().try_for_each(Site::attach)?;
    near.witness(far)?.follows(&far.host, Fastdp)?;
    // Otherwise TCP sizes its packets by its rate, which a busy machine lowers. With this, any round trip counts as
    // short enough for the size of the device. A high `tcp_min_tso_segs` would let packets grow beyond that size.
    near.container.namespace().sysctl("ipv4/tcp_tso_rtt_log", "31")?;
    nft::apply(near.container.namespace(), COUNTERS)?;
    let stream = iperf::start_endless(near.container.namespace(), far.container.namespace(), far.address)?;
    has_large_packets(near, false)?;
    wait_check(near, "ip link set eth0 gso_max_size")?;

    for site in &sites {
        site.host.namespace().set_packet_size("eth0", LARGE)?;
        // Any event of a device spares the wait for the next complete check.
        site.host.sh("ip link add event type bridge")?;
    }
    has_large_packets(near, true)?;
    wait_check(near, "up to 196608 bytes")?;

    near.host
        .sh("ip link add second up type veth; ip address add 192.0.2.1/24 dev second")?;
    has_large_packets(near, false)?;
    host.set_packet_size("second", LARGE)?;
    near.host.sh("ip link delete event")?;
    has_large_packets(near, true)?;

    near.host.kill_weaved()?;
    host.set_packet_size("eth0", USUAL)?;
    near.host.launch(&ordinary::launch(&sites)?)?;
    has_large_packets(near, false)?;
    host.set_packet_size("eth0", LARGE)?;
    near.host.sh("ip link delete second")?;
    has_large_packets(near, true)?;
    host.set_packet_size("eth0", USUAL)?;
    has_large_packets(near, false)?;
    stream.stop_after(Duration::ZERO)?;
    to_a_service(&sites)
}

/// The switch's own device cannot take large packets, so they have to skip it or must not arise
fn to_a_service(sites: &[Site; 2]) -> Result<()> {
    let [near, far] = sites;
    let launch = ordinary::launch(sites)?.flag("--kubernetes");
    near.host.kill_weaved()?;
    near.host.namespace().set_packet_size("eth0", LARGE)?;
    near.host.launch(&launch)?;
    // As weave-kube exposes a node; otherwise the host's firewall forwards nothing to a Service.
    near.host.ctl(&[
        "expose",
        "10.32.0.100/24",
        "--without-masquerade",
        "--expose-to=published",
    ])?;
    near.host.sh(&format!(
        "iptables -t nat -A PREROUTING -d {SERVICE} -j DNAT --to {}",
        far.address
    ))?;
    let client = near.container.namespace();
    client.ip(&["route", "add", &SERVICE.to_string(), "via", "10.32.0.100"])?;
    nft::apply(
        far.container.namespace(),
        &COUNTERS.replace("hook output", "hook input"),
    )?;
    let stream = iperf::start_to_service(client, far.container.namespace(), SERVICE, far.address)?;
    has_large_packets(far, true)?;
    near.host.kill_weaved()?;
    near.host.launch(&launch.flag("--accelerator=off"))?;
    has_large_packets(near, false)?;
    has_large_packets(far, false)?;
    stream.stop_after(Duration::ZERO).map(drop)
}

fn wait_check(site: &Site, text: &str) -> Result<()> {
    wait_until(&format!("weavectl check says {text}"), PATIENCE, || {
        Ok(site.host.weavectl(&["check"])?.stdout.contains(text))
    })
    .map(drop)
}

/// Waits for a sample of full packets that has some above 64 KiB, or none
fn has_large_packets(site: &Site, is_wanted: bool) -> Result<()> {
    let count = |counter| nft::packets(site.container.namespace(), "ip sizes", counter);
    wait_for(&format!("large packets: {is_wanted}"), PATIENCE, || {
        let (large, full) = (count("large")?, count("full")?);
        wait_until("the stream goes on", MEETING, || {
            Ok(count("full")? > full + SAMPLE)
        })?;
        let large = count("large")? - large;
        ensure!((large > 0) == is_wanted, "{large} packets are large");
        Ok(Look::Done(()))
    })
    .map(drop)
}
