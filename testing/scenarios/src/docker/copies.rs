//! Containers and networks that a tool creates from the inspection of others.

use anyhow::{Context as _, Result, ensure};
use lab::docker::Docker;
use lab::requirement::Kernel;
use lab::topology::Lab;
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::{PATIENCE, one_host, wait_name, wait_running};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-copies",
    "a copy of a container or a network has its own identity, and leaves the original alone",
    act,
)
.on(Kernel::OwnFirst);

const DOCKERD: &str = "/run/docker.sock";
const PROXY: &str = "/run/weave/docker.sock";

fn act(lab: &mut Lab) -> Result<()> {
    let mut docker = one_host(lab)?;
    let client = docker.direct();
    docker
        .proxied()
        .sleeper("web", &["--restart=always", "--stop-timeout=0"])?;
    let original = client.inspect("web")?;

    create_copy(&docker, DOCKERD, &original, "clone")?;
    let started = client.run(&["start", "clone"])?;
    // Only newer versions of Docker take the MAC address of a copied endpoint.
    let mut without_mac = original.clone();
    without_mac["NetworkSettings"]["Networks"]["weave"]["MacAddress"] = "".into();
    if !started.status.success() {
        ensure!(started.stderr.contains("has the MAC address"), "{started}");
        client.remove(&["clone"])?;
        create_copy(&docker, DOCKERD, &without_mac, "clone")?;
        client.output(&["start", "clone"])?;
    }
    create_copy(&docker, PROXY, &without_mac, "proxied")?;
    docker.proxied().output(&["start", "proxied"])?;
    let addresses = are_distinct(&docker).context("beside the running original")?;

    client
        .script("$docker restart clone; $docker restart web; $docker stop web clone; $docker start web; $docker start clone")?
        .ok()?;
    ensure!(
        are_distinct(&docker)? == addresses,
        "a restart has changed addresses"
    );
    docker.end_dockerd(Signal::SIGTERM)?;
    docker.end_agent(Signal::SIGTERM)?;
    docker.start_both()?;
    are_distinct(&docker).context("after a restart of Docker and weave-docker")?;

    client
        .script("$docker stop web; $docker rename web web-old; $docker network disconnect -f weave web-old")?
        .ok()?;
    create_copy(&docker, DOCKERD, &original, "web")?;
    client.script("$docker start web; $docker rm web-old")?.ok()?;
    are_distinct(&docker).context("in the place of the original")?;
    wait_name(docker.host(), "web-old", &[], PATIENCE)?;
    edited_copy_has_its_own_address(&docker, without_mac)?;
    network_is_copied(&docker)
}

fn edited_copy_has_its_own_address(docker: &Docker, mut inspected: Value) -> Result<()> {
    let endpoints = json!({"weave": inspected["NetworkSettings"]["Networks"]["weave"]});
    inspected["Config"]["NetworkingConfig"] = json!({"EndpointsConfig": endpoints});
    inspected["Config"]["Env"] = json!(["WEAVE_CIDR=10.32.9.9/12"]);
    create_copy(docker, PROXY, &inspected, "edited")?;
    docker.proxied().output(&["start", "edited"])?;
    wait_name(docker.host(), "edited", &[[10, 32, 9, 9].into()], PATIENCE).map(drop)
}

fn post(docker: &Docker, socket: &str, path: &str, body: &Value) -> Result<Value> {
    lab::http::call(
        &docker.host().path_inside(socket)?,
        &format!("POST {path}"),
        Some(body),
        3 * PATIENCE,
    )
}

fn create_copy(docker: &Docker, socket: &str, inspected: &Value, name: &str) -> Result<()> {
    let mut config = inspected["Config"].clone();
    config["HostConfig"] = inspected["HostConfig"].clone();
    post(
        docker,
        socket,
        &format!("/containers/create?name={name}"),
        &config,
    )?;
    let connection =
        json!({"Container": name, "EndpointConfig": inspected["NetworkSettings"]["Networks"]["weave"]});
    post(docker, socket, "/networks/weave/connect", &connection).map(drop)
}

/// Each container has its own interface, name and id; returns their addresses
fn are_distinct(docker: &Docker) -> Result<Vec<std::net::Ipv4Addr>> {
    let names = ["web", "clone", "proxied"];
    wait_running(docker, &names)?;
    let client = docker.direct();
    let mut addresses = Vec::new();
    for name in names {
        let address = client.address(name)?;
        wait_name(docker.host(), name, &[address], PATIENCE)?;
        client.ping("web", &address.to_string())?;
        let id = client.output(&["inspect", "--format={{.Id}}", name])?;
        let listed = docker.host().ctl(&["ps"])?;
        let is_it =
            |line: &str| line.contains(api::short_id(id.trim())) && line.contains(&format!("{address}/"));
        ensure!(listed.lines().any(is_it), "{name} is {id}: {listed}");
        addresses.push(address);
    }
    Ok(addresses)
}

/// A copy under another name does not join the original
fn network_is_copied(docker: &Docker) -> Result<()> {
    let inspect = |name| -> Result<Value> {
        Ok(serde_json::from_str(&docker.direct().output(&[
            "network",
            "inspect",
            "--format={{json .}}",
            name,
        ])?)?)
    };
    docker
        .proxied()
        .output(&["network", "create", "--driver=weave", "prod"])?;
    let mut copy = inspect("prod")?;
    copy["Name"] = "stage".into();
    let refused = post(docker, PROXY, "/networks/create", &copy)
        .err()
        .context("the copy has the same subnet")?;
    ensure!(
        format!("{refused:#}").contains("of the network prod"),
        "{refused:#}"
    );
    let of_original = copy["IPAM"]["Config"].take();
    let refused = post(docker, DOCKERD, "/networks/create", &copy)
        .err()
        .context("the copy has joined the original")?;
    ensure!(
        format!("{refused:#}").contains("through the proxy"),
        "{refused:#}"
    );
    post(docker, PROXY, "/networks/create", &copy)?;
    ensure!(
        inspect("stage")?["IPAM"]["Config"][0]["Subnet"] != of_original[0]["Subnet"],
        "the copy is the same network"
    );
    Ok(())
}
