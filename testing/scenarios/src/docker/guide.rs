//! The Compose project of the guide to Docker, as printed: a host is lost, and returns.

use anyhow::{Context as _, Result, bail, ensure};
use lab::docker::Release;
use lab::topology::{Host, Lab};
use lab::wait::wait_until;

use super::PATIENCE;
use super::documentation::{boot, boot_host, connected, launch_network, run_step, run_steps};
use crate::scenario::Scenario;
use crate::systemd::machine::{Machine, forget_network};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-guide",
    "the guide's Compose project as printed: it runs on two hosts, survives the loss of the first, and takes it back",
    act,
);

fn act(lab: &mut Lab) -> Result<()> {
    let page = pages::read("docs/docker.md")?;
    let file = page.blocks.iter().find(|block| block.language == "yaml");
    let file = &file.context("the page has no Compose file")?.text;
    let blocks = Vec::from_iter(
        page.blocks
            .iter()
            .filter_map(|block| block.steps_of(SCENARIO.name)),
    );
    let [start, check, fail_over, bring_back] = blocks.as_slice() else {
        bail!(
            "the page has {} blocks for this scenario instead of four",
            blocks.len()
        );
    };
    let mut all_blocks = page.blocks.iter();
    let use_proxy = all_blocks.find(|block| block.text.contains("docker context use weave"));
    let use_proxy = use_proxy.context("the page sets no context")?.steps()?;

    let hosts = lab.hosts_on_segment(["host1", "host2"])?;
    let mut machines = boot(&hosts)?;
    for machine in &machines {
        provide_project(machine, file)?;
    }
    launch_network(&machines)?;
    run_steps(&machines, &use_proxy)?;
    run_steps(&machines, start)?;
    run_steps(&machines, check)?;
    expect_database(&machines[1], &machines[0])?;

    // The home directory is in memory, unlike that of a real host.
    let home = machines[0].sh("cd /root; tar -cz .docker .env compose.yaml | base64")?;
    let survivor = machines.pop().context("there is no second host")?;
    let finds_database = || {
        let lookup = survivor.run(&["docker", "exec", "prod-web-1", "nslookup", "db.weave.local."])?;
        anyhow::Ok(lookup.stdout.contains("Name:"))
    };
    ensure!(finds_database()?, "nslookup does not find the running database");
    set_links(&hosts[0], "down")?;
    drop(machines);
    wait_until("the lost database has left DNS", PATIENCE, || {
        Ok(!finds_database()?)
    })?;
    for step in fail_over {
        run_step(&survivor, step)?;
    }
    expect_database(&survivor, &survivor)?;

    forget_network(&hosts[0])?;
    set_links(&hosts[0], "up")?;
    let machines = [boot_host(&hosts[0])?, survivor];
    machines[0].output(&["sh", "-c", "echo \"$0\" | base64 -d | tar -xzC /root", &home])?;
    wait_until("the first host is back", PATIENCE, || {
        Ok(machines[0].run(&["weavectl", "env"])?.status.success())
    })?;
    connected(&machines)?;
    run_steps(&machines, bring_back)?;
    expect_database(&machines[0], &machines[1])?;
    why_prefers_names_to_aliases(&machines)
}

/// The guide to policies goes on with containers that have the names of the project's services
fn why_prefers_names_to_aliases(machines: &[Machine]) -> Result<()> {
    let run =
        |machine: &Machine, name| machine.sh(&format!("weavectl run --detach --name {name} busybox top"));
    let expected = [
        ("from", run(&machines[1], "web")?),
        ("to", run(&machines[0], "db")?),
    ];
    for machine in machines {
        wait_until("why chooses the containers of these names", PATIENCE, || {
            let trace: serde_json::Value = serde_json::from_str(&machine.sh("weavectl why web db -o json")?)?;
            Ok(expected
                .iter()
                .all(|(end, id)| trace[end]["container"] == id.trim()))
        })?;
    }
    Ok(())
}

/// Puts Compose and the project's file into the home directory, which is in memory
fn provide_project(machine: &Machine, file: &str) -> Result<()> {
    let script = "mkdir -p /root/.docker/cli-plugins; ln -s \"$1\" /root/.docker/cli-plugins/docker-compose; \
                  printf %s \"$2\" >/root/compose.yaml";
    let compose = Release::compose()?.display().to_string();
    machine
        .output(&["sh", "-ec", script, "sh", &compose, file])
        .map(drop)
}

fn set_links(host: &Host, state: &str) -> Result<()> {
    for leg in host.legs() {
        host.namespace()
            .output(&["ip", "link", "set", &leg.device, state])?;
    }
    Ok(())
}

/// The web server of one host reaches only the database of the given one; a second database would get some requests
fn expect_database(of_client: &Machine, of_database: &Machine) -> Result<()> {
    let expected = of_database.sh("docker exec prod-db-1 hostname")?;
    for _request in 0..10 {
        let answer = of_client.sh("docker exec prod-web-1 wget -qO- http://db.weave.local/hostname")?;
        ensure!(
            answer.trim() == expected.trim(),
            "the database {answer:?} has answered instead of {expected:?}"
        );
    }
    Ok(())
}
