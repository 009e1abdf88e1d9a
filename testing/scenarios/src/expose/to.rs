//! Access to containers through an exposed host: by default only for the host itself.

use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use lab::namespace::Namespace;
use lab::parallel::at_once;
use lab::topology::{Container, ETHERNET, Host, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::{Launch, MEETING, launch_mesh, usual_path};

use super::{is_answered, reaches};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "expose-to",
    "outside hosts and Docker's containers reach containers through an exposed host only as permitted",
    act,
);

const BRIDGE: Ipv4Addr = Ipv4Addr::new(172, 17, 0, 1);
const DOCKED: Ipv4Addr = Ipv4Addr::new(172, 17, 0, 2);

/// Origin of connections to containers
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Origin {
    Underlay,
    DockerBridge,
}

/// Values of the option, and the origins that they open the network to
const CASES: [(&str, &[Origin]); 7] = [
    ("host", &[]),
    ("underlay", &[Origin::Underlay]),
    ("docker", &[Origin::DockerBridge]),
    ("underlay,docker", &[Origin::Underlay, Origin::DockerBridge]),
    ("192.168.102.0/24", &[Origin::Underlay]),
    ("172.17.0.0/16", &[Origin::DockerBridge]),
    ("198.51.100.0/24", &[]),
];

fn act(lab: &mut Lab) -> Result<()> {
    let [near, far, outside] = lab.hosts(["host1", "host2", "outside"])?;
    lab.segment(&[&near, &far], ETHERNET)?;
    lab.link(&near, &outside, ETHERNET)?;
    near.namespace().sysctl("ipv4/ip_forward", "1")?;
    near.namespace()
        .ip(&["link", "add", "docker0", "type", "bridge"])?;
    near.namespace()
        .ip(&["address", "add", &format!("{BRIDGE}/16"), "dev", "docker0"])?;
    near.namespace().ip(&["link", "set", "docker0", "up"])?;
    launch_mesh(&[&near, &far], &Launch::plain(), usual_path())?;
    let place = Place::start(lab, near, far, outside)?;
    // The kernel's default policy, and Docker's.
    for policy in ["ACCEPT", "DROP"] {
        place.set_policy(policy)?;
        place.expose(&[])?;
        place.is_open("nothing", policy, &[])?;
        for (to, origins) in CASES {
            place.expose(&["--expose-to", to])?;
            place.is_open(to, policy, origins)?;
        }
        place.is_kept(policy)?;
    }
    Ok(())
}

struct Place {
    near: Host,
    far: Host,
    outside: Host,
    containers: [Container; 2],
    addresses: [Ipv4Addr; 2],
    /// Container on Docker's bridge
    docked: Container,
    exposed: Ipv4Addr,
}

impl Place {
    fn start(lab: &mut Lab, near: Host, far: Host, outside: Host) -> Result<Self> {
        let containers = [lab.container("near")?, lab.container("far")?];
        let mut addresses = [Ipv4Addr::UNSPECIFIED; 2];
        for ((host, container), address) in [&near, &far].into_iter().zip(&containers).zip(&mut addresses) {
            let got = host.attach_any(container, &[])?;
            *address = *got.first().context("attach gave no address")?;
        }
        let docked = lab.container("docked")?;
        crate::ports::dock(&near, "docker0", &docked)?;
        let exposed = near.ctl_address(&["expose", "--without-masquerade"])?;
        for container in &containers {
            for network in [&format!("{}/32", outside.address()?), "172.17.0.0/16"] {
                let route = ["route", "add", network, "via", &exposed.to_string()];
                container.namespace().ip(&route)?;
            }
        }
        let gateway = near.address_for(&outside)?.to_string();
        let route = ["route", "add", "10.32.0.0/12", "via", &gateway];
        outside.namespace().ip(&route)?;
        Ok(Self {
            near,
            far,
            outside,
            containers,
            addresses,
            docked,
            exposed,
        })
    }

    /// Runs the variant of `iptables` that works in this kernel
    fn set_policy(&self, policy: &str) -> Result<()> {
        let line = format!("iptables -w -P FORWARD {policy} || iptables-legacy -w -P FORWARD {policy}");
        self.near.namespace().output(&["sh", "-c", &line]).map(drop)
    }

    fn expose(&self, options: &[&str]) -> Result<()> {
        let cidr = format!("{}/12", self.exposed);
        let line = [&["expose", "--without-masquerade"], options, &[&cidr]].concat();
        self.near.ctl(&line).map(drop)
    }

    /// Outside hosts reach containers only as permitted; containers reach them, and the host its containers, in any
    /// case
    fn is_open(&self, to: &str, policy: &str, origins: &[Origin]) -> Result<()> {
        let strangers: [(&Namespace, bool); 2] = [
            (self.outside.namespace(), origins.contains(&Origin::Underlay)),
            (self.docked.namespace(), origins.contains(&Origin::DockerBridge)),
        ];
        let to_containers = |(stranger, wanted)| self.addresses.map(|address| (stranger, address, wanted));
        let probes: Vec<_> = strangers.into_iter().flat_map(to_containers).collect();
        let names = strangers.map(|(stranger, wanted)| format!("{}: {wanted}", stranger.name()));
        let what = format!(
            "exposed to {to}, FORWARD {policy}: whether containers answer {}",
            names.join(", ")
        );
        wait_until(&what, PATIENCE, || {
            // Most of a probe is the wait for a missing reply.
            let answers = at_once(&probes, |(stranger, address, _)| is_answered(stranger, *address))?;
            Ok(answers
                .iter()
                .zip(&probes)
                .all(|(answer, (_, _, wanted))| answer == wanted))
        })?;
        let mut open = self
            .addresses
            .map(|address| (self.near.namespace(), address))
            .to_vec();
        for container in &self.containers {
            for address in [self.outside.address()?, DOCKED, self.exposed] {
                open.push((container.namespace(), address));
            }
        }
        at_once(&open, |(from, address)| reaches(from, *address))
            .with_context(|| format!("exposed to {to}, FORWARD {policy}"))
            .map(drop)
    }

    /// The setting persists across restarts of weaved, and is removed with the last address
    fn is_kept(&self, policy: &str) -> Result<()> {
        self.expose(&["--expose-to", "underlay"])?;
        self.near.kill_weaved()?;
        self.near.launch(&Launch::plain().peer(self.far.address()?))?;
        self.near.wait_path(&self.far, usual_path(), MEETING)?;
        self.expose(&[])?;
        self.is_open("underlay, after a restart", policy, &[Origin::Underlay])?;
        let told = self.near.status()?.host.context("weaved does not report it")?;
        ensure!(
            told.exposed_to.to_string() == "host, underlay",
            "the status has {}",
            told.exposed_to
        );
        self.near.ctl(&["hide"])?;
        self.expose(&[])?;
        self.is_open("nothing, hidden before", policy, &[])
    }
}
