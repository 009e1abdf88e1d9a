//! The check of the sources of VXLAN packets fails closed.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::backend::is_openvswitch;
use lab::judge::netstat::Netstat;
use lab::judge::ping::Ping;
use lab::topology::Lab;
use lab::wait::wait_until;
use lab::weave::{MEETING, VXLAN_PORT};
use model::PathKind::Fastdp;
use model::Vni;

use super::underlay::Underlay;
use crate::faults::reports::sh;

pub(super) fn act(lab: &mut Lab) -> Result<()> {
    [4, 6]
        .into_iter()
        .try_for_each(|version| guarded(lab, version).with_context(|| format!("IPv{version}")))
}

fn guarded(lab: &mut Lab, version: u8) -> Result<()> {
    let Underlay {
        sites: [near, far, stranger],
        first,
        launch,
    } = &Underlay::create(lab, version)?;
    [near, far].iter().try_for_each(|site| site.host.launch(launch))?;
    [near, far].iter().try_for_each(|site| site.attach())?;
    let witness = near.witness(far)?;
    witness.follows(&far.host, Fastdp)?;

    let vni = u32::from(Vni::new(far.host.short_id()?, near.host.short_id()?));
    let tunnel = format!(
        "ip link add vx up type vxlan id {vni} remote {first} dstport {VXLAN_PORT}
         ip address add {} dev vx; ip neighbor add {} lladdr {} dev vx",
        stranger.cidr(),
        near.address,
        near.container.mac()?
    );
    sh(stranger.host.namespace(), &tunnel)?;
    let _sending = Ping::to(near.address)
        .every(Duration::from_millis(5))
        .start(stranger.host.namespace())?;
    // Nobody else pings this container.
    let arrived = || Netstat::of(near.container.namespace())?.count("IcmpInEchos");
    let holds_after = |script: &str| {
        sh(near.host.namespace(), script)?;
        witness.takes(Fastdp)?;
        ensure!(arrived()? == 0, "frames of a stranger arrived after: {script}");
        Ok(())
    };
    let policies = || near.host.namespace().ip(&["xfrm", "policy"]);
    if !is_openvswitch() {
        holds_after("ip xfrm policy flush")?;
        wait_until("the policies are restored", 3 * MEETING, || {
            Ok(policies()?.contains("block"))
        })?;
    }
    holds_after("nft flush ruleset")?;
    near.host.stop()?;
    holds_after("nft flush ruleset")?;
    if !is_openvswitch() {
        sh(near.host.namespace(), "ip xfrm policy deleteall action block")?;
        wait_until("the stranger's frames arrive without any guard", MEETING, || {
            Ok(arrived()? > 0)
        })?;
        near.host.ctl(&["reset", "--force"])?;
        ensure!(policies()?.is_empty(), "a reset left {}", policies()?);
    }
    Ok(())
}
