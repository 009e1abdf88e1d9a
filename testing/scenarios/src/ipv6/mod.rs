//! Containers with an address of `--ipv6-prefix` beside their IPv4 address.

pub(crate) mod changes;
pub(crate) mod containers;
pub(crate) mod gateway;
pub(crate) mod paths;

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use lab::judge::dig;
use lab::judge::ping::Ping;
use lab::namespace::Namespace;
use lab::topology::{Container, Host, Lab};
use lab::wait::{Look, wait_for, wait_until};

pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// Attaches a container with this DNS name and the label `app` of the same value
fn attach(lab: &mut Lab, host: &Host, name: &str) -> Result<(Container, Ipv4Addr)> {
    let container = lab.container(name)?;
    let addresses = host.attach_any(
        &container,
        &["--hostname", name, "--label", &format!("app={name}")],
    )?;
    Ok((
        container,
        *addresses.first().context("attach has printed no address")?,
    ))
}

/// Returns the IPv6 addresses of a device, without the link-local one
fn addresses(namespace: &Namespace, device: &str) -> Result<String> {
    let line = namespace.ip(&[
        "-brief", "-6", "address", "show", "dev", device, "scope", "global",
    ])?;
    Ok(Vec::from_iter(line.split_whitespace().skip(2)).join(" "))
}

/// Waits until a command prints exactly this
pub(crate) fn wait_output(expected: &str, mut output: impl FnMut() -> Result<String>) -> Result<()> {
    let look = || {
        let printed = output()?;
        ensure!(printed.trim() == expected, "it is {printed:?}");
        Ok(Look::Done(()))
    };
    wait_for(&format!("the output is {expected:?}"), PATIENCE, look).map(drop)
}

fn wait_ping(from: &Namespace, to: IpAddr) -> Result<()> {
    wait_until(&format!("{to} answers"), PATIENCE, || {
        Ok(Ping::to(to).count(1).run(from)?.lost() == 0)
    })
    .map(drop)
}

/// Returns the data of the records that the DNS server of a host has, or else the status of its reply
pub(crate) fn resolve(host: &Host, question: &[&str]) -> Result<String> {
    let answer = dig::ask(host.namespace(), (Ipv4Addr::LOCALHOST, 6753).into(), question)?;
    let data = Vec::from_iter(answer.records.iter().filter_map(|record| record.last().cloned()));
    Ok(if data.is_empty() {
        answer.status
    } else {
        data.join(" ")
    })
}

fn wait_status(host: &Host, text: &str) -> Result<()> {
    let look = || {
        let status = host.ctl(&["status"])?;
        ensure!(status.contains(text), "{status}");
        Ok(Look::Done(()))
    };
    wait_for(
        &format!("the status of {} has {text:?}", host.name()),
        PATIENCE,
        look,
    )
    .map(drop)
}
