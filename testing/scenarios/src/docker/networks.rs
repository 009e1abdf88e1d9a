//! Docker networks of the driver `weave`, without the proxy.

use std::net::Ipv4Addr;

use anyhow::{Result, ensure};
use lab::docker::{Client, IMAGE};
use lab::topology::Lab;
use lab::wait::{Look, wait_for, wait_until};
use lab::weave::Launch;

use super::{PATIENCE, same_address, two_hosts};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-networks",
    "containers on the default network of the driver weave, and on a manually created one",
    act,
);

fn act(lab: &mut Lab) -> Result<()> {
    let [mut docker1, docker2] = two_hosts(lab, &Launch::plain())?;
    let [client1, client2] = [docker1.direct(), docker2.direct()];
    for client in [&client1, &client2] {
        wait_until("Docker has the network weave", PATIENCE, || {
            let listed = client.run(&["network", "ls", "--format", "{{.Name}} {{.Driver}}"])?;
            Ok(listed.ok()?.lines().any(|line| line == "weave weave"))
        })?;
    }
    client1.sleeper("a1", &["--net=weave"])?;
    client2.sleeper("a2", &["--net=weave"])?;
    let [first, second] = [client1.address("a1")?, client2.address("a2")?];
    ensure!(first != second, "{first} twice");
    let told = client1.inspect("a1")?;
    let told = &told["NetworkSettings"]["Networks"]["weave"]["IPAddress"];
    ensure!(
        told.as_str() == Some(&first.to_string()),
        "{told}, and not {first}"
    );
    client1.ping("a1", &second.to_string())?;
    client2.ping("a2", &first.to_string())?;
    client1.ping("a1", "127.0.0.1")?;

    // A manually created network, and a container that joins and leaves it while running.
    let line = [
        "network",
        "create",
        "--driver=weave",
        "--ipam-driver=null",
        "mine",
    ];
    client1.output(&line)?;
    client1.sleeper("b1", &[])?;
    client1.output(&["network", "connect", "mine", "b1"])?;
    client1.address("b1")?;
    client1.ping("b1", &second.to_string())?;
    client1.output(&["network", "disconnect", "mine", "b1"])?;
    let left = client1.interfaces("b1")?;
    ensure!(left == ["eth0"], "after disconnect: {left:?}");

    multicast_goes_on(&client1, "a1")?;

    client1.remove(&["a1", "b1"])?;
    client1.output(&["network", "rm", "mine"])?;
    // Only an explicit request gets the address immediately.
    let line = ["run", "--rm", "--net=weave", IMAGE, "ip", "-o", "-4", "address"];
    let printed = client1.output(&line)?;
    let other = printed.lines().find(|line| line.contains("ethwe0"));
    let other = other.and_then(|line| line.split_whitespace().nth(3)?.split('/').next()?.parse().ok());
    let other: Option<Ipv4Addr> = other;
    ensure!(
        other.is_some() && other != Some(second),
        "a new container has {printed}"
    );

    same_address::after_each_restart(&mut docker1)
}

/// One of two networks has a container's multicast route, and the other takes it over
fn multicast_goes_on(client: &Client, container: &str) -> Result<()> {
    let line = [
        "network",
        "create",
        "--driver=weave",
        "--ipam-driver=weave",
        "--subnet=10.3.0.0/24",
        "far",
    ];
    client.output(&line)?;
    // Older versions of Docker never reuse the number of an interface, newer ones do.
    let way = |others: &[&str]| {
        wait_for("multicast goes by one interface", PATIENCE, || {
            let routes = client.exec(container, &["ip", "route"])?;
            let ways = routes
                .lines()
                .filter(|route| route.starts_with("224.0.0.0/4 dev "));
            let ways: Vec<&str> = ways.filter_map(|route| route.split(' ').nth(2)).collect();
            Ok(match *ways.as_slice() {
                [way] if !others.contains(&way) => Look::Done(way.to_owned()),
                [] | [_, ..] => Look::NotYet(routes),
            })
        })
        .map(|(way, _took)| way)
    };
    let first = way(&[])?;
    client.output(&["network", "connect", "far", container])?;
    ensure!(way(&[])? == first, "multicast already uses another network");
    client.output(&["network", "disconnect", "weave", container])?;
    let second = way(&[&first])?;
    client.output(&["network", "connect", "weave", container])?;
    ensure!(way(&[])? == second, "multicast already uses another network");
    client.output(&["network", "disconnect", "far", container])?;
    way(&[&second])?;
    client.output(&["network", "rm", "far"])?;
    Ok(())
}
