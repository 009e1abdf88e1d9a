//! Every host is replaced in turn, and many join and leave at once: no address is lost, none has two owners.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use lab::parallel::at_once;
use lab::site::{Site, on_one_network};
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::{Look, PATIENCE, wait_for};
use lab::weave::{Launch, MEETING};

use super::{attach_all, only, wait_agreed};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "addresses-of-the-replaced",
    "every host is replaced, two temporary hosts join and leave: every address remains available",
    act,
);

/// A small range, so that the loss of a few addresses is noticed
const RANGE: &str = "--ipalloc-range=10.60.0.0/27";

fn act(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2", "host3", "host4"], ETHERNET)?;
    let hosts = sites.each_ref().map(|site| &site.host);
    hosts.iter().try_for_each(|host| join(host, &hosts))?;
    for host in hosts {
        host.wait_peers(4, 12, MEETING)?;
    }
    hosts[0].ctl(&["ipam", "prime"])?;
    wait_agreed(&hosts)?;

    for (turn, site) in sites.iter().enumerate() {
        replace(site, &hosts, turn % 2 == 0)?;
    }
    wait_owned(hosts)?;

    // Down to two hosts, up to four, then the same with the other two, each time all at once.
    let ([a, b], [c, d]) = ([hosts[0], hosts[1]], [hosts[2], hosts[3]]);
    for (leaving, staying) in [([a, b], [c, d]), ([c, d], [a, b])] {
        at_once(&leaving, |host| host.ctl(&["reset"]).map(drop))?;
        for host in staying {
            host.wait_peers(2, 2, PATIENCE)?;
        }
        wait_agreed(&staying)?;
        at_once(&leaving, |host| join(host, &hosts))?;
        // Otherwise the next hosts would leave before these joined, and no host would know the owners.
        wait_owned(hosts)?;
    }
    all_can_be_given(lab, hosts)
}

fn join(host: &Host, all: &[&Host]) -> Result<()> {
    let mut launch = Launch::plain().flag(RANGE);
    for other in all.iter().filter(|other| other.name() != host.name()) {
        launch = launch.peer(other.address()?);
    }
    host.launch(&launch)
}

/// Replaces a host, after a reset, or after its death and `weavectl rmpeer`
fn replace(site: &Site, all: &[&Host; 4], politely: bool) -> Result<()> {
    let host = &site.host;
    host.attach_any(&site.container, &[])?;
    let witness = all.iter().find(|other| other.name() != host.name());
    let witness = witness.context("only one host exists")?;
    if politely {
        host.ctl(&["reset"])?;
        witness.wait_peers(3, 6, PATIENCE)?;
    } else {
        let name = host.status()?.router.name.to_string();
        host.kill_weaved()?;
        let state = host.state_dir();
        host.ctl(&["reset", "--force", "--state-dir", &state.to_string_lossy()])?;
        witness.wait_peers(3, 6, PATIENCE)?;
        witness.ctl(&["rmpeer", &name])?;
    }
    join(host, all)?;
    for host in all {
        host.wait_peers(4, 12, MEETING)?;
    }
    only(&host.attach_any(&site.container, &[])?)?;
    host.ctl(&["detach", site.container.namespace().name()]).map(drop)
}

/// Waits until all addresses have reachable owners, and all hosts agree
fn wait_owned(hosts: [&Host; 4]) -> Result<()> {
    for host in hosts {
        host.wait_peers(4, 12, MEETING)?;
    }
    wait_agreed(&hosts)?;
    for host in hosts {
        wait_for(&format!("no owner that {host} knows is gone"), MEETING, || {
            let owners = host.ipam()?.owners;
            let gone: Vec<_> = owners
                .iter()
                .filter(|owner| !owner.reachable && owner.addresses > 0)
                .collect();
            ensure!(gone.is_empty(), "{gone:?}");
            Ok(Look::Done(()))
        })?;
    }
    Ok(())
}

/// Allocates all addresses on all hosts in parallel; fails if one is allocated twice
fn all_can_be_given(lab: &mut Lab, hosts: [&Host; 4]) -> Result<()> {
    let mut containers = Vec::new();
    for host in hosts {
        // The first and the last address of a network are reserved.
        let count = if containers.len() < 2 { 7 } else { 8 };
        let mut some = Vec::new();
        for number in 0..count {
            some.push(lab.container(&format!("{}-{number}", host.name()))?);
        }
        containers.push((host, some));
    }
    let given = at_once(&containers, |(host, own)| {
        attach_all(host, own, &mut BTreeSet::new())
    })?;
    let mut all = BTreeSet::new();
    for (host, addresses) in hosts.iter().zip(given) {
        for address in addresses {
            ensure!(
                all.insert(address),
                "{address} was allocated twice, the second time by {host}"
            );
        }
    }
    ensure!(all.len() == 30, "30 addresses can be given, {} were", all.len());
    println!(
        "all {} addresses were given after six replacements and resets of two at once",
        all.len()
    );
    Ok(())
}
