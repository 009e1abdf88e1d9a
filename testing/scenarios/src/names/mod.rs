//! DNS names of containers: scope, clients and lifetime.

pub(crate) mod external;
pub(crate) mod one_host;
pub(crate) mod partition;
mod reused;
pub(crate) mod strangers;
pub(crate) mod three_hosts;

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::judge::dig::{self, Answer};
use lab::resolving;
use lab::topology::{Container, Host, Lab};
use lab::wait::{Look, promised, wait_for};

pub(super) use self::external::Server;

/// Time limit for connected hosts to agree after a change
const AT_ONCE: Duration = Duration::from_secs(1);

/// Address of weaved's DNS server on its host
const ON_THE_HOST: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 6753);

/// Queries the weaved of a host
fn ask(host: &Host, options: &[&str]) -> Result<Answer> {
    dig::ask(host.namespace(), ON_THE_HOST, options)
}

/// Returns the addresses of a name on a host; none for an unknown name
fn set(host: &Host, name: &str) -> Result<BTreeSet<Ipv4Addr>> {
    let answer = ask(host, &[name])?;
    if answer.status == "NXDOMAIN" {
        return Ok(BTreeSet::new());
    }
    let set = answer.expect("NOERROR")?.set()?;
    // Such a name might be a top-level domain.
    let is_word = name.bytes().all(|byte| byte.is_ascii_alphabetic());
    ensure!(is_word || !set.is_empty(), "{host} has {name} without addresses");
    Ok(set)
}

/// Waits until all hosts return exactly these addresses for a name; returns the time of the slowest
///
/// The deadline is a [promise](promised).
fn wait_set(
    hosts: &[&Host],
    name: &str,
    wanted: &BTreeSet<Ipv4Addr>,
    deadline: Duration,
) -> Result<Duration> {
    let what = format!("{name} is {wanted:?} everywhere");
    let ((), took) = wait_for(&what, promised(deadline), || {
        for host in hosts {
            let found = set(host, name)?;
            if found != *wanted {
                return Ok(Look::NotYet(format!("{host} says {found:?}")));
            }
        }
        Ok(Look::Done(()))
    })?;
    Ok(took)
}

/// Attaches a container with a name; returns its addresses
fn attach(host: &Host, container: &Container, name: &str, addresses: &[&str]) -> Result<Vec<Ipv4Addr>> {
    let options = [&["--hostname", name], addresses].concat();
    host.attach_any(container, &options)
}

/// Attaches a container with a name; returns its address
fn attach_one(host: &Host, container: &Container, name: &str, addresses: &[&str]) -> Result<Ipv4Addr> {
    let got = attach(host, container, name, addresses)?;
    ensure!(got.len() == 1, "attach printed {got:?}");
    got.first().copied().context("attach printed no address")
}

/// Gives a host an address on the network, which also serves DNS
///
/// Masquerading would need more kernel features than DNS.
fn expose(host: &Host, options: &[&str]) -> Result<Ipv4Addr> {
    host.ctl_address(&[&["expose", "--without-masquerade"], options].concat())
}

/// Fails unless a program in the container gets exactly this result for a name from the C library, with these search
/// domains
fn getent(
    lab: &Lab,
    container: &Container,
    server: Ipv4Addr,
    search: &str,
    (name, wanted): (&str, Ipv4Addr),
) -> Result<()> {
    let line = ["getent", "ahostsv4", name];
    let finished = resolving::run(container.namespace(), server.into(), search, &lab.files(), &line)?;
    let printed = finished
        .ok()
        .with_context(|| format!("{container} searches {search}"))?;
    let found: BTreeSet<&str> = printed
        .lines()
        .filter_map(|line| line.split(' ').next())
        .collect();
    ensure!(
        found == BTreeSet::from([wanted.to_string().as_str()]),
        "{container} looks for {name} in {search}: {printed}"
    );
    Ok(())
}
