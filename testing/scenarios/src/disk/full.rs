//! Full and read-only disks, while weaved runs and when it starts.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::{StoreReason, StoreState};
use lab::fault::disk::SmallDisk;
use lab::site::{Site, on_one_network};
use lab::topology::{Container, ETHERNET, Host, Lab};
use lab::wait::{Look, PATIENCE, promised, wait_for};
use lab::weave::{Launch, MEETING, usual_path};
use model::PathKind;

use super::{OFTEN, check_interfaces, listed, wait_store};
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "full-disk",
    "full and read-only disks: weaved starts, traffic and names work, attach reports the reason; recovery",
    act,
)
.timed(Timed::InAll);

/// Time limit for recovery, without a restart
const HEALED: Duration = Duration::from_secs(10);
/// Number of attached containers
const SPARE: usize = 6;
/// More targets than the file has room for: small changes fit into the file itself
const TARGETS: u16 = 3000;
/// Maximum number of packets lost by each restart over fastdp, and over the sleeve, which is part of weaved
const LOST: (u32, u32) = (5, 60);

fn act(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    let [site1, site2] = &sites;
    let disk = SmallDisk::mount(&site1.host)?;
    site1.host.launch(&Launch::plain())?;
    site2.host.launch(&Launch::plain().peer(site1.host.address()?))?;
    site1.host.wait_path(&site2.host, usual_path(), MEETING)?;
    for site in &sites {
        site.attach()?;
    }
    site1.ping(site2, |ping| ping)?.all_answered()?;
    let spare = (0..SPARE)
        .map(|number| lab.container(&format!("spare{number}")))
        .collect::<Result<Vec<_>>>()?;
    let again = Launch::plain().peer(site2.host.address()?);
    let ping = site2.pinging(site1, OFTEN)?;
    let mut restarts = 0;

    for (reason, cause) in [
        (StoreReason::Full, "No space left on device"),
        (StoreReason::ReadOnly, "Read-only file system"),
    ] {
        let keep_full = || {
            if reason == StoreReason::Full {
                disk.fill()?;
            }
            Ok(())
        };
        if reason == StoreReason::Full {
            disk.fill()?;
            weigh_down(&site1.host, "connect")?;
        } else {
            // The kernel refuses this while a file is open for writing.
            site1.host.kill_weaved()?;
            disk.set_read_only(true)?;
            site1.host.launch(&again)?;
            settle(&sites)?;
            restarts += 1;
        }
        let refused = without_loss(&sites, || attach_until_refused(site1, &spare, &keep_full))?;
        println!("{reason:?}: {refused}");
        ensure!(refused.contains(cause), "attach said {refused:?}");
        wait_store(&site1.host, StoreState::Failed, Some(reason), PATIENCE)?;
        check_interfaces(&site1.host, &spare)?;

        restart(&sites, &again)?;
        restarts += 1;
        if reason == StoreReason::Full {
            disk.fill()?;
            weigh_down(&site1.host, "connect")?;
        } else {
            wait_store(&site1.host, StoreState::Failed, Some(reason), PATIENCE)?;
        }
        let name = site1.container.namespace().name();
        let found = site1.host.ctl(&["dns-lookup", name])?;
        ensure!(found.trim() == site1.address.to_string(), "{name} is {found:?}");
        ensure!(
            listed(&site1.host, &site1.container)? == [site1.address],
            "ps forgot a container"
        );
        // On a full disk the file itself may have room for this again.
        match attach_until_refused(site1, &spare[..2], &keep_full) {
            Ok(refused) => ensure!(refused.contains(cause), "after a restart attach said {refused:?}"),
            Err(error) if reason == StoreReason::Full => println!("after a restart: {error:#}"),
            Err(error) => return Err(error),
        }
        check_interfaces(&site1.host, &spare)?;

        // A detach reports its result, and is on disk once there is room.
        let detached = spare
            .iter()
            .find(|spare| listed(&site1.host, spare).is_ok_and(|has| !has.is_empty()));
        if let Some(detached) = detached.filter(|_detached| reason == StoreReason::ReadOnly) {
            let line = ["detach", detached.namespace().name()];
            let said = site1.host.weavectl(&line)?.refused()?;
            ensure!(said.contains("was detached from"), "detach said {said:?}");
            ensure!(said.contains(cause), "detach said {said:?}");
            check_interfaces(&site1.host, std::slice::from_ref(detached))?;
        }

        if reason == StoreReason::Full {
            disk.free()?;
        } else {
            disk.set_read_only(false)?;
        }
        let free = spare
            .iter()
            .find(|spare| listed(&site1.host, spare).is_ok_and(|has| has.is_empty()))
            .context("no container is left to attach")?;
        let (_address, took) = without_loss(&sites, || {
            wait_for("attach works again", promised(HEALED), || {
                Ok(Look::Done(site1.host.attach_any(free, &[])?))
            })
        })?;
        if reason == StoreReason::Full {
            weigh_down(&site1.host, "forget")?;
        }
        println!("{reason:?}: healed, attach works after {took:.1?}");
        wait_store(&site1.host, StoreState::Ok, None, promised(HEALED))?;
        let has = listed(&site1.host, free)?;
        restart(&sites, &again)?;
        restarts += 1;
        ensure!(listed(&site1.host, free)? == has, "{free} had {has:?}");
        check_interfaces(&site1.host, &spare)?;
    }
    let pings = ping.finish()?;
    println!(
        "{} of {} pings lost, over {restarts} restarts",
        pings.lost(),
        pings.sent
    );
    let most = match usual_path() {
        PathKind::Fastdp => LOST.0,
        PathKind::Sleeve => LOST.1,
    };
    ensure!(pings.lost() <= restarts * most, "{} pings lost", pings.lost());
    Ok(())
}

fn restart(sites: &[Site; 2], again: &Launch) -> Result<()> {
    sites[0].host.kill_weaved()?;
    sites[0].host.launch(again)?;
    settle(sites)
}

/// Waits until a restart is complete, which may cost packets until adopted flows are reconciled
fn settle([site1, site2]: &[Site; 2]) -> Result<()> {
    site1.host.wait_path(&site2.host, usual_path(), MEETING)?;
    site2.host.wait_path(&site1.host, usual_path(), MEETING)?;
    std::thread::sleep(Duration::from_secs(3));
    Ok(())
}

/// Runs a function that must not cost any packet between the two containers
fn without_loss<T>([site1, site2]: &[Site; 2], act: impl FnOnce() -> Result<T>) -> Result<T> {
    let ping = site2.pinging(site1, OFTEN)?;
    wait_for("the ping runs", PATIENCE, || {
        Ok(match ping.answers() {
            0 => Look::NotYet("no answer".to_owned()),
            _ => Look::Done(()),
        })
    })?;
    let done = act()?;
    ping.finish()?.all_answered()?;
    Ok(done)
}

/// Makes weaved store more than its file has room for, or removes it again
pub(crate) fn weigh_down(host: &Host, verb: &str) -> Result<()> {
    let targets = (1..=TARGETS).map(|number| format!("192.0.2.1:{number}"));
    let targets: Vec<String> = targets.collect();
    let line: Vec<&str> = [verb]
        .into_iter()
        .chain(targets.iter().map(String::as_str))
        .collect();
    let finished = host.weavectl(&line)?;
    if finished.status.success() {
        return Ok(());
    }
    let refused = finished.refused()?;
    ensure!(
        refused.contains("the change is in effect"),
        "{verb} said {refused:?}"
    );
    Ok(())
}

/// Attaches containers until weaved refuses one; returns the error
fn attach_until_refused(
    site: &Site,
    containers: &[Container],
    keep_full: &dyn Fn() -> Result<()>,
) -> Result<String> {
    for container in containers {
        if !listed(&site.host, container)?.is_empty() {
            continue;
        }
        keep_full()?;
        let finished = site.host.weavectl(&["attach", container.namespace().name()])?;
        if !finished.status.success() {
            ensure!(
                listed(&site.host, container)?.is_empty(),
                "{container} is attached all the same"
            );
            return finished.refused();
        }
    }
    anyhow::bail!("every container was attached on a disk without room")
}
