//! Waiting commands report the cause, and leave nothing behind when their client ends.

use anyhow::{Result, ensure};
use api::ProblemKind;
use lab::topology::{Container, Host, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::Launch;
use nix::sys::signal::Signal;

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "waits",
    "waiting commands report the cause; interrupted ones leave no container, address or name behind",
    act,
);

fn act(lab: &mut Lab) -> Result<()> {
    let [host1, host2, host3] = lab.hosts_on_segment(["host1", "host2", "host3"])?;
    let [waiting, attached, probe] = [lab.container("c1")?, lab.container("c2")?, lab.container("c3")?];
    let of_two = Launch::plain().flag("--ipalloc-init=consensus=2");

    let launched = host1.try_launch(&of_two.clone().peer(host2.address()?))?.ok()?;
    for text in ["connected to 0 of 1 peers", "connection refused", "keeps trying"] {
        ensure!(launched.contains(text), "launch should say {text:?}: {launched}");
    }

    let attach = host1.weavectl_beside(&["attach", waiting.namespace().name()])?;
    wait_until("attach names what it waits for", PATIENCE, || {
        Ok(attach.complained().contains("1 of at least 2 hosts have met"))
    })?;
    attach.stop(Signal::SIGINT)?;

    let launched = host2.try_launch(&of_two.peer(host1.address()?))?.ok()?;
    ensure!(launched.contains("connected to 1 of 1 peers"), "{launched}");
    host1.attach_any(&attached, &[])?;
    only(&host1, &attached, &probe)?;

    // Identified by a process in it, the container is the same.
    let process = attached.pid().to_string();
    for verb in ["attach", "detach"] {
        host1.ctl(&[verb, "10.1.0.1/24", &process])?;
        only(&host1, &attached, &probe)?;
    }

    // A request that weaved reads after its client has given up
    host1.signal_weaved(Signal::SIGSTOP)?;
    let attach = host1.weavectl_beside(&["attach", waiting.namespace().name()])?;
    wait_until("weavectl has sent its request", PATIENCE, || {
        Ok(!attach.complained().is_empty())
    })?;
    attach.stop(Signal::SIGINT)?;
    host1.signal_weaved(Signal::SIGCONT)?;
    only(&host1, &attached, &probe)?;

    host3.launch(
        &Launch::plain()
            .flag("--ipalloc-range=10.64.0.0/12")
            .peer(host1.address()?),
    )?;
    for host in [&host1, &host3] {
        wait_until("both hosts report different ranges", PATIENCE, || {
            let problems = host.status()?.problems;
            Ok(problems
                .iter()
                .any(|problem| problem.kind == ProblemKind::AddressRange))
        })?;
    }

    host2.stop()?;
    host2.launch(&Launch::plain().flag("--dns-listen-address=192.0.2.53"))?;
    wait_until("an address of another host is reported", PATIENCE, || {
        let problems = host2.status()?.problems;
        Ok(problems
            .iter()
            .any(|problem| problem.kind == ProblemKind::DnsAddress && problem.subject == "192.0.2.53"))
    })?;
    Ok(())
}

/// Fails unless only this container is attached and has an address
fn only(host: &Host, container: &Container, probe: &Container) -> Result<()> {
    // Requests are served in order, so all earlier ones are complete.
    let probe = probe.namespace().name();
    host.ctl(&["attach", probe])?;
    host.ctl(&["detach", probe])?;
    let all = host.attachments()?;
    let name = container.namespace().name();
    ensure!(
        all.len() == 1 && all[0].container.as_str() == name,
        "attached are {all:?}"
    );
    let active = host.ipam()?.active;
    ensure!(active == 1, "{active} addresses are in use, not one");
    Ok(())
}
