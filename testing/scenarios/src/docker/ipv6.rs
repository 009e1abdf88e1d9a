//! IPv6 through the proxy and the driver.

use anyhow::{Context, Result, ensure};
use lab::docker::{Client, Docker, IMAGE};
use lab::ipv6::IpVersion::V6;
use lab::ipv6::PREFIX_FLAG;
use lab::requirement::Kernel;
use lab::topology::Lab;
use lab::wait::wait_until;
use lab::weave::Launch;
use serde_json::json;

use super::{address_on, operate, two_hosts};
use crate::ipv6::{PATIENCE, resolve, wait_output};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-ipv6",
    "containers of the proxy and of networks with --ipv6 have it from their start, and projects stay apart",
    act,
)
.on(Kernel::AnyInAll);

fn act(lab: &mut Lab) -> Result<()> {
    let [docker1, docker2] = two_hosts(lab, &Launch::plain())?;
    let [near, far] = [docker1.proxied(), docker2.proxied()];
    far.sleeper("old", &[])?;
    let create = ["network", "create", "--driver=weave", "--ipv6"];
    own_subnets_work(&docker1, &docker2).context("without a prefix")?;
    for docker in [&docker1, &docker2] {
        docker.host().kill_weaved()?;
        docker.host().launch(&Launch::plain().flag(PREFIX_FLAG))?;
    }
    let old = V6.of(far.address("old")?).to_string();
    near.sleeper("plain", &[])?;
    wait_ping(&near, "plain", "old")?;
    near.output(&["run", "--rm", IMAGE, "ping", "-6", "-c1", "-W20", &old])
        .context("as the first instruction")?;

    near.output(
        &[
            &create[..],
            &["--subnet=10.40.1.0/24", "--subnet=fd00:77::a28:100/120", "shop"],
        ]
        .concat(),
    )?;
    wait_until("the other host knows the network", PATIENCE, || {
        Ok(docker2.host().ctl(&["network", "ls"])?.contains("shop"))
    })?;
    far.output(&[&create[..], &["shop"]].concat())?;
    follows_the_advice_for_a_subnet(&near)?;
    near.sleeper(
        "db",
        &["--network=shop", "--ip=10.40.1.9", "--ip6=fd00:77::a28:109"],
    )?;
    far.sleeper(
        "web",
        &[
            "--network=shop",
            "--dns=172.17.0.1",
            "--dns-search=weave.local",
            "--dns-option=ndots:1",
        ],
    )?;
    let shown = far.inspect("web")?["NetworkSettings"]["Networks"]["shop"]["GlobalIPv6Address"].clone();
    ensure!(
        shown == V6.of(address_on(&docker2, "web", "shop")?).to_string(),
        "Docker shows {shown}"
    );
    wait_ping(&far, "web", "db")?;
    stays_apart(&docker1, ["plain", "db"])?;
    wait_ping(&far, "client", "fixed").context("with a prefix")?;
    policies_stay_closed(&docker1, &docker2).context("with a prefix")?;

    // The subnet of the project is inside that of the shared network.
    far.output(&["network", "connect", "shop", "old"])?;
    for _before_and_after_a_restart in 0..2 {
        wait_ping(&far, "old", "fd00:77::a28:109")?;
        wait_ping(&far, "old", "plain")?;
        far.output(&["restart", "--time=0", "old"])?;
    }

    near.sleeper("without", &["--sysctl=net.ipv6.conf.all.disable_ipv6=1"])?;
    wait_output(&near.address("without")?.to_string(), || {
        resolve(docker2.host(), &["without", "A"])
    })?;
    // Newer versions of Docker turn IPv6 on again for an interface with such an address.
    let derived = V6.of(near.address("without")?).to_string();
    let has_it = near.exec("without", &["ip", "address"])?.contains(&derived);
    let expected = if has_it { &derived } else { "NOERROR" };
    wait_output(expected, || resolve(docker2.host(), &["without", "AAAA"]))
}

fn wait_ping(client: &Client, from: &str, to: &str) -> Result<()> {
    wait_until(&format!("{from} reaches {to}"), PATIENCE, || {
        client
            .exec(from, &["ping", "-6", "-c1", "-W1", to])
            .map(|_answered| true)
    })
    .map(drop)
}

/// Networks with IPv6 subnets of their own, of which one is too small for a whole IPv4 address
fn own_subnets_work(docker1: &Docker, docker2: &Docker) -> Result<()> {
    let [near, far] = [docker1.proxied(), docker2.proxied()];
    for line in [
        "--subnet=10.42.42.0/24 --subnet=fdcc:1::/64 vpn",
        "--subnet=fdcc:2::/120 tiny",
    ] {
        for client in [&near, &far] {
            client
                .script(&format!("$docker network create --driver=weave --ipv6 {line}"))?
                .ok()?;
        }
    }
    near.sleeper("fixed", &["--net=vpn", "--ip6=fdcc:1::2a", "--label=app=vpn"])?;
    far.sleeper("client", &["--net=vpn"])?;
    near.sleeper("tiny1", &["--net=tiny"])?;
    far.sleeper("tiny2", &["--net=tiny"])?;
    for (from, to) in [("client", "fdcc:1::2a"), ("client", "fixed"), ("tiny2", "tiny1")] {
        wait_ping(&far, from, to)?;
    }
    let refusal = far
        .run(&["run", "--rm", "--net=vpn", "--ip6=fdcc:1::2a", IMAGE, "true"])?
        .refused()?;
    ensure!(refusal.contains("has fdcc:1::2a already"), "{refusal}");
    stays_apart(docker1, ["fixed", "tiny1"])?;
    policies_stay_closed(docker1, docker2)?;
    follows_the_advice_for_a_way_out(docker1)
}

fn policies_stay_closed(docker1: &Docker, docker2: &Docker) -> Result<()> {
    let policy = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "closed"},
        "spec": {"podSelector": {"matchLabels": {"app": "vpn"}}, "policyTypes": ["Ingress"]},
    });
    operate(
        docker1,
        &format!("echo '{policy}' > closed.json; weavectl policy apply -f closed.json"),
    )?
    .ok()?;
    for (docker, command) in [(docker1, "weavectl status"), (docker2, "weavectl check")] {
        wait_until(&format!("`{command}` names the closed address"), PATIENCE, || {
            Ok(operate(docker, command)?
                .stdout
                .contains("fdcc:1::2a, so clients"))
        })?;
    }
    let echoes = || {
        docker1
            .direct()
            .exec("fixed", &["grep", "-w", "Icmp6InEchos", "/proc/net/snmp6"])
    };
    let before = echoes()?;
    docker2
        .direct()
        .run(&["exec", "client", "ping", "-6", "-c1", "-W1", "fdcc:1::2a"])?;
    ensure!(echoes()? == before, "an isolated container gets IPv6");
    wait_ping(&docker2.direct(), "tiny2", "tiny1").context("bystanders")?;
    operate(docker1, "weavectl policy delete closed")?.ok()?;
    wait_ping(&docker2.direct(), "client", "fdcc:1::2a")
}

fn follows_the_advice_for_a_way_out(docker: &Docker) -> Result<()> {
    let client = docker.proxied();
    let warning = client.run(&["run", "--rm", "--net=vpn", IMAGE, "true"])?.stderr;
    let commands = warning
        .split('`')
        .nth(1)
        .with_context(|| format!("no commands in {warning}"))?;
    operate(
        docker,
        &format!("set -e; docker stop --time=0 fixed tiny1; {commands}; docker start fixed tiny1"),
    )?
    .ok()?;
    let routes = client
        .run(&["run", "--rm", "--net=vpn", IMAGE, "ip", "-6", "route"])?
        .to_string();
    ensure!(
        routes.contains("default via fd00:d0c::1") && !routes.contains("WARNING"),
        "{routes}"
    );
    Ok(())
}

/// Fails if an echo passes in either direction between containers of two networks
fn stays_apart(docker: &Docker, [one, other]: [&str; 2]) -> Result<()> {
    let client = docker.direct();
    let inside = |container: &str, line: &str| {
        docker.sh(&format!(
            "nsenter --net --target {} {line}",
            client.pid(container)?
        ))
    };
    for (from, to) in [(one, other), (other, one)] {
        let echoes = || inside(to, "grep -w Icmp6InEchos /proc/net/snmp6");
        let before = echoes()?;
        let setting = inside(to, "cat /proc/sys/net/ipv6/conf/ethwe0/accept_ra")?;
        ensure!(setting.trim() == "0", "{to} accepts router advertisements");
        let addresses = inside(to, "ip -brief -6 address show dev ethwe")?;
        let addresses = Vec::from_iter(
            addresses
                .split_whitespace()
                .filter_map(|word| Some(word.split_once('/')?.0)),
        );
        ensure!(addresses.len() == 2, "{to} has {addresses:?}");
        for address in addresses.into_iter().chain(["ff02::1"]) {
            inside(from, &format!("ping -6 -c1 -W1 -I ethwe {address} || true"))?;
            ensure!(echoes()? == before, "{from} reaches {to} by {address}");
        }
    }
    Ok(())
}

/// A network with only an IPv6 subnet still gets an IPv4 subnet of its own
fn follows_the_advice_for_a_subnet(client: &Client) -> Result<()> {
    let create = |subnet: &str| {
        client.run(&[
            "network",
            "create",
            "--driver=weave",
            "--ipv6",
            "--subnet",
            subnet,
            "other",
        ])
    };
    let refusal = create("fd00:77::/64")?.refused()?;
    let advice = refusal.split_whitespace().find(|word| word.ends_with("/118"));
    create(advice.with_context(|| format!("no subnet of a project in {refusal}"))?)?
        .ok()
        .map(drop)
}
