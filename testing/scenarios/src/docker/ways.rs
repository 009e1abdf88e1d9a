//! Each documented way to create a network and start a container works, or fails at once with its cure.

use anyhow::{Context as _, Result, ensure};
use lab::docker::Docker;
use lab::requirement::Kernel;
use lab::topology::Lab;
use lab::wait::{Look, wait_for};
use lab::weave::Launch;
use nix::sys::signal::Signal;

use super::{PATIENCE, operate, two_hosts};
use crate::cni::callers;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-ways",
    "proxy, driver, sudo docker compose and podman, on an exposed host with both runtimes, also with userns-remap",
    act,
)
.on(Kernel::AnyInAll);

const COMPOSE: &str =
    "services: {web: {image: busybox, command: sleep 1000000, container_name: $N, networks: [net]}}
networks: {net: {driver: weave}}";

const PROXY: &str = "eval $(weavectl env)";
const RUN: &str = "docker run --detach --name $N";
const SLEEP: &str = "busybox sleep 1000000";
const PODMAN: &str = "podman run --detach --cap-add NET_RAW --name $N";
const PODMAN_SLEEP: &str = "--rootfs /run/root /busybox sleep 1000000";

/// A way to start the container `$N` on the network `$NET`
struct Way {
    name: &'static str,
    script: String,
    /// Part of the message with which it fails on the second host, and the cure that this advises
    refusal: Option<(&'static str, String)>,
}

fn ways() -> Vec<Way> {
    let way = |name, script| Way {
        name,
        script,
        refusal: None,
    };
    let on_it = format!("{RUN} --net $NET {SLEEP}");
    let create = "docker network create -d weave";
    let by_proxy = format!("{PROXY}; {create} $NET; {on_it}");
    let named = format!("{create} --ipam-driver=weave --ipam-opt works.weave.network=$NET");
    let compose = "docker compose -p $NET up --detach";
    vec![
        way("proxy", format!("{PROXY}; {RUN} {SLEEP}")),
        way("driver", format!("{RUN} --net weave {SLEEP}")),
        way("network", by_proxy.clone()),
        way("compose", format!("{PROXY}; {compose}")),
        way(
            "subnet",
            format!("{create} --ipam-driver=weave --subnet 10.40.$ROUND.0/24 $NET; {on_it}"),
        ),
        Way {
            refusal: Some(("create the network through the proxy", by_proxy.clone())),
            ..way("option", format!("{named} $NET; {on_it}"))
        },
        Way {
            refusal: Some((
                "add --subnet 10.32.0.0/12",
                format!("{create} --ipam-driver=weave --subnet 10.32.0.0/12 $NET; {on_it}"),
            )),
            ..way("unnamed", format!("{create} --ipam-driver=weave $NET; {on_it}"))
        },
        Way {
            refusal: Some((
                "--preserve-env=DOCKER_HOST",
                format!("docker compose -p $NET down --timeout 0; {PROXY}; {compose}"),
            )),
            ..way("sudo", format!("[ $HOST = 2 ] || {PROXY}; {compose}"))
        },
        way(
            "podman",
            format!(
                "[ $HOST = 2 ] || {{ {PROXY}; {RUN} {SLEEP}; exit; }}; {PODMAN} --network weave {PODMAN_SLEEP}"
            ),
        ),
        way(
            "both",
            format!(
                "[ $HOST = 2 ] || {{ {by_proxy}; exit; }}; podman network create -d weave $NET; {PODMAN} --network $NET {PODMAN_SLEEP}"
            ),
        ),
    ]
}

fn act(lab: &mut Lab) -> Result<()> {
    let tree = callers::tree()?;
    let [docker1, mut docker2] = two_hosts(lab, &Launch::plain())?;
    callers::install_podman(docker2.host(), &tree)?;
    docker2.host().ctl(&["expose"])?;
    for docker in [&docker1, &docker2] {
        std::fs::write(
            docker.host().files().join("compose.yaml"),
            COMPOSE.replace("$N", "'${N}'"),
        )?;
    }
    for round in 1..=2 {
        if round == 2 {
            remap_users(&mut docker2)?;
        }
        for way in ways() {
            follow(&way, round, [&docker1, &docker2])
                .with_context(|| format!("{} in round {round}", way.name))?;
        }
    }
    Ok(())
}

fn remap_users(docker: &mut Docker) -> Result<()> {
    docker.sh(
        "echo nobody:200000:65536 | tee /etc/subuid > /etc/subgid; echo nogroup:200000:65536 >> /etc/subgid",
    )?;
    docker
        .direct()
        .script("$docker rm -f $($docker ps -aq); $docker network prune -f")?
        .ok()?;
    docker.end_dockerd(Signal::SIGTERM)?;
    docker.configure(r#"{"userns-remap": "nobody:nogroup"}"#)?;
    docker.start_dockerd()?;
    docker.import()?;
    let has_network = || {
        docker
            .direct()
            .output(&["network", "inspect", "weave"])
            .map(Look::Done)
    };
    wait_for("Docker has the network weave", PATIENCE, has_network).map(drop)
}

/// Starts a container on each host; the first one reaches the second one under its name
fn follow(way: &Way, round: u8, dockers: [&Docker; 2]) -> Result<()> {
    let network = format!("{}{round}", way.name);
    let run = |host: usize, script: &str| {
        let variables = format!("export HOST={host} ROUND={round} NET={network} N={network}-{host}");
        operate(dockers[host - 1], &format!("{variables}; {script}"))
    };
    run(1, &way.script)?.ok()?;
    let second = run(2, &way.script)?;
    match &way.refusal {
        None => drop(second.ok()?),
        Some((cause, cure)) => {
            let refused = second.refused()?;
            ensure!(refused.contains(cause), "{refused}");
            run(2, cure)?.ok()?;
        }
    }
    let reaches = || {
        let address = dockers[0].host().ctl(&["dns-lookup", &format!("{network}-2")])?;
        dockers[0]
            .direct()
            .ping(&format!("{network}-1"), address.trim())
            .map(Look::Done)
    };
    wait_for("the containers reach each other", PATIENCE, reaches)?;
    dockers[0].direct().remove(&[&format!("{network}-1")])
}
