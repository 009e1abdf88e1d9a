//! weaved is killed during allocations, and loses its state: no address is allocated twice.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use anyhow::{Result, ensure};
use lab::site::on_one_network;
use lab::topology::{Container, ETHERNET, Lab};
use lab::weave::{Launch, MEETING, launch_mesh, usual_path};

use super::{attach_all, containers, only, ping, wait_agreed};
use crate::scenario::Scenario;

pub(crate) const AFTER_KILLS: Scenario = Scenario::new(
    "addresses-after-kills",
    "weaved is killed right after an allocation: no address is allocated twice or lost",
    after_kills,
);

pub(crate) const AFTER_LOSS: Scenario = Scenario::new(
    "addresses-after-loss",
    "a host loses its state while its containers run",
    after_loss,
);

const ROUNDS: usize = 3;

/// Number of new containers on each host while one host loses its state
const EACH: usize = 5;

/// Kills weaved right after each allocation
fn after_kills(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    let hosts = sites.each_ref().map(|site| &site.host);
    launch_mesh(&hosts, &Launch::plain(), usual_path())?;
    let [site1, site2] = &sites;
    let mut given = BTreeSet::new();
    site1.host.ctl(&["expose", "--without-masquerade"])?;
    let exposed = site1.host.exposed()?;
    for address in &exposed {
        if let IpAddr::V4(address) = address {
            given.insert(*address);
        }
    }
    ensure!(given.len() == 1, "exposed are {exposed:?}");
    let mut held: Vec<(Container, Ipv4Addr)> = Vec::new();
    for round in 0..ROUNDS {
        let containers = [
            lab.container(&format!("k{round}a"))?,
            lab.container(&format!("k{round}b"))?,
        ];
        let addresses = attach_all(&site1.host, &containers, &mut given)?;
        held.extend(containers.into_iter().zip(addresses));
        site1.host.kill_weaved()?;
        site1.host.launch(&Launch::plain())?;
        site1.host.wait_path(&site2.host, usual_path(), MEETING)?;
    }
    ensure!(
        usize::try_from(site1.host.ipam()?.active)? == given.len(),
        "{} addresses are in use, status counts {}",
        given.len(),
        site1.host.ipam()?.active
    );
    for (container, address) in &held {
        let again = only(&site1.host.attach_any(container, &[])?)?;
        ensure!(again == *address, "{container} had {address} and got {again}");
    }
    // The address of a container that ended while weaved was absent is released, if it is not held.
    let (ended, address) = held.swap_remove(0);
    site1.host.stop()?;
    ended.end()?;
    site1.host.launch(&Launch::plain().flag("--ipalloc-hold=0"))?;
    site1.host.wait_path(&site2.host, usual_path(), MEETING)?;
    ensure!(
        site1.host.exposed()? == exposed,
        "{exposed:?} became {:?}",
        site1.host.exposed()?
    );
    let heir = lab.container("heir")?;
    let freed = only(&site1.host.attach_any(&heir, &[])?)?;
    ensure!(freed == address, "{address} was released, and {freed} allocated");
    attach_all(&site2.host, std::slice::from_ref(&site2.container), &mut given)?;
    for (container, address) in &held {
        ping(&site2.container, *address)?;
        ensure!(*address != freed, "{container} has {address}, too");
    }
    Ok(())
}

/// The state is lost while the containers run
fn after_loss(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2", "host3"], ETHERNET)?;
    let hosts = sites.each_ref().map(|site| &site.host);
    // With assigned names, which do not depend on the lost key.
    let names = ["7a:00:00:00:00:01", "7a:00:00:00:00:02", "7a:00:00:00:00:03"];
    let named = |at: usize| Launch::plain().flag(&format!("--name={}", names[at]));
    for (at, site) in sites.iter().enumerate() {
        let mut launch = named(at);
        for earlier in sites.iter().take(at) {
            launch = launch.peer(earlier.host.address()?);
        }
        site.host.launch(&launch)?;
    }
    for host in hosts {
        host.wait_peers(3, 6, MEETING)?;
    }
    let mut given = BTreeSet::new();
    for site in &sites {
        attach_all(&site.host, std::slice::from_ref(&site.container), &mut given)?;
    }
    wait_agreed(&hosts)?;
    let [site1, site2, site3] = &sites;
    let had = only(&site1.host.attach_any(&site1.container, &[])?)?;

    let fresh = sites
        .iter()
        .map(|site| containers(lab, site.host.name(), EACH))
        .collect::<Result<Vec<_>>>()?;
    // The others allocate addresses at the same time.
    let granted = std::thread::scope(|scope| {
        let busy = [site2, site3].into_iter().zip(&fresh[1..]);
        let busy: Vec<_> = busy
            .map(|(site, some)| scope.spawn(move || attach_all(&site.host, some, &mut BTreeSet::new())))
            .collect();
        site1.host.kill_weaved()?;
        site1.host.end_forwarding()?;
        std::fs::remove_dir_all(site1.host.state_dir())?;
        // The key is lost, too: the others have to release the name first.
        for site in [site2, site3] {
            site.host.wait_peers(2, 2, MEETING)?;
            site.host.ctl(&["rmpeer", names[0]])?;
        }
        site1.host.launch(&named(0).peer(site2.host.address()?))?;
        let mut granted = Vec::new();
        for thread in busy {
            let addresses = thread
                .join()
                .map_err(|_panic| anyhow::anyhow!("a thread panicked"))?;
            granted.extend(addresses?);
        }
        Ok::<_, anyhow::Error>(granted)
    })?;
    for address in granted {
        ensure!(given.insert(address), "{address} was allocated twice");
    }
    site1.host.wait_path(&site2.host, usual_path(), MEETING)?;
    site1.host.wait_path(&site3.host, usual_path(), MEETING)?;
    // weaved finds its containers again, and no address in use is allocated again.
    let again = only(&site1.host.attach_any(&site1.container, &[])?)?;
    ensure!(again == had, "{} had {had} and got {again}", site1.container);
    attach_all(&site1.host, &fresh[0], &mut given)?;
    ensure!(given.contains(&had), "an address was lost count of");
    ping(&site2.container, had)
}
