//! A host that is away: newcomers wait for its allocation, and it gives up the addresses that have gone to others.

use std::net::IpAddr;

use anyhow::{Result, ensure};
use api::ProblemKind;
use lab::topology::{Host, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::Launch;

use super::{destroy, ends_healthy, ping, remove, wait_problem};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "addresses-of-a-returning-host",
    "newcomers found no allocation while their target is away; a removed host returns with another exposed address",
    act,
);

fn act(lab: &mut Lab) -> Result<()> {
    let [first, second, third] = lab.hosts_on_segment(["host1", "host2", "host3"])?;
    first.launch(&Launch::plain().flag("--ipalloc-hold=10m"))?;
    let exposed = first.ctl_address(&["expose"])?;
    failed_start_keeps_address(lab, &first)?;
    first.stop()?;
    second.launch(&Launch::plain().peer(first.address()?))?;
    third.launch(&Launch::plain().peer(second.address()?))?;
    let client = lab.container("client")?;
    let attach = third.weavectl_beside(&["attach", client.namespace().name()])?;
    wait_problem(&third, ProblemKind::AddressVoters, "waits for its own peers")?;
    let returning = Launch::plain().peer(second.address()?);
    first.launch(&returning)?;
    let address = attach.wait(PATIENCE)?.ok()?;
    ensure!(
        address.trim() != exposed.to_string(),
        "{exposed} was allocated twice"
    );
    ends_healthy(lab, &[&first, &second, &third], "joined")?;

    destroy(&first)?;
    remove(&second, &[&first])?;
    let heir = lab.container("heir")?;
    second.attach(&heir, &[&format!("{exposed}/12")])?;
    first.launch(&returning)?;
    wait_until("the host has another address", PATIENCE, || {
        Ok(matches!(first.exposed()?[..], [address] if address != IpAddr::V4(exposed)))
    })?;
    ends_healthy(lab, &[&first, &second, &third], "returned")?;
    ping(&client, exposed)
}

fn failed_start_keeps_address(lab: &mut Lab, host: &Host) -> Result<()> {
    let ended = lab.container("kept")?;
    let before = host.attach_any(&ended, &[])?;
    let in_use = host.ipam()?.active;
    ended.end()?;
    wait_until("the container has ended", PATIENCE, || {
        Ok(host.ipam()?.active < in_use)
    })?;
    let restarted = lab.container("kept")?;
    host.weavectl(&[
        "attach",
        "net:default",
        "net:10.99.0.0/24",
        restarted.namespace().name(),
    ])?
    .refused()?;
    host.attach_any(&lab.container("other")?, &[])?;
    let after = host.attach_any(&restarted, &[])?;
    ensure!(after == before, "the container had {before:?}, and has {after:?}");
    Ok(())
}
