//! The labels of Docker and those of an administrator, judged by whom a policy lets in.

use anyhow::{Context as _, Result, ensure};
use lab::docker::{Client, Docker, IMAGE};
use lab::requirement::Kernel;
use lab::topology::Lab;
use lab::wait::{Look, PATIENCE, wait_for, wait_until};
use lab::weave::Launch;
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::one_host;
use crate::faults::reports::recovers;
use crate::policies;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-labels",
    "the labels of policy label outlast restarts of weaved, weave-docker and the container",
    act,
)
.on(Kernel::OwnFirst);

/// Containers with their options; Docker labels both as `app=cache`
const SERVERS: [(&str, &[&str]); 2] = [("by-proxy", &[]), ("by-driver", &["--network=weave"])];

fn act(lab: &mut Lab) -> Result<()> {
    let mut docker = one_host(lab)?;
    let host = docker.host().clone();
    let client = docker.proxied();
    policies::apply(&host, &[policies::only("web", "db")])?;
    client.sleeper("web", &["--label=app=web"])?;
    client.sleeper("job", &["--label=app=job"])?;
    for (server, options) in SERVERS {
        client.sleeper(server, &[options, &["--label=app=cache"]].concat())?;
    }
    are_open(&docker)?;

    for (server, _options) in SERVERS {
        host.ctl(&["policy", "label", server, "app=db"])?;
    }
    are_isolated(&docker).context("after policy label")?;
    let wide = host.ctl(&["ps", "-o", "wide"])?;
    ensure!(
        wide.matches("app=db (administrator)").count() == SERVERS.len(),
        "{wide}"
    );

    docker.end_agent(Signal::SIGKILL)?;
    host.kill_weaved()?;
    host.launch(&Launch::plain())?;
    docker.start_agent(&[])?;
    recovers(&host)?;
    are_isolated(&docker).context("after a kill of weaved and weave-docker")?;

    // The stop outlasts weaved's memory of the containers.
    client.output(&["kill", "by-proxy", "by-driver"])?;
    host.stop()?;
    host.launch(&Launch::plain())?;
    client.output(&["start", "by-proxy", "by-driver"])?;
    are_isolated(&docker).context("after a restart of the containers")?;

    for (server, _options) in SERVERS {
        host.ctl(&["policy", "label", "--from-runtime", server])?;
    }
    are_open(&docker).context("after --from-runtime")?;

    host.ctl(&["policy", "label", "by-proxy", "app=db"])?;
    client.remove(&["by-proxy"])?;
    client.sleeper("by-proxy", &["--label=app=cache"])?;
    are_open(&docker).context("after a new container has taken the name")?;

    let taken = format!("{}/12", client.address("web")?);
    host.weavectl(&["attach", "--label=app=db", &taken, "by-proxy"])?
        .refused()?;
    are_open(&docker).context("after an attach that has failed")?;

    labels_of_images(&mut docker)
}

/// A namespace from an image is marked, and `--ignore-image-labels` hides all that a container inherits
fn labels_of_images(docker: &mut Docker) -> Result<()> {
    let (direct, proxied, host) = (docker.direct(), docker.proxied(), docker.host().clone());
    direct.output(&["create", "--name=model", IMAGE, "true"])?;
    direct.output(&[
        "commit",
        "--change=LABEL works.weave.namespace=x app=web",
        "model",
        "labeled",
    ])?;
    let run = |client: &Client, options: &[&str]| {
        let line = [
            &["run", "-d", "--label=own=1"],
            options,
            &["labeled", "sleep", "1000000"],
        ];
        client.output(&line.concat())
    };
    let has = |container: &str, wanted: &Value| {
        wait_for(&format!("{container} has the labels {wanted}"), PATIENCE, || {
            let rows: Value = serde_json::from_str(&host.ctl(&["ps", "-o", "json", container])?)?;
            ensure!(rows[0]["runtime_labels"] == *wanted, "{rows}");
            Ok(Look::Done(()))
        })
    };
    run(&proxied, &["--name=proxied"])?;
    run(&direct, &["--name=driven", "--net=weave"])?;
    run(&direct, &["--name=attached"])?;
    host.ctl(&["attach", "attached"])?;
    let marked = json!({"works.weave.namespace": "x", "works.weave.namespace-from": "image", "app": "web", "own": "1"});
    for container in ["proxied", "driven", "attached"] {
        has(container, &marked)?;
    }

    docker.end_agent(Signal::SIGTERM)?;
    docker.start_agent(&["--ignore-image-labels"])?;
    host.ctl(&["attach", "attached"])?;
    for container in ["proxied", "driven", "attached"] {
        has(container, &json!({"own": "1"}))?;
    }
    Ok(())
}

fn are_open(docker: &Docker) -> Result<()> {
    let client = docker.proxied();
    for (server, _options) in SERVERS {
        client.ping("job", &client.address(server)?.to_string())?;
        has_labels(docker, server, &Value::Null)?;
    }
    Ok(())
}

fn are_isolated(docker: &Docker) -> Result<()> {
    let client = docker.proxied();
    for (server, _options) in SERVERS {
        let address = client.address(server)?.to_string();
        let ping = |from| client.run(&["exec", from, "ping", "-c1", "-W1", &address]);
        ensure!(!ping("job")?.status.success(), "job reaches {server}");
        wait_until("web is let in", PATIENCE, || Ok(ping("web")?.status.success()))?;
        ensure!(!ping("job")?.status.success(), "job reaches {server}");
        has_labels(docker, server, &json!({"app": "db"}))?;
    }
    Ok(())
}

/// Checks that `weavectl ps` has these labels of an administrator beside those of Docker
fn has_labels(docker: &Docker, server: &str, wanted: &Value) -> Result<()> {
    let rows: Value = serde_json::from_str(&docker.host().ctl(&["ps", "-o", "json", server])?)?;
    let row = &rows[0];
    ensure!(
        row["administrator_labels"] == *wanted && row["runtime_labels"]["app"] == "cache",
        "{server}: {row}"
    );
    Ok(())
}
