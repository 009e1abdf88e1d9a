//! Containers reach others of their subnets, and so does a host that is exposed there.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use anyhow::{Result, ensure};
use lab::namespace::Namespace;
use lab::requirement::Kernel;
use lab::topology::{Container, Host, Lab};
use lab::wait::wait_until;
use lab::weave::{Launch, MEETING, launch_mesh, usual_path};

use super::{reaches, reaches_not};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "expose",
    "subnets are separated; a host reaches those where it is exposed; hide removes everything",
    act,
)
.on(Kernel::AnyInAll);

const ONE: Ipv4Addr = Ipv4Addr::new(10, 2, 1, 1);
const ONE_FAR: Ipv4Addr = Ipv4Addr::new(10, 2, 1, 2);
const TWO: Ipv4Addr = Ipv4Addr::new(10, 2, 2, 1);
const TWO_FAR: Ipv4Addr = Ipv4Addr::new(10, 2, 2, 2);

fn act(lab: &mut Lab) -> Result<()> {
    let [near, far] = lab.hosts_on_segment(["host1", "host2"])?;
    launch_mesh(&[&near, &far], &Launch::plain(), usual_path())?;
    let container1 = attached(lab, "one", &near, ONE)?;
    let one_far = attached(lab, "one-far", &far, ONE_FAR)?;
    let container2 = attached(lab, "two", &near, TWO)?;
    let _two_far = attached(lab, "two-far", &far, TWO_FAR)?;

    apart(&container1, &container2)?;
    let before = State::of(&near)?;
    by_subnet(&near, &one_far)?;
    ensure!(
        State::of(&near)? == before,
        "hide leaves {:?}, before it was {before:?}",
        State::of(&near)?
    );
    chosen(lab, &near, &far)?;
    ensure!(
        State::of(&near)? == before,
        "hide leaves {:?}, before it was {before:?}",
        State::of(&near)?
    );
    Ok(())
}

fn attached(lab: &mut Lab, name: &str, host: &Host, address: Ipv4Addr) -> Result<Container> {
    let container = lab.container(name)?;
    host.attach(&container, &[&format!("{address}/24")])?;
    Ok(container)
}

/// Visible state of an exposed host
#[derive(Debug, PartialEq, Eq)]
struct State {
    addresses: Vec<String>,
    routes: String,
    tables: BTreeSet<String>,
    listed: String,
}

impl State {
    fn of(host: &Host) -> Result<Self> {
        Ok(Self {
            addresses: host.namespace().addresses("weave")?,
            routes: host.namespace().ip(&["route"])?,
            tables: super::tables(host.namespace())?,
            listed: host.ctl(&["ps", "--format", "json"])?,
        })
    }
}

fn apart(container1: &Container, container2: &Container) -> Result<()> {
    for (from, own, other) in [
        (container1, ONE_FAR, [TWO, TWO_FAR]),
        (container2, TWO_FAR, [ONE, ONE_FAR]),
    ] {
        reaches(from.namespace(), own)?;
        for address in other {
            reaches_not(from.namespace(), address)?;
        }
    }
    Ok(())
}

fn expose(host: &Host, address: &str) -> Result<()> {
    let line = ["expose", "--without-masquerade", address];
    let printed = host.ctl(&line)?;
    let wanted = address.split('/').next().unwrap_or_default();
    ensure!(printed.trim() == wanted, "{line:?} printed {printed:?}");
    Ok(())
}

/// The host reaches a subnet only while it has an address there
fn by_subnet(host: &Host, one_far: &Container) -> Result<()> {
    let namespace = host.namespace();
    let all = [ONE, ONE_FAR, TWO, TWO_FAR];
    let can = |reached: &[Ipv4Addr]| -> Result<()> {
        for address in all {
            match reached.contains(&address) {
                true => reaches(namespace, address)?,
                false => reaches_not(namespace, address)?,
            }
        }
        Ok(())
    };
    can(&[])?;
    // A repetition changes nothing.
    for _ in 0..2 {
        expose(host, "10.2.1.101/24")?;
        ensure!(
            namespace.addresses("weave")? == ["10.2.1.101/24"],
            "one address is not there once"
        );
    }
    can(&[ONE, ONE_FAR])?;
    reaches(one_far.namespace(), Ipv4Addr::new(10, 2, 1, 101))?;
    expose(host, "10.2.2.101/24")?;
    can(&all)?;
    for is_there in [true, false] {
        let hidden = host.weavectl(&["hide", "10.2.1.101/24"])?;
        ensure!(hidden.status.success() == is_there, "{hidden}");
        ensure!(
            namespace.addresses("weave")? == ["10.2.2.101/24"],
            "the wrong address is hidden"
        );
    }
    can(&[TWO, TWO_FAR])?;
    host.ctl(&["hide", "10.2.2.101/24"])?;
    can(&[])
}

/// An automatically allocated address stays with the host, through restarts and changes by others
fn chosen(lab: &mut Lab, host: &Host, other: &Host) -> Result<()> {
    let namespace = host.namespace();
    let options = ["expose", "--without-masquerade", "-h", "gate"];
    let address = host.ctl_address(&options)?;
    let again = host.ctl_address(&options)?;
    ensure!(again == address, "the host had {address}, and gets {again}");
    let cidr = format!("{address}/12");

    let container = lab.container("other")?;
    let name = container.namespace().name().to_owned();
    for host in [host, other] {
        let refused = host.weavectl(&["attach", &cidr, &name])?.refused()?;
        ensure!(refused.lines().count() == 1, "{refused}");
    }
    let got = host.attach_any(&container, &[])?;
    ensure!(!got.contains(&address), "a container got the host's {address}");
    reaches(container.namespace(), address)?;

    // Another program removes the address.
    namespace.ip(&["address", "del", &cidr, "dev", "weave"])?;
    let back = wait_until("the address is back", MEETING, || {
        Ok(namespace.addresses("weave")? == [cidr.as_str()])
    })?;
    println!("an address that somebody took from the host is back after {back:.0?}");

    host.kill_weaved()?;
    host.launch(&Launch::plain().peer(other.address_for(host)?))?;
    ensure!(
        namespace.addresses("weave")? == [cidr.as_str()],
        "the address is lost in a restart"
    );
    ensure!(
        host.exposed()? == [address],
        "the restarted weaved does not know the address"
    );
    host.wait_path(other, usual_path(), MEETING)?;
    wait_until("gate has the address after a restart", MEETING, || {
        Ok(other.ctl_address(&["dns-lookup", "gate"])? == address)
    })?;
    let third = lab.container("third")?;
    let got = host.attach_any(&third, &[])?;
    ensure!(
        !got.contains(&address),
        "a container got the host's {address} after a restart"
    );
    given_back(host, other, [&container, &third], address)
}

/// After `hide`, the address is free for others
fn given_back(host: &Host, other: &Host, containers: [&Container; 2], address: Ipv4Addr) -> Result<()> {
    host.ctl(&["hide"])?;
    ensure!(host.exposed()?.is_empty(), "it is exposed after hide");
    let lookup = || -> Result<bool> {
        let finished = other.weavectl(&["dns-lookup", "gate"])?;
        Ok(finished.status.code() == Some(4))
    };
    wait_until("gate is nobody", MEETING, lookup)?;
    for container in containers {
        detach(host, container.namespace())?;
    }
    let [container, _third] = containers;
    let got = host.attach_any(container, &[&format!("{address}/12")])?;
    ensure!(got == [address], "a hidden address is not free: {got:?}");
    detach(host, container.namespace())
}

fn detach(host: &Host, container: &Namespace) -> Result<()> {
    host.ctl(&["detach", container.name()]).map(drop)
}
