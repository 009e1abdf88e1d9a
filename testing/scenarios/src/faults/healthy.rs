//! Hosts without a fault.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use lab::site::{launch_and_attach, on_one_network};
use lab::topology::{ETHERNET, Lab};
use lab::wait::wait_until;
use lab::weave::Launch;
use model::PathKind;

use super::reports::{PATIENCE, checks, verdict, well};

const PASSWORD: &str = "planted-7Kq2vXw9-Lm4zRt8b-Hc3nYp6d";

/// Checks of the machine, which the lab does not control
const OF_THE_MACHINE: [&str; 2] = ["clock", "machine_id"];

pub(super) fn none(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    let [site1, site2] = &sites;
    let host = &site1.host;
    let _upstream = super::host::name_server(host, 5353)?;
    let launch = Launch::plain()
        .password(PASSWORD)
        .flag("--dns-upstream=127.0.0.1:5353");
    launch_and_attach(&sites, &launch, PathKind::Sleeve)?;
    let events = host.weavectl_beside(&["events", "-o", "json"])?;
    wait_until("the quiet time after the start is over", PATIENCE, || {
        Ok(host.status()?.uptime_s > Some(10))
    })?;
    well(site1, site2)?;
    let (all, verdict) = (checks(host, &[])?, verdict(host)?);
    ensure!(verdict == "ok: 1 other host: 1 direct", "{verdict}");
    let finding = all
        .iter()
        .find(|check| check.is_finding() && !OF_THE_MACHINE.contains(&check.id.as_str()));
    ensure!(finding.is_none(), "{finding:?}");
    let passed: BTreeSet<_> = all
        .iter()
        .filter(|check| check.outcome == "ok")
        .map(|check| &check.id)
        .collect();
    println!("{} of {} checks apply, and pass", passed.len(), all.len());
    ensure!(passed.len() >= 20, "{all:?}");

    let running = host.ctl(&["report"])?;
    host.stop()?;
    for report in [running, host.weavectl(&["report"])?.stdout] {
        for part in ["kernel", "options of weaved", "log of weaved", "nftables"] {
            ensure!(
                report.contains(&format!("\"name\": \"{part}\"")),
                "the report has no {part}"
            );
        }
        ensure!(!report.contains(PASSWORD), "the report has the password");
    }
    let event = |state| {
        let line = format!(r#""subject":"weaved","state":"{state}""#);
        wait_until(&line, PATIENCE, || Ok(events.printed().contains(&line))).map(drop)
    };
    event("unreachable")?;
    host.launch(&launch)?;
    event("running")
}
