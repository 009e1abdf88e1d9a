//! Containers that configure their own network: a router between two projects, and a firewall that flushes all rules.

use anyhow::Result;
use lab::requirement::Kernel;
use lab::topology::Lab;
use lab::wait::{Look, wait_for};

use super::layout::inside;
use super::{PATIENCE, address_on, one_host};
use crate::apart::only_neighbor_hears;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-router",
    "a container routes between two networks, whose multicast stays apart, also after a flush in a container",
    act,
)
.on(Kernel::AnyInAll);

const SHOP: &str = "10.40.1.0/24";
const BLOG: &str = "10.40.2.0/24";

fn act(lab: &mut Lab) -> Result<()> {
    let docker = one_host(lab)?;
    let client = docker.proxied();
    // Each network has one container with its name.
    for (name, subnet) in [("shop", SHOP), ("blog", BLOG)] {
        client.output(&["network", "create", "--driver=weave", "--subnet", subnet, name])?;
        client.sleeper(name, &["--net", name, "--cap-add=NET_ADMIN"])?;
    }
    client.sleeper("far", &["--env=WEAVE_CIDR=10.2.1.1/24"])?;
    client.sleeper("router", &["--net=shop", "--sysctl=net.ipv4.ip_forward=1"])?;
    client.output(&["network", "connect", "blog", "router"])?;
    for (name, destination) in [("shop", BLOG), ("blog", "0.0.0.0/0")] {
        let router = address_on(&docker, "router", name)?.to_string();
        client.exec(name, &["ip", "route", "replace", destination, "via", &router])?;
    }
    let target = address_on(&docker, "blog", "blog")?.to_string();
    wait_for("the router connects the networks", PATIENCE, || {
        client
            .exec("shop", &["ping", "-c1", "-W1", &target])
            .map(Look::Done)
    })?;

    let nft = format!("nsenter --net --target {} nft", client.pid("blog")?);
    docker.sh(&format!("{nft} flush ruleset"))?;
    wait_for("the rules return", PATIENCE, || {
        docker
            .sh(&format!("{nft} list table ip weave-networks"))
            .map(Look::Done)
    })?;
    let [shop, blog, router, far] = ["shop", "blog", "router", "far"].map(|name| inside(&docker, name));
    only_neighbor_hears(&shop, &[], &router, &[&blog, &far])?;
    only_neighbor_hears(&far, &[], &far, &[&shop, &blog])
}
