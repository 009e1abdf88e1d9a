//! weaved starts no program while nothing changes, whichever kind of rules its host has.

use std::time::Duration;

use anyhow::{Result, ensure};
use lab::judge::cpu::faults_of_children;
use lab::requirement::Kernel;
use lab::topology::{Host, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::{Launch, launch_mesh};
use model::PathKind;

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "no-programs-while-idle",
    "an idle weaved starts no program, whichever rules its host has, and still restores its chains",
    act,
)
.on(Kernel::Any);

/// Longer than the longest interval in which weaved compares rules
const QUIET: Duration = Duration::from_secs(70);

fn act(lab: &mut Lab) -> Result<()> {
    let hosts = lab.hosts_on_segment(["open", "modern", "legacy", "both"])?;
    let [_open, modern, legacy, both] = &hosts;
    let firewalls = [
        (modern, "iptables-nft"),
        (legacy, "iptables-legacy"),
        (both, "iptables-nft"),
        (both, "iptables-legacy"),
    ];
    for (host, program) in firewalls {
        host.sh(&format!("{program} -w -P FORWARD DROP"))?;
    }
    launch_mesh(&hosts.each_ref(), &Launch::plain(), PathKind::Fastdp)?;
    for host in &hosts {
        host.attach_any(&lab.container(&format!("on-{}", host.name()))?, &[])?;
        host.ctl(&["expose"])?;
    }

    // weaved reads the legacy tables once more after it has added its own chains.
    std::thread::sleep(QUIET);
    let faults = |host: &Host| faults_of_children(host.weaved_pid()?);
    let before = hosts.iter().map(faults).collect::<Result<Vec<_>>>()?;
    std::thread::sleep(QUIET);
    for (host, before) in hosts.iter().zip(before) {
        ensure!(
            before > 0,
            "the kernel has not counted the programs of the launch"
        );
        ensure!(
            faults(host)? == before,
            "the idle weaved of {} has started a program",
            host.name()
        );
    }

    // The second flush restores the table that weaved has just read.
    for (host, program) in firewalls.into_iter().flat_map(|firewall| [firewall; 2]) {
        host.sh(&format!("{program} -w -F"))?;
        wait_until(&format!("{program} has the chain again"), PATIENCE, || {
            Ok(host
                .sh(&format!("{program} -w -S FORWARD"))?
                .contains("-j weave-exposed"))
        })?;
    }
    Ok(())
}
