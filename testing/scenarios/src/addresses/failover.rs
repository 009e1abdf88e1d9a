//! The first host of a growing network fails in each way, and the others go on.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use api::ProblemKind;
use lab::topology::{Host, Lab};
use lab::wait::PATIENCE;
use lab::weave::{Launch, usual_path};
use serde_json::{Value, json};

use super::{destroy, ends_healthy, only, wait_problem, wait_unreachable};
use crate::cni::Runtime;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "addresses-without-the-first-host",
    "old and new networks get addresses while the first host is stopped or dead; rmpeer and reset tell their effect",
    act,
);

/// A subnet in the space that the first host donates last
const OF_FIRST_HOST: &str = "10.32.9.0/24";

fn act(lab: &mut Lab) -> Result<()> {
    let [first, second, third] = lab.hosts_on_segment(["host1", "host2", "host3"])?;
    first.launch(&Launch::plain())?;
    let mut subnets = vec!["10.32.7.0/27".to_owned(), create_network(&first, "shop")?];
    let mut given = BTreeSet::new();
    let mut start_in_all = |lab: &mut Lab, host: &Host, subnets: &[String]| -> Result<()> {
        for subnet in subnets {
            let container = lab.container(&format!("box{}", given.len()))?;
            let address = only(&host.attach_any(&container, &[&format!("net:{subnet}")])?)?;
            ensure!(given.insert(address), "{address} was allocated twice");
        }
        Ok(())
    };
    start_in_all(lab, &first, &subnets)?;
    for host in [&second, &third] {
        host.launch(&Launch::plain().peer(first.address()?))?;
    }
    second.wait_path(&third, usual_path(), PATIENCE)?;
    ends_healthy(lab, &[&first, &second, &third], "first")?;

    first.stop()?;
    for name in ["blog", "wiki", "mail"] {
        subnets.push(create_network(&third, name)?);
    }
    start_in_all(lab, &third, &subnets)?;
    let waiting = lab.container("waiting")?;
    let attach = second.weavectl_beside(&["attach", "net:10.32.8.0/24", waiting.namespace().name()])?;
    wait_problem(&second, ProblemKind::AddressRange, "host1")?;
    first.launch(&Launch::plain().peer(second.address()?))?;
    attach.wait(PATIENCE)?.ok()?;

    destroy(&first)?;
    wait_unreachable(&second, &first)?;
    start_in_all(lab, &second, &subnets)?;
    let runtime = Runtime::new(&second)?;
    runtime.ok("STATUS", (&waiting, ""), &json!({}))?;
    runtime.fails(
        "STATUS",
        (&waiting, ""),
        &json!({"ipam": {"subnet": OF_FIRST_HOST}}),
        (50, "host1"),
    )?;

    // The takeover needs a word of the third host, which may have the last donations of the first one.
    third.kill_weaved()?;
    let removal = second.weavectl_beside(&["rmpeer", "host1"])?.wait(PATIENCE)?;
    ensure!(
        removal.stderr.contains("cannot be used yet") && removal.stderr.contains("host3"),
        "{removal}"
    );
    ensure!(removal.ok()? == "0 IPs taken over from host1\n");
    let reset = second.weavectl(&["reset"])?;
    ensure!(reset.stderr.contains("no other host was reachable"), "{reset}");
    reset.ok().map(drop)
}

/// Creates a network as a runtime does, and returns the subnet that weaved has chosen
fn create_network(host: &Host, name: &str) -> Result<String> {
    let request = json!({"runtime": "docker", "network": {"name": name}});
    let network: Value = lab::http::call(
        &host.socket(),
        "POST /v1/networks/create",
        Some(&request),
        PATIENCE,
    )?;
    Ok(network["subnets"][0].as_str().context("no subnet")?.to_owned())
}
