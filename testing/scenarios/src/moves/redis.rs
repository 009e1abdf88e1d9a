//! Redis in a Compose project keeps its address when its host loses power and another host starts it.

use std::fs;

use anyhow::{Result, ensure};
use lab::command::{Finished, is_installed};
use lab::docker::{Docker, Release};
use lab::requirement::{Kernel, Skip};
use lab::topology::{Host, Lab};
use lab::weave::launch_mesh;

use super::reservations::wait_state;
use super::{Wire, ctl, eventually};
use crate::faults::reports::recovers;
use crate::policies::{apply, only};
use crate::scenario::Scenario;
use crate::systemd::machine::forget_network;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-reserved-redis",
    "Redis moves with its address after a power cut, and gets all writes when its former host boots",
    |lab| act(lab, Wire::Clear, &WITH_A_NETWORK),
)
.on(Kernel::OwnFirst);

pub(crate) const ENCRYPTED: Scenario = Scenario::new(
    "docker-reserved-redis-encrypted",
    "the same with a password, for a service that asks for its reservation by name",
    |lab| act(lab, Wire::Encrypted, &BY_NAME),
)
.on(Kernel::Own);

/// One of the manual's two ways in which a service asks for its reserved address
struct Recipe {
    /// The end of the Compose file
    settings: &'static str,
    address: &'static str,
    /// The subnet of the clients, as `attach` names it
    subnet: &'static str,
    /// The address is reserved under the running service
    reserves_later: bool,
}

const WITH_A_NETWORK: Recipe = Recipe {
    settings: "
    networks: {back: {ipv4_address: 10.32.5.10}}
networks:
  back: {driver: weave, ipam: {config: [{subnet: 10.32.5.0/24}]}}
",
    address: "10.32.5.10",
    subnet: "net:shop_back",
    reserves_later: true,
};

const BY_NAME: Recipe = Recipe {
    settings: "
    network_mode: bridge
    environment: [WEAVE_CIDR=name:db]
",
    address: "10.32.0.200",
    subnet: "net:default",
    reserves_later: false,
};

/// Adds the machine's Redis and its libraries to the image of busybox
const IMPORT: &str = "program=$(command -v redis-server)
cp docker/image.tar redis.tar
tar --append --dereference --file redis.tar $program $(ldd $program | grep -o '/[^ ]*')
$docker import redis.tar redis:lab";

const PROJECT: &str = r#"
services:
  db:
    image: redis:lab
    command: redis-server --protected-mode no --save ""
    restart: always
    labels: {app: db}"#;

fn act(lab: &mut Lab, wire: Wire, recipe: &Recipe) -> Result<()> {
    ensure!(
        is_installed("redis-server")?,
        Skip("redis-server is not installed".to_owned())
    );
    let [first, second, third] = lab.hosts_on_segment(["first", "second", "third"])?;
    [&first, &second].into_iter().try_for_each(Host::power_on)?;
    launch_mesh(&[&first, &second, &third], &wire.launch(), wire.path())?;
    apply(&third, &[only("web", "db")])?;
    let old = install(&first, recipe)?;
    let new = install(&second, recipe)?;
    let address = recipe.address;
    let client = lab.container("client")?;
    let outsider = lab.container("outsider")?;
    let redis = |command: &str| {
        let line = format!("timeout 20 redis-cli -h {address} {command}");
        client.namespace().output(&Vec::from_iter(line.split(' ')))
    };
    let counts = |expected: u32| {
        client.namespace().ip(&["neighbor", "flush", "all"])?;
        let count = redis("incr visits")?;
        ensure!(
            count.trim() == expected.to_string(),
            "visit {expected} counts as {count}"
        );
        Ok(())
    };

    let shuts_outsider_out = || {
        let ping = ["timeout", "1", "redis-cli", "-h", address, "ping"];
        let attempt = outsider.namespace().run(&ping)?;
        ensure!(!attempt.status.success(), "the policy admits an outsider");
        Ok(())
    };

    if recipe.reserves_later {
        up(&old)?.ok()?;
    }
    ctl(&first, &format!("ipam reserve db {address}"))?;
    up(&old)?.ok()?;
    for (container, app) in [(&client, "web"), (&outsider, "other")] {
        let name = container.namespace().name();
        let line = format!("attach --label=app={app} {} {name}", recipe.subnet);
        eventually("the client is attached", || ctl(&third, &line))?;
    }
    eventually("Redis answers", || redis("ping"))?;
    (1..=3).try_for_each(counts)?;
    shuts_outsider_out()?;
    wait_state(&second, "held")?;
    let refusal = up(&new)?.refused()?;
    ensure!(
        refusal.contains("reserved as db") && refusal.contains("on first"),
        "{refusal}"
    );

    first.power_off();
    drop(old);
    forget_network(&first)?;
    wait_state(&second, "unreachable")?;
    up(&new)?.ok()?;
    eventually("the replacement answers", || redis("ping"))?;
    (1..=3).try_for_each(counts)?;
    shuts_outsider_out()?;

    // redis-cli ends with the first error of its connection.
    let mut writer = client.namespace().start(&[
        "redis-cli",
        "-h",
        address,
        "-r",
        "-1",
        "-i",
        "0.02",
        "incr",
        "ticks",
    ])?;
    first.power_on()?;
    first.launch(&wire.launch().peer(second.address()?))?;
    let old = Docker::start_from_disk(&first)?;
    eventually("the former Redis is refused or muted", || {
        let state = old.direct().inspect("shop-db-1")?["State"].to_string();
        ensure!(
            state.contains("reserved as db") || ctl(&first, "ps")?.contains("db (muted)"),
            "{state}"
        );
        Ok(())
    })?;
    (4..=60).try_for_each(counts)?;
    ensure!(writer.is_running()?, "{}", writer.complained());
    recovers(&second)
}

fn install(host: &Host, recipe: &Recipe) -> Result<Docker> {
    let docker = Docker::start_from_disk(host)?;
    fs::write(
        host.files().join("compose.yaml"),
        [PROJECT, recipe.settings].concat(),
    )?;
    docker
        .direct()
        .script(&format!("cd {}\n{IMPORT}", host.files().display()))?
        .ok()?;
    Ok(docker)
}

fn up(docker: &Docker) -> Result<Finished> {
    let files = docker.host().files().display();
    docker.proxied().script(&format!(
        "cd {files}; {} -p shop up --detach",
        Release::compose()?.display()
    ))
}
