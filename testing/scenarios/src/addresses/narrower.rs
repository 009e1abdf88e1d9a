//! Addresses of a wide subnet beside a narrower one inside it.

use anyhow::{Result, ensure};
use ipnetwork::Ipv4Network;
use lab::topology::{Host, Lab};
use lab::wait::{Look, wait_for};
use lab::weave::{Launch, launch_mesh, usual_path};

use super::{AGREED, containers, only};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "addresses-beside-a-subnet",
    "no host allocates an address of the default subnet inside a narrower one; older ones there are reported",
    act,
);

/// 15 addresses of the range are outside the subnet
const RANGE: &str = "--ipalloc-range=10.32.0.0/27";
const SUBNET: &str = "10.32.0.0/28";

fn act(lab: &mut Lab) -> Result<()> {
    let hosts = lab.hosts_on_segment(["host1", "host2", "host3"])?;
    let [host1, host2, host3] = &hosts;
    let launch = Launch::plain().flag(RANGE).flag("--ipalloc-hold=0");
    launch_mesh(&[host1, host2, host3], &launch, usual_path())?;
    let (early, inner) = (lab.container("early")?, lab.container("inner")?);
    host2.attach(&early, &["10.32.0.9/27"])?;
    host1.attach_any(&inner, &[&format!("net:{SUBNET}")])?;
    wait_overlaps(host2, 1)?;
    host2.stop()?;
    host2.launch(&launch.peer(host1.address()?))?;
    wait_overlaps(host2, 1)?;

    let subnet: Ipv4Network = SUBNET.parse()?;
    for (container, host) in containers(lab, "wide", 15)?.iter().zip(hosts.iter().cycle()) {
        let address = only(&host.attach_any(container, &[])?)?;
        ensure!(!subnet.contains(address), "{host} allocated {address}");
    }
    inner.end()?;
    wait_overlaps(host2, 0)?;
    let late = lab.container("late")?;
    // The range is full for the third host until it has heard of that too.
    let (address, _took) = wait_for("the third host has an address", AGREED, || {
        only(&host3.attach_any(&late, &[])?).map(Look::Done)
    })?;
    ensure!(subnet.contains(address), "{address} is in use");
    wider_requests_free_nothing(lab)
}

/// A request for the default subnet yields the holder's address in a narrower one, which its undoing must leave
fn wider_requests_free_nothing(lab: &mut Lab) -> Result<()> {
    const NARROW: &str = "net:10.40.9.0/24";
    let host = lab.host("single")?;
    host.launch(&Launch::plain())?;
    let first = lab.container("first")?;
    let of_first = only(&host.attach_any(&first, &[NARROW])?)?;
    host.ctl(&["expose", NARROW])?;
    for wider in ["net:default".to_owned(), format!("{of_first}/12")] {
        host.weavectl(&["attach", &wider, first.namespace().name()])?
            .refused()?;
    }
    host.ctl(&["expose", "net:default"])?;
    host.ctl(&["hide", "net:default"])?;
    let of_host = host.sh("ip -o -4 address show dev weave")?;
    let next = only(&host.attach_any(&lab.container("next")?, &[NARROW])?)?;
    ensure!(
        next != of_first && of_host.contains("/24") && !of_host.contains(&format!(" {next}/")),
        "{next} is given twice; the container has {of_first}, and the host {of_host}"
    );
    Ok(())
}

fn wait_overlaps(host: &Host, count: usize) -> Result<()> {
    let look = || {
        let overlaps = host.ipam()?.overlaps;
        ensure!(overlaps.len() == count, "{overlaps:?}");
        Ok(Look::Done(()))
    };
    wait_for(&format!("{host} reports {count} overlaps"), AGREED, look).map(drop)
}
