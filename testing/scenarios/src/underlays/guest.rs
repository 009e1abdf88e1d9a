//! A host with two networks of its own behaves as before while weaved runs with every feature, and after its reset.

use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::ipv6::{IpVersion, PREFIX_FLAG};
use lab::judge::netstat::Netstat;
use lab::judge::ping::Ping;
use lab::judge::translated::{PORT, sees, source};
use lab::requirement::Kernel;
use lab::site::{self, Site};
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::{PATIENCE, scaled, wait_until};
use lab::weave::{Launch, VXLAN_PORT, usual_path};
use serde_json::json;

use crate::policies::{apply, policy};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "guest-on-the-host",
    "forwarding, routes, NAT and sysctls of a host are the same before the launch, with every feature, and after reset",
    act,
).on(Kernel::Any);

/// The host under test, and a machine in each of its other networks
struct Premises {
    host: Host,
    office: Host,
    storage: Host,
}

#[derive(Debug, PartialEq, Eq)]
struct Behavior {
    routes_ipv6: bool,
    /// The address under which the storage sees the office
    ipv4_source: String,
    routes: String,
    ipv4_sysctls: String,
}

fn act(lab: &mut Lab) -> Result<()> {
    let sites = site::on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    let [near, far] = &sites;
    let host = &near.host;
    let premises = Premises::create(lab, host)?;
    let before = premises.behavior()?;
    let ipv6_before = premises.sysctls("ipv6")?;
    ensure!(!before.routes_ipv6, "the host is a router by itself");
    let is_unchanged = |when: &str| {
        let now = premises.behavior()?;
        ensure!(now == before, "{when}: {now:#?}, and not {before:#?}");
        Ok(())
    };
    let is_undone = |when: &str| {
        let now = premises.sysctls("ipv6")?;
        ensure!(now == ipv6_before, "{when}: {now}, and not {ipv6_before}");
        is_unchanged(when)
    };

    let launch = Launch::plain().flag("--kubernetes").flag(PREFIX_FLAG);
    site::launch_and_attach(&sites, &launch, usual_path())?;
    let expose = || host.ctl(&["expose", &format!("{GATEWAY}/24")]);
    expose()?;
    apply(
        host,
        &[policy("open", json!({"podSelector": {}, "ingress": [{}]}))],
    )?;
    for version in IpVersion::ALL {
        near.container.namespace().ip(&[
            "route",
            "add",
            "default",
            "via",
            &version.of(GATEWAY).to_string(),
        ])?;
        let outside = Ping::to(version.of(premises.storage.address()?));
        wait_until("the container reaches the storage", PATIENCE, || {
            Ok(outside.run(near.container.namespace())?.lost() == 0)
        })?;
    }
    is_unchanged("with every feature")?;
    wait_until("the status offers the option", PATIENCE, || {
        Ok(host.weavectl(&["status"])?.stdout.contains("--ipv6-forward-all"))
    })?;
    host.ctl(&["policy", "delete", "open"])?;
    routers_in_containers_work(near, far)?;
    the_port_of_vxlan_serves_a_client(near, &far.host)?;

    host.restart_with(&[])?;
    is_unchanged("after a restart")?;
    host.ctl(&["hide", &format!("{GATEWAY}/24")])?;
    is_undone("after hide")?;
    expose()?;
    host.ctl(&["reset"])?;
    is_undone("after reset")?;

    host.launch(&launch.flag("--ipalloc-range=none"))?;
    expose()?;
    host.restart_with(&["--ipv6-forward-all"])?;
    wait_until("the option makes a router", PATIENCE, || premises.routes_ipv6())?;
    host.restart_with(&["--default=ipv6-forward-all"])?;
    let checked = host.weavectl(&["check"])?.stdout;
    ensure!(checked.contains("IPv6 between all its networks"), "{checked}");
    host.ctl(&["reset"])?;
    wait_until("a router stays one", PATIENCE, || premises.routes_ipv6()).map(drop)
}

const GATEWAY: Ipv4Addr = Ipv4Addr::new(10, 32, 0, 254);

impl Premises {
    fn create(lab: &mut Lab, host: &Host) -> Result<Self> {
        let [office, storage] = lab.hosts(["office", "storage"])?;
        host.namespace().sysctl("ipv4/ip_forward", "1")?;
        host.namespace().sysctl("ipv6/conf/all/forwarding", "0")?;
        for machine in [&office, &storage] {
            lab.link(host, machine, ETHERNET)?;
            machine.add_ipv6()?;
            for version in IpVersion::ALL {
                let router = version.of(host.address_for(machine)?).to_string();
                machine
                    .namespace()
                    .ip(&["route", "add", "default", "via", &router])?;
            }
        }
        host.add_ipv6()?;
        host.namespace().sysctl("ipv6/conf/eth1/accept_ra", "2")?;
        Ok(Self {
            host: host.clone(),
            office,
            storage,
        })
    }

    fn behavior(&self) -> Result<Behavior> {
        let server = format!("{}:{PORT}", self.storage.address()?);
        Ok(Behavior {
            routes_ipv6: self.routes_ipv6()?,
            ipv4_source: source(self.office.namespace(), &server, self.storage.namespace())?,
            // The cache has the MTUs that the kernel has learned.
            routes: self.host.sh("for v in -4 -6; do ip -o $v route; ip -o $v route show cache; done | grep -v -e weave -e fe80")?,
            ipv4_sysctls: self.sysctls("ipv4")?,
        })
    }

    fn routes_ipv6(&self) -> Result<bool> {
        let ping = Ping::to(IpVersion::V6.of(self.storage.address()?)).patience(Duration::from_secs(1));
        Ok(ping.run(self.office.namespace())?.received > 0)
    }

    fn sysctls(&self, version: &str) -> Result<String> {
        self.host.sh(&format!("cd /proc/sys/net/{version}; grep -r --exclude=stable_secret . conf/all conf/default conf/eth* neigh/eth*"))
    }
}

/// A network lies behind the far container; its machines keep their addresses, and the gateway redirects nobody there
fn routers_in_containers_work(near: &Site, far: &Site) -> Result<()> {
    let behind = Ipv4Addr::new(192, 168, 50, 9);
    let router = far.container.namespace();
    let container = near.container.namespace();
    for version in IpVersion::ALL {
        let address = version.of(behind).to_string();
        router.ip(&["address", "add", &address, "dev", "ethwe", "nodad"])?;
        near.host.namespace().ip(&[
            "route",
            "add",
            &address,
            "via",
            &version.of(far.address).to_string(),
        ])?;
        Ping::to(version.of(behind)).count(5).run(container)?;
    }
    let redirects = Netstat::of(container)?.count("IcmpInRedirects")?;
    let of_ipv6 = container.output(&["awk", "/Icmp6InRedirects/ { print $2 }", "/proc/net/snmp6"])?;
    ensure!(
        redirects == 0 && of_ipv6.trim() == "0",
        "the gateway has sent {redirects} and {of_ipv6} redirects"
    );

    let behind = behind.to_string();
    router.ip(&[
        "route",
        "add",
        &near.address.to_string(),
        "dev",
        "ethwe",
        "src",
        &behind,
    ])?;
    container.ip(&["route", "add", &behind, "via", &far.address.to_string()])?;
    sees(router, &format!("{}:{PORT}", near.address), container, &behind)
}

/// Masquerading gives a client this port, and its server runs on a neighbor
fn the_port_of_vxlan_serves_a_client(near: &Site, neighbor: &Host) -> Result<()> {
    // This rule keeps the client's port, in place of a random one.
    near.host.sh(
        "nft 'add table ip lucky; add chain ip lucky out { type nat hook postrouting priority 0; };
        add rule ip lucky out udp dport 5300 masquerade'",
    )?;
    let address = neighbor.address()?.to_string();
    wait_until("VXLAN is not tracked", PATIENCE, || {
        Ok(near
            .host
            .sh("nft list table inet weave-notrack")?
            .contains(&address))
    })?;
    let server = neighbor
        .namespace()
        .enter(|| Ok(UdpSocket::bind((neighbor.address()?, 5300))?))?;
    let client = near
        .container
        .namespace()
        .enter(|| Ok(UdpSocket::bind((near.address, VXLAN_PORT))?))?;
    for socket in [&client, &server] {
        socket.set_read_timeout(Some(scaled(PATIENCE)))?;
    }
    client.send_to(b"a question", server.local_addr()?)?;
    let (_length, source) = server.recv_from(&mut [0; 64])?;
    ensure!(source.port() == VXLAN_PORT, "the client is at {source}");
    server.send_to(b"its answer", source)?;
    client
        .recv(&mut [0; 64])
        .map(drop)
        .context("the client has no reply")
}
