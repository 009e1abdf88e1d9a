//! A password encrypts frames, and keeps out hosts with a different one or none.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::judge::{capture, transfer};
use lab::requirement::Kernel;
use lab::site::{Site, launch_and_attach, on_one_network, ping_all_pairs};
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::{Look, PATIENCE, wait_for};
use lab::weave::{Launch, describe};
use model::PathKind;

use crate::faults::reports::{check_clears, check_names, checks, recovers, status_names};
use crate::faults::steps::step;
use crate::scenario::Scenario;

pub(crate) const SEALED: Scenario = Scenario::new(
    "password-seals",
    "with a password no traffic is readable on the underlay",
    sealed,
)
.on(Kernel::AnyInAll);

pub(crate) const REFUSED: Scenario = Scenario::new(
    "password-refuses",
    "hosts with a wrong or missing password are refused, and both ends report the reason until it is cured",
    refused,
);

const MARK: &[u8] = b"this-must-not-be-readable-on-the-wire";
const PASSWORD: &str = "one and the same";

fn sealed(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    launch_and_attach(&sites, &Launch::plain().password(PASSWORD), PathKind::Sleeve)?;
    ping_all_pairs(&sites)?;
    let [site1, site2] = &sites;
    for (near, far) in [(site1, site2), (site2, site1)] {
        let connection = near.host.connection_to(&far.host)?.context("no connection")?;
        let line = describe(Some(&connection));
        ensure!(connection.encrypted == Some(true), "not encrypted: {line}");
        ensure!(
            connection.reason.is_some_and(|given| given == "encrypted"),
            "another reason: {line}"
        );
        ensure!(
            near.host.status()?.router.encryption,
            "{} says that it has no password",
            near.host
        );
    }
    for site in &sites {
        ensure_hidden(&site.host)?;
    }
    the_wire_shows_nothing(lab, site1, site2)?;
    let rate = site1.iperf(site2, Duration::from_secs(1))?;
    println!("sealed: {:.2} Gbit/s", rate.gigabits());
    Ok(())
}

/// Fails if the kernel shows the password in weaved's environment
fn ensure_hidden(host: &Host) -> Result<()> {
    let environment = std::fs::read(format!("/proc/{}/environ", host.weaved_pid()?))?;
    let text = String::from_utf8_lossy(&environment);
    ensure!(
        !text.contains(PASSWORD),
        "{host}: weaved's environment has the password"
    );
    ensure!(text.contains("PATH="), "{host}: weaved has no environment at all");
    Ok(())
}

fn the_wire_shows_nothing(lab: &Lab, site1: &Site, site2: &Site) -> Result<()> {
    let marked = MARK.repeat(2000);
    let leg = site2.host.leg_towards(&site1.host)?;
    let capture = || capture::start(site2.host.namespace(), &leg.device, "ip", &lab.files());

    let capturing = capture()?;
    let (from, to) = (site1.container.namespace(), site2.container.namespace());
    transfer::tcp(from, to, site2.address, &marked, PATIENCE)?;
    let wire = capturing.stop()?;
    ensure!(!wire.contains(MARK)?, "the payload is readable on the underlay");
    let length: usize = wire.frames()?.iter().map(Vec::len).sum();
    ensure!(
        length > marked.len(),
        "the capture missed the transfer: {length} bytes of {}",
        marked.len()
    );

    // Unencrypted traffic between the hosts themselves proves that the capture would have shown it.
    let capturing = capture()?;
    transfer::tcp(
        site1.host.namespace(),
        site2.host.namespace(),
        leg.address,
        &marked,
        PATIENCE,
    )?;
    ensure!(
        capturing.stop()?.contains(MARK)?,
        "the capture shows not even what is readable"
    );
    Ok(())
}

fn refused(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["right", "wrong", "none"], ETHERNET)?;
    let [right, wrong, none] = &sites;
    let hosts = sites.each_ref().map(|site| &site.host);
    step("password on one host", || password_on_one_host(right, none))?;
    step("wrong password", || wrong_password(&right.host, &wrong.host))?;
    step("each refuses each", || each_refuses_each(hosts))?;
    // The cure on the other hosts ends the warnings of the first one, without a restart.
    step("same password", || {
        for host in [&wrong.host, &none.host] {
            host.stop()?;
            host.launch(&Launch::plain().password(PASSWORD).peer(right.host.address()?))?;
        }
        for host in hosts {
            recovers(host)?;
            check_clears(host, "handshake")?;
        }
        Ok(())
    })
}

/// The host of a running network that gets the password has no targets, so none of its own connections fails
fn password_on_one_host(first: &Site, second: &Site) -> Result<()> {
    first.host.launch(&Launch::plain())?;
    second.host.launch(&Launch::plain().peer(first.host.address()?))?;
    for site in [first, second] {
        site.host.attach_any(&site.container, &[])?;
    }
    first.host.stop()?;
    first.host.launch(&Launch::plain().password(PASSWORD))?;
    for site in [first, second] {
        status_names(&site.host, "give all hosts the same password")?;
    }
    Ok(())
}

fn wrong_password(member: &Host, new: &Host) -> Result<()> {
    let peer = [&*member.address()?.to_string()];
    let before = checks(new, &peer)?;
    ensure!(before.iter().all(|check| check.outcome != "failed"), "{before:?}");
    new.launch(&Launch::plain())?;
    check_names(new, &peer, "compatibility", "no password specified")?;
    new.stop()?;
    new.launch(&Launch::plain().password("another").peer(member.address()?))?;
    status_names(new, "passwords differ")?;
    check_names(member, &[], "handshake", "passwords differ")?;
    // With one list of peers for all hosts, each is also refused by the other.
    member.ctl(&["connect", &new.address()?.to_string()])?;
    status_names(member, &format!("0 of 1 peers connected: {}", new.address()?))?;
    status_names(new, "0 of 1 peers connected")
}

/// All hosts connect to each other, so that both ends see each refusal
fn each_refuses_each(hosts: [&Host; 3]) -> Result<()> {
    let others = |host: &Host| {
        hosts
            .into_iter()
            .filter(|other| other.name() != host.name())
            .collect::<Vec<_>>()
    };
    for host in hosts {
        for other in others(host) {
            host.ctl(&["connect", &other.address()?.to_string()])?;
        }
    }
    for host in hosts {
        for other in others(host) {
            let reason = wait_for_refusal(host, other)?;
            println!("{host} about {other}: {reason}");
        }
    }
    for host in hosts {
        let peers = host.status()?.router.peers;
        ensure!(peers.total == 1, "{host} has {} peers", peers.total);
    }
    Ok(())
}

/// Waits until a host reports the password as the reason for a missing connection to another
fn wait_for_refusal(host: &Host, other: &Host) -> Result<String> {
    let address = other.address()?.to_string();
    let what = format!("{host} says that the password keeps {other} out");
    let (reason, _took) = wait_for(&what, PATIENCE, || {
        let connections = host.connections()?;
        let about = connections
            .iter()
            .filter(|found| found.address.to_string().starts_with(&address));
        let mut lines = Vec::new();
        for connection in about {
            match &connection.error {
                Some(error) if error.contains("password") => return Ok(Look::Done(error.clone())),
                Some(_) | None => lines.push(describe(Some(connection))),
            }
        }
        Ok(Look::NotYet(lines.join("; ")))
    })?;
    Ok(reason)
}
