//! Connections between namespaces, and the report of a host that cuts them.

use std::net::{IpAddr, Ipv6Addr, TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::namespace::Namespace;
use lab::requirement::Skip;
use lab::site::{Site, on_one_network};
use lab::topology::{ETHERNET, Lab};
use lab::wait::{Look, PATIENCE, promised, scaled, wait_for, wait_until};

/// Time within which a host reports a rule
const REPORTED: Duration = Duration::from_secs(5);

/// Returns two sites whose bridges will pass frames to the rules for IP
pub(super) fn with_br_netfilter(lab: &mut Lab) -> Result<[Site; 2]> {
    if crate::scenario::is_guest() {
        lab::command::run_here(&["modprobe", "br_netfilter"])?.ok()?;
    }
    ensure!(
        Path::new("/proc/sys/net/bridge").exists(),
        Skip("br_netfilter is not loaded".to_owned())
    );
    on_one_network(lab, ["host1", "host2"], ETHERNET)
}

/// Returns true if a new TCP connection is established; firewalls often make an exception for ping
pub(super) fn connects(from: &Namespace, to: &Namespace, address: impl Into<IpAddr>) -> Result<bool> {
    let address = address.into();
    let listener = to.enter(|| Ok(TcpListener::bind((address, 0))?))?;
    let server = listener.local_addr()?;
    from.enter(|| Ok(TcpStream::connect_timeout(&server, scaled(Duration::from_millis(300))).is_ok()))
}

/// Returns true if the first container connects to this address of the second
pub(super) fn passes([from, to]: &[Site; 2], address: IpAddr) -> Result<bool> {
    connects(from.container.namespace(), to.container.namespace(), address)
}

/// Waits until connections pass and the first line of the status is ok
pub(super) fn healthy(sites: &[Site; 2], address: IpAddr, status: impl Fn() -> Result<String>) -> Result<()> {
    wait_until(&format!("{address} is reachable"), PATIENCE, || {
        passes(sites, address)
    })?;
    wait_status("ok", PATIENCE, status).map(drop)
}

/// Expects lost connections and a status with this rule; returns the command of the remedy
pub(super) fn cut(
    sites: &[Site; 2],
    address: IpAddr,
    rule: &str,
    status: impl Fn() -> Result<String>,
) -> Result<String> {
    ensure!(!passes(sites, address)?, "{rule} does not cut {address} off");
    let (line, took) =
        wait_status("degraded: firewall", promised(REPORTED), status).context(rule.to_owned())?;
    println!("after {took:.1?}: {line}");
    ensure!(line.contains(rule), "{rule} is not in: {line}");
    Ok(line.split('`').nth(3).context("no remedy")?.to_owned())
}

fn wait_status(
    start: &str,
    limit: Duration,
    status: impl Fn() -> Result<String>,
) -> Result<(String, Duration)> {
    wait_for(start, limit, || {
        let line = status()?;
        Ok(if line.starts_with(start) {
            Look::Done(line)
        } else {
            Look::NotYet(line)
        })
    })
}

/// Gives the containers IPv6 addresses that weaved does not know; returns that of the second
pub(super) fn add_ipv6(sites: &[Site; 2]) -> Result<IpAddr> {
    let addresses = [1, 2].map(|last| Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, last));
    for (site, address) in sites.iter().zip(addresses) {
        site.container.namespace().ip(&[
            "address",
            "add",
            &format!("{address}/64"),
            "dev",
            "ethwe",
            "nodad",
        ])?;
    }
    Ok(addresses[1].into())
}
