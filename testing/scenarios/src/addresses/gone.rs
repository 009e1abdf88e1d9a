//! Addresses of hosts that leave or die.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use api::IpamState;
use lab::site::on_one_network;
use lab::topology::{Container, ETHERNET, Host, Lab};
use lab::wait::{Look, promised, wait_for, wait_until};
use lab::weave::{Launch, MEETING, launch_mesh, usual_path};

use super::{AGREED, attach_all, only, share, wait_agreed, wait_state, wait_unreachable};
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "addresses-of-the-gone",
    "hosts die, are removed, leave and return: others take over, and no address is lost",
    act,
)
.timed(Timed::InAll);

/// Time limit for the addresses after rmpeer
const TAKEN: Duration = Duration::from_secs(5);

/// Time limit for the first address of a new host
const SOON: Duration = Duration::from_secs(10);

const RANGE: &str = "--ipalloc-range=10.50.0.0/24";

fn act(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2", "host3"], ETHERNET)?;
    let hosts = sites.each_ref().map(|site| &site.host);
    launch_mesh(&hosts, &Launch::plain().flag(RANGE), usual_path())?;
    let mut given = BTreeSet::new();
    for site in &sites {
        attach_all(&site.host, std::slice::from_ref(&site.container), &mut given)?;
    }
    wait_agreed(&hosts)?;

    // One host dies. It keeps its addresses until an operator removes it.
    let [host1, host2, host3] = hosts;
    let had = share(host1, host3)?.context("host3 owns nothing")?.addresses;
    host3.kill_weaved()?;
    host3.end_forwarding()?;
    wait_unreachable(host1, host3)?;
    let text = host1.ctl(&["status", "ipam"])?;
    ensure!(
        text.lines()
            .any(|row| row.starts_with("host3 ") && row.contains(" unreachable ")),
        "{text}"
    );
    let removed = host1.ctl(&["rmpeer", "host3"])?;
    ensure!(
        removed == format!("{had} IPs taken over from host3\n"),
        "host3 had {had} addresses; rmpeer printed {removed:?}"
    );
    // Any host can allocate all remaining addresses: 254, minus the three in use.
    let took = wait_until("host2 has heard of it", promised(TAKEN), || {
        Ok(share(host2, host3)?.is_none_or(|owner| owner.addresses == 0))
    })?;
    println!("{had} addresses taken over; the third host knew after {took:.1?}");
    let mut more = Vec::new();
    for number in 0..40 {
        more.push(lab.container(&format!("more{number}"))?);
    }
    let (left, right) = more.split_at(20);
    attach_all(host2, right, &mut given)?;
    let mut of_one = attach_all(host1, left, &mut given)?;
    of_one.extend(sites[0].host.attach_any(&sites[0].container, &[])?);

    // Each host leaves and returns: the other host gets its addresses immediately, and then donates a share.
    let back = [lab.container("back1")?, lab.container("back2")?];
    let first = leaves_and_returns(host2, host1, &back[0])?;
    ensure!(!of_one.contains(&first), "{first} is in use at host1");
    let second = leaves_and_returns(host1, host2, &back[1])?;
    ensure!(first != second, "{first} is in use at host2");

    // The dead host returns, and does not allocate its former addresses.
    host3.launch(&Launch::plain().flag(RANGE).peer(host1.address()?))?;
    host3.wait_path(host1, usual_path(), MEETING)?;
    let container = lab.container("revived")?;
    let again = only(&host3.attach_any(&container, &[])?)?;
    ensure!(![first, second].contains(&again), "{again} is in use");
    wait_agreed(&[host1, host2, host3])
}

/// After a reset a host starts as a new peer, and soon gets an address
fn leaves_and_returns(host: &Host, other: &Host, container: &Container) -> Result<Ipv4Addr> {
    host.ctl(&["reset"])?;
    wait_for(&format!("{other} owns everything"), promised(TAKEN), || {
        let status = other.ipam()?;
        let own = status.owners.first().map(|owner| owner.addresses);
        ensure!(own == Some(status.range.size()), "{:?}", status.owners);
        Ok(Look::Done(()))
    })?;
    host.launch(&Launch::plain().flag(RANGE).peer(other.address()?))?;
    let begun = Instant::now();
    let address = only(&host.attach_any(container, &[])?)?;
    ensure!(
        begun.elapsed() < promised(SOON),
        "{address} came after {:?}",
        begun.elapsed()
    );
    host.wait_path(other, usual_path(), MEETING)?;
    wait_state(host, IpamState::Ready, AGREED)?;
    wait_agreed(&[host, other])?;
    Ok(address)
}
