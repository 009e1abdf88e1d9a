//! All methods to request an address, and refused requests.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use anyhow::{Result, ensure};
use lab::requirement::Kernel;
use lab::site::on_one_network;
use lab::topology::{Container, ETHERNET, Host, Lab};
use lab::wait::wait_until;
use lab::weave::{Launch, launch_mesh, usual_path};

use super::{AGREED, attach_all, only, ping, wait_agreed};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "addresses",
    "addresses chosen by weaved, by subnet and by the operator, on three hosts; refused requests",
    act,
)
.on(Kernel::AnyInAll);

fn act(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2", "host3"], ETHERNET)?;
    let hosts = sites.each_ref().map(|site| &site.host);
    let launch = Launch::plain().flag("--ipalloc-default-subnet=10.32.0.0/16");
    launch_mesh(&hosts, &launch, usual_path())?;

    let mut given = BTreeSet::new();
    for site in &sites {
        attach_all(&site.host, std::slice::from_ref(&site.container), &mut given)?;
    }
    ensure!(
        given.iter().all(|address| address.octets()[..2] == [10, 32]),
        "not of the default subnet: {given:?}"
    );
    wait_agreed(&hosts)?;
    for site in &sites {
        for address in &given {
            ping(&site.container, *address)?;
        }
    }
    let [site1, site2, _site3] = &sites;
    the_same_again(&site1.host, &site1.container)?;
    ended_and_again(lab, &site1.host, &site2.container)?;
    of_a_subnet(lab, &site1.host, &site2.host)?;
    this_one(lab, &site1.host, &site2.host)?;
    refusals(lab, &site1.host)
}

/// A container with an address gets no second one, and a released address can be allocated again
fn the_same_again(host: &Host, container: &Container) -> Result<()> {
    let first = only(&host.attach_any(container, &[])?)?;
    let again = only(&host.attach_any(container, &["net:default"])?)?;
    ensure!(first == again, "{container} had {first}, and got {again}");
    let active = host.ipam()?.active;
    host.ctl(&["detach", container.namespace().name()])?;
    let left = host.ipam()?.active;
    ensure!(
        left + 1 == active,
        "{active} addresses were in use, and {left} after a detach"
    );
    let freed = only(&host.attach_any(container, &[])?)?;
    ensure!(
        freed == first,
        "{first} was free and is not the lowest that is: {freed}"
    );
    Ok(())
}

/// The address of an ended container is held; a new container with the same name gets it
fn ended_and_again(lab: &mut Lab, host: &Host, witness: &Container) -> Result<()> {
    let container = lab.container("again")?;
    let address = only(&host.attach_any(&container, &[])?)?;
    ping(witness, address)?;
    let attached = host.ctl(&["ps"])?;
    ensure!(attached.contains(&address.to_string()), "{attached}");
    container.end()?;
    wait_until("its end is noticed", AGREED, || {
        Ok(!host.ctl(&["ps"])?.contains(&address.to_string()))
    })?;
    let newcomer = lab.container("newcomer")?;
    let other = only(&host.attach_any(&newcomer, &[])?)?;
    ensure!(other != address, "{newcomer} got the held address {address}");
    // An explicit request gets it nevertheless, until it is detached.
    let literal = format!("{address}/16");
    host.attach(&newcomer, &[&literal])?;
    host.ctl(&["detach", &literal, newcomer.namespace().name()])?;
    let container = lab.container("again")?;
    let again = only(&host.attach_any(&container, &[])?)?;
    ensure!(
        again == address,
        "{address} became {again}, though it is the lowest free one"
    );
    container.end()?;
    wait_until("its end is noticed again", AGREED, || {
        Ok(!host.ctl(&["ps"])?.contains(&address.to_string()))
    })?;
    let container = lab.container("again")?;
    let again = only(&host.attach_any(&container, &[])?)?;
    ensure!(again == address, "{address} became {again}");
    // Another interface has the address, and is reachable immediately.
    ping(witness, again)
}

/// Containers of one subnet on two hosts reach each other; a container can be in two subnets
fn of_a_subnet(lab: &mut Lab, host1: &Host, host2: &Host) -> Result<()> {
    let (near, far) = (lab.container("sub1")?, lab.container("sub2")?);
    let [first, second] = host1.attach_any(&near, &["net:default", "net:10.40.7.0/24"])?[..] else {
        anyhow::bail!("two addresses were requested");
    };
    let other = only(&host2.attach_any(&far, &["net:10.40.7.0/24"])?)?;
    let is_there = |address: Ipv4Addr| address.octets()[..3] == [10, 40, 7];
    ensure!(
        is_there(second) && is_there(other) && !is_there(first),
        "{first} {second} {other}"
    );
    ensure!(second != other, "{second} was allocated twice");
    ping(&near, other)?;
    ping(&far, second)?;
    let gone = host1.ctl(&["detach", "net:10.40.7.0/24", near.namespace().name()])?;
    ensure!(
        gone.trim() == second.to_string(),
        "detached from {gone:?} instead of {second}"
    );
    Ok(())
}

/// The owner of a manually assigned address grants it; it moves with its container, and is refused while in use
fn this_one(lab: &mut Lab, host1: &Host, host2: &Host) -> Result<()> {
    let [container1, container2] = [lab.container("hand1")?, lab.container("hand2")?];
    let [asked, other] = ["10.33.9.9/24", "10.33.9.10/24"];
    host1.attach(&container1, &[asked])?;
    let refused = host2
        .weavectl(&["attach", asked, container2.namespace().name()])?
        .refused()?;
    ensure!(
        refused.contains("10.33.9.9/24 is owned by host") && refused.contains("(host1)"),
        "{refused}"
    );
    host2.attach(&container2, &[&format!("ip:{other}")])?;
    ping(&container1, Ipv4Addr::new(10, 33, 9, 10))?;
    let again = host2.weavectl(&["attach", other, "hand3"])?.refused()?;
    ensure!(!again.contains("10.33.9.9"), "{again}");

    // The address moves from one container to another on the same host, then to the other host.
    host1.ctl(&["detach", container1.namespace().name()])?;
    let heir = lab.container("hand4")?;
    host1.attach(&heir, &[asked])?;
    ping(&container2, Ipv4Addr::new(10, 33, 9, 9))?;
    host1.ctl(&["detach", heir.namespace().name()])?;
    let moved = lab.container("hand5")?;
    host2.attach(&moved, &[asked])?;
    ping(&container2, Ipv4Addr::new(10, 33, 9, 9))?;

    // Outside the range there is no coordination.
    let [near, far] = [lab.container("out1")?, lab.container("out2")?];
    host1.attach(&near, &["10.99.0.1/24"])?;
    host2.attach(&far, &["10.99.0.2/24"])?;
    ping(&near, Ipv4Addr::new(10, 99, 0, 2))?;
    let taken = host1
        .weavectl(&["attach", "10.99.0.1/24", moved.namespace().name()])?
        .refused()?;
    ensure!(taken.contains("10.99.0.1 is in use by container"), "{taken}");
    Ok(())
}

fn refusals(lab: &mut Lab, host: &Host) -> Result<()> {
    let container = lab.container("wrong")?;
    let name = container.namespace().name();
    let before = host.ipam()?;
    for (wanted, told) in [
        (
            "net:10.40.7.1/24",
            "invalid subnet - bits after network prefix are not all zero: 10.40.7.1/24",
        ),
        (
            "net:10.40.7.0/31",
            "invalid subnet - smaller than minimum size 4: 10.40.7.0/31",
        ),
        (
            "net:10.99.5.0/24",
            "subnet 10.99.5.0/24 is not inside 10.32.0.0/12",
        ),
        ("net:everywhere", "no host has such a network"),
        ("10.40.7.0/24", "10.40.7.0/24 is not a host address"),
    ] {
        let refused = host.weavectl(&["attach", wanted, name])?;
        ensure!(refused.status.code() == Some(2), "{refused}");
        let line = refused.refused()?;
        ensure!(
            line.contains(told) && line.trim().lines().count() == 1,
            "{wanted}: {line}"
        );
    }
    let unknown = host.weavectl(&["rmpeer", "nobody"])?;
    ensure!(unknown.status.code() == Some(4), "{unknown}");
    let itself = host.weavectl(&["rmpeer", host.name()])?.refused()?;
    ensure!(itself.contains("is this peer"), "{itself}");
    let running = host.weavectl(&["rmpeer", "host2"])?.refused()?;
    ensure!(running.contains("can be reached"), "{running}");
    let after = host.ipam()?;
    ensure!(before == after, "{before:?} became {after:?}");
    Ok(())
}
