//! A network that shrinks by clean stops.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use lab::topology::Lab;
use lab::wait::{Look, wait_for};
use lab::weave::{Launch, launch_mesh, usual_path};
use nix::sys::signal::Signal;

use super::{attach_all, containers, wait_agreed};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "addresses-of-a-shrinking-network",
    "three of five hosts stop: the others allocate beyond the lease, and take over their addresses",
    act,
)
.within(Duration::from_secs(400));

/// Time limit for the removal of the stopped hosts: three leases
const REMOVED: Duration = Duration::from_secs(180);

fn act(lab: &mut Lab) -> Result<()> {
    let hosts = lab.hosts_on_segment(["host1", "host2", "host3", "host4", "host5"])?;
    let hosts = hosts.each_ref();
    launch_mesh(&hosts, &Launch::plain().flag("--ipalloc-lease=1m"), usual_path())?;
    let mut given = BTreeSet::new();
    for host in hosts {
        attach_all(host, &containers(lab, host.name(), 1)?, &mut given)?;
    }
    wait_agreed(&hosts)?;

    let [host1, host2, host3, host4, host5] = hosts;
    host1.stop()?;
    // As when their machines shut down together.
    for host in [host2, host3] {
        host.signal_weaved(Signal::SIGTERM)?;
    }
    for host in [host1, host2, host3] {
        wait_for(&format!("weaved of {host} has ended"), REMOVED, || {
            let processes = host.namespace().processes()?;
            Ok(match processes.iter().any(|process| process.name == "weaved") {
                true => Look::NotYet(format!("{processes:?}")),
                false => Look::Done(()),
            })
        })?;
        host.end_forwarding()?;
    }
    for host in [host4, host5] {
        wait_for("two hosts own all addresses", REMOVED, || {
            let status = host.ipam()?;
            Ok(match status.owners.len() {
                2 => Look::Done(()),
                _ => Look::NotYet(format!("{status:?}")),
            })
        })?;
        attach_all(host, &containers(lab, &format!("{host}-later"), 1)?, &mut given)?;
    }
    Ok(())
}
