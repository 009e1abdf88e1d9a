//! A host loses its state while a container of CNI runs.

use anyhow::{Result, ensure};
use lab::topology::Lab;
use lab::weave::Launch;
use serde_json::json;

use super::{PATIENCE, Runtime, address_of};
use crate::docker::wait_name;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "cni-lost-state",
    "a container of CNI keeps its name if its host loses the state",
    act,
);

fn act(lab: &mut Lab) -> Result<()> {
    let host = lab.host("host1")?;
    host.launch(&Launch::plain())?;
    let runtime = Runtime {
        arguments: "K8S_POD_NAME=web",
        ..Runtime::new(&host)?
    };
    let result = runtime.ok("ADD", (&lab.container("c1")?, "eth0"), &json!({}))?;
    let address = address_of(&result)?.parse()?;
    wait_name(&host, "web", &[address], PATIENCE)?;

    let gateways = host.exposed()?;
    host.kill_weaved()?;
    std::fs::remove_dir_all(host.state_dir())?;
    host.launch(&Launch::plain())?;
    wait_name(&host, "web", &[address], PATIENCE)?;
    ensure!(
        !gateways.is_empty() && host.exposed()? == gateways,
        "the gateway {gateways:?} is forgotten"
    );
    let next = host.attach_any(&lab.container("next")?, &[])?[0];
    ensure!(
        next != address && !gateways.contains(&next.into()),
        "{next} is in use"
    );
    Ok(())
}
