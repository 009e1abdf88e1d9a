//! The example of the manual: two projects behind one reverse proxy, on two hosts.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::docker::Docker;
use lab::requirement::Kernel;
use lab::topology::Lab;
use lab::wait::{Look, wait_for};
use lab::weave::Launch;
use nix::sys::signal::Signal;
use serde_json::Value;

use super::projects::resolves;
use super::{PATIENCE, address_on, operate, two_hosts};
use crate::apart::only_neighbor_hears;
use crate::main_job;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-layout",
    "web servers on a shared network and on that of their project; they keep their addresses through all restarts",
    act,
)
.on(Kernel::AnyInAll);

/// The projects, each with the port of the proxy that leads to it
const PROJECTS: [(&str, u16); 2] = [("shop", 8080), ("blog", 8081)];

/// Longer than the default of `--ipalloc-hold`
const BEYOND_THE_HOLD: Duration = Duration::from_secs(32);

fn act(lab: &mut Lab) -> Result<()> {
    let [docker1, mut docker2] = two_hosts(lab, &Launch::plain())?;
    main_job::has_backend_of_run(docker1.host())?;
    let page = pages::read("docs/networks.md")?.text;
    let file = blocks(&page, "yaml").next().context("the page has no project")?;
    for (docker, commands) in [&docker1, &docker2]
        .into_iter()
        .zip(blocks(&page, "sh scenario=docker-layout"))
    {
        std::fs::write(docker.host().files().join("compose.yaml"), file)?;
        print!("{}", operate(docker, commands)?.ok()?);
    }
    serves(&docker1, &docker2)?;
    are_apart(&docker1, &docker2)?;
    is_listed(&docker1, &docker2)?;
    is_on_both_networks(&docker1, &docker2)?;

    operate(
        &docker2,
        "eval $(weavectl env); docker compose -p shop up --detach --no-recreate --scale web=3 web",
    )?
    .ok()?;
    let before = addresses(&docker2)?;
    operate(
        &docker2,
        "eval $(weavectl env); docker compose -p shop restart --timeout 0",
    )?
    .ok()?;
    have(&docker2, &before).context("after docker compose restart")?;
    operate(
        &docker2,
        "eval $(weavectl env); docker compose -p shop stop --timeout 0; docker compose -p shop start web",
    )?
    .ok()?;
    have(&docker2, &before).context("after docker compose stop and start")?;
    let checked = operate(&docker2, "weavectl check")?.stdout;
    ensure!(
        checked.contains("\nok ") && !checked.contains("repaired"),
        "weaved has taken the end of a container for a fault: {checked}"
    );
    docker2.end_dockerd(Signal::SIGTERM)?;
    // The proxy then takes any free address, before the web servers start.
    std::thread::sleep(BEYOND_THE_HOLD);
    docker2.start_dockerd()?;
    have(&docker2, &before).context("after a restart of Docker")?;
    serves(&docker1, &docker2).context("after a restart of Docker")?;
    are_apart(&docker1, &docker2).context("after a restart of Docker")?;

    joins_while_running(&docker1, &docker2)
}

fn blocks<'a>(page: &'a str, info: &str) -> impl Iterator<Item = &'a str> {
    let parts = page.split("```").skip(1).step_by(2);
    parts.filter_map(move |part| part.strip_prefix(info)?.strip_prefix('\n'))
}

/// The proxy reaches the web servers, and only these reach their databases
fn serves(docker1: &Docker, docker2: &Docker) -> Result<()> {
    for (project, port) in PROJECTS {
        let fetch = format!("curl -sf -m5 --noproxy '*' http://127.0.0.1:{port}/hostname");
        let (hostname, _took) = wait_for(&fetch, PATIENCE, || docker2.sh(&fetch).map(Look::Done))?;
        let served_by = &docker2.direct().inspect(hostname.trim())?["Name"];
        ensure!(
            served_by.to_string().contains(project),
            "{served_by} has answered for {project}"
        );
        let web = format!("{project}-web-1");
        let db = address_on(docker1, &format!("{project}-db-1"), &format!("{project}_back"))?;
        resolves(docker2, &web, "db", &[db])?;
        docker2.direct().ping(&web, "db")?;
        let ping = docker2
            .direct()
            .run(&["exec", "proxy", "ping", "-c1", "-W1", &db.to_string()])?;
        ensure!(ping.stdout.contains("100% packet loss"), "{ping}");
    }
    resolves(docker2, "proxy", "db", &[])
}

/// Neither multicast nor a packet to an address passes between the networks, on one host and across hosts
fn are_apart(docker1: &Docker, docker2: &Docker) -> Result<()> {
    let shop_db = inside(docker1, "shop-db-1");
    let shop_web = inside(docker2, "shop-web-1");
    let blog_db = inside(docker1, "blog-db-1");
    let proxy = inside(docker2, "proxy");
    only_neighbor_hears(&shop_db, &[], &shop_web, &[&blog_db, &proxy])?;
    let db = address_on(docker1, "shop-db-1", "shop_back")?.to_string();
    only_neighbor_hears(&proxy, &[&db], &shop_web, &[&shop_db, &blog_db])
}

pub(super) fn inside<'a>(docker: &'a Docker, container: &'a str) -> impl Fn(&str) -> Result<String> + 'a {
    move |command| {
        Ok(docker
            .direct()
            .script(&format!("$docker exec {container} {command}"))?
            .stdout)
    }
}

/// Lists name the networks and the containers as Docker does
fn is_listed(docker1: &Docker, docker2: &Docker) -> Result<()> {
    let shown: Value =
        serde_json::from_str(
            &docker1
                .host()
                .ctl(&["network", "inspect", "--json", "shop_back"])?,
        )?;
    let ids = shown["containers"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|one| one["container"].clone());
    let expected = [
        docker1.direct().inspect("shop-db-1")?["Id"].take(),
        docker2.direct().inspect("shop-web-1")?["Id"].take(),
    ];
    ensure!(ids.eq(expected), "{shown}");
    print!("{}", docker1.host().ctl(&["network", "inspect", "shop_back"])?);
    let listed = docker2.host().ctl(&["ps", "--quiet"])? + &docker2.host().ctl(&["status", "dns"])?;
    ensure!(!listed.contains(':'), "{listed}");
    Ok(())
}

/// A web server keeps its own database beside a namesake on `weave`, and uses each interface for its own address
fn is_on_both_networks(docker1: &Docker, docker2: &Docker) -> Result<()> {
    docker1.proxied().sleeper("db", &[])?;
    resolves(docker2, "proxy", "db", &[docker1.direct().address("db")?])?;
    resolves(
        docker2,
        "shop-web-1",
        "db",
        &[address_on(docker1, "shop-db-1", "shop_back")?],
    )?;
    let web = address_on(docker2, "shop-web-1", "weave")?.to_string();
    let answers = docker1
        .direct()
        .exec("db", &["arping", "-b", "-c1", "-w3", "-I", "ethwe0", &web])?;
    ensure!(answers.matches("reply from").count() == 1, "{answers}");
    docker1.direct().remove(&["db"])?;
    for [from, to] in [
        ["shop-web-1", "proxy"],
        ["shop-web-1", "shop-db-1"],
        ["shop-db-1", "shop-web-1"],
    ] {
        docker1.host().ctl(&["why", from, to])?;
    }
    Ok(())
}

/// Returns the addresses of the web servers of one project, on both networks
fn addresses(docker: &Docker) -> Result<Vec<Ipv4Addr>> {
    let mut all = Vec::new();
    for number in 1..=3 {
        let container = format!("shop-web-{number}");
        let inside = docker.direct().exec(&container, &["ip", "-o", "-4", "address"])?;
        for (network, prefix) in [("weave", 12), ("shop_back", 22)] {
            let address = address_on(docker, &container, network)?;
            let is_alone = inside.matches(&format!(" {address}/")).count() == 1;
            ensure!(
                is_alone && inside.contains(&format!(" {address}/{prefix} ")),
                "{inside}"
            );
            all.push(address);
        }
    }
    Ok(all)
}

fn have(docker: &Docker, before: &[Ipv4Addr]) -> Result<()> {
    let (now, _took) = wait_for("the web servers run", PATIENCE, || {
        addresses(docker).map(Look::Done)
    })?;
    ensure!(now == before, "they had {before:?}, and have {now:?}");
    Ok(())
}

/// A running container joins a network inside its own, or around it, and loses no packet
fn joins_while_running(docker1: &Docker, docker2: &Docker) -> Result<()> {
    let web = address_on(docker2, "blog-web-1", "weave")?.to_string();
    let inner = address_on(docker2, "shop-web-1", "shop_back")?.to_string();
    let client = docker1.direct();
    docker1.proxied().sleeper("admin", &[])?;
    for (container, network, old_peer, new_peer) in [
        ("admin", "shop_back", &web, &inner),
        ("shop-db-1", "weave", &inner, &web),
    ] {
        client.ping(container, old_peer)?;
        let printed = client.script(&format!(
            "$docker exec {container} ping -q -i0.01 -c300 -W10 {old_peer} & sleep 1; $docker network connect {network} {container}; wait"
        ))?;
        ensure!(printed.stdout.contains(" 300 packets received"), "{printed}");
        client.ping(container, new_peer)?;
        wait_for("all routes are in the main table", PATIENCE, || {
            let routes = client.exec(container, &["ip", "route"])?;
            ensure!(
                routes.contains("10.32.0.0/12 dev") && routes.contains("/22 dev"),
                "{routes}"
            );
            Ok(Look::Done(()))
        })?;
    }
    Ok(())
}
