//! Two hosts that meet only through a host without address allocation.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use api::ProblemKind;
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::{Look, wait_for};
use lab::weave::Launch;

use super::{AGREED, attach_all, containers, wait_agreed};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "addresses-through-a-relay",
    "the allocation passes a host without a range; both holders of an unallocated address are degraded",
    act,
);

fn act(lab: &mut Lab) -> Result<()> {
    let [host1, relay, host3] = lab.hosts(["host1", "relay", "host3"])?;
    let ends = [&host1, &host3];
    lab.segment(&[&host1, &relay, &host3], ETHERNET)?;
    let launch = Launch::plain().flag("--no-discovery").flag("--no-dns");
    relay.launch(&launch.clone().flag("--ipalloc-range="))?;
    for host in ends {
        // Each expects two hosts, so the first address needs the vote of the other.
        host.launch(&launch.clone().peer(relay.address()?))?;
    }
    let mut given = BTreeSet::new();
    let mut attached = Vec::new();
    for host in ends {
        let own = containers(lab, host.name(), 1)?;
        attach_all(host, &own, &mut given)?;
        attached.extend(own);
    }
    wait_agreed(&ends)?;

    for (host, container) in ends.into_iter().zip(&attached) {
        host.attach(container, &["10.9.0.1/24"])?;
    }
    for host in ends {
        wait_conflicts(host, &["10.9.0.1"])?;
        let status = host.weavectl(&["status"])?.stdout;
        ensure!(status.starts_with("degraded"), "{status}");
    }
    wait_conflicts(&relay, &[])?;
    attached[1].end()?;
    ends.into_iter().try_for_each(|host| wait_conflicts(host, &[]))
}

fn wait_conflicts(host: &Host, addresses: &[&str]) -> Result<()> {
    wait_for(
        &format!("{host} reports conflicts of {addresses:?}"),
        AGREED,
        || {
            let mut problems = host.status()?.problems;
            problems.retain(|problem| problem.kind == ProblemKind::AddressConflict);
            ensure!(
                problems.iter().map(|problem| &problem.subject).eq(addresses),
                "{problems:?}"
            );
            Ok(Look::Done(()))
        },
    )?;
    Ok(())
}
