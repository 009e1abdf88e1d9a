//! Hosts behind two routers with NAT: every row of the table in docs/paths.md.

use std::net::Ipv4Addr;

use anyhow::{Result, ensure};
use api::ConnectionState;
use lab::judge::ping::Ping;
use lab::requirement::Kernel;
use lab::topology::{ETHERNET, Host, Lab};
use lab::weave::{Launch, MEETING, PORT, usual_path};
use model::PathKind;

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "nat",
    "hosts behind two routers with NAT connect directly where they can, and by a relay elsewhere",
    act,
)
.on(Kernel::AnyInAll);

/// Port that the first router forwards to one host
const FORWARDED: u16 = 6790;

fn act(lab: &mut Lab) -> Result<()> {
    let public = lab.host("public")?;
    let routers = [lab.router("router1")?, lab.router("router2")?];
    let [hidden, forwarded, far] = lab.hosts(["hidden", "forwarded", "far"])?;
    let [router1, router2] = &routers;
    lab.segment(&[&public, router1, router2], ETHERNET)?;
    lab.segment(&[router1, &hidden, &forwarded], ETHERNET)?;
    lab.link(router2, &far, ETHERNET)?;
    for (host, router) in [(&hidden, router1), (&forwarded, router1), (&far, router2)] {
        let gateway = router.address_for(host)?.to_string();
        host.namespace()
            .ip(&["route", "add", "default", "via", &gateway])?;
    }
    for router in &routers {
        masquerade(router, &public)?;
    }
    forward(router1, &public, forwarded.address()?)?;

    public.launch(&Launch::plain())?;
    let target = public.address()?;
    hidden.launch(&Launch::plain().peer(target))?;
    far.launch(&Launch::plain().peer(target))?;
    let by_port = Launch::plain().flag(&format!("--port={FORWARDED}"));
    forwarded.launch(&by_port.flag(&format!("{target}:{PORT}")))?;

    for host in [&hidden, &forwarded, &far] {
        host.wait_path(&public, PathKind::Sleeve, MEETING)?;
    }
    hidden.wait_path(&forwarded, usual_path(), MEETING)?;
    let (_connection, took) = far.wait_path(&forwarded, PathKind::Sleeve, 2 * MEETING)?;
    println!("connected to a forwarded port after {took:.1?}");
    let to_hidden = far.connection_to(&hidden)?;
    ensure!(
        to_hidden.is_none_or(|connection| connection.state != ConnectionState::Established),
        "far reaches a host that is hidden behind the other router"
    );

    let hosts = [&public, &hidden, &forwarded, &far];
    let mut containers = Vec::new();
    for host in hosts {
        let container = lab.container(&format!("c-{host}"))?;
        let addresses = host.attach_any(&container, &[])?;
        containers.push((container, addresses));
    }
    for (from, _own) in &containers {
        for (to, addresses) in &containers {
            for address in addresses.iter().filter(|_address| from.name() != to.name()) {
                Ping::to(*address).run(from.namespace())?.all_answered()?;
            }
        }
    }
    Ok(())
}

/// Gives packets to the public network the address of the router
fn masquerade(router: &Host, public: &Host) -> Result<()> {
    let device = router.leg_towards(public)?.device;
    nat(router, &["POSTROUTING", "-o", &device, "-j", "MASQUERADE"])
}

/// Forwards a port of the router to a host behind it
fn forward(router: &Host, public: &Host, host: Ipv4Addr) -> Result<()> {
    let device = router.leg_towards(public)?.device;
    let (port, host) = (FORWARDED.to_string(), host.to_string());
    for protocol in ["tcp", "udp"] {
        let from = ["PREROUTING", "-i", &device, "-p", protocol, "--dport", &port];
        nat(router, &[&from[..], &["-j", "DNAT", "--to", &host]].concat())?;
    }
    Ok(())
}

/// Appends a rule to the table of NAT
fn nat(router: &Host, rule: &[&str]) -> Result<()> {
    let line = [&["iptables", "-w", "-t", "nat", "-A"], rule].concat();
    router.namespace().output(&line).map(drop)
}
