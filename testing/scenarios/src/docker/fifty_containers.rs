//! Many containers started at once, in a subnet with little more room.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use lab::command::Background;
use lab::docker::IMAGE;
use lab::topology::Lab;
use lab::wait::wait_until;

use super::one_host;
use crate::scenario::{Scenario, is_guest};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-many",
    "fifty containers at once: each has its own address, and reaches all others",
    act,
);

/// Number of containers
const COUNT: usize = 50;
/// A subnet with 62 addresses
const SUBNET: &str = "10.32.4.0/26";
/// Time limit for all of them, on a busy machine with two cores
const START_LIMIT: Duration = Duration::from_secs(240);
/// The same in a guest, where Docker takes six times as long
const IN_A_GUEST: Duration = Duration::from_secs(1440);

fn act(lab: &mut Lab) -> Result<()> {
    let docker = one_host(lab)?;
    let client = docker.proxied();
    let names: Vec<String> = (0..COUNT).map(|number| format!("c{number}")).collect();
    let asked = format!("WEAVE_CIDR=net:{SUBNET}");
    let start = |name: &String| {
        client.start(&[
            "run", "-d", "--name", name, "-e", &asked, IMAGE, "sleep", "1000000",
        ])
    };
    let limit = if is_guest() { IN_A_GUEST } else { START_LIMIT };
    let begun = Instant::now();
    // In a guest with one CPU, Docker's own bridge fails if more start.
    let at_once = if is_guest() { 5 } else { COUNT };
    for names in names.chunks(at_once) {
        let starting: Vec<Background> = names.iter().map(start).collect::<Result<_>>()?;
        for docker1 in starting {
            docker1.wait(limit.saturating_sub(begun.elapsed()))?.ok()?;
        }
    }
    println!("{COUNT} containers, {at_once} at once: {:.1?}", begun.elapsed());
    let complete = wait_until("all are complete", limit, || {
        let listed = docker.host().attachments()?;
        Ok(listed.iter().filter(|item| item.netns.is_some()).count() == COUNT)
    })?;
    println!("and complete {complete:.1?} later");
    let mut owners: BTreeMap<Ipv4Addr, &str> = BTreeMap::new();
    for name in &names {
        let has = client.addresses(name)?;
        let [(address, 26)] = has[..] else {
            anyhow::bail!("{name} has {has:?}");
        };
        let before = owners.insert(address, name);
        ensure!(before.is_none(), "{address} is {name}'s and {before:?}'s");
    }
    let (highest, last) = owners.last_key_value().context("no containers")?;
    ensure!(
        owners
            .keys()
            .all(|address| address.octets()[..3] == [10, 32, 4] && address.octets()[3] < 64),
        "addresses outside {SUBNET}: {owners:?}"
    );
    let first = names.iter().find(|name| name != last).context("no containers")?;
    // Pings all of them from one.
    let targets: Vec<String> = owners.keys().map(ToString::to_string).collect();
    let script = format!(
        "for a in {}; do ping -c1 -W30 -q $a >/dev/null || exit 1; done",
        targets.join(" ")
    );
    client.exec(first, &["sh", "-c", &script])?;
    client.ping(last, first)?;
    println!("the highest address is {highest}");
    Ok(())
}
