//! Three hosts lose their power, and two of them boot one after the other.

use std::fs;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::docker::{IMAGE, PROXY};
use lab::topology::{Host, Lab};
use lab::wait::{Look, wait_for};

use super::systemd::address;
use super::units::{import_image, install_docker};
use super::{PATIENCE, wait_name};
use crate::scenario::Scenario;
use crate::systemd::machine::{Machine, forget_network};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-power-cut",
    "three hosts lose their power, two boot in any order: containers have their addresses and names",
    act,
)
.within(Duration::from_secs(1200));

/// Time limit for the containers after a boot
const BACK: Duration = Duration::from_secs(120);

/// weaved restarts, and Docker starts later than the default of `--ipalloc-hold` after that
const LATE: &str = "[Service]
ExecStartPre=/bin/sleep 2
ExecStartPre=/usr/bin/systemctl kill --signal=KILL weaved.service
ExecStartPre=/bin/sleep 33
";

/// The hosts that boot, in order; the third one stays off
const ORDERS: [[usize; 2]; 6] = [[2, 1], [0, 2], [1, 0], [1, 2], [2, 0], [0, 1]];

/// A host with containers that always restart
struct Site {
    host: Host,
    containers: Vec<(String, Ipv4Addr)>,
}

fn act(lab: &mut Lab) -> Result<()> {
    let hosts = lab.hosts_on_segment(["host1", "host2", "host3"])?;
    let mut machines = Vec::new();
    for host in &hosts {
        machines.push(install(host, &hosts)?);
    }
    let mut sites = Vec::new();
    for (number, (host, machine)) in (1..).zip(hosts.iter().zip(&machines)) {
        sites.push(Site::create(host, machine, number)?);
    }
    for (round, [first, second]) in ORDERS.into_iter().enumerate() {
        machines.clear();
        let (first, second) = (&sites[first], &sites[second]);
        let late = Machine::disk(&first.host, "etc/systemd/system/docker.service.d/late.conf");
        fs::write(&late, if round == 0 { LATE } else { "" })?;
        let alone = first
            .boot()
            .with_context(|| format!("{} boots alone", first.host))?;
        fs::remove_file(&late)?;
        first.allocates(&alone)?;
        let joined = second.boot()?;
        first.reaches(&alone, second)?;
        second.reaches(&joined, first)?;
        machines.extend([alone, joined]);
    }
    Ok(())
}

/// Boots a host for the first time, and launches it with default options
fn install(host: &Host, all: &[Host]) -> Result<Machine> {
    let machine = Machine::boot(host)?;
    install_docker(host, &machine)?;
    machine.output(&["systemctl", "enable", "--now", "docker.service"])?;
    import_image(host, &machine)?;
    let others = all.iter().filter(|other| other.name() != host.name());
    let peers: Vec<String> = others
        .map(|other| Ok(other.address()?.to_string()))
        .collect::<Result<_>>()?;
    let mut launch = vec!["weavectl", "launch", "--nickname", host.name()];
    launch.extend(peers.iter().map(String::as_str));
    machine.output(&launch)?;
    Ok(machine)
}

/// Starts a container through the proxy, and returns its address
fn run(machine: &Machine, name: &str, flags: &[&str]) -> Result<Ipv4Addr> {
    let run = ["docker", "-H", PROXY, "run", "-d", "--name", name];
    machine.output(&[&run, flags, &[IMAGE, "sleep", "1000000"]].concat())?;
    address(machine, name)
}

impl Site {
    fn create(host: &Host, machine: &Machine, number: u8) -> Result<Self> {
        // Its address becomes the lowest free one, which no container may get in the place of its own.
        run(machine, "gap", &[])?;
        let mut containers = Vec::new();
        for (name, cidr) in [
            ("web", "net:default".to_owned()),
            ("db", format!("10.32.9.{number}/12")),
        ] {
            let (name, cidr) = (format!("{name}{number}"), format!("WEAVE_CIDR={cidr}"));
            let address = run(machine, &name, &["--restart=always", "-e", &cidr])?;
            containers.push((name, address));
        }
        machine.output(&["docker", "rm", "-f", "gap"])?;
        let host = host.clone();
        Ok(Self { host, containers })
    }

    /// Boots, and waits for the containers with their addresses and names
    fn boot(&self) -> Result<Machine> {
        forget_network(&self.host)?;
        let machine = Machine::boot(&self.host)?;
        for (name, before) in &self.containers {
            let (now, took) = wait_for(&format!("{name} runs"), BACK, || {
                Ok(Look::Done(address(&machine, name)?))
            })?;
            ensure!(now == *before, "{name} has {now}, and had {before} before");
            wait_name(&self.host, name, &[now], PATIENCE)?;
            println!("{name} is there after {took:.1?}");
        }
        Ok(machine)
    }

    /// A new container gets an address
    fn allocates(&self, machine: &Machine) -> Result<()> {
        let new = run(machine, "new", &[]).with_context(|| format!("{} is alone", self.host))?;
        ensure!(
            self.containers.iter().all(|(_, has)| *has != new),
            "{new} is in use"
        );
        machine.output(&["docker", "rm", "-f", "new"]).map(drop)
    }

    /// A container reaches those of another host by their names
    fn reaches(&self, machine: &Machine, other: &Self) -> Result<()> {
        let (from, _address) = &self.containers[0];
        for (name, address) in &other.containers {
            wait_for(&format!("{from} reaches {name}"), BACK, || {
                let ping = machine.run(&["docker", "exec", from, "ping", "-c1", "-W1", name])?;
                ensure!(ping.stdout.contains(&format!("bytes from {address}:")), "{ping}");
                Ok(Look::Done(()))
            })?;
        }
        Ok(())
    }
}
