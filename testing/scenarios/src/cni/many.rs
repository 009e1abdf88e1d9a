//! Many calls at once, also while weaved is killed.

use std::collections::BTreeSet;
use std::thread;

use anyhow::{Result, anyhow, ensure};
use lab::parallel::at_once;
use lab::topology::{Container, Lab};
use lab::wait::wait_until;
use lab::weave::Launch;
use serde_json::json;

use super::{PATIENCE, Runtime, address_of, host_ends};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "cni-many",
    "100 ADDs at once, then 100 DELs, also with kills of weaved among them: no address twice or lost, no device left",
    act,
);

const CONTAINERS: usize = 100;

fn act(lab: &mut Lab) -> Result<()> {
    let host = lab.host("host1")?;
    let launch = Launch::plain().flag("--ipalloc-hold=0s");
    host.launch(&launch)?;
    let runtime = Runtime::new(&host)?;
    let containers: Vec<_> = (0..CONTAINERS)
        .map(|n| lab.container(&format!("c{n}")))
        .collect::<Result<_>>()?;
    let config = json!({});
    let add = |container: &Container| address_of(&runtime.ok("ADD", (container, "eth0"), &config)?);
    let delete = |container: &Container| runtime.ok("DEL", (container, "eth0"), &config).map(drop);
    for is_killed in [false, true] {
        // The kill comes when some interfaces are made or removed, and others are under way.
        let kill_at = |has_begun: &dyn Fn(usize) -> bool| {
            if !is_killed {
                return Ok(());
            }
            wait_until("the calls have begun", PATIENCE, || {
                Ok(has_begun(host_ends(&host)?.len()))
            })?;
            host.kill_weaved()?;
            host.launch(&launch)
        };
        let mut addresses = BTreeSet::new();
        for (container, added) in containers
            .iter()
            .zip(call_all(&containers, add, || kill_at(&|ends| ends > 0))?)
        {
            let address = added.or_else(|error| {
                ensure!(is_killed, error);
                // As a runtime does.
                delete(container)?;
                add(container)
            })?;
            let inside = container.namespace().addresses("eth0")?;
            ensure!(
                inside.contains(&format!("{address}/12")),
                "{} has {inside:?}, not {address}",
                container.name()
            );
            ensure!(
                addresses.insert(address),
                "{} shares {inside:?}",
                container.name()
            );
        }
        ensure!(host.exposed()?.len() == 1, "the host has several gateways");
        call_all(&containers, delete, || kill_at(&|ends| ends < CONTAINERS))?
            .into_iter()
            .collect::<Result<()>>()?;
        wait_until("only the gateway is left", PATIENCE, || {
            Ok(host_ends(&host)?.is_empty() && host.ipam()?.active == 1)
        })?;
    }
    Ok(())
}

/// Returns the result of a call for each container
fn call_all<T: Send>(
    containers: &[Container],
    call: impl Fn(&Container) -> Result<T> + Sync,
    meanwhile: impl FnOnce() -> Result<()>,
) -> Result<Vec<Result<T>>> {
    thread::scope(|scope| {
        let calls = scope.spawn(|| at_once(containers, |container| Ok(call(container))));
        meanwhile()?;
        calls.join().map_err(|_panic| anyhow!("a call has panicked"))?
    })
}
