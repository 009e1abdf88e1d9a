//! Prometheus itself scrapes three hosts, and answers queries about them.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use lab::site::on_one_network;
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::{Look, PATIENCE, wait_for};
use lab::weave::{Launch, MEETING};
use serde_json::Value;

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "prometheus",
    "Prometheus scrapes three hosts, and answers queries about them",
    act,
);

const RULES: &str = include_str!("../../../packaging/prometheus/weave.rules.yaml");

fn act(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2", "host3"], ETHERNET)?;
    let first = &sites[0].host;
    let mut targets = Vec::new();
    for site in &sites {
        let target = format!("{}:6782", site.host.address()?);
        let launch = Launch::plain().flag(&format!("--metrics-address={target}"));
        site.host.launch(&launch.peer(first.address()?))?;
        targets.push(target);
    }
    first.wait_peers(3, 6, MEETING)?;

    let files = lab.files();
    let rules = files.join("weave.rules.yaml");
    fs::write(&rules, RULES)?;
    let config = format!(
        "global: {{ scrape_interval: 1s, evaluation_interval: 1s }}\nrule_files: [{}]\nscrape_configs:\n- job_name: \
         weave\n  static_configs: [{{ targets: {targets:?} }}]\n",
        rules.display()
    );
    let file = files.join("prometheus.yaml");
    fs::write(&file, config)?;
    let _prometheus = first.namespace().start(&[
        "prometheus",
        &format!("--config.file={}", file.display()),
        &format!("--storage.tsdb.path={}", files.join("prometheus").display()),
        "--web.listen-address=127.0.0.1:9090",
    ])?;
    for (query, expected) in [
        ("sum(up{job=\"weave\"})", 3.0),
        ("min(weave_peers)", 3.0),
        ("count(weave_peer_round_trip_seconds > 0)", 6.0),
        ("sum(weave_drops_total{reason=\"flow_refused\"})", 0.0),
        (
            "count(weave_request_seconds_bucket{path=\"/v1/status\",le=\"+Inf\"}) > bool 0",
            1.0,
        ),
        ("count(ALERTS{alertstate=\"firing\"}) or vector(0)", 0.0),
    ] {
        let (_value, took) = wait_for(query, PATIENCE, || {
            Ok(match ask(first, query) {
                Ok(value) if value == expected => Look::Done(()),
                other => Look::NotYet(format!("{other:?}")),
            })
        })?;
        println!("{query} is {expected} after {took:.1?}");
    }
    // A scrape may take only as long as its interval.
    wait_for("the last scrapes have succeeded", PATIENCE, || {
        let targets = get(first, "api/v1/targets?state=active", "")?;
        let errors = targets["data"]["activeTargets"].as_array().into_iter().flatten();
        for target in errors {
            ensure!(target["lastError"] == "", "{target}");
        }
        Ok(Look::Done(()))
    })
    .map(drop)
}

/// Returns the only value of a query
fn ask(host: &Host, query: &str) -> Result<f64> {
    let answer = get(host, "api/v1/query", &format!("query={query}"))?;
    let value = answer["data"]["result"][0]["value"][1].as_str();
    value.context("no value")?.parse().context("no number")
}

fn get(host: &Host, path: &str, data: &str) -> Result<Value> {
    let url = format!("http://127.0.0.1:9090/{path}");
    let mut line = vec!["curl", "-fsS", "--max-time", "30", &url];
    if !data.is_empty() {
        line.extend(["--data-urlencode", data]);
    }
    Ok(serde_json::from_str(&host.namespace().output(&line)?)?)
}
