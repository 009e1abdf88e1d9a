//! `weavectl status` and `weavectl check` name the cause of injected faults, and nothing without one.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::fault::{self, Traffic};
use lab::judge::ping::Ping;
use lab::requirement::Kernel;
use lab::site::{Site, on_one_network};
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::wait_until;
use lab::weave::{Launch, MEETING};
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::scenario::{LIMIT, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "faults",
    about: "weavectl status and check name the cause of injected faults, and nothing without one",
    kernel: Kernel::AnyInAll,
    limit: LIMIT,
    act,
};

/// Time for which `check` does not show failures of connections after a start, and some more
const SETTLING: Duration = Duration::from_secs(20);

const PASSWORD: &str = "one password";

const SLEEVE: Traffic = Traffic::Udp(6783);

fn act(lab: &mut Lab) -> Result<()> {
    let names = ["host1", "host2", "stranger", "apart", "idle"];
    let sites = on_one_network(lab, names, ETHERNET)?;
    let [site1, site2, stranger, apart, idle] = &sites;
    let launch = || Launch::plain().password(PASSWORD);
    let to = site1.host.address()?;
    site1.host.launch(&launch())?;
    site2.host.launch(&launch().peer(to))?;
    site1.host.wait_peers(2, 2, MEETING)?;
    site1.attach()?;
    site2.attach()?;
    site1.ping(site2, |ping| ping)?.all_answered()?;
    wait_until("a host without a fault passes all checks", SETTLING, || {
        Ok(verdict(&site1.host)?.starts_with("ok") && failed(&site1.host, &[])?.is_empty())
    })?;

    let report = site1.host.weavectl(&["report"])?.ok()?;
    for part in ["kernel", "options of weaved", "log of weaved", "nftables"] {
        ensure!(
            report.contains(&format!("\"name\": \"{part}\"")),
            "the report has no {part}"
        );
    }
    ensure!(!report.contains(PASSWORD), "the report has the password");

    // Before it joins: a host without weaved
    let address = idle.host.address()?.to_string();
    finds(&site1.host, &[&address], "tcp", "start weaved there")?;
    ensure!(
        failed(&idle.host, &[&to.to_string()])?.is_empty(),
        "a host that may join"
    );

    stranger
        .host
        .launch(&Launch::plain().password("another").peer(to))?;
    finds(&stranger.host, &[], "tcp", "password")?;
    degraded(&stranger.host, "password")?;
    finds(&site1.host, &[], "handshake", "passwords differ")?;

    apart
        .host
        .launch(&launch().peer(to).flag("--ipalloc-range=10.64.0.0/16"))?;
    apart.host.wait_peers(3, 6, MEETING)?;
    let _waits = apart
        .host
        .weavectl_beside(&["attach", apart.container.namespace().name()])?;
    finds(&apart.host, &[], "address_range", "10.64.0.0/16")?;
    degraded(&apart.host, "range")?;
    apart.host.stop()?;

    let events = site1.host.weavectl_beside(&["events", "--format", "json"])?;
    let cut = fault::cut(&site1.host, &site2.host, SLEEVE)?;
    for host in [&site1.host, &site2.host] {
        finds(host, &[], "path", "UDP 6783 blocked?")?;
        degraded(host, "UDP 6783 blocked?")?;
    }
    cut.heal()?;
    well(site1)?;
    for state in ["pending", "established"] {
        wait_until(
            "weavectl events prints the change and the repair",
            SETTLING,
            || Ok(events.printed().contains(&format!("\"state\":\"{state}\""))),
        )?;
    }
    events.stop(Signal::SIGTERM)?;
    let ping = Ping::to(site2.address)
        .every(Duration::from_millis(100))
        .start(site1.container.namespace())?;
    let top = site1
        .host
        .weavectl(&["top", "-n", "1", "--interval", "1"])?
        .ok()?;
    ping.stop()?;
    for words in ["peer ", "host2", "container "] {
        ensure!(top.contains(words), "top has no {words:?}: {top}");
    }

    let deaf = fault::deafen(&site1.host, &site2.host, Traffic::All, 1000)?;
    finds(&site2.host, &[], "tcp", "")?;
    degraded(&site2.host, "")?;
    deaf.heal()?;
    well(site1)
}

fn well(site: &Site) -> Result<()> {
    wait_until("the host is well again", Duration::from_secs(60), || {
        Ok(verdict(&site.host)?.starts_with("ok"))
    })
    .map(drop)
}

/// Waits until `weavectl check` has this check among its warnings and failures
fn finds(host: &Host, peers: &[&str], id: &str, text: &str) -> Result<()> {
    let what = format!("weavectl check on {host} has {id} with {text:?}");
    wait_until(&what, Duration::from_secs(40), || {
        let found = findings(host, peers)?;
        Ok(found
            .iter()
            .any(|(found, message)| found == id && message.contains(text)))
    })
    .map(drop)
}

/// Waits until the first line of `weavectl status` names a cause
fn degraded(host: &Host, cause: &str) -> Result<()> {
    let what = format!("weavectl status on {host} begins with the cause {cause:?}");
    wait_until(&what, Duration::from_secs(40), || {
        let line = verdict(host)?;
        let is_named = line.starts_with("degraded: ") && line.contains(cause);
        let code = host.weavectl(&["status", "--check"])?.status.code();
        ensure!(!is_named || code == Some(3), "status --check ended with {code:?}");
        Ok(is_named)
    })
    .map(drop)
}

/// Returns the first line of `weavectl status`
pub(crate) fn verdict(host: &Host) -> Result<String> {
    let text = host.weavectl(&["status"])?.ok()?;
    text.lines().next().map(str::to_owned).context("an empty status")
}

fn failed(host: &Host, peers: &[&str]) -> Result<BTreeSet<String>> {
    let checks = checks(host, peers)?;
    let failed = checks.iter().filter(|check| check["outcome"] == "failed");
    Ok(failed.map(ToString::to_string).collect())
}

/// Returns the ids and messages of warnings and failures
fn findings(host: &Host, peers: &[&str]) -> Result<Vec<(String, String)>> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let checks = checks(host, peers)?;
    let found = checks
        .iter()
        .filter(|check| check["outcome"] == "failed" || check["outcome"] == "warning");
    Ok(found
        .map(|check| (text(&check["id"]), text(&check["message"])))
        .collect())
}

/// Returns the results of `weavectl check`, with and without findings
pub(crate) fn checks(host: &Host, peers: &[&str]) -> Result<Vec<Value>> {
    let line = [&["check", "--format", "json"], peers].concat();
    let finished = host.weavectl(&line)?;
    let checks: Vec<Value> = serde_json::from_str(&finished.stdout).with_context(|| finished.to_string())?;
    let has_failed = checks.iter().any(|check| check["outcome"] == "failed");
    let expected = if has_failed { 3 } else { 0 };
    ensure!(finished.status.code() == Some(expected), "{finished}");
    Ok(checks)
}
