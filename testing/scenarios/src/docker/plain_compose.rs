//! A project on two hosts whose file says nothing but `driver: weave`.

use anyhow::{Context as _, Result, ensure};
use lab::docker::Docker;
use lab::requirement::Kernel;
use lab::topology::Lab;
use lab::wait::{Look, wait_for};
use lab::weave::Launch;
use serde_json::json;

use super::projects::resolves;
use super::{PATIENCE, address_on, operate, two_hosts};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-plain-compose",
    "each kind of name resolves across hosts without a line about DNS; names follow health, and multicast one network",
    act,
).on(Kernel::AnyInAll);

const FILE: &str = r#"
x-sleeper: &sleeper {image: busybox, command: sleep 1000000, stop_grace_period: 0s}
services:
  web: {<<: *sleeper, networks: [alone, back, weave], external_links: ["db:store"]}
  job: {<<: *sleeper, networks: [back]}
  cache: {<<: *sleeper, networks: [alone]}
  own: {<<: *sleeper, networks: [back], dns: 192.0.2.53}
  db:
    <<: *sleeper
    networks: {back: {aliases: [sql, api.example.com]}}
    labels: {works.weave.dns-healthy-only: "true"}
    healthcheck: {test: [CMD, test, "!", -e, /sick], interval: 2s, retries: 1}
networks:
  alone: {}
  back: {driver: weave, internal: true}
  weave: {external: true}
"#;

fn act(lab: &mut Lab) -> Result<()> {
    let [docker1, docker2] = two_hosts(lab, &Launch::plain())?;
    let up = |docker: &Docker, services: &str| {
        std::fs::write(docker.host().files().join("compose.yaml"), FILE)?;
        operate(
            docker,
            &format!("eval $(weavectl env); docker compose -p shop up --detach {services}"),
        )?
        .ok()
    };
    up(&docker1, "db")?;
    docker1.proxied().sleeper("cache", &[])?;
    up(&docker2, "web job cache own")?;
    let database = address_on(&docker1, "shop-db-1", "shop_back")?;
    let inner = if forwards_from_internal_networks(&docker2)? {
        "shop-job-1"
    } else {
        println!("this Docker asks no name server for a container that has only internal networks");
        "shop-web-1"
    };
    for name in [
        "db",
        "sql",
        "db.shop_back",
        "shop-db-1.shop_back",
        "api.example.com",
    ] {
        reaches(&docker2, "shop-web-1", name, database)?;
        reaches(&docker2, inner, name, database)?;
    }
    reaches(&docker2, "shop-web-1", "store", database)?;
    reaches(
        &docker2,
        "shop-web-1",
        "cache",
        address_on(&docker2, "shop-cache-1", "shop_alone")?,
    )?;
    reaches(
        &docker2,
        "shop-web-1",
        "cache.weave",
        docker1.direct().address("cache")?,
    )?;
    let servers = &docker2.direct().inspect("shop-own-1")?["HostConfig"]["Dns"];
    ensure!(
        *servers == json!(["192.0.2.53"]),
        "the file's own servers are now {servers}"
    );

    up(&docker1, "--scale db=2 db")?;
    names_follow_health(&docker1, &docker2, inner)?;
    multicast_keeps_its_network(&docker2)?;
    super::usual_files::work_across_hosts(&docker1, &docker2)
}

/// Returns true if Docker passes queries on from an internal network of its own driver
fn forwards_from_internal_networks(docker: &Docker) -> Result<bool> {
    let client = docker.direct();
    client.output(&["network", "create", "--internal", "probe"])?;
    client.sleeper("probe", &["--net=probe", "--dns=127.0.0.1"])?;
    query_arrives((docker, "probe"), (docker, "probe"))
}

/// Returns true if a container's query for an external name reaches a container, each given with its host
///
/// Nothing listens in the second one, so its kernel counts the query as a datagram for a closed port.
pub(super) fn query_arrives(client: (&Docker, &str), server: (&Docker, &str)) -> Result<bool> {
    let lookup = ["exec", client.1, "nslookup", "-type=a", "www.example.test."];
    let _unanswered = client.0.direct().run(&lookup)?;
    let counters = server.0.direct().exec(server.1, &["cat", "/proc/net/snmp"])?;
    let mut rows = counters.lines().filter(|row| row.starts_with("Udp:"));
    let to_closed_ports = rows.nth(1).and_then(|values| values.split_whitespace().nth(2));
    Ok(to_closed_ports.context("the container counts no datagrams")? != "0")
}

/// Waits until a name leads to this address by the resolver of the C library
fn reaches(docker: &Docker, container: &str, name: &str, address: std::net::Ipv4Addr) -> Result<()> {
    let look = || {
        let printed = docker.direct().exec(container, &["ping", "-c1", "-W5", name])?;
        ensure!(printed.contains(&format!("({address})")), "{printed}");
        Ok(Look::Done(()))
    };
    wait_for(
        &format!("{container} reaches {name} at {address}"),
        PATIENCE,
        look,
    )
    .map(drop)
}

fn names_follow_health(docker1: &Docker, docker2: &Docker, client: &str) -> Result<()> {
    let first = address_on(docker1, "shop-db-1", "shop_back")?;
    let second = address_on(docker1, "shop-db-2", "shop_back")?;
    for (step, expected) in [
        ("exec shop-db-1 touch /sick", &[second][..]),
        ("pause shop-db-2", &[first, second]),
        ("exec shop-db-1 rm /sick", &[first]),
        ("unpause shop-db-2", &[first, second]),
    ] {
        docker1.direct().script(&format!("$docker {step}"))?.ok()?;
        resolves(docker2, client, "db", expected).context(step)?;
        resolves(docker2, client, "shop-db-1", &[first])?;
    }
    Ok(())
}

fn multicast_keeps_its_network(docker: &Docker) -> Result<()> {
    let client = docker.direct();
    let sends_on = |container, network| {
        let route = client.exec(container, &["ip", "route", "get", "224.0.0.251"])?;
        let source = address_on(docker, container, network)?.to_string();
        ensure!(
            route.split_whitespace().any(|word| word == source),
            "{container} does not use {network}: {route}"
        );
        Ok(())
    };
    for _restart in 0..4 {
        client.output(&["restart", "shop-web-1"])?;
        sends_on("shop-web-1", "shop_back")?;
    }
    docker.sh("ip link add lan0 up type bridge")?;
    client
        .script("$docker network create -d macvlan -o parent=lan0 --subnet 198.18.0.0/24 --gateway 198.18.0.1 lan")?
        .ok()?;
    client.sleeper("hub", &["--net=lan"])?;
    sends_on("hub", "lan")?;
    client.output(&["network", "connect", "shop_back", "hub"])?;
    sends_on("hub", "lan")?;
    client.output(&["network", "disconnect", "lan", "hub"])?;
    wait_for("the project gets the route", PATIENCE, || {
        sends_on("hub", "shop_back").map(Look::Done)
    })
    .map(drop)
}
