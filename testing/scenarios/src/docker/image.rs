//! weaved in a container of its own image, without an installation on the host.

use anyhow::{Result, ensure};
use lab::docker::{Docker, IMAGE};
use lab::site::on_one_network;
use lab::topology::{ETHERNET, Lab};
use lab::wait::{Look, PATIENCE, wait_for};
use lab::weave::{Launch, MEETING, usual_path};

use crate::scenario::Scenario;
use crate::systemd::package::built;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-image",
    "the container image of weaved: docker load, docker run, a container on the network",
    act,
);

fn act(lab: &mut Lab) -> Result<()> {
    let image = built(concat!("weave-", env!("CARGO_PKG_VERSION"), "-image-amd64.tar"))?;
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
        "--volume=/run/weave:/run/weave",
        name,
        "--nickname=host1",
        &peer,
    ])?;
    site2.host.wait_path(&site1.host, usual_path(), MEETING)?;
    let container = site1.container.namespace().name();
    client.exec("weave", &["weavectl", "attach", &site1.cidr(), container])?;
    site1.ping(site2, |ping| ping)?.all_answered()?;
    leads_to_a_first_container(&docker, name)?;
    println!("{}", client.exec("weave", &["weavectl", "status"])?);
    client.output(&["stop", "weave"])?;
    client.remove(&["weave", "weave-docker"])
}

fn leads_to_a_first_container(docker: &Docker, image: &str) -> Result<()> {
    let capabilities = "--cap-add=NET_ADMIN --cap-add=NET_RAW --cap-add=SYS_ADMIN --cap-add=SYS_PTRACE";
    let options = "--net=host --pid=host --volumes-from weave --entrypoint weave-docker";
    let run = format!("$docker run --detach --name weave-docker {capabilities} {options} {image}");
    docker.direct().script(&run)?.ok()?;
    let proxied = docker.proxied();
    wait_for("the proxy answers", PATIENCE, || {
        proxied.output(&["version"]).map(Look::Done)
    })?;
    proxied.sleeper("a1", &[])?;
    proxied.output(&["run", "--rm", IMAGE, "ping", "-c1", "-W10", "a1"])?;
    docker.direct().sleeper("a2", &[])?;
    docker.direct().exec("weave", &["weavectl", "attach", "a2"])?;
    proxied.ping("a1", "a2")?;
    proxied.remove(&["a1", "a2"])
}
