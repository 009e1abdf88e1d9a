//! Programs that hang: the kernel still accepts connections for them.

use anyhow::{Result, ensure};
use lab::topology::{Host, Lab};
use nix::sys::signal::Signal;

use super::reports::{checks, recovers, status_names};
use crate::docker::one_host;

pub(super) fn of_programs(lab: &mut Lab) -> Result<()> {
    let docker = one_host(lab)?;
    let host = docker.host();
    let hang = |signal: &dyn Fn(Signal) -> Result<()>, verdict: Option<&str>, expected: &[&str]| {
        signal(Signal::SIGSTOP)?;
        let named = verdict.map_or(Ok(()), |text| status_names(host, text));
        let failed = named.and_then(|()| failures(host));
        signal(Signal::SIGCONT)?;
        let failed = failed?;
        ensure!(failed == expected, "{failed:?} instead of {expected:?}");
        recovers(host)
    };
    hang(
        &|signal| docker.signal_agent(signal),
        Some("weave-docker: runs, but"),
        &["weave_docker", "docker_driver"],
    )?;
    hang(
        &|signal| docker.signal_dockerd(signal),
        Some("systemctl restart docker"),
        &["docker"],
    )?;
    hang(&|signal| host.signal_weaved(signal), None, &["weaved"])
}

fn failures(host: &Host) -> Result<Vec<String>> {
    let failed = checks(host, &[])?
        .into_iter()
        .filter(|check| check.outcome == "failed");
    Ok(failed.map(|check| check.id).collect())
}
