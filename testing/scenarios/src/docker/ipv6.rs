//! IPv6 through the proxy and the driver.

use anyhow::{Context, Result, ensure};
use lab::docker::{Client, Docker, IMAGE};
use lab::ipv6::IpVersion::V6;
use lab::ipv6::PREFIX_FLAG;
use lab::requirement::Kernel;
use lab::topology::Lab;
use lab::wait::wait_until;
use lab::weave::Launch;

use super::{address_on, two_hosts};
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
    let refusal = near.run(&[&create[..], &["shop"]].concat())?.refused()?;
    ensure!(refusal.contains("launch it with --ipv6-prefix"), "{refusal}");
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
    stays_apart(&docker1)?;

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

/// Fails if an echo passes in either direction between a project and the shared network
fn stays_apart(docker: &Docker) -> Result<()> {
    let client = docker.direct();
    let inside = |container: &str, line: &str| {
        docker.sh(&format!(
            "nsenter --net --target {} {line}",
            client.pid(container)?
        ))
    };
    for (from, to) in [("plain", "db"), ("db", "plain")] {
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
    let refusal = create("fd11::/64")?.refused()?;
    let advice = refusal.split_whitespace().find(|word| word.ends_with("/118"));
    create(advice.with_context(|| format!("no subnet of a project in {refusal}"))?)?
        .ok()
        .map(drop)
}
