//! A range that fills up, and is widened as the manual says.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use api::ProblemKind;
use lab::topology::{Host, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::{Launch, launch_mesh, usual_path};

use super::{attach_all, containers, ends_healthy, only, ping, wait_problem};
use crate::faults::reports::check_names;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "addresses-run-out",
    "a nearly full range warns, and a full one degrades; after its widening, old and new containers reach each other",
    act,
);

fn act(lab: &mut Lab) -> Result<()> {
    let [host1, host2] = lab.hosts_on_segment(["host1", "host2"])?;
    let hosts = [&host1, &host2];
    launch_mesh(
        &hosts,
        &Launch::plain().flag("--ipalloc-range=10.2.0.0/28"),
        usual_path(),
    )?;
    let old = containers(lab, "old", 13)?;
    let mut given = BTreeSet::new();
    let exposed = host1.ctl_address(&["expose"])?;
    given.insert(exposed);
    let mut addresses = attach_all(&host1, &old[..6], &mut given)?;
    addresses.extend(attach_all(&host2, &old[6..11], &mut given)?);
    wait_free(&host1, 2.0 / 14.0)?;
    ensure!(host1.ipam()?.limits.is_empty(), "a seventh is free");

    attach_all(&host2, &old[11..12], &mut given)?;
    wait_free(&host1, 1.0 / 14.0)?;
    check_names(&host1, &[], "address_range", "about 1 of the 14 addresses")?;
    attach_all(&host2, &old[12..], &mut given)?;
    for host in hosts {
        wait_problem(
            host,
            ProblemKind::AddressRange,
            "detach containers, or widen --ipalloc-range",
        )?;
    }
    host2.ctl(&["detach", old[12].namespace().name()])?;
    wait_until("a detach ends the problem", PATIENCE, || {
        Ok(host1.status()?.problems.is_empty())
    })?;
    host1.attach_any(&old[12], &[])?;

    host2.ctl(&["restart", "--ipalloc-range", "10.2.0.0/24"])?;
    wait_problem(&host1, ProblemKind::AddressRange, "with the same --ipalloc-range")?;
    host1.ctl(&["restart", "--ipalloc-range", "10.2.0.0/24"])?;
    ends_healthy(lab, &hosts, "widened")?;
    ensure!(
        host1.attach_any(&old[0], &[])? == addresses[..1],
        "a repeated attach changes the address"
    );
    for host in hosts {
        let new = lab.container(&format!("new-{}", host.name()))?;
        let address = only(&host.attach_any(&new, &[])?)?;
        for number in [0, 6] {
            ping(&old[number], address)?;
            ping(&new, addresses[number])?;
        }
        ping(&new, exposed)?;
    }
    // The earlier range is no narrower subnet: its addresses are given out again.
    host1.ctl(&["detach", old[1].namespace().name()])?;

    ensure!(
        host1.attach_any(&lab.container("last")?, &[])? == addresses[1..2],
        "the earlier range is avoided"
    );
    Ok(())
}

/// Waits until the metric has this share of free addresses
fn wait_free(host: &Host, share: f64) -> Result<()> {
    let request = format!(
        "curl -fsS --unix-socket {} http://weaved/metrics",
        host.socket().display()
    );
    wait_until(&format!("{share:.2} of the addresses are free"), PATIENCE, || {
        let metrics = host.sh(&request)?;
        let sample = metrics
            .lines()
            .find_map(|line| line.strip_prefix("weave_ipam_free_ratio "));
        Ok(sample
            .map(str::parse::<f64>)
            .transpose()?
            .is_some_and(|free| (free - share).abs() < 1e-6))
    })?;
    Ok(())
}
