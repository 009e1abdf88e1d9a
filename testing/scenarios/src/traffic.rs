//! Traffic by peer is counted on every path, as ping counts it.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::requirement::Kernel;
use lab::site::{Site, full_mesh, ping_all_pairs};
use lab::topology::Lab;
use lab::wait::{Look, PATIENCE, wait_for};
use lab::weave::Launch;
use model::PathKind;

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "traffic",
    "bytes by peer are counted on the kernel's path and on the sleeve, also of a container that is gone",
    act,
)
.on(Kernel::AnyInAll);

/// Number of echo requests
const PINGS: u64 = 2000;
/// Bytes of their frames: 1,000 of data, and the headers of ICMP, IP and Ethernet
const BYTES: u64 = PINGS * 1042;
/// Allowance for ARP, and headers of the sleeve
const TOLERANCE: u64 = BYTES / 10;

fn act(lab: &mut Lab) -> Result<()> {
    for (names, flag, path) in [
        (["host1", "host2", "host3"], "--fastdp=auto", PathKind::Fastdp),
        (["host4", "host5", "host6"], "--fastdp=off", PathKind::Sleeve),
    ] {
        let sites = full_mesh(lab, names, &Launch::plain().flag(flag), path)?;
        ping_all_pairs(&sites)?;
        bytes_are_counted(&sites).with_context(|| format!("on the path {path}"))?;
        tables_name_both_ends(&sites[1], &sites[2])?;
    }
    Ok(())
}

fn bytes_are_counted([sender, receiver, idle]: &[Site; 3]) -> Result<()> {
    let container = sender.container.namespace();
    let ping = format!("ping -q -f -s 1000 -c {PINGS} {}", receiver.address);
    container.output(&["sh", "-c", &ping])?;
    // Its flows are deleted before any client has asked for their counters.
    sender.host.ctl(&["detach", container.name()])?;
    for (at, peer) in [(sender, receiver), (receiver, sender)] {
        let (counted, _took) = wait_for("the bytes of ping are counted", PATIENCE, || {
            let counted = bytes(at, peer)?;
            ensure!(
                counted.iter().all(|bytes| bytes.abs_diff(BYTES) < TOLERANCE),
                "{} counts {counted:?} of {BYTES}",
                at.host
            );
            Ok(Look::Done(counted))
        })?;
        println!("{} counts {counted:?} of {BYTES} bytes", at.host);
    }
    let counted = bytes(sender, idle)?;
    ensure!(
        counted.iter().all(|bytes| *bytes < TOLERANCE),
        "an idle peer has {counted:?} bytes"
    );
    // Heartbeats do not count, except for those that are on their way.
    let received = || {
        idle.host
            .connection_to(&sender.host)?
            .context("no connection")
            .map(|found| found.traffic)
    };
    let before = received()?;
    idle.host.ctl(&["ping", sender.host.name(), "--count=6"])?;
    let after = received()?;
    ensure!(
        after.received_packets <= before.received_packets + 2,
        "{before:?}, then {after:?}"
    );
    Ok(())
}

/// `top` and `ps` name the containers of both hosts
fn tables_name_both_ends(from: &Site, to: &Site) -> Result<()> {
    let [near, far] = [from, to].map(|site| site.container.namespace().name());
    let ping = from.pinging(to, Duration::from_millis(20))?;
    ping.wait_answers(1, PATIENCE)?;
    let top = from.host.ctl(&["top", "-n", "1", "--interval", "1"])?;
    ping.stop()?;
    let has_flows = matches!(from.host.status()?.datapath, api::Datapath::Fastdp { .. });
    let pair = has_flows.then(|| format!("{near} <-> {far} ({})", to.host));
    for name in [to.host.name(), near].into_iter().chain(pair.as_deref()) {
        let is_sending = |row: &str| row.starts_with(&format!("{name}  ")) && !row.contains(" 0B ");
        ensure!(top.lines().any(is_sending), "top has no traffic of {name}: {top}");
    }
    let all = from.host.ctl(&["ps", "--all-hosts"])?;
    ensure!(
        all.lines()
            .any(|row| row.contains(far) && row.ends_with(to.host.name())),
        "{all}"
    );
    Ok(())
}

/// Returns the bytes sent to a peer, and received from it
fn bytes(at: &Site, peer: &Site) -> Result<[u64; 2]> {
    let traffic = at
        .host
        .connection_to(&peer.host)?
        .context("no connection")?
        .traffic;
    Ok([traffic.sent_bytes, traffic.received_bytes])
}
