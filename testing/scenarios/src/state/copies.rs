//! State from another time or machine harms no running host.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use lab::command::run_here;
use lab::fault::{Traffic, cut};
use lab::judge::ping::Ping;
use lab::site::{Site, on_one_network};
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::{Launch, usual_path};
use nix::sys::signal::Signal;

use super::launch_on;
use crate::faults::reports::{check_names, checks};
use crate::scenario::Scenario;

pub(crate) const CLONED: Scenario = Scenario::new(
    "state-of-a-clone",
    "a copied disk, with the same or another machine-id, takes nothing from the original",
    cloned,
);

pub(crate) const RESTORED: Scenario = Scenario::new(
    "state-of-a-backup",
    "a restored backup uses no address that another host has got since",
    restored,
);

/// Age of a backup that weaved recognizes even if the file system does not tell when a file was created
const AGE: Duration = Duration::from_millis(2500);

fn cloned(lab: &mut Lab) -> Result<()> {
    let [other, original, clone] = on_one_network(lab, ["host1", "host2", "host3"], ETHERNET)?;
    let target = other.host.address()?.to_string();
    other.host.launch(&Launch::plain())?;
    other.host.attach_any(&other.container, &[])?;
    launch_on(&original.host, "a", "", &target)?;
    original.host.wait_path(&other.host, usual_path(), PATIENCE)?;
    let address = original.host.attach_any(&original.container, &[])?[0];
    original.host.ctl(&["expose"])?;
    original.host.ctl(&["dns-add", "192.0.2.7", "-h", "db"])?;
    snapshot(&original.host, &clone.host.state_dir())?;
    let name = original.host.status()?.router.name;
    let owners = |host: &Host| -> Result<BTreeSet<_>> {
        let owners = host.ipam()?.owners.into_iter();
        Ok(owners.map(|owner| (owner.peer.name, owner.addresses)).collect())
    };
    wait_until("both hosts have their reserve", PATIENCE, || {
        Ok(owners(&other.host)?.len() == 2)
    })?;
    let before = owners(&other.host)?;
    let unharmed = || -> Result<()> {
        Ping::to(address)
            .run(other.container.namespace())?
            .all_answered()?;
        for host in [&other.host, &original.host] {
            let status = host.status()?;
            ensure!(status.problems.is_empty(), "{host}: {:?}", status.problems);
            ensure!(status.router.terminations == 0, "{host} has lost a connection");
            // A new peer takes a reserve.
            let present = owners(host)?;
            ensure!(
                present == before || present.len() > before.len(),
                "{host}: {present:?}, not {before:?}"
            );
        }
        Ok(())
    };

    launch_on(&clone.host, "a", "", &target)?;
    wait_until("the clone is told the reason", PATIENCE, || {
        let connections = clone.host.weavectl(&["status", "connections"])?.stdout;
        Ok(connections.contains("duplicate peer name"))
    })?;
    let refused = clone
        .host
        .weavectl(&["attach", clone.container.namespace().name()])?
        .refused()?;
    ensure!(refused.contains("run 'weavectl reset --force' here"), "{refused}");
    let problems = format!("{:?}", clone.host.status()?.problems);
    ensure!(
        problems.contains("if this host is a copy of that one, run 'weavectl reset --force' here"),
        "{problems}"
    );
    unharmed().context("a clone with the same machine-id")?;
    for host in [&other.host, &clone.host] {
        check_names(host, &[], "machine_id", "the same peer name")?;
    }
    let reset = clone.host.weavectl(&["reset", "--force"])?;
    ensure!(
        !reset.stderr.contains("rmpeer"),
        "the advice would remove the original: {reset}"
    );
    reset.ok()?;
    unharmed().context("the reset of a clone")?;

    snapshot(&original.host, &clone.host.state_dir())?;
    // It finds the network by the peers that the original had.
    launch_on(&clone.host, "b", "", "")?;
    clone.host.wait_path(&original.host, usual_path(), PATIENCE)?;
    ensure!(
        clone.host.exposed()?.is_empty(),
        "the clone has the exposed address"
    );
    let (names, own_name) = (clone.host.names()?, clone.host.status()?.router.name);
    ensure!(own_name != name, "the clone has the same name");
    ensure!(names.iter().all(|entry| entry.peer.name != own_name), "{names:?}");
    unharmed().context("a clone with another machine-id")?;
    let own = clone.host.attach_any(&clone.container, &[])?[0];
    ensure!(own != address, "the clone has allocated {own} again");
    Ping::to(own)
        .run(original.container.namespace())?
        .all_answered()?;
    // A machine without an id gets a warning under the same id, so only a failure counts.
    wait_until("check no longer reports the clone", PATIENCE, || {
        let checks = checks(&other.host, &[])?;
        Ok(!checks
            .iter()
            .any(|check| check.id == "machine_id" && check.outcome == "failed"))
    })
    .map(drop)
}

fn restored(lab: &mut Lab) -> Result<()> {
    let [site1, site2] = on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    let (host1, host2) = (&site1.host, &site2.host);
    let launch = Launch::plain().flag("--ipalloc-range=10.40.0.0/24");
    let at = |last| format!("10.40.0.{last}/24");
    host1.launch(&launch)?;
    host1.attach(&site1.container, &[&at(1)])?;
    host1.ctl(&["expose", &at(2), &at(20)])?;
    let relabeled = lab.container("relabeled")?;
    host1.attach(&relabeled, &[&at(40)])?;
    host2.launch(&launch.clone().peer(host1.address()?))?;
    host2.wait_path(host1, usual_path(), PATIENCE)?;
    host2.attach(&site2.container, &[&at(200)])?;
    let backup = lab.files().join("backup");
    snapshot(host1, &backup)?;
    let made = Instant::now();

    // The second host gets addresses that the backup has for a container, for the host, and as free ones.
    let container = site1.container.namespace().name();
    host1.attach(&site1.container, &[&at(30)])?;
    host1.ctl(&["detach", &at(1), container])?;
    host1.ctl(&["hide"])?;
    host1.ctl(&["expose", "--expose-to=192.0.2.0/24", &at(50)])?;
    host2.attach(&site2.container, &[&at(1), &at(2), &at(3)])?;
    host1.ctl(&["policy", "label", relabeled.namespace().name(), "app=db"])?;
    let apart = cut(host1, host2, Traffic::All)?;
    host1.kill_weaved()?;
    std::thread::sleep(AGE.saturating_sub(made.elapsed()));
    fs::remove_dir_all(host1.state_dir())?;
    copy(&backup, &host1.state_dir())?;
    host1.launch(&launch)?;

    let late = lab.container("late")?;
    let mut attach = host1.weavectl_beside(&["attach", late.namespace().name()])?;
    wait_until("the request waits", PATIENCE, || {
        ensure!(
            attach.is_running()?,
            "allocated while cut off: {}",
            attach.printed()
        );
        Ok(host1.ipam()?.pending.len() > 1)
    })?;
    apart.heal()?;
    let got: Ipv4Addr = attach.wait(PATIENCE)?.ok()?.trim().parse()?;
    ensure!(got.octets()[3] > 3, "{got} belongs to a container of {host2}");
    let exposed = [20, 50].map(|last| IpAddr::from([10, 40, 0, last]));
    wait_until(
        "only the free address is exposed again, beside the later one",
        PATIENCE,
        || Ok(host1.exposed()? == exposed),
    )?;
    let allowed = host1.sh("nft list set inet weave allowed4")?;
    ensure!(
        allowed.contains("192.0.2.0/24"),
        "a later source is lost: {allowed}"
    );
    ensure_only(&site1, &at(30))?;
    let listed = host1.ctl(&["ps", "-o", "wide"])?;
    ensure!(
        listed.contains("app=db (administrator)"),
        "a later label is lost: {listed}"
    );
    for host in [host1, host2] {
        let conflicts = host.ipam()?.conflicts;
        ensure!(conflicts.is_empty(), "{host}: {conflicts:?}");
    }
    Ok(())
}

/// Fails unless the container has this IPv4 address and no other
fn ensure_only(site: &Site, address: &str) -> Result<()> {
    let shown = site
        .container
        .namespace()
        .ip(&["-4", "-brief", "address", "show", "ethwe"])?;
    ensure!(shown.split_whitespace().skip(2).eq([address]), "{shown}");
    Ok(())
}

/// Copies the state of a running host at one instant, as a snapshot of its disk does
pub(crate) fn snapshot(host: &Host, to: &Path) -> Result<()> {
    host.signal_weaved(Signal::SIGSTOP)?;
    let copied = copy(&host.state_dir(), to);
    host.signal_weaved(Signal::SIGCONT).and(copied)
}

pub(crate) fn copy(from: &Path, to: &Path) -> Result<()> {
    let (from, to) = (from.to_string_lossy(), to.to_string_lossy());
    run_here(&["cp", "--archive", "--no-target-directory", &from, &to])?
        .ok()
        .map(drop)
}
