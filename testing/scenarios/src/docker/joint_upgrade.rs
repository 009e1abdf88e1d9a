//! The upgrade from 0.1.0 with the commands of docs/older-releases.md, on hosts with systemd and running containers.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, bail, ensure};
use lab::docker::{IMAGE, PROXY};
use lab::requirement::Kernel;
use lab::topology::{Host, Lab};
use lab::wait::{Look, wait_for, wait_until};
use lab::weave::{Launch, MEETING, Version};
use serde_json::Value;

use super::PATIENCE;
use super::units::{import_image, install_docker};
use crate::scenario::Scenario;
use crate::systemd::machine::Machine;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    NAME,
    "three hosts of 0.1.0 are upgraded together: containers keep running, with their addresses and names",
    act,
)
.on(Kernel::Plain);

const NAME: &str = "upgrade-joint";
const PAGE: &str = "docs/older-releases.md";
const PASSWORD: &str = "correct-horse-battery-staple";

/// Options that 0.1.0 stores, the duration without a unit; with the trusted subnets, the hosts can use fastdp
const OPTIONS: &str = "--ipalloc-range=10.2.0.0/16 --heartbeat-interval=1s --trusted-subnets=0.0.0.0/0";

fn act(lab: &mut Lab) -> Result<()> {
    let (before, after) = commands()?;
    let [host1, host2, host3, forgotten] = lab.hosts_on_segment(["host1", "host2", "host3", "forgotten"])?;
    let hosts = [host1, host2, host3];
    let members = network(&hosts)?;
    let mut containers = Vec::new();
    for member in &members {
        containers.push(Container::run(member, "old", "")?);
    }
    members[0].sh("weavectl dns-add old-host1 -h web")?;
    let exposed = members[1].sh("weavectl expose")?;
    reach_each_other(&containers)?;
    let known = members
        .iter()
        .map(Member::knowledge)
        .collect::<Result<Vec<_>>>()?;

    members
        .iter()
        .try_for_each(|member| member.sh(&before).map(drop))?;
    members
        .iter()
        .try_for_each(|member| member.machine.upgrade(&member.host))?;
    members
        .iter()
        .try_for_each(|member| member.sh(&after).map(drop))?;

    for (member, known) in members.iter().zip(known) {
        wait_for(&format!("{} knows what it knew", member.host), PATIENCE, || {
            let now = member.knowledge()?;
            ensure!(now == known, "{now:#?}, and before: {known:#?}");
            Ok(Look::Done(()))
        })?;
    }
    for container in &containers {
        let now = Container::find(container.member, container.name.clone())?;
        ensure!(
            (now.address, &now.started) == (container.address, &container.started),
            "{} has {} since {}, and had {} since {}",
            now.name,
            now.address,
            now.started,
            container.address,
            container.started
        );
        container.reaches("web", containers[0].address)?;
        container.reaches(exposed.trim(), exposed.trim().parse()?)?;
    }
    // Each host owns a third of the range: at least two have to get a part of this subnet from another one.
    for member in &members {
        containers.push(Container::run(member, "new", "")?);
    }
    let mut in_subnet = Vec::new();
    for member in &members {
        in_subnet.push(Container::run(member, "subnet", "-e WEAVE_CIDR=net:10.2.9.0/24")?);
    }
    let all = containers
        .iter()
        .chain(&in_subnet)
        .map(|container| container.address);
    let all: Vec<Ipv4Addr> = all.chain([exposed.trim().parse()?]).collect();
    ensure!(
        BTreeSet::from_iter(&all).len() == all.len(),
        "an address is there twice: {all:?}"
    );
    ensure!(
        all.iter().all(|address| address.octets()[..2] == [10, 2]),
        "outside the range: {all:?}"
    );
    reach_each_other(&containers)?;
    reach_each_other(&in_subnet)?;
    for member in &members {
        wait_until("the host is ok", PATIENCE, || {
            member.sh("weavectl status --check").map(|_ok| true)
        })?;
    }
    is_told_to_upgrade(&forgotten, &members[0])
}

/// Returns the commands of the page before and after the installation
fn commands() -> Result<(String, String)> {
    let mut blocks = pages::read(PAGE)?.blocks;
    blocks.retain(|block| block.is_run_by(NAME));
    let [before, after] = blocks.as_slice() else {
        bail!(
            "the page has {} blocks for this scenario instead of two",
            blocks.len()
        );
    };
    Ok((before.text.clone(), after.text.clone()))
}

/// Launches 0.1.0 on the hosts, each with all of them as targets
fn network(hosts: &[Host]) -> Result<Vec<Member>> {
    let mut peers = String::new();
    for host in hosts {
        peers.push_str(&format!(" {}", host.address()?));
    }
    let mut members = Vec::new();
    for host in hosts {
        let machine = Machine::boot_release(host, releases::FIRST)?;
        install_docker(host, &machine)?;
        // The only other directory to which the commands write
        machine.output(&["mount", "-t", "tmpfs", "memory", "/root"])?;
        machine.output(&["systemctl", "start", "docker"])?;
        import_image(host, &machine)?;
        let member = Member {
            host: host.clone(),
            machine,
        };
        member.sh(&format!(
            "WEAVE_PASSWORD={PASSWORD} weavectl launch --nickname={} {OPTIONS}{peers}",
            host.name()
        ))?;
        members.push(member);
    }
    for member in &members {
        wait_until("all hosts are connected", MEETING, || {
            Ok(member.json("status")?["router"]["connections"]["established"] == hosts.len() - 1)
        })?;
    }
    Ok(members)
}

fn reach_each_other(containers: &[Container<'_>]) -> Result<()> {
    for from in containers {
        for to in containers.iter().filter(|to| to.name != from.name) {
            from.reaches(&to.name, to.address)?;
        }
    }
    Ok(())
}

/// A host that still runs 0.1.0 is refused; both sides point to the page, and this weavectl can stop its weaved
fn is_told_to_upgrade(forgotten: &Host, member: &Member) -> Result<()> {
    let launch = Launch::plain().version(Version::Released(releases::FIRST));
    forgotten.launch(&launch.password(PASSWORD).peer(member.host.address()?))?;
    wait_until("the upgraded host names the page", MEETING, || {
        Ok(member.sh("weavectl status connections")?.contains("upgrading.md"))
    })?;
    let status = forgotten.ctl(&["status"])?;
    ensure!(status.contains("older-releases.md"), "{status}");
    ensure!(forgotten.peers()?.len() == 1, "a host of 0.1.0 has joined");
    forgotten.ctl(&["report"])?;
    forgotten.stop()
}

#[derive(Debug)]
struct Member {
    host: Host,
    machine: Machine,
}

impl Member {
    fn sh(&self, script: &str) -> Result<String> {
        // The PATH of a developer may lead to the programs of this version.
        let script = format!("PATH=/usr/bin:$PATH\n{script}");
        let finished = self.machine.run(&["sh", "-e", "-c", &script])?;
        finished.ok().with_context(|| format!("on {}", self.host))
    }

    fn json(&self, command: &str) -> Result<Value> {
        Ok(serde_json::from_str(
            &self.sh(&format!("weavectl {command} --format json"))?,
        )?)
    }

    /// Returns identity, options, peers, targets, owners of addresses, containers and names, in both versions alike
    fn knowledge(&self) -> Result<BTreeSet<String>> {
        let mut lines = BTreeSet::new();
        for (command, list, fields) in [
            (
                "status",
                None,
                &[
                    "/router/name",
                    "/router/encryption",
                    "/overlay_mtu",
                    "/ipam/range",
                ][..],
            ),
            ("status peers", Some(""), &["/name", "/nickname"]),
            ("status targets", Some(""), &[""]),
            ("status ipam", Some("/owners"), &["/peer/name", "/addresses"]),
            ("status dns", Some(""), &["/name", "/address", "/peer/name"]),
            ("ps", Some(""), &["/container", "/mac", "/addresses"]),
        ] {
            let answer = self.json(command)?;
            let items = match list {
                Some(list) => answer.pointer(list).and_then(Value::as_array).map(Vec::as_slice),
                None => Some(std::slice::from_ref(&answer)),
            };
            let items = items.filter(|items| !items.is_empty());
            for item in items.with_context(|| format!("{command} lists nothing: {answer}"))? {
                let values = fields
                    .iter()
                    .map(|field| item.pointer(field).map(Value::to_string));
                let values: Option<Vec<_>> = values.collect();
                let values = values.with_context(|| format!("{item} lacks one of {fields:?}"))?;
                lines.insert(format!("{command}: {}", values.join(" ")));
            }
        }
        Ok(lines)
    }
}

/// A container, as Docker and its own kernel describe it
#[derive(Debug)]
struct Container<'a> {
    member: &'a Member,
    name: String,
    address: Ipv4Addr,
    started: String,
}

impl<'a> Container<'a> {
    fn run(member: &'a Member, kind: &str, options: &str) -> Result<Self> {
        let name = format!("{kind}-{}", member.host.name());
        member.sh(&format!(
            "docker -H {PROXY} run -d --name {name} {options} {IMAGE} sleep 1000000"
        ))?;
        Self::find(member, name)
    }

    fn find(member: &'a Member, name: String) -> Result<Self> {
        let listed = member.sh(&format!("docker exec {name} ip -o -4 address show dev ethwe0"))?;
        let mut words = listed.split([' ', '/']).skip_while(|word| *word != "inet");
        Ok(Self {
            address: words
                .nth(1)
                .with_context(|| format!("no address in {listed:?}"))?
                .parse()?,
            started: member.sh(&format!(
                "docker inspect --format '{{{{.State.StartedAt}}}}' {name}"
            ))?,
            member,
            name,
        })
    }

    /// Waits until a ping to the name is answered from this address
    fn reaches(&self, name: &str, address: Ipv4Addr) -> Result<()> {
        let ping = format!("docker exec {} ping -c 1 -W 1 {name}", self.name);
        let answered = || Ok(self.member.sh(&ping)?.contains(&format!(" from {address}:")));
        wait_until(
            &format!("{} reaches {name} at {address}", self.name),
            PATIENCE,
            answered,
        )
        .map(drop)
    }
}
