//! Names and aliases of containers on Docker networks resolve on all hosts.

use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use lab::docker::{Client, Docker};
use lab::topology::Lab;
use lab::weave::{Launch, MEETING, usual_path};
use nix::sys::signal::Signal;

use super::{known, two_hosts};
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-aliases",
    "aliases on Docker networks are known on all hosts, also after restarts",
    act,
)
.timed(Timed::InAll);

/// In the allocation range, and outside of it
const NETWORKS: [(&str, &str); 2] = [("n1", "10.32.9.0/24"), ("n2", "10.3.0.0/24")];

fn act(lab: &mut Lab) -> Result<()> {
    let [mut docker1, docker2] = two_hosts(lab, &Launch::plain())?;
    let [client1, client2] = [docker1.direct(), docker2.direct()];
    for docker in [&docker1, &docker2] {
        for (name, subnet) in NETWORKS {
            docker.proxied().network(name, subnet)?;
        }
    }
    let dns = docker2.host().ctl(&["dns-args"])?;
    let dns: Vec<&str> = dns.split_whitespace().collect();
    let on = |network| [&["--net", network, "--network-alias=web"], &dns[..]].concat();
    client1.sleeper("c1", &on("n1"))?;
    let first = on_network(&client1, "c1", "n1")?;
    known(&docker1, &docker2, "web", &[first])?;
    client2.sleeper("c2", &on("n1"))?;
    let second = on_network(&client2, "c2", "n1")?;
    known(&docker1, &docker2, "web", &[first, second])?;
    for (name, address) in [("c1", first), ("c2", second)] {
        known(&docker1, &docker2, name, &[address])?;
    }
    let id = client1.inspect("c1")?["Id"].as_str().context("no id")?.to_owned();
    known(&docker1, &docker2, id.get(..12).context("no id")?, &[first])?;
    client2.ping("c2", "c1.weave.local")?;

    // Connected to a second network while running, like compose does.
    client1.output(&["network", "connect", "--alias=db", "--alias=db.two", "n2", "c1"])?;
    let other = on_network(&client1, "c1", "n2")?;
    let all_known = |docker1: &Docker, first, other| -> Result<()> {
        known(docker1, &docker2, "db", &[other])?;
        known(docker1, &docker2, "db.two", &[other])?;
        known(docker1, &docker2, "web", &[first, second])?;
        known(docker1, &docker2, "c1", &[first, other])
    };
    all_known(&docker1, first, other)?;

    for end in [lab::topology::Host::stop, lab::topology::Host::kill_weaved] {
        end(docker1.host())?;
        docker1
            .host()
            .launch(&Launch::plain().peer(docker2.host().address()?))?;
        docker1.host().wait_path(docker2.host(), usual_path(), MEETING)?;
        all_known(&docker1, first, other).context("weaved was ended")?;
    }
    for signal in [Signal::SIGTERM, Signal::SIGKILL] {
        docker1.end_agent(signal)?;
        docker1.start_agent(&[])?;
        all_known(&docker1, first, other).context("weave-docker was ended")?;
    }
    client1.output(&["restart", "-t0", "c1"])?;
    let (first, other) = (
        on_network(&client1, "c1", "n1")?,
        on_network(&client1, "c1", "n2")?,
    );
    all_known(&docker1, first, other).context("the container has restarted")?;

    client1.output(&["network", "disconnect", "n2", "c1"])?;
    known(&docker1, &docker2, "db", &[])?;
    known(&docker1, &docker2, "db.two", &[])?;
    known(&docker1, &docker2, "c1", &[first])?;
    client2.remove(&["c2"])?;
    known(&docker1, &docker2, "web", &[first])?;
    client1.output(&["kill", "c1"])?;
    known(&docker1, &docker2, "web", &[])?;
    known(&docker1, &docker2, "c1", &[])?;

    // Also for a container connected by the proxy.
    let proxied = docker1.proxied();
    proxied.sleeper("c3", &[])?;
    let own = on_network(&proxied, "c3", "weave")?;
    proxied.output(&["network", "connect", "--alias=more", "n2", "c3"])?;
    let other = on_network(&proxied, "c3", "n2")?;
    known(&docker1, &docker2, "more", &[other])?;
    known(&docker1, &docker2, "c3", &[own, other])?;
    proxied.output(&["rename", "c3", "c4"])?;
    known(&docker1, &docker2, "c4", &[own, other])?;
    known(&docker1, &docker2, "c3", &[])?;
    proxied.remove(&["c4"])?;
    known(&docker1, &docker2, "more", &[])?;
    known(&docker1, &docker2, "c4", &[])?;
    dropped_aliases_stay_away(&docker1, &docker2)
}

/// Connects a container again with another alias, first while it runs and then while it is stopped
fn dropped_aliases_stay_away(near: &Docker, far: &Docker) -> Result<()> {
    let client = near.direct();
    let reconnect = |alias| {
        client.output(&["network", "disconnect", "n1", "blue"])?;
        client.output(&["network", "connect", "--alias", alias, "n1", "blue"])
    };
    let has_alias = |alias| known(near, far, alias, &[on_network(&client, "blue", "n1")?]);
    client.sleeper("blue", &["--net=n1", "--network-alias=live"])?;
    has_alias("live")?;

    reconnect("standby")?;
    has_alias("standby")?;
    known(near, far, "live", &[])?;

    client.output(&["kill", "blue"])?;
    reconnect("retired")?;
    client.output(&["start", "blue"])?;
    has_alias("retired")?;
    known(near, far, "standby", &[])
}

/// Returns the address on one of Docker's networks
fn on_network(client: &Client, container: &str, network: &str) -> Result<Ipv4Addr> {
    let told = &client.inspect(container)?["NetworkSettings"]["Networks"][network]["IPAddress"];
    let address = told.as_str().unwrap_or_default().parse();
    let address = address.with_context(|| format!("{container} is not on {network}: {told}"))?;
    let has = client.exec(container, &["ip", "-4", "address"])?;
    ensure!(has.contains(&format!("inet {address}/")), "{container} has {has}");
    Ok(address)
}
