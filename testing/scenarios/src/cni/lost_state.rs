//! A host loses its state while a container of CNI runs.

use anyhow::{Context as _, Result, ensure};
use lab::requirement::Kernel;
use lab::topology::Lab;
use lab::weave::Launch;
use serde_json::json;

use super::{PATIENCE, Runtime, address_of, wait_ping};
use crate::docker::wait_name;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "cni-lost-state",
    "a container of CNI keeps its name and its gateway if its host loses the state",
    act,
)
.on(Kernel::OwnFirst);

fn act(lab: &mut Lab) -> Result<()> {
    let host = lab.host("host1")?;
    host.launch(&Launch::plain())?;
    let runtime = Runtime {
        arguments: "K8S_POD_NAME=web",
        ..Runtime::new(&host)?
    };
    let container = lab.container("c1")?;
    let inside = container.namespace();
    let result = runtime.ok("ADD", (&container, "eth0"), &json!({}))?;
    let address = address_of(&result)?.parse()?;
    wait_name(&host, "web", &[address], PATIENCE)?;

    let gateway = host.exposed()?.first().context("no gateway")?.to_string();
    wait_ping(inside, &gateway)?;
    host.ctl(&["expose", "--without-masquerade", "10.9.0.1/24"])?;
    let gateways = host.exposed()?;
    let rules = || host.sh("nft --stateless list table ip weave");
    let former_rules = rules()?;
    let visitor = inside.start(&["sleep", "infinity"])?;

    host.kill_weaved()?;
    std::fs::remove_dir_all(host.state_dir())?;
    host.launch(&Launch::plain())?;
    wait_name(&host, "web", &[address], PATIENCE)?;
    ensure!(
        !gateways.is_empty() && host.exposed()? == gateways,
        "the gateway {gateways:?} is forgotten"
    );
    let present_rules = rules()?;
    ensure!(
        present_rules == former_rules,
        "{former_rules} has become {present_rules}"
    );
    let neighbor = inside.ip(&["neighbor", "show", &gateway])?;
    let mac = host.namespace().mac("weave")?;
    ensure!(
        neighbor.contains(&mac),
        "the gateway has {mac}, but the container knows {neighbor}"
    );
    drop(visitor);
    runtime.ok("CHECK", (&container, "eth0"), &json!({"prevResult": result}))?;
    let next = host.attach_any(&lab.container("next")?, &[])?[0];
    ensure!(
        next != address && !gateways.contains(&next.into()),
        "{next} is in use"
    );
    Ok(())
}
