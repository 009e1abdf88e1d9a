//! Without weaved, containers on the network fail to start immediately, and all others work.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use lab::docker::{Docker, IMAGE};
use lab::topology::Lab;
use lab::wait::{only_promises, promised};
use lab::weave::Launch;

use super::one_host;
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-down",
    "without weaved, containers on the network fail to start immediately; all others work",
    act,
)
.timed(Timed::InAll);

/// Time limit of an error
const SOON: Duration = Duration::from_secs(5);

fn act(lab: &mut Lab) -> Result<()> {
    let docker = one_host(lab)?;
    docker.proxied().sleeper("a1", &[])?;
    let address = docker.proxied().address("a1")?;
    docker.direct().sleeper("b1", &["--net=weave"])?;
    docker.host().stop()?;

    let by_proxy = docker.proxied();
    refused(&docker, "by the proxy", || {
        by_proxy.run(&["run", "--name", "c1", IMAGE, "true"])
    })?;
    let by_plugin = docker.direct();
    refused(&docker, "by the plugin", || {
        by_plugin.run(&["run", "--name", "c2", "--net=weave", IMAGE, "true"])
    })?;
    if only_promises() {
        return Ok(());
    }
    docker.direct().remove(&["c1", "c2"])?;

    // Containers outside the network, and containers on it.
    by_proxy.output(&["run", "--rm", "-e", "WEAVE_CIDR=none", IMAGE, "true"])?;
    by_proxy.output(&["run", "--rm", "--net=host", IMAGE, "true"])?;
    docker.direct().output(&["run", "--rm", IMAGE, "true"])?;
    ensure!(by_proxy.address("a1")? == address, "a1 has lost {address}");
    by_proxy.exec("a1", &["true"])?;
    // Containers can also end without weaved.
    let begun = Instant::now();
    docker.direct().output(&["rm", "-f", "b1"])?;
    println!("a container ended without weaved: {:.1?}", begun.elapsed());

    docker.host().launch(&Launch::plain())?;
    by_proxy.output(&["run", "--rm", IMAGE, "ping", "-c1", "-W30", "a1"])?;
    ensure!(by_proxy.address("a1")? == address, "a1 has lost {address}");
    Ok(())
}

fn refused(docker: &Docker, who: &str, run: impl FnOnce() -> Result<lab::command::Finished>) -> Result<()> {
    let begun = Instant::now();
    let told = run()?.refused()?;
    let took = begun.elapsed();
    println!(
        "{who}, after {took:.1?}: {}",
        told.lines().next().unwrap_or_default()
    );
    ensure!(took < promised(SOON), "refused after {took:?}: {told}");
    ensure!(
        told.contains("weavectl launch"),
        "it does not say what to do: {told}"
    );
    let left = docker.direct().output(&["ps", "-q", "--filter", "name=c[12]"])?;
    ensure!(left.is_empty(), "it runs: {left}");
    Ok(())
}
