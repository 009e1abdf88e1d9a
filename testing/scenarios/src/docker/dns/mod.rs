//! DNS in Docker containers: another domain, all notations, manually added names, names after a new launch, and
//! disabled names.

mod by_hand;
mod forms;
mod launches;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::docker::{Client, Docker};
use lab::judge::dig;
use lab::topology::Lab;
use lab::wait::{Look, promised, wait_for};
use serde_json::json;

use super::{AT_ONCE, NAMES, PATIENCE};
use crate::names::Server;
use crate::policies::{app, policy};
use crate::scenario::{Scenario, Timed};

pub(crate) const DOCKER_DNS: Scenario = Scenario::new(
    "docker-dns",
    "names in containers: another domain, short names, subdomains, upper and lower case, disabled, manual",
    act,
)
.timed(Timed::InAll);

pub(crate) const LAUNCHED_ANEW: Scenario = Scenario::new(
    "docker-dns-launches",
    "weaved is launched again: names and addresses are preserved, or names are disabled",
    launched_anew,
)
.timed(Timed::InAll);

/// Domain of containers' names; one host gets it in this form, the other one with a dot
const DOMAIN: &str = "corp.example";

/// A name of an external server
const OUTSIDE: &str = "www.example.test";

fn act(lab: &mut Lab) -> Result<()> {
    let (hosts, web, _server) = begin(lab)?;
    forms::act(&hosts, web)?;
    by_hand::act(&hosts, web)?;
    resolves_while_isolated(&hosts).context("under a policy for whole containers")
}

/// The policy keeps Docker's resolver from its servers, and Docker 20.10 then sends no reply at all
fn resolves_while_isolated(hosts: &Hosts) -> Result<()> {
    let client = hosts.host1.proxied();
    client.sleeper("closed", &["--label=app=closed"])?;
    let spec = json!({"podSelector": app("closed"), "policyTypes": ["Egress"]});
    let closed = policy("closed", spec);
    hosts.host1.sh(&format!(
        "echo '{closed}' | weavectl policy apply --whole-container -f -"
    ))?;
    let found = client.exec("closed", &["nslookup", "-type=a", OUTSIDE])?;
    ensure!(
        found.contains(&format!("Address: {}\n", hosts.outside)),
        "{found}"
    );
    Ok(())
}

fn launched_anew(lab: &mut Lab) -> Result<()> {
    let (hosts, web, _server) = begin(lab)?;
    launches::act(&hosts, web)
}

/// Two hosts with a container each, the address of the first container, and an external DNS server
fn begin(lab: &mut Lab) -> Result<(Hosts, Ipv4Addr, Server)> {
    let [host1, host2] = lab.hosts_on_segment(["host1", "host2"])?;
    let outside = host2.address()?;
    let server = Server::start(&host2, outside)?;
    let [host1, host2] = Docker::boot([&host1, &host2])?;
    let hosts = Hosts {
        host1,
        host2,
        outside,
    };
    hosts.ask_elsewhere(server.address)?;
    hosts.launch(&hosts.host1, &[&format!("--dns-domain={DOMAIN}")])?;
    hosts.launch(&hosts.host2, &[&format!("--dns-domain={DOMAIN}.")])?;
    let web = hosts.first_names()?;
    Ok((hosts, web, server))
}

/// Two hosts with Docker
struct Hosts {
    host1: Docker,
    host2: Docker,
    /// Address of the external name
    outside: Ipv4Addr,
}

impl Hosts {
    fn both(&self) -> [&Docker; 2] {
        [&self.host1, &self.host2]
    }

    /// Configures this as the only DNS server of both hosts
    fn ask_elsewhere(&self, server: Ipv4Addr) -> Result<()> {
        for docker in self.both() {
            let file = docker.host().files().join("resolv.conf");
            std::fs::write(&file, format!("nameserver {server}\n"))?;
            let file = file.display();
            docker.sh(&format!("mount --bind {file} /etc/resolv.conf"))?;
        }
        Ok(())
    }

    /// Launches weaved with these options, and weave-docker unless it runs
    fn launch(&self, docker: &Docker, flags: &[&str]) -> Result<()> {
        let host = docker.host();
        let mut line = format!(
            "weavectl launch --no-systemd --state-dir {} --log-file {} --nickname {host}",
            host.state_dir().display(),
            host.log_file().display(),
        );
        for flag in flags {
            line = format!("{line} {flag}");
        }
        for other in self.both() {
            if other.host().name() != host.name() {
                line = format!("{line} {}", other.host().address()?);
            }
        }
        docker.sh(&line).map(drop)
    }

    /// Checks that a container of the proxy and one of a Docker network have names; returns the address of the first
    fn first_names(&self) -> Result<Ipv4Addr> {
        self.host1.proxied().sleeper("web", &[])?;
        let web = self.host1.proxied().address("web")?;
        // The hosts may not have connected yet.
        self.wait_known("web", &[web], PATIENCE)?;
        self.host2.proxied().sleeper("asker", &[])?;
        self.known("asker", &[self.host2.proxied().address("asker")?])?;
        Ok(web)
    }

    /// Waits until both hosts return exactly these addresses for a name of the domain, within a [promised] time
    fn known(&self, name: &str, wanted: &[Ipv4Addr]) -> Result<()> {
        self.wait_known(name, wanted, AT_ONCE)
    }

    fn wait_known(&self, name: &str, wanted: &[Ipv4Addr], deadline: Duration) -> Result<()> {
        for docker in self.both() {
            known_by(docker, name, wanted, deadline)?;
        }
        Ok(())
    }
}

/// Waits until a host returns exactly these addresses for a name of the domain, within a [promised] time
fn known_by(docker: &Docker, name: &str, wanted: &[Ipv4Addr], deadline: Duration) -> Result<()> {
    let wanted: BTreeSet<Ipv4Addr> = wanted.iter().copied().collect();
    let name = format!("{name}.{DOMAIN}");
    let what = format!("{name} is {wanted:?} on {}", docker.host());
    wait_for(&what, promised(deadline), || {
        let answer = dig::ask(docker.host().namespace(), NAMES, &[&name])?;
        let found = answer.set()?;
        let status = if wanted.is_empty() { "NXDOMAIN" } else { "NOERROR" };
        Ok(match found == wanted && answer.status == status {
            true => Look::Done(()),
            false => Look::NotYet(format!("{} {found:?}", answer.status)),
        })
    })
    .map(drop)
}

/// Checks that a name resolves to one of these addresses in a container, and that it is reachable
fn finds(client: &Client, container: &str, name: &str, addresses: &[Ipv4Addr]) -> Result<()> {
    let printed = client
        .exec(container, &["ping", "-c1", "-W30", name])
        .with_context(|| format!("{container} resolves {name}"))?;
    ensure!(
        addresses
            .iter()
            .any(|address| printed.contains(&format!("({address})"))),
        "{container} resolves {name}, which is {addresses:?}: {printed}"
    );
    Ok(())
}

/// Checks that a name does not resolve in a container
fn misses(client: &Client, container: &str, name: &str) -> Result<()> {
    let finished = client.run(&["exec", container, "ping", "-c1", "-W30", name])?;
    let told = finished.to_string();
    ensure!(
        !finished.status.success() && told.contains("bad address"),
        "{container} resolves {name}, which is not there: {told}"
    );
    Ok(())
}
