//! Loss on the underlay, and events that must not count as loss.

use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::{Connection, Ping, TraceCauseKind as Cause};
use lab::fault::{self, Traffic};
use lab::topology::{Host, Lab};
use lab::wait::wait_until;
use lab::weave::{Launch, VXLAN_PORT};
use model::PathKind;
use nix::sys::signal::Signal;

use super::reports::{PATIENCE, check_names, pair, recovers, status_names, well, why_names};

pub(super) fn on_one_path(lab: &mut Lab) -> Result<()> {
    let [from, to] = &pair(lab)?;
    let host = &from.host;
    to.host.kill_weaved()?;
    to.host.launch(&Launch::plain().peer(host.address()?))?;
    well(from, to)?;
    // Traffic doubles the rate of heartbeats.
    let _traffic =
        from.container
            .namespace()
            .start(&["ping", "-q", "-i", "0.05", &to.address.to_string()])?;
    for stalled in [host, &to.host].repeat(3) {
        stalled.signal_weaved(Signal::SIGSTOP)?;
        thread::sleep(Duration::from_secs(1));
        stalled.signal_weaved(Signal::SIGCONT)?;
        well(from, to)?;
    }
    wait_until("the loss is measured", PATIENCE, || {
        Ok(neighbor(host)?.loss_in_use().is_some())
    })?;
    let calm = neighbor(host)?;
    ensure!(calm.loss_in_use().is_some_and(|loss| loss.lost <= 1), "{calm:?}");

    let lossy = fault::deafen(&to.host, host, Traffic::Udp(VXLAN_PORT), 250)?;
    let ping = host.ctl(&["ping", "host2", "--count=100", "-o", "json"])?;
    let lost: Vec<_> = serde_json::from_str::<Ping>(&ping)?
        .paths
        .iter()
        .map(|path| (path.path, path.sent, path.lost()))
        .collect();
    ensure!(
        matches!(
            lost[..],
            [(PathKind::Fastdp, 100, 8..=45), (PathKind::Sleeve, 100, 0)]
        ),
        "{lost:?}"
    );
    status_names(host, "the path (fastdp) loses")?;
    check_names(host, &[], "loss", "weavectl ping")?;
    why_names(from, to, Cause::Loss, "loses")?;
    print!("{}", host.ctl(&["status", "connections"])?);
    lossy.heal()?;
    recovers(host)
}

fn neighbor(host: &Host) -> Result<Connection> {
    host.connections()?.into_iter().next().context("no connection")
}
