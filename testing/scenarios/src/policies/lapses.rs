//! Policies while a host is stopped, has lost its state, or is cut off.

use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use api::PortProtocol::Udp;
use lab::judge::reach::{self, Probe, Station};
use lab::requirement::Kernel;
use lab::topology::{Host, Lab};
use lab::wait::wait_until;
use lab::weave::{Launch, launch_mesh, usual_path};
use serde_json::json;

use super::{PATIENCE, app, apply, only, policy};
use crate::faults::reports::recovers;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "policy-lapses",
    "a stopped host, a lost state and a partition open nothing in silence",
    act,
)
.on(Kernel::Any);

const DB: Ipv4Addr = Ipv4Addr::new(10, 2, 0, 1);

fn act(lab: &mut Lab) -> Result<()> {
    let [host1, host2] = lab.hosts_on_segment(["host1", "host2"])?;
    let launch = Launch::plain().flag("--ipalloc-range=none");
    launch_mesh(&[&host1, &host2], &launch, usual_path())?;
    let rules =
        json!([{"from": [{"podSelector": app("web")}]}, {"ports": [{"protocol": "UDP", "port": 81}]}]);
    let database = [policy("db", json!({"podSelector": app("db"), "ingress": rules}))];
    apply(&host1, &database)?;
    let mut stations = Vec::new();
    for (number, (host, name)) in (1..).zip([
        (&host1, "db"),
        (&host1, "web"),
        (&host1, "other"),
        (&host2, "web"),
    ]) {
        stations.push(attach(lab, host, name, number)?);
    }
    stations.push(attach(lab, &host2, "web", 5)?);
    reach::wait(&stations, &[probe(3, 80, true), probe(4, 80, true)], PATIENCE)?;

    host1.stop()?;
    host2.ctl(&["detach", stations[3].namespace.name()])?;
    stations.push(attach(lab, &host2, "other", 4)?);
    host2.ctl(&["policy", "label", stations[4].namespace.name(), "app=other"])?;
    // Open vSwitch learns no new station without weaved, so the heir's allowed port is left for later.
    let of_heirs = [
        probe(5, 80, false),
        probe(4, 80, false),
        probe(4, 81, true),
        probe(5, 81, true),
    ];
    reach::attempt(&stations, &of_heirs[..2]).context("the next holders of two addresses")?;
    reach::wait(&stations, &of_heirs[..3], PATIENCE)?;
    host2.kill_weaved()?;
    host2.launch(&launch)?;
    reach::attempt(&stations, &of_heirs[..2]).context("after a restart of its host")?;
    host1.launch(&launch)?;
    let is_free = || Ok(host2.status()?.policy.is_some_and(|policy| policy.isolated == 0));
    wait_until("the host no longer stands in", PATIENCE, is_free)?;
    reach::wait(&stations, &of_heirs, PATIENCE)?;

    reports_a_lost_change(&host1, &host2)?;

    host2.kill_weaved()?;
    let local = [probe(1, 80, true), probe(2, 80, false)];
    let lose_state = || {
        reach::wait(&stations, &local, PATIENCE)?;
        host1.kill_weaved()?;
        std::fs::remove_dir_all(host1.state_dir())?;
        host1.launch(&launch)?;
        let says_so = || {
            Ok(host1
                .ctl(&["status"])?
                .contains("degraded: policies: this host has lost them"))
        };
        wait_until("the status names the lost policies", PATIENCE, says_so)?;
        reach::attempt(&stations, &local[1..]).context("without the state")?;
        reach::wait(&stations, &local, PATIENCE).context("without the state")
    };
    lose_state()?;
    let late = lab.container("late")?;
    let refused = host1.weavectl(&["attach", "10.2.0.9/24", late.namespace().name()])?;
    ensure!(
        !refused.status.success() && refused.stderr.contains("policy apply"),
        "{refused}"
    );
    apply(&host1, &database)?;
    host1.attach(&late, &["10.2.0.9/24"])?;
    let has_them = || Ok(!host1.ctl(&["status"])?.contains("has lost them"));
    wait_until("the first remedy works", PATIENCE, has_them)?;
    lose_state()?;
    for launch in [
        launch.clone().flag("--network-policy=off"),
        launch.clone().flag("--network-policy=enforce"),
    ] {
        host1.stop()?;
        host1.launch(&launch)?;
    }
    wait_until("the second remedy works", PATIENCE, has_them)?;
    reach::wait(&stations, &[probe(2, 80, true)], PATIENCE)
}

pub(super) fn attach(lab: &mut Lab, host: &Host, app: &str, number: u8) -> Result<Station> {
    let container = lab.container(&format!("{app}{number}"))?;
    host.attach(
        &container,
        &[&format!("10.2.0.{number}/24"), "--label", &format!("app={app}")],
    )?;
    Station::open(container.namespace(), Ipv4Addr::new(10, 2, 0, number))
}

const fn probe(from: usize, port: u16, expected: bool) -> Probe {
    Probe {
        from,
        to: DB,
        service: (Udp, port),
        expected,
    }
}

/// Changes one policy on both sides of a partition
fn reports_a_lost_change(loser: &Host, winner: &Host) -> Result<()> {
    apply(winner, &[only("web", "cache")])?;
    let leg = winner.leg_towards(loser)?;
    winner.namespace().ip(&["link", "set", &leg.device, "down"])?;
    apply(loser, &[only("job", "cache")])?;
    apply(winner, &[only("other", "cache")])?;
    winner.namespace().ip(&["link", "set", &leg.device, "up"])?;
    let problem = "degraded: policy default/cache: its change on this host was undone by one on";
    wait_until(problem, PATIENCE, || {
        Ok(loser.ctl(&["status"])?.contains(problem))
    })?;
    ensure!(
        !winner.ctl(&["status"])?.contains("undone"),
        "the winner reports a loss"
    );
    apply(loser, &[only("job", "cache")])?;
    recovers(loser)?;
    // A host that has missed a change may replace it as soon as it has it.
    winner.stop()?;
    apply(loser, &[only("web", "cache")])?;
    winner.launch(&Launch::plain().flag("--ipalloc-range=none"))?;
    let has_it = || {
        Ok(winner
            .ctl(&["policy", "list", "-o", "json"])?
            .matches("\"job\"")
            .count()
            == 0)
    };
    wait_until("the host has the change", PATIENCE, has_it)?;
    let events = loser.weavectl_beside(&["events"])?;
    let is_announced = || {
        apply(winner, &[only("other", "cache")])?;
        apply(winner, &[only("job", "cache")])?;
        Ok(events
            .printed()
            .contains("policy_change default/cache: replaced on host2"))
    };
    wait_until("the change is an event", PATIENCE, is_announced)?;
    recovers(loser)?;
    ensure!(!events.printed().contains("overruled"), "{}", events.printed());
    Ok(())
}
