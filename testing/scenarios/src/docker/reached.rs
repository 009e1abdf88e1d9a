//! Names of containers in several subnets: reachable addresses come first in responses.

use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use lab::docker::{Client, Docker};
use lab::judge::dig;
use lab::topology::Lab;
use lab::wait::{Look, only_promises, promised, wait_for};
use lab::weave::Launch;

use super::{AT_ONCE, NAMES, two_hosts, wait_name};
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-reached",
    "names of containers in several subnets: reachable addresses come first in responses",
    act,
)
.timed(Timed::InAll);

/// A subnet beside the default one
const MORE: &str = "net:10.40.1.0/24";

/// Number of queries per client: with a random order, half of the responses begin with the wrong address
const QUESTIONS: usize = 12;

fn act(lab: &mut Lab) -> Result<()> {
    let launch = Launch::plain().flag("--ipalloc-default-subnet=10.32.0.0/16");
    let [docker1, docker2] = two_hosts(lab, &launch)?;
    let clients = [docker1.proxied(), docker2.proxied()];
    let both = format!("--env=WEAVE_CIDR=net:default {MORE}");
    let mut addresses = Vec::new();
    for (client, name) in clients.iter().zip(["near", "far"]) {
        client.sleeper(name, &[&both])?;
        let its = client.addresses(name)?;
        ensure!(its.len() == 2, "{name} has {its:?}");
        let its: Vec<Ipv4Addr> = its.into_iter().map(|(address, _length)| address).collect();
        wait_name(docker1.host(), name, &its, AT_ONCE)?;
        addresses.push((name, its));
    }
    if only_promises() {
        return of_the_host(&docker1, &addresses);
    }
    for (asker, option, begins) in [
        ("in-default", "--env=WEAVE_CIDR=net:default".to_owned(), [10, 32]),
        ("in-more", format!("--env=WEAVE_CIDR={MORE}"), [10, 40]),
    ] {
        clients[0].sleeper(asker, &[&option])?;
        for (name, its) in &addresses {
            let reached = its.iter().find(|address| address.octets().starts_with(&begins));
            let reached = reached.with_context(|| format!("{name} has {its:?}"))?;
            for _ in 0..QUESTIONS {
                pings(&clients[0], asker, name, *reached)?;
            }
        }
    }
    of_the_host(&docker1, &addresses)
}

/// A ping by name uses this address, and is answered; DNS responses begin with this address
fn pings(client: &Client, asker: &str, name: &str, address: Ipv4Addr) -> Result<()> {
    let printed = client.exec(asker, &["ping", "-c1", "-W30", name])?;
    ensure!(
        printed.contains(&format!("({address})")),
        "{asker} reaches {name} at {address}: {printed}"
    );
    let whole = format!("{name}.weave.local");
    let printed = client.exec(asker, &["nslookup", &whole])?;
    let (_server, answer) = printed.split_once(&whole).context("nslookup says nothing")?;
    let first = answer
        .split_whitespace()
        .find_map(|word| word.parse::<Ipv4Addr>().ok());
    ensure!(first == Some(address), "{asker} resolves {whole}: {printed}");
    Ok(())
}

/// A host with an address in one of the subnets gets that one first, with UDP and TCP
fn of_the_host(docker: &Docker, addresses: &[(&str, Vec<Ipv4Addr>)]) -> Result<()> {
    let host = docker.host();
    host.ctl(&["expose", MORE])?;
    for (name, its) in addresses {
        let whole = format!("{name}.weave.local");
        for transport in ["+notcp", "+tcp"] {
            wait_for(&format!("{host} reaches {name}"), promised(AT_ONCE), || {
                for _ in 0..QUESTIONS {
                    let answer = dig::ask(host.namespace(), NAMES, &[transport, &whole])?.addresses()?;
                    ensure!(answer.len() == its.len(), "{name} is {answer:?}");
                    if !answer
                        .first()
                        .is_some_and(|first| first.octets().starts_with(&[10, 40]))
                    {
                        return Ok(Look::NotYet(format!("{answer:?}")));
                    }
                }
                Ok(Look::Done(()))
            })?;
        }
    }
    Ok(())
}
