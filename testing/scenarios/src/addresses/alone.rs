//! A host that is cut off for longer than the lease.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use api::{IpamState, ProblemKind};
use lab::fault::{self, Fault, Traffic};
use lab::topology::{Container, Host, Lab};
use lab::wait::{is_alone, wait_until};
use lab::weave::{Launch, launch_mesh, usual_path};

use super::{attach_all, containers, destroy, ends_healthy, remove, wait_agreed, wait_problem, wait_state};
use crate::scenario::{Scenario, Timed};

pub(crate) const BEYOND_THE_LEASE: Scenario = Scenario::new(
    "addresses-beyond-the-lease",
    "a host that is alone beyond the lease attaches as fast as the others; only fixed addresses are refused",
    beyond_the_lease,
)
.timed(Timed::InAll);

pub(crate) const STRICT: Scenario = Scenario::new(
    "addresses-of-a-strict-host",
    "with --ipalloc-strict, a host that is alone stops allocating until rmpeer",
    strict,
);

/// Time limit for the end of a lease of one minute
const EXPIRED: Duration = Duration::from_secs(180);

/// Number of timed attaches on each side
const ATTACHES: usize = 31;

/// Limit for the time of an attach on the host that is alone, relative to a connected one
const SLOWDOWN: f64 = 1.2;

fn start(lab: &mut Lab, launch: &Launch) -> Result<[Host; 3]> {
    let hosts = lab.hosts_on_segment(["host1", "host2", "host3"])?;
    launch_mesh(
        &hosts.each_ref(),
        &launch.clone().flag("--ipalloc-lease=1m"),
        usual_path(),
    )?;
    ends_healthy(lab, &hosts.each_ref(), "first")?;
    Ok(hosts)
}

fn cut_off(host: &Host, others: [&Host; 2]) -> Result<Vec<Fault>> {
    others
        .into_iter()
        .map(|other| fault::cut(host, other, Traffic::All))
        .collect()
}

fn beyond_the_lease(lab: &mut Lab) -> Result<()> {
    let [host1, host2, alone] = start(lab, &Launch::plain())?;
    let probe = lab.container("probe")?;
    let last = alone.attach_any(&probe, &[])?[0];
    let fixed = format!("{}/12", std::net::Ipv4Addr::from_bits(last.to_bits() + 100));
    let name = alone.status()?.router.name.to_string();
    let cuts = cut_off(&alone, [&host1, &host2])?;
    wait_until("the others have removed it", EXPIRED, || {
        let lines = host1.ipam()?.inheriting;
        Ok(lines
            .iter()
            .any(|line| line.contains(&format!("run 'weavectl rmpeer {name}'"))))
    })?;
    wait_problem(
        &alone,
        ProblemKind::AddressVoters,
        "goes on with its own addresses",
    )?;

    let mut given = BTreeSet::new();
    let mut times = [Vec::new(), Vec::new()];
    for number in 0..ATTACHES {
        for (host, times) in [&alone, &host1].into_iter().zip(&mut times) {
            let new = containers(lab, &format!("timed-{}-{number}", host.name()), 1)?;
            let begun = Instant::now();
            attach_all(host, &new, &mut given)?;
            times.push(begun.elapsed());
        }
    }
    let [when_alone, connected] = times.map(|mut times| *times.select_nth_unstable(ATTACHES / 2).1);
    let slowdown = when_alone.div_duration_f64(connected);
    println!("an attach takes {when_alone:.1?} alone, {slowdown:.2} times as long as on a connected host");
    ensure!(slowdown <= SLOWDOWN || !is_alone(), "{slowdown:.2} times as long");

    let chosen = lab.container("chosen")?;
    is_refused(&alone, &chosen, &fixed, "they may use its addresses")?;
    is_refused(&host2, &chosen, &fixed, &format!("run 'weavectl rmpeer {name}'"))?;
    host2.ctl(&["rmpeer", &name])?;
    host2.attach(&chosen, &[&fixed])?;
    cuts.into_iter().try_for_each(Fault::heal)?;
    ends_healthy(lab, &[&host1, &host2, &alone], "last")
}

fn is_refused(host: &Host, container: &Container, address: &str, reason: &str) -> Result<()> {
    let message = host
        .weavectl(&["attach", address, container.namespace().name()])?
        .refused()?;
    ensure!(message.contains(reason), "{message}");
    Ok(())
}

fn strict(lab: &mut Lab) -> Result<()> {
    let [host1, host2, alone] = start(lab, &Launch::plain().flag("--ipalloc-strict"))?;
    wait_agreed(&[&host1, &host2, &alone])?;
    destroy(&host1)?;
    destroy(&host2)?;
    wait_problem(&alone, ProblemKind::AddressVoters, "stops allocating addresses")?;
    wait_state(&alone, IpamState::Fenced, EXPIRED)?;
    remove(&alone, &[&host1, &host2])?;
    wait_problem(&alone, ProblemKind::Peers, "'weavectl forget'")?;
    alone.ctl(&[
        "forget",
        &host1.address()?.to_string(),
        &host2.address()?.to_string(),
    ])?;
    ends_healthy(lab, &[&alone], "last")
}
