//! Isolation between containers of different subnets, and its limits, as documented in `docs/security.md`.

use std::net::{Ipv4Addr, Ipv6Addr};

use anyhow::{Context as _, Result, ensure};
use lab::command::Finished;
use lab::judge::capture;
use lab::judge::frames::{Injector, arp_request};
use lab::requirement::Kernel;
use lab::topology::{Container, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::{Launch, launch_mesh, usual_path};

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "isolation",
    "separation of subnets: programs without privileges, its limits, moves between subnets",
    act,
)
.on(Kernel::AnyInAll);

const INTERFACE: &str = Container::INTERFACE;

/// An unused address of the second subnet
const STOLEN: Ipv4Addr = Ipv4Addr::new(10, 2, 2, 99);

fn act(lab: &mut Lab) -> Result<()> {
    let [near, far] = lab.hosts_on_segment(["host1", "host2"])?;
    let path = usual_path();
    launch_mesh(&[&near, &far], &Launch::plain(), path)?;
    let places = [
        ("intruder", &near, "10.2.1.1"),
        ("beside", &near, "10.2.2.1"),
        ("across", &far, "10.2.2.2"),
    ];
    let mut containers = Vec::new();
    for (name, host, address) in places {
        let container = lab.container(name)?;
        // As set by container runtimes: every user may ping.
        container
            .namespace()
            .sysctl("ipv4/ping_group_range", "0 2147483647")?;
        host.attach(&container, &[&format!("{address}/24")])?;
        containers.push((container, address));
    }
    let parties = containers
        .into_iter()
        .map(|(container, address)| Party::of(container, address));
    let mut others = parties.collect::<Result<Vec<_>>>()?;
    let intruder = others.remove(0);
    others[0].reaches(&others[1]).context("within one subnet")?;
    for other in &others {
        ensure!(
            intruder.asks(other)?.is_not_answered(),
            "{} has a way",
            intruder.container
        );
    }
    for other in &others {
        by_the_interface(lab, &intruder, other)?;
        by_link_local(&intruder, other)?;
        by_a_forged_source(lab, &intruder, other)?;
        by_a_route(&intruder, other)?;
    }
    for other in &others {
        by_an_address(&intruder, other)?;
    }
    // With weaved's own commands: from one subnet to the other, and in both.
    let name = intruder.container.namespace().name();
    near.ctl(&["detach", "10.2.1.1/24", name])?;
    near.ctl(&["attach", "10.2.2.3/24", name])?;
    for other in &others {
        intruder.reaches(other).context("moved to its subnet")?;
    }
    near.ctl(&["attach", "10.2.1.1/24", name])?;
    ensure!(
        intruder
            .container
            .namespace()
            .ip(&["-4", "address", "show", "dev", INTERFACE])?
            .matches("inet ")
            .count()
            == 2,
        "in both subnets, but not with two addresses"
    );
    for other in &others {
        intruder.reaches(other).context("in both subnets")?;
    }
    near.ctl(&["detach", "10.2.2.3/24", name])?;
    for other in &others {
        ensure!(
            intruder.asks(other)?.is_not_answered(),
            "moved away from {}",
            other.container
        );
    }
    Ok(())
}

/// A container and its known addresses
struct Party {
    container: Container,
    address: Ipv4Addr,
    link_local: Ipv6Addr,
}

/// Result of a ping
struct Asked(Finished);

impl Asked {
    /// No reply, or no way to send a request
    fn is_not_answered(&self) -> bool {
        !self.0.status.success()
    }
}

impl Party {
    fn of(container: Container, address: &str) -> Result<Self> {
        // Until the kernel has verified that the address is unique, it does not use it.
        wait_until("the link-local address is in use", PATIENCE, || {
            let line = ["-6", "address", "show", "dev", INTERFACE, "-tentative"];
            Ok(!container.namespace().ip(&line)?.trim().is_empty())
        })?;
        let links = container
            .namespace()
            .ip_json(&["-6", "address", "show", "dev", INTERFACE, "scope", "link"])?;
        let link_local = links[0]["addr_info"][0]["local"]
            .as_str()
            .context("no link-local address")?;
        Ok(Self {
            address: address.parse()?,
            link_local: link_local.parse()?,
            container,
        })
    }

    /// A program without privileges, like an attacker in a compromised service
    fn unprivileged(&self, line: &[&str]) -> Result<Finished> {
        let drop = [
            "setpriv",
            "--reuid=65534",
            "--regid=65534",
            "--clear-groups",
            "--no-new-privs",
            "--",
        ];
        self.container.namespace().run(&[&drop, line].concat())
    }

    /// Fails unless the first request is answered
    fn reaches(&self, other: &Self) -> Result<()> {
        let line = ["ping", "-n", "-c1", "-W30", &other.address.to_string()];
        let answered = self.unprivileged(&line)?.ok();
        answered
            .with_context(|| format!("{} pings {}", self.container, other.container))
            .map(drop)
    }

    /// Sends a request that is expected to have no reply
    fn asks(&self, other: &Self) -> Result<Asked> {
        let line = ["ping", "-n", "-c1", "-W0.5", &other.address.to_string()];
        self.unprivileged(&line).map(Asked)
    }
}

/// Every program may bind to the interface: its packets arrive, but no reply returns
fn by_the_interface(lab: &Lab, from: &Party, to: &Party) -> Result<()> {
    let namespace = to.container.namespace();
    let address = to.address.to_string();
    let line = ["ping", "-n", "-c1", "-W0.5", "-I", INTERFACE, &address];
    namespace.sysctl(&format!("ipv4/conf/{INTERFACE}/rp_filter"), "0")?;
    for (filters, wanted) in [("1", false), ("0", true)] {
        namespace.sysctl("ipv4/conf/all/rp_filter", filters)?;
        let filter = "icmp[icmptype] == icmp-echo";
        let capturing = capture::start_incoming(namespace, INTERFACE, filter, &lab.files())?;
        let asked = from.unprivileged(&line)?;
        if wanted {
            wait_until("the request arrives", PATIENCE, || {
                Ok(!capturing.frames_so_far()?.is_empty())
            })?;
        }
        let arrived = capturing.stop()?.frames()?.len();
        let who = &to.container;
        ensure!(!asked.status.success(), "{who} answers: {asked}");
        ensure!(
            (arrived > 0) == wanted,
            "with rp_filter {filters} {arrived} echo requests arrive at {who}: {asked}"
        );
    }
    // It may not change addresses or routes, or send raw frames.
    for line in [
        &["ip", "address", "add", "10.2.2.99/24", "dev", INTERFACE][..],
        &["ip", "route", "add", "10.2.2.0/24", "dev", INTERFACE],
        &[
            "ip",
            "neighbor",
            "add",
            "10.2.2.1",
            "lladdr",
            "02:00:00:00:00:01",
            "dev",
            INTERFACE,
        ],
        &["tcpdump", "-c1", "-i", INTERFACE],
    ] {
        from.unprivileged(line)?.refused()?;
    }
    Ok(())
}

/// IPv6 link-local addresses are independent of subnets
fn by_link_local(from: &Party, to: &Party) -> Result<()> {
    let address = format!("{}%{INTERFACE}", to.link_local);
    let asked = from.unprivileged(&["ping", "-n", "-c1", "-W30", &address])?;
    ensure!(asked.status.success(), "{}: {asked}", to.container);
    // As set by container runtimes without IPv6
    let (source, target) = (from.container.namespace(), to.container.namespace());
    for namespace in [source, target] {
        namespace.sysctl("ipv6/conf/all/disable_ipv6", "1")?;
    }
    let asked = from.unprivileged(&["ping", "-n", "-c1", "-W0.5", &address])?;
    ensure!(!asked.status.success(), "{}: {asked}", to.container);
    source.sysctl("ipv6/conf/all/disable_ipv6", "0")
}

/// With raw frames, a program can use any source address, and gets replies
fn by_a_forged_source(lab: &Lab, from: &Party, to: &Party) -> Result<()> {
    let namespace = from.container.namespace();
    let capturing = capture::start_incoming(namespace, INTERFACE, "arp", &lab.files())?;
    let injector = Injector::open(namespace, INTERFACE)?;
    injector.send(&arp_request(mac(&from.container)?, STOLEN, to.address))?;
    let answer = |frame: &Vec<u8>| {
        frame.get(20..22) == Some(&[0, 2]) && frame.get(28..32) == Some(&to.address.octets())
    };
    let what = format!("{} answers the ARP request of another address", to.container);
    wait_until(&what, PATIENCE, || {
        Ok(capturing.frames_so_far()?.iter().any(answer))
    })
    .map(drop)
}

/// A route and a neighbor entry work in one direction: the other container has no route back
fn by_a_route(from: &Party, to: &Party) -> Result<()> {
    let namespace = from.container.namespace();
    let (network, address) = ("10.2.2.0/24", to.address.to_string());
    let station: Vec<String> = mac(&to.container)?
        .iter()
        .map(|octet| format!("{octet:02x}"))
        .collect();
    namespace.ip(&["route", "add", network, "dev", INTERFACE])?;
    let station = station.join(":");
    namespace.ip(&[
        "neighbor", "replace", &address, "lladdr", &station, "dev", INTERFACE,
    ])?;
    let asked = from.asks(to)?;
    namespace.ip(&["neighbor", "del", &address, "dev", INTERFACE])?;
    namespace.ip(&["route", "del", network, "dev", INTERFACE])?;
    ensure!(asked.is_not_answered(), "{} answers: {}", to.container, asked.0);
    Ok(())
}

/// A program that may add addresses can join any subnet
fn by_an_address(from: &Party, to: &Party) -> Result<()> {
    let (namespace, cidr) = (from.container.namespace(), format!("{STOLEN}/24"));
    namespace.ip(&["address", "add", &cidr, "dev", INTERFACE])?;
    from.reaches(to).with_context(|| format!("with {cidr}"))?;
    namespace
        .ip(&["address", "del", &cidr, "dev", INTERFACE])
        .map(drop)
}

fn mac(container: &Container) -> Result<[u8; 6]> {
    Ok(container.mac()?.parse::<model::Mac>()?.octets())
}
