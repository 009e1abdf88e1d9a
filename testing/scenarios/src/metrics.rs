//! Prometheus metrics: `promtool` checks their format, `curl` the access from hosts and containers.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use lab::judge::ping::Ping;
use lab::namespace::Namespace;
use lab::requirement::Kernel;
use lab::site::Site;
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::{Launch, MEETING, usual_path};

use super::ports::dock;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "metrics",
    "promtool accepts the metrics; other hosts can read them, containers cannot",
    act,
)
.on(Kernel::OwnFirst);

/// Alert rules and their tests
const RULES: [(&str, &str); 2] = [
    (
        "weave.rules.yaml",
        include_str!("../../../packaging/prometheus/weave.rules.yaml"),
    ),
    (
        "weave.rules.test.yaml",
        include_str!("../../../packaging/prometheus/weave.rules.test.yaml"),
    ),
];

/// Address of a host on the network of the containers
const EXPOSED: &str = "10.32.0.100";
/// Address of Docker's bridge
const BRIDGE: &str = "172.17.0.1";

fn act(lab: &mut Lab) -> Result<()> {
    let sites = [
        Site::create(lab, "host1")?,
        Site::create(lab, "host2")?,
        Site::create(lab, "host3")?,
    ];
    let [site1, site2, site3] = &sites;
    lab.segment(&[&site1.host, &site2.host, &site3.host], ETHERNET)?;
    let refused = site1
        .host
        .try_launch(&Launch::plain().flag("--metrics-address=192.0.2.1:6782"))?
        .refused()?;
    ensure!(
        refused.contains("--metrics-address 192.0.2.1:6782: this host has no such address"),
        "{refused}"
    );
    site1
        .host
        .launch(&Launch::plain().environment("WEAVE_METRICS_ADDR", "0.0.0.0:6782"))?;
    // Nicknames need not be unique, but series have to be.
    let twin = Launch::plain().nickname("twin").peer(site1.host.address()?);
    let in_docker = with_docker_bridge(&site2.host, lab)?;
    site2
        .host
        .launch(&twin.clone().flag(&format!("--metrics-address={BRIDGE}:6782")))?;
    site3.host.launch(&twin)?;
    site1.host.wait_peers(3, 6, MEETING)?;
    for site in &sites {
        site.attach()?;
    }
    for far in [site2, site3] {
        site1.ping(far, |ping| ping)?.all_answered()?;
    }

    let url = format!("http://{}:6782", site1.host.address()?);
    let outside = site3.host.namespace();
    let metrics = format!("{url}/metrics");
    wait_until("both neighbors are reached by the usual path", MEETING, || {
        let path = format!("nickname=\"twin\",path=\"{}\"}} 1", usual_path());
        Ok(get(outside, &metrics)?.matches(&path).count() == 2)
    })?;
    is_good(outside, &metrics)?;
    has_no_other_paths(outside, &url)?;
    starts_no_process(&site1.host, outside, &url)?;
    check_rules(lab, outside)?;

    // Containers are refused, unless the address is one of theirs.
    let exposed = format!("{EXPOSED}/24");
    site1
        .host
        .weavectl(&["expose", "--without-masquerade", &exposed])?
        .ok()?;
    let inside = site1.container.namespace();
    let underlay = site1.host.address()?.to_string();
    inside.ip(&["route", "add", &underlay, "via", EXPOSED])?;
    Ping::to(site1.host.address()?).run(inside)?.all_answered()?;
    for address in [EXPOSED, &underlay] {
        let url = format!("http://{address}:6782/metrics");
        let answer = inside.run(&["curl", "-fsS", "--max-time", "2", &url])?.ok();
        ensure!(answer.is_err(), "a container reads {address}: {answer:?}");
    }
    is_good(&in_docker, &format!("http://{BRIDGE}:6782/metrics"))?;

    let health = format!("{url}/healthz");
    ensure!(get(outside, &health)? == "ok\n", "not healthy");
    let other = lab.host("host4")?;
    lab.link(&site1.host, &other, ETHERNET)?;
    let launch = Launch::plain()
        .flag("--ipalloc-range=10.48.0.0/16")
        .flag("--dns-listen-address=192.0.2.53")
        .flag("--metrics-address=127.0.0.1:6782")
        .peer(site1.host.address_for(&other)?);
    other.launch(&launch)?;
    wait_until("a peer with another range is a problem", MEETING, || {
        Ok(get(outside, &metrics)?.contains("weave_problems{kind=\"address_range\"} 1"))
    })?;
    ensure!(
        get(outside, &health)? == "ok\n",
        "a problem with a peer fails the probe"
    );
    wait_until("a problem of the host fails the probe", MEETING, || {
        let line = [
            "curl",
            "-sS",
            "-w",
            "%{http_code}",
            "http://127.0.0.1:6782/healthz",
        ];
        Ok(other.namespace().run(&line)?.ok()? == "dns_address\n503")
    })?;
    Ok(())
}

/// Returns the namespace of a container on a bridge with the name of Docker's
fn with_docker_bridge(host: &Host, lab: &mut Lab) -> Result<Namespace> {
    let namespace = host.namespace();
    namespace.ip(&["link", "add", "docker0", "type", "bridge"])?;
    namespace.ip(&["address", "add", &format!("{BRIDGE}/16"), "dev", "docker0"])?;
    namespace.ip(&["link", "set", "docker0", "up"])?;
    let container = lab.container("docked")?;
    dock(host, "docker0", &container)?;
    Ok(container.namespace().clone())
}

fn get(from: &Namespace, url: &str) -> Result<String> {
    from.run(&["curl", "-fsS", url])?.ok()
}

/// Checks the format of the metrics, and that no series is duplicated
fn is_good(from: &Namespace, url: &str) -> Result<()> {
    let script = format!("set -o pipefail; curl -fsS {url} | promtool check metrics");
    let checked = from.run(&["bash", "-c", &script])?;
    // Release 0.1.0 chose a suffix that is meant for histograms.
    let remarks = format!("{}{}", checked.stdout, checked.stderr);
    let subjects: Vec<_> = remarks
        .lines()
        .filter_map(|line| line.split_whitespace().next())
        .collect();
    ensure!(subjects == ["weave_ipam_unreachable_count"], "{checked}");
    let kind = from
        .run(&["curl", "-fsS", "-o", "/dev/null", "-w", "%{content_type}", url])?
        .ok()?;
    ensure!(
        kind == "text/plain; version=0.0.4; charset=utf-8",
        "content type {kind:?}"
    );
    let text = get(from, url)?;
    let samples = text.lines().filter(|line| !line.starts_with('#'));
    let mut series = BTreeSet::new();
    for (name, _value) in samples.filter_map(|line| line.rsplit_once(' ')) {
        ensure!(series.insert(name), "{name} is there twice");
    }
    println!("{} series at {url}", series.len());
    Ok(())
}

/// Checks that the port serves nothing else of the control API, and closes idle connections
fn has_no_other_paths(from: &Namespace, url: &str) -> Result<()> {
    for (method, path, expected) in [
        ("GET", "/status", "404"),
        ("POST", "/stop", "404"),
        ("POST", "/metrics", "405"),
    ] {
        let url = format!("{url}{path}");
        let line = [
            "curl",
            "-sS",
            "-o",
            "/dev/null",
            "-w",
            "%{http_code}",
            "-X",
            method,
            &url,
        ];
        let code = from.run(&line)?.ok()?;
        ensure!(code == expected, "{method} {path}: {code}");
    }
    let address = url.trim_start_matches("http://").replace(':', "/");
    // `cat` ends with the connection.
    let script = format!("exec 3<>/dev/tcp/{address} && cat <&3");
    let silent = from.start(&["bash", "-c", &script])?;
    silent.wait(PATIENCE)?.ok().map(drop)
}

/// Checks that requests start no process, which could stall a probe
fn starts_no_process(host: &Host, from: &Namespace, url: &str) -> Result<()> {
    let stat = format!("/proc/{}/stat", host.status()?.pid.context("no process id")?);
    // Each process that ends adds its page faults to this field of its parent (proc_pid_stat(5)).
    let faults_of_children = || -> Result<u64> {
        let stat = fs::read_to_string(&stat)?;
        let fields = stat.rsplit(") ").next().unwrap_or_default();
        Ok(fields.split(' ').nth(8).context("no field cminflt")?.parse()?)
    };
    ensure!(faults_of_children()? > 0, "the runs of nft do not show");
    for _ in 0..3 {
        let before = faults_of_children()?;
        for path in ["healthz", "metrics"] {
            (0..10).try_for_each(|_| get(from, &format!("{url}/{path}")).map(drop))?;
        }
        if faults_of_children()? == before {
            return Ok(());
        }
        // It may have been an audit of the rules. The pause outlasts any limit on the rate of such processes.
        std::thread::sleep(Duration::from_secs(4));
    }
    bail!("requests for /healthz or /metrics start processes")
}

/// Checks the alert rules, and that they report the right failures
fn check_rules(lab: &Lab, namespace: &Namespace) -> Result<()> {
    for (name, text) in RULES {
        fs::write(lab.files().join(name), text)?;
    }
    for (act, (name, _text)) in ["check", "test"].into_iter().zip(RULES) {
        let file = lab.files().join(name);
        namespace
            .run(&["promtool", act, "rules", &file.to_string_lossy()])?
            .ok()?;
    }
    Ok(())
}
