//! Both sides of a partition allocate addresses, and no conflicts appear when it heals.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use lab::fault::{self, Traffic};
use lab::judge::path::Witness;
use lab::site::on_one_network;
use lab::topology::{ETHERNET, Lab};
use lab::wait::{Look, PATIENCE, wait_for};
use lab::weave::{Launch, MEETING, launch_mesh, usual_path};
use model::PathKind;

use super::{AGREED, attach_all, containers, ping, wait_agreed};
use crate::scenario::Scenario;

pub(crate) const WHILE_APART: Scenario = Scenario::new(
    "addresses-while-apart",
    "both sides of a partition allocate addresses without conflicts after it heals",
    while_apart,
);

pub(crate) const TWO_NETWORKS: Scenario = Scenario::new(
    "addresses-of-two-networks",
    "two separately started networks are joined; addresses in use twice are reported",
    two_networks,
);

const EACH: usize = 10;

/// One network with a partition
fn while_apart(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2", "host3"], ETHERNET)?;
    let hosts = sites.each_ref().map(|site| &site.host);
    launch_mesh(&hosts, &Launch::plain(), usual_path())?;
    let mut given = BTreeSet::new();
    let [site1, site2, site3] = &sites;
    let mut first = Vec::new();
    for site in &sites {
        first.extend(attach_all(
            &site.host,
            std::slice::from_ref(&site.container),
            &mut given,
        )?);
    }
    let witness = Witness::start(&site3.host, &site3.container, first[0])?;
    witness.flows()?;
    let cuts = [
        fault::cut(&site1.host, &site3.host, Traffic::All)?,
        fault::cut(&site2.host, &site3.host, Traffic::All)?,
    ];
    for other in [&site1.host, &site2.host] {
        site3.host.wait_lost(other, PATIENCE)?;
    }
    let mut all = Vec::new();
    for host in hosts {
        let some = containers(lab, host.name(), EACH)?;
        let addresses = attach_all(host, &some, &mut given)?;
        all.push((some, addresses));
    }
    for cut in cuts {
        cut.heal()?;
    }
    for other in [&site1.host, &site2.host] {
        site3.host.wait_path(other, usual_path(), PATIENCE)?;
    }
    wait_agreed(&hosts)?;
    for host in hosts {
        let conflicts = host.ipam()?.conflicts;
        ensure!(conflicts.is_empty(), "{host}: {conflicts:?}");
    }
    for ((from, _), (_, to)) in all.iter().zip(all.iter().cycle().skip(1)) {
        ping(&from[0], to[0])?;
        ping(&from[1], to[EACH - 1])?;
    }
    witness.follows(&site1.host, usual_path())
}

/// Two separately started networks with the same range
fn two_networks(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2", "host3", "host4"], ETHERNET)?;
    let [a1, a2, b1, b2] = sites.each_ref().map(|site| &site.host);
    let launch = Launch::plain();
    for [first, second] in [[a1, a2], [b1, b2]] {
        first.launch(&launch)?;
        second.launch(&launch.clone().peer(first.address_for(second)?))?;
        second.wait_path(first, usual_path(), MEETING)?;
    }
    // A container of each network has the same address, which no rule can prevent.
    for site in &sites {
        attach_all(
            &site.host,
            std::slice::from_ref(&site.container),
            &mut BTreeSet::new(),
        )?;
    }
    let twin = [lab.container("twin1")?, lab.container("twin2")?];
    a1.attach(&twin[0], &["10.33.0.7/12"])?;
    b1.attach(&twin[1], &["10.33.0.7/12"])?;

    let met = a2.address_for(b2)?.to_string();
    b2.ctl(&["connect", &met])?;
    let all = [a1, a2, b1, b2];
    for host in all {
        host.wait_peers(4, 12, MEETING)?;
    }
    for (near, far) in [(a1, b1), (a2, b2), (b1, a2)] {
        near.wait_path(far, usual_path(), MEETING)?;
    }
    wait_agreed(&all)?;
    let (_, took) = wait_for("the twins are reported", AGREED, || {
        let told = [a1.ipam()?.conflicts, b1.ipam()?.conflicts];
        Ok(
            match told
                .iter()
                .any(|told| told.iter().any(|line| line.contains("10.33.0.7")))
            {
                true => Look::Done(()),
                false => Look::NotYet(format!("{told:?}")),
            },
        )
    })?;
    println!("an address in use on both sides was reported {took:.1?} after all agreed");
    // There was no partition, and from here on no address is allocated twice.
    let mut given = BTreeSet::new();
    for host in all {
        let some = containers(lab, &format!("late-{}", host.name()), 5)?;
        attach_all(host, &some, &mut given)?;
    }
    for host in all {
        wait_for("all connections have the usual path", PATIENCE, || {
            let connected = host.connections()?;
            ensure!(
                connected.iter().all(|connection| connection
                    .path
                    .is_some_and(|found: PathKind| found == usual_path())),
                "{host}: {connected:?}"
            );
            Ok(Look::Done(()))
        })?;
    }
    Ok(())
}
