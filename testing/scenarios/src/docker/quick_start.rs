//! The quick start as printed, with the main job between its containers.

use anyhow::{Context as _, Result, ensure};
use lab::judge::ovs::DATAPATH;
use lab::requirement::Kernel;
use lab::topology::{Container, Lab};

use super::documentation::{boot, run_steps, steps_of};
use crate::main_job::{self, End};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "quick-start",
    "the page as printed, with systemd, Docker and default options: the kernel forwards iperf3 between its containers",
    act,
)
.on(Kernel::AnyInAll);

/// Command with which the page's second host joins the network
const JOIN: &str = "weavectl launch host1";

fn act(lab: &mut Lab) -> Result<()> {
    let steps = steps_of(&pages::read("docs/quick-start.md")?)?;
    let join = steps.iter().position(|step| step.script.contains(JOIN));
    let (until_joined, rest) = steps.split_at(1 + join.context("no host of the page joins another")?);

    let hosts = lab.hosts_on_segment(["host1", "host2"])?;
    let machines = boot(&hosts)?;
    run_steps(&machines, until_joined)?;

    machines[1].sh("weavectl run --detach --name receiver busybox top")?;
    let namespace = |index: usize, name: &str| {
        let link = machines[index].sh(&format!("docker exec {name} readlink /proc/self/ns/net"))?;
        hosts[index].namespace().adopt_printed(name, &link)
    };
    let containers = [namespace(0, "a1")?, namespace(1, "receiver")?];
    let devices = containers[1].devices()?;
    let interface = devices.iter().find(|name| name.starts_with(Container::INTERFACE));
    let interface = interface.with_context(|| format!("the container has only {devices:?}"))?;
    let ctls = [0, 1].map(|index| {
        let machine = &machines[index];
        move |line: &str| machine.sh(&format!("weavectl {line}"))
    });
    let ends = [0, 1].map(|index| End {
        host: &hosts[index],
        ctl: &ctls[index],
        container: &containers[index],
        interface,
    });
    let address = machines[1].sh("weavectl dns-lookup receiver")?;
    main_job::run(
        &ends,
        address.trim().parse()?,
        "iperf3 between Docker's containers",
    )?;
    machines[1].sh("docker rm --force receiver")?;

    run_steps(&machines, rest)?;
    for host in &hosts {
        let devices = host.namespace().devices()?;
        ensure!(
            !devices.contains(DATAPATH),
            "after the page, {host} has {devices:?}"
        );
    }
    Ok(())
}
