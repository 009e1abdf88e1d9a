//! A disk with delays of 3 s, then 30 s: no packet is lost, attach waits and reports the reason.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use api::{StoreReason, StoreState};
use lab::fault::disk::SlowDisk;
use lab::site::on_one_network;
use lab::topology::{ETHERNET, Lab};
use lab::wait::promised;
use lab::weave::{Launch, MEETING, usual_path};

use super::{OFTEN, check_interfaces, wait_store};
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "slow-disk",
    "a disk with delays of 3 s and 30 s costs no packet; attach waits and reports the reason",
    act,
)
.timed(Timed::InAll);

/// Time limit of attach before weavectl gives up
const PATIENCE: Duration = Duration::from_secs(45);
/// Time limit of a request that needs no disk
const AT_ONCE: Duration = Duration::from_secs(2);

fn act(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    let [site1, site2] = &sites;
    let disk = SlowDisk::create(&site1.host)?;
    site1.host.launch(&disk.under(&Launch::plain()))?;
    site2.host.launch(&Launch::plain().peer(site1.host.address()?))?;
    site1.host.wait_path(&site2.host, usual_path(), MEETING)?;
    site2.host.wait_path(&site1.host, usual_path(), MEETING)?;
    for site in &sites {
        site.attach()?;
    }
    site1.ping(site2, |ping| ping)?.all_answered()?;
    let others = [lab.container("other1")?, lab.container("other2")?];
    let names = others.each_ref().map(|other| other.namespace().name());
    let before = log_lines(&site2.host)?;
    let ping = site2.pinging(site1, OFTEN)?;

    disk.take(Duration::from_secs(3))?;
    for line in [["attach", names[0]], ["detach", names[0]]] {
        let begun = Instant::now();
        let change = site1.host.weavectl_beside(&line)?;
        wait_store(
            &site1.host,
            StoreState::Slow,
            Some(StoreReason::NoAnswer),
            PATIENCE,
        )?;
        let asked = Instant::now();
        site1.host.attachments()?;
        site1.host.names()?;
        ensure!(
            asked.elapsed() < promised(AT_ONCE),
            "ps and status took {:.1?}",
            asked.elapsed()
        );
        change.wait(PATIENCE)?.ok()?;
        let took = begun.elapsed();
        ensure!(
            took > Duration::from_secs(3),
            "{line:?} took {took:.1?}: the disk was not slow"
        );
        println!("3 s: {} took {took:.1?}", line[0]);
    }
    check_interfaces(&site1.host, &others)?;

    disk.take(Duration::from_secs(30))?;
    let begun = Instant::now();
    let refused = site1.host.weavectl_beside(&["attach", names[1]])?;
    let refused = refused.wait(PATIENCE)?.refused()?;
    println!("30 s: attach gave up after {:.1?}: {refused}", begun.elapsed());
    ensure!(
        refused.contains("has not been written for") && refused.contains("the disk does not answer"),
        "attach said {refused:?}"
    );
    ensure!(
        begun.elapsed() < promised(Duration::from_secs(30)),
        "it took {:.1?}",
        begun.elapsed()
    );
    wait_store(
        &site1.host,
        StoreState::Slow,
        Some(StoreReason::NoAnswer),
        promised(AT_ONCE),
    )?;
    // The disk is silent for longer than the timeout of a neighbor.
    std::thread::sleep(Duration::from_secs(12));
    disk.take(Duration::ZERO)?;
    wait_store(&site1.host, StoreState::Ok, None, Duration::from_secs(60))?;
    site1.host.attach_any(&others[1], &[])?;
    check_interfaces(&site1.host, &others)?;

    let pings = ping.finish()?;
    println!(
        "{} of {} pings lost, longest silence {:.0?}",
        pings.lost(),
        pings.sent,
        pings.longest_silence
    );
    ensure!(pings.lost() == 0, "{} of {} pings lost", pings.lost(), pings.sent);
    let new = log_lines(&site2.host)?.split_off(before.len());
    ensure!(
        !new.iter()
            .any(|line| line.contains("lost ") || line.contains("has left")),
        "the other host missed this one: {new:?}"
    );
    Ok(())
}

fn log_lines(host: &lab::topology::Host) -> Result<Vec<String>> {
    let log = fs::read_to_string(host.log_file()).context("no log")?;
    Ok(log.lines().map(str::to_owned).collect())
}
