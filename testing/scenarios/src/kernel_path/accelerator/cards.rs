//! A card belongs to its host: weaved leaves nothing on it, and replaces nothing of others.

use anyhow::{Context as _, Result, ensure};
use lab::judge::chatter::Protocol::Tcp;
use lab::judge::pool::Shape;
use lab::requirement::is_kernel_before;
use lab::topology::{Host, Lab};

use super::stage::{SERVICES, Stage};

const LIST: &str = "tc qdisc show dev eth0; tc filter show dev eth0 ingress; tc filter show dev eth0 egress";

pub(super) fn act(lab: &mut Lab) -> Result<()> {
    let stage = Stage::create(lab, true)?;
    let host = &stage.sites[0].host;
    let bare = host.sh(LIST)?;
    ensure!(!bare.contains("clsact"), "a host without traffic has {bare}");
    let pools = [stage.pool(SERVICES[1].into(), Shape::slow(Tcp))?];
    let accelerate = || {
        stage.wait_skipped(&pools)?;
        let found = host.sh(LIST)?;
        ensure!(found.contains("weaved") == is_kernel_before([6, 6]), found);
        Ok(())
    };

    accelerate()?;
    if is_kernel_before([6, 6]) {
        // weaved withdraws its filters for that of another program, and has to remember whose the queue is.
        host.sh("tc filter add dev eth0 egress priority 1 bpf bytecode '1,6 0 0 0'")?;
        stage.wait_reason("eth0")?;
        host.sh("tc filter delete dev eth0 egress priority 1")?;
        accelerate()?;
    }
    host.stop()?;
    has_only(host, &bare).context("after a stop")?;

    host.launch(&stage.launch)?;
    accelerate()?;
    host.kill_weaved()?;
    host.launch(&stage.launch.clone().flag("--accelerator-nics=off"))?;
    stage.wait_reason("--accelerator-nics=off")?;
    has_only(host, &bare).context("with the option, after kill -9")?;

    // The usual way to shape what a host receives
    host.sh("tc qdisc add dev eth0 ingress")?;
    let with_ingress = host.sh(LIST)?;
    host.restart_with(&["--accelerator-nics=on"])?;
    match is_kernel_before([6, 6]) {
        true => stage.wait_reason("eth0")?,
        false => accelerate()?,
    }
    has_only(host, &with_ingress).context("beside the queue ingress")?;

    host.stop()?;
    host.sh("tc qdisc delete dev eth0 ingress && tc qdisc add dev eth0 clsact")?;
    let with_clsact = host.sh(LIST)?;
    host.launch(&stage.launch)?;
    accelerate()?;
    drop(pools);
    host.kill_weaved()?;
    host.ctl(&["reset", "--force"])?;
    has_only(host, &with_clsact).context("after kill -9 and a reset")
}

fn has_only(host: &Host, expected: &str) -> Result<()> {
    let found = host.sh(LIST)?;
    ensure!(found == expected, "the card has\n{found}in place of\n{expected}");
    Ok(())
}
