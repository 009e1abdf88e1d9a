//! weaved in a container of its own image, without an installation on the host.

use anyhow::{Result, ensure};
use lab::docker::Docker;
use lab::site::on_one_network;
use lab::topology::{ETHERNET, Lab};
use lab::weave::{Launch, MEETING, usual_path};

use crate::scenario::Scenario;
use crate::systemd::package::built;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-image",
    "the container image of weaved: docker load, docker run, a container on the network",
    act,
);

fn act(lab: &mut Lab) -> Result<()> {
    let image = built("-image-amd64.tar")?;
    let sites = on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    let [site1, site2] = &sites;
    site2.host.launch(&Launch::plain())?;
    site2.attach()?;
    let [docker] = Docker::boot([&site1.host])?;
    let client = docker.direct();
    let loaded = client.output(&["load", "--input", &image.to_string_lossy()])?;
    let (_text, name) = loaded.trim().rsplit_once(' ').unwrap_or_default();
    ensure!(name.starts_with("weave:"), "docker load said {loaded:?}");
    let peer = site2.host.address()?.to_string();
    client.output(&[
        "run",
        "--detach",
        "--name=weave",
        "--cap-add=NET_ADMIN",
        "--cap-add=NET_RAW",
        "--cap-add=SYS_ADMIN",
        "--cap-add=SYS_PTRACE",
        "--device=/dev/net/tun",
        "--net=host",
        "--pid=host",
        "--volume=/run/netns:/run/netns:rslave",
        name,
        "--nickname=host1",
        &peer,
    ])?;
    site2.host.wait_path(&site1.host, usual_path(), MEETING)?;
    let container = site1.container.namespace().name();
    client.exec("weave", &["weavectl", "attach", &site1.cidr(), container])?;
    site1.ping(site2, |ping| ping)?.all_answered()?;
    println!("{}", client.exec("weave", &["weavectl", "status"])?);
    client.output(&["stop", "weave"])?;
    client.remove(&["weave"])
}
