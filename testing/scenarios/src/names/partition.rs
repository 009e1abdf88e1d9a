//! Names of partitioned and removed hosts disappear, and no old name returns.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use lab::fault::{Traffic, cut};
use lab::judge::path::Witness;
use lab::topology::{Host, Lab};
use lab::wait::wait_until;
use lab::weave::{Launch, MEETING, launch_mesh, usual_path};

use super::{AT_ONCE, attach_one, set, wait_set};
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "names-while-apart",
    "containers end and hosts leave during a partition: no old name returns",
    act,
)
.timed(Timed::InAll);

/// Time limit to detect a silent host, with a margin
const SILENCE: Duration = Duration::from_secs(6);

/// Time limit of the wait for a killed weaved, with a margin
const GRACE: Duration = Duration::from_secs(10);

/// A partition that ends before the timeout of a host
const SHORT: Duration = Duration::from_secs(1);

fn act(lab: &mut Lab) -> Result<()> {
    let hosts = lab.hosts_on_segment(["host1", "host2", "host3"])?;
    let hosts = hosts.each_ref();
    launch_mesh(&hosts, &Launch::plain(), usual_path())?;
    // Names that stay on the third host show when it is reachable again.
    let stays = lab.container("stays")?;
    let address = attach_one(hosts[2], &stays, "stays", &[])?;
    let stays = BTreeSet::from([address]);
    wait_set(&hosts, STAYS, &stays, AT_ONCE)?;

    let sender = lab.container("sender")?;
    attach_one(hosts[0], &sender, "sender", &[])?;
    let witness = Witness::start(hosts[0], &sender, address)?;
    witness.flows()?;

    around_a_cut_link(lab, hosts)?;
    while_cut_off(lab, hosts, &stays)?;
    while_cut_off_shortly(lab, hosts)?;
    witness.follows(hosts[2], usual_path())?;
    with_its_peer(lab, hosts)?;
    Ok(())
}

const STAYS: &str = "stays.weave.local";
const ENDS: &str = "ends.weave.local";

/// One link fails: updates are routed around it as soon as its ends have detected the failure
fn around_a_cut_link(lab: &mut Lab, hosts: [&Host; 3]) -> Result<()> {
    let [host1, _host2, host3] = hosts;
    let ends = lab.container("ends1")?;
    let address = attach_one(host3, &ends, "ends", &[])?;
    wait_set(&hosts, ENDS, &BTreeSet::from([address]), AT_ONCE)?;
    let fault = cut(host1, host3, Traffic::All)?;
    ends.end()?;
    let took = wait_set(&hosts, ENDS, &BTreeSet::new(), SILENCE)?;
    println!("of three hosts two cannot hear each other: a name is gone from all within {took:.1?}");
    fault.heal()?;
    host1.wait_path(host3, usual_path(), MEETING)?;
    host3.wait_path(host1, usual_path(), MEETING)?;
    Ok(())
}

/// A host is partitioned until it is considered gone; a container there ends meanwhile
fn while_cut_off(lab: &mut Lab, hosts: [&Host; 3], stays: &BTreeSet<Ipv4Addr>) -> Result<()> {
    let [host1, host2, host3] = hosts;
    let ends = lab.container("ends2")?;
    let address = attach_one(host3, &ends, "ends", &[])?;
    wait_set(&hosts, ENDS, &BTreeSet::from([address]), AT_ONCE)?;
    let faults = [cut(host1, host3, Traffic::All)?, cut(host2, host3, Traffic::All)?];
    let took = wait_set(&[host1, host2], STAYS, &BTreeSet::new(), SILENCE)?;
    ensure!(
        set(host3, STAYS)? == *stays,
        "a host that is cut off has lost its own names"
    );
    ends.end()?;
    // Names on both sides, for the other side to learn later
    let made = lab.container("made")?;
    let made = BTreeSet::from([attach_one(host1, &made, "made", &["10.99.0.1/24"])?]);
    wait_set(&[host1, host2], "made.weave.local", &made, AT_ONCE)?;
    wait_set(&[host3], ENDS, &BTreeSet::new(), AT_ONCE)?;

    let begun = Instant::now();
    for fault in faults {
        fault.heal()?;
    }
    // Old names must never be returned, neither before nor after the update.
    let quiet = Duration::from_secs(1);
    let (mut back, mut old): (Option<Instant>, Vec<String>) = (None, Vec::new());
    wait_until("names are heard again", MEETING, || {
        for host in [host1, host2] {
            if !set(host, ENDS)?.is_empty() {
                old.push(format!("{host} after {:.0?}", begun.elapsed()));
            }
        }
        let all = set(host1, STAYS)? == *stays && set(host2, STAYS)? == *stays;
        back = match all && set(host3, "made.weave.local")? == made {
            true => back.or_else(|| Some(Instant::now())),
            false => None,
        };
        Ok(back.is_some_and(|back| back.elapsed() > quiet))
    })?;
    ensure!(
        old.is_empty(),
        "after the cut an ended container is answered by {old:?}"
    );
    let back = back.context("names are back")?.duration_since(begun);
    println!(
        "cut off: names are gone within {took:.0?}; after the cut all names are right within {back:.0?}, and none was old"
    );
    Ok(())
}

/// The partition ends before its detection: updates are sent again
fn while_cut_off_shortly(lab: &mut Lab, hosts: [&Host; 3]) -> Result<()> {
    let [host1, host2, host3] = hosts;
    let ends = lab.container("ends3")?;
    let address = attach_one(host3, &ends, "ends", &[])?;
    wait_set(&hosts, ENDS, &BTreeSet::from([address]), AT_ONCE)?;
    let faults = [cut(host1, host3, Traffic::All)?, cut(host2, host3, Traffic::All)?];
    let begun = Instant::now();
    ends.end()?;
    wait_until("a short time has gone by", SHORT * 2, || {
        Ok(begun.elapsed() >= SHORT)
    })?;
    for fault in faults {
        fault.heal()?;
    }
    let took = wait_set(&hosts, ENDS, &BTreeSet::new(), AT_ONCE)?;
    println!("cut off for {SHORT:?}: the name of what ended meanwhile is gone {took:.0?} after the cut");
    Ok(())
}

/// weaved is killed and does not return; then one host leaves permanently
fn with_its_peer(lab: &mut Lab, hosts: [&Host; 3]) -> Result<()> {
    let [host1, host2, host3] = hosts;
    let killed = lab.container("killed")?;
    let address = attach_one(host2, &killed, "killed", &[])?;
    wait_set(&hosts, "killed.weave.local", &BTreeSet::from([address]), AT_ONCE)?;
    host2.kill_weaved()?;
    host2.end_forwarding()?;
    let took = wait_set(&[host1, host3], "killed.weave.local", &BTreeSet::new(), GRACE)?;
    println!("a host is gone: its names are removed within {took:.0?}");
    host3.ctl(&["reset"])?;
    let took = wait_set(&[host1], STAYS, &BTreeSet::new(), AT_ONCE)?;
    println!("a host is reset: its names are gone within {took:.0?}");
    Ok(())
}
