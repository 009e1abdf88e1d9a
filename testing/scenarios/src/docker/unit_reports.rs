//! Reports of a host whose programs are systemd units: its journal, and its status at another host.

use anyhow::{Context as _, Result, ensure};
use api::{PeerStatus, ProblemKind};
use lab::topology::Host;
use lab::wait::wait_until;

use super::PATIENCE;
use crate::systemd::machine::Machine;

/// Selects lines of the journal by number and by time
pub(super) fn logs_are_selected(machine: &Machine) -> Result<()> {
    let logs = |flags: &[&str]| -> Result<Vec<String>> {
        let text = machine.output(&[&["weavectl", "logs"], flags].concat())?;
        let lines = text.lines().filter(|line| !line.starts_with("--"));
        Ok(lines.map(str::to_owned).collect())
    };
    let all = logs(&["--tail=all"])?;
    ensure!(all.len() > 3, "{all:?}");
    for flags in [&["--since=1h"][..], &["--since=1h", "--tail=9999"]] {
        let lines = logs(flags)?;
        ensure!(lines.starts_with(&all), "{flags:?}: {lines:?}");
    }
    let last = logs(&["--since=1h", "--tail=1"])?;
    ensure!(last.len() == 1 && last.first() != all.first(), "{last:?}");
    let none = logs(&["--since=2999-01-01T00:00:00Z", "--tail=5"])?;
    ensure!(none.is_empty(), "{none:?}");
    Ok(())
}

/// Stops the unit of weave-docker for a moment; the only peer of `other` is the machine
pub(super) fn peer_sees_stopped_agent(machine: &Machine, other: &Host, unit: &str) -> Result<()> {
    let peers = other.peers()?;
    let peer = peers.iter().find(|peer| peer.nickname.as_str() != other.name());
    let request = format!(
        "curl -sf --unix-socket {} http://weaved/v1/peers/status?peer={}",
        other.socket().display(),
        peer.context("no peer")?.name
    );
    for (verb, wanted) in [("stop", &[ProblemKind::WeaveDocker][..]), ("start", &[])] {
        machine.output(&["systemctl", verb, unit])?;
        wait_until(&format!("{other} sees the problems {wanted:?}"), PATIENCE, || {
            let status: PeerStatus = serde_json::from_str(&other.sh(&request)?)?;
            Ok(status.problems.iter().map(|problem| &problem.kind).eq(wanted))
        })?;
    }
    Ok(())
}
