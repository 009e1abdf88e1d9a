//! An upgrade from 0.3.0 fills the tables that later releases have added from the stored state.

use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use lab::docker::Docker;
use lab::judge::ping::Ping;
use lab::requirement::Kernel;
use lab::topology::{Container, Host, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::{Launch, Version, launch_mesh};
use model::PathKind;
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::cni::netavark::Netavark;
use crate::policies::{apply, only};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "upgrade-networks-and-labels",
    "networks of podman and labels of policy label from 0.3.0 are kept, and its top shows pairs",
    act,
)
.on(Kernel::Any);

const RELEASED: Version = Version::Released(releases::V0_3_0);

fn act(lab: &mut Lab) -> Result<()> {
    let [host1, host2] = &lab.hosts_on_segment(["host1", "host2"])?;
    let [mut docker] = Docker::boot([host1])?;
    launch_mesh(
        &[host1, host2],
        &Launch::plain().version(RELEASED),
        PathKind::Fastdp,
    )?;
    docker.start_agent_of(RELEASED, &[])?;
    let earlier = Netavark {
        host: host1,
        version: RELEASED,
    };
    let shop = earlier.create(&json!({"name": "shop", "driver": "weave"}))?;
    let db = lab.container("db")?;
    start(earlier, &db, &shop)?;
    let batch = earlier.create(&json!({"name": "batch", "subnets": [{"subnet": "10.40.7.0/24"}]}))?;
    start(earlier, &lab.container("job")?, &batch)?;
    docker.proxied().sleeper("cache", &["--label=app=of-docker"])?;
    docker.proxied().sleeper("plain", &["--label=app=web"])?;
    for container in ["db", "cache"] {
        host1
            .weavectl_of(RELEASED, &["policy", "label", container, "app=db"])?
            .ok()?;
    }

    docker.end_agent(Signal::SIGTERM)?;
    host1.restart_as(Version::This)?;
    host2.restart_as(Version::This)?;
    docker.start_agent(&[])?;
    wait_until("the other host knows the networks", PATIENCE, || {
        let listed = host2.ctl(&["network", "ls"])?;
        Ok(listed.contains("shop") && listed.contains("10.40.7.0/24"))
    })?;
    wait_until("weave-docker has told the labels", PATIENCE, || {
        Ok(host1.ctl(&["ps", "-o", "json"])?.contains("of-docker"))
    })?;

    let [first, second] = [host1, host2].map(|host| Netavark {
        host,
        version: Version::This,
    });
    host1.restart_as(Version::This)?;
    first.run("teardown", &db, &shop)?;
    let db_address = start(first, &db, &shop)?;
    docker.proxied().output(&["restart", "--time=0", "cache"])?;
    // Without a policy, a start does not wait for the labels.
    wait_until("both restarted containers have their labels", PATIENCE, || {
        Ok(host1.ctl(&["ps", "-o", "wide"])?.matches("app=db").count() == 2)
    })?;

    let client = lab.container("client")?;
    start(second, &client, &second.create(&json!({"name": "shop"}))?)?;
    host2.ctl(&["policy", "label", "client", "app=other"])?;
    let ping = || Ping::to(db_address).count(1).run(client.namespace());
    wait_until("one name is one network", PATIENCE, || Ok(ping()?.lost() == 0))?;
    top_shows_pairs(host2, &client, db_address)?;
    apply(host1, &[only("web", "db")])?;
    ensure!(ping()?.lost() == 1, "the policy does not select the database");
    docker
        .proxied()
        .output(&["exec", "plain", "ping", "-c1", "-w30", &db_address.to_string()])
        .map(drop)
}

/// Returns the container's address
fn start(netavark: Netavark<'_>, container: &Container, network: &Value) -> Result<Ipv4Addr> {
    let status: Value = serde_json::from_str(&netavark.run("setup", container, network)?)?;
    let address = status["interfaces"]["eth0"]["subnets"][0]["ipnet"]
        .as_str()
        .context("no address")?;
    Ok(address.parse::<ipnetwork::Ipv4Network>()?.ip())
}

fn top_shows_pairs(host: &Host, client: &Container, server: Ipv4Addr) -> Result<()> {
    // A bridge counts no pairs for ICMP.
    if lab::backend::is_openvswitch() {
        let _pinging = client
            .namespace()
            .start(&["ping", "-i0.05", &server.to_string()])?;
        wait_until("top of the release shows a pair", PATIENCE, || {
            Ok(host
                .weavectl_of(RELEASED, &["top", "--count=1"])?
                .ok()?
                .contains("<->"))
        })?;
    }
    Ok(())
}
