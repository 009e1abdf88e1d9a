//! Initial allocation by `seed`: the same list on partitioned hosts, another one on a host that joins later.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use lab::site::{Site, on_one_network};
use lab::topology::{ETHERNET, Lab};
use lab::wait::promised;
use lab::weave::{Launch, MEETING, usual_path};

use super::{attach_all, only, ping, wait_agreed, wait_unreachable};
use crate::scenario::{Scenario, Timed};

pub(crate) const OF_SEEDS: Scenario = Scenario::new(
    "addresses-of-seeds",
    "partitioned hosts with the same seeds, then joined; other seeds and another name join later",
    act,
);

pub(crate) const OF_ONE_OWNER: Scenario = Scenario::new(
    "addresses-of-one-owner",
    "the owner of all addresses dies; others allocate after rmpeer",
    of_one_owner,
)
.timed(Timed::InAll);

const NAMES: [&str; 4] = [
    "7a:00:00:00:00:01",
    "7a:00:00:00:00:02",
    "7a:00:00:00:00:03",
    "7a:00:00:00:00:04",
];

/// Time limit for allocations of other hosts after `rmpeer`
const SOON: Duration = Duration::from_secs(5);

fn seeded(name: &str, seeds: &[&str]) -> Launch {
    Launch::plain()
        .flag(&format!("--name={name}"))
        .flag(&format!("--ipalloc-init=seed={}", seeds.join(",")))
}

fn act(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2", "host3"], ETHERNET)?;
    let [host1, host2, host3] = sites.each_ref().map(|site| &site.host);
    let [first, second, third, other] = NAMES;
    host1.launch(&seeded(first, &[first, second]))?;
    host2.launch(&seeded(second, &[second, first]))?;
    host3.launch(&seeded(third, &[third]))?;
    let mut given = BTreeSet::new();
    let [near, far] = [attach(&sites[0], &mut given)?, attach(&sites[1], &mut given)?];
    // Another initial allocation, so the other two may have allocated the same addresses.
    attach(&sites[2], &mut BTreeSet::new())?;

    host2.ctl(&["connect", &host1.address()?.to_string()])?;
    host2.wait_path(host1, usual_path(), MEETING)?;
    wait_agreed(&[host1, host2])?;
    ping(&sites[0].container, far)?;
    ping(&sites[1].container, near)?;

    // Both allocations meet: all hosts continue with one of them.
    let running = [host1.weaved_pid()?, host2.weaved_pid()?, host3.weaved_pid()?];
    host3.ctl(&["connect", &host1.address()?.to_string()])?;
    host3.wait_path(host1, usual_path(), MEETING)?;
    host3.wait_path(host2, usual_path(), MEETING)?;
    wait_agreed(&[host1, host2, host3])?;
    let late = [
        lab.container("late1")?,
        lab.container("late2")?,
        lab.container("late3")?,
    ];
    for (host, container) in [host1, host2, host3].into_iter().zip(&late) {
        attach_all(host, std::slice::from_ref(container), &mut given)?;
    }
    ensure!(
        running == [host1.weaved_pid()?, host2.weaved_pid()?, host3.weaved_pid()?],
        "a weaved died when two divisions met"
    );

    // With another name it is another peer, without the previous one's addresses.
    host3.stop()?;
    host3.launch(&seeded(other, &[other]).peer(host1.address()?))?;
    host3.wait_path(host1, usual_path(), MEETING)?;
    let heir = lab.container("heir")?;
    attach_all(host3, std::slice::from_ref(&heir), &mut given)?;
    Ok(())
}

fn attach(site: &Site, given: &mut BTreeSet<Ipv4Addr>) -> Result<Ipv4Addr> {
    only(&attach_all(
        &site.host,
        std::slice::from_ref(&site.container),
        given,
    )?)
}

/// The owner of all addresses dies before it donated any
fn of_one_owner(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2", "host3"], ETHERNET)?;
    let [host1, host2, owner] = sites.each_ref().map(|site| &site.host);
    let [first, second, third, _] = NAMES;
    owner.launch(&seeded(third, &[third]))?;
    host1.launch(&seeded(first, &[third]).peer(owner.address()?))?;
    host2.launch(
        &seeded(second, &[third])
            .peer(owner.address()?)
            .peer(host1.address()?),
    )?;
    for host in [host1, host2, owner] {
        host.wait_peers(3, 6, MEETING)?;
    }
    attach(&sites[2], &mut BTreeSet::new())?;
    wait_agreed(&[host1, host2])?;
    owner.kill_weaved()?;
    owner.end_forwarding()?;
    for host in [host1, host2] {
        wait_unreachable(host, owner)?;
    }
    let removed = host1.ctl(&["rmpeer", owner.name()])?;
    println!("{}", removed.trim());
    let mut given = BTreeSet::new();
    let begun = Instant::now();
    for site in &sites[..2] {
        let address = only(&site.host.attach_any(&site.container, &[])?)?;
        ensure!(given.insert(address), "{address} was allocated twice");
    }
    let took = begun.elapsed();
    ensure!(
        took < promised(SOON),
        "the first addresses were allocated {took:?} after rmpeer"
    );
    println!("two hosts allocated addresses {took:.1?} after rmpeer");
    Ok(())
}
