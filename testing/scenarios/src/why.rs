//! `weavectl why` follows frames through a relay: each host's decision agrees with the devices that the probe passed.

use anyhow::{Context as _, Result, bail, ensure};
use api::{Trace, TraceAction, TraceHost};
use lab::backend;
use lab::command::Finished;
use lab::fault::{self, Traffic};
use lab::requirement::Kernel;
use lab::site::{Site, full_mesh, in_a_line};
use lab::topology::{Host, Lab};
use lab::wait::{Look, PATIENCE, wait_for};
use lab::weave::{Launch, VXLAN_PORT, openvswitch_or_sleeve};
use model::PathKind::{self, Fastdp, Sleeve};

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "why",
    "weavectl why on each path and through a relay: the decisions of all hosts agree with the way of the probe",
    act,
)
.on(Kernel::AnyInAll);

fn act(lab: &mut Lab) -> Result<()> {
    let pair = full_mesh(lab, ["host1", "host2"], &Launch::plain(), Fastdp)?;
    let [site1, site2] = &pair;
    delivered(site1, site1, site2, &[Fastdp])?;

    let path = openvswitch_or_sleeve();
    let [near, relay, far] = &in_a_line(lab, ["near", "relay", "far"], &Launch::plain(), Fastdp)?;
    delivered(relay, near, far, &[path, path])?;
    let witness = far.witness(relay)?;
    let cut = fault::cut(&relay.host, &far.host, Traffic::Udp(VXLAN_PORT))?;
    witness.follows(&relay.host, Sleeve)?;
    delivered(far, near, far, &[path, Sleeve])?;
    delivered(far, far, near, &[Sleeve, path])?;
    let line = ["why", &near.address.to_string(), &far.address.to_string()];
    print!("{}", near.host.ctl(&line)?);
    cut.heal()?;
    witness.follows(&relay.host, Fastdp)
}

/// Checks that a container reaches the other one by these paths, according to the host of `at`
fn delivered(at: &Site, from: &Site, to: &Site, paths: &[PathKind]) -> Result<()> {
    let trace = wait_delivered(at, from, to)?;
    ensure!(trace.causes.is_empty(), "{trace:?}");
    ensure!(trace.hosts.len() == paths.len() + 1, "{trace:?}");
    for (number, host) in trace.hosts.iter().enumerate() {
        agrees_with_probe(host, paths.get(number).copied(), &trace).with_context(|| format!("{host:?}"))?;
    }
    // The time on the first host includes that on the last one.
    let [first, last] = [trace.hosts.first(), trace.hosts.last()].map(|host| {
        let reply = host?.sightings.iter().find(|seen| seen.reply);
        reply.map(|seen| seen.after_us)
    });
    ensure!(
        last.is_some() && first > last,
        "the replies came after {first:?} and {last:?} µs: {trace:?}"
    );
    Ok(())
}

/// Compares a decision with the frames that the kernel captured; `path` is that to the next host
fn agrees_with_probe(host: &TraceHost, path: Option<PathKind>, trace: &Trace) -> Result<()> {
    let decision = host.decision.as_ref().context("no decision")?;
    let passed = |device: &str, sent| {
        let mut frames = host.sightings.iter();
        frames.any(|seen| seen.device == device && seen.sent == sent && !seen.reply)
    };
    match (&decision.action, path) {
        (TraceAction::Forward { hop }, Some(path)) => ensure!(hop.path == path, "another path"),
        (TraceAction::Deliver { port, .. }, None) => ensure!(passed(port, true), "another output port"),
        _other => bail!("another action"),
    }
    if [&trace.from.peer, &trace.to.peer].contains(&&host.peer) {
        let (port, station) = (decision.in_port.as_ref(), decision.station.as_ref());
        ensure!(port.is_some_and(|port| passed(port, false)), "another input port");
        ensure!(
            station.is_some_and(|station| station.peer == trace.to.peer),
            "another station"
        );
    }
    if backend::is_openvswitch() || path == Some(Fastdp) {
        let flow = decision.flow.as_ref().context("no flow")?;
        ensure!(flow.packets > 0 && !decision.flow_differs, "another flow");
    }
    Ok(())
}

/// Repeats `weavectl why` until its probe is delivered; on a busy machine, a probe or a host may miss its time limit
pub(crate) fn wait_delivered(at: &Site, from: &Site, to: &Site) -> Result<Trace> {
    let look = || {
        let trace = why(at, from, to, None)?;
        ensure!(trace.delivered == Some(true), "{trace:?}");
        Ok(Look::Done(trace))
    };
    Ok(wait_for("the probe of why is delivered", PATIENCE, look)?.0)
}

/// Repeats `weavectl why` with the words of a line until its result fits, for the same reason
pub(crate) fn wait_why(host: &Host, line: &str, fits: impl Fn(&Finished) -> bool) -> Result<()> {
    let words = Vec::from_iter(["why"].into_iter().chain(line.split(' ')));
    let look = || {
        let why = host.weavectl(&words)?;
        ensure!(fits(&why), "{why}");
        Ok(Look::Done(()))
    };
    wait_for(&format!("why {line} gives the expected answer"), PATIENCE, look).map(drop)
}

/// Runs `weavectl why` on the host of `at`, and checks its exit status
pub(crate) fn why(at: &Site, from: &Site, to: &Site, port: Option<&str>) -> Result<Trace> {
    let (from, to) = (from.address.to_string(), to.address.to_string());
    let line = ["why", &from, &to]
        .into_iter()
        .chain(port)
        .chain(["--format", "json"]);
    let printed = at.host.weavectl(&line.collect::<Vec<_>>())?;
    let trace: Trace = serde_json::from_str(&printed.stdout).with_context(|| format!("{printed:?}"))?;
    let code = match trace.delivered {
        Some(true) => 0,
        Some(false) => 1,
        None => 2,
    };
    ensure!(printed.status.code() == Some(code), "{printed:?}");
    Ok(trace)
}
