//! The control API and the metrics of a release, on two hosts with containers and traffic.
//!
//! The lab's own readers expect this version, so all responses are plain JSON here.

use std::fs;

use anyhow::{Context as _, Result};
use lab::site::{on_one_network, ping_all_pairs};
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::wait_until;
use lab::weave::{Launch, MEETING, Version};
use releases::{Facts, OPENAPI, Part, Release};
use serde_json::{Value, json};

/// Routes of release 0.1.0 without a request; later releases describe their own
const READING: [&str; 10] = [
    "health",
    "status",
    "connections",
    "peers",
    "targets",
    "flows",
    "containers",
    "ipam",
    "names",
    "report",
];

pub(super) fn record(lab: &mut Lab, release: Release) -> Result<()> {
    let version = Version::Released(release);
    let sites = on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    let [first, second] = &sites;
    let (host, other) = (&first.host, &second.host);
    host.launch(&Launch::plain().version(version))?;
    other.launch(&Launch::plain().version(version).peer(host.address()?))?;
    for site in &sites {
        wait_until("the hosts have measured their path", MEETING, || {
            let connections = get(&site.host, "/v1/connections")?;
            Ok(connections.contains("\"established\"") && connections.contains("\"rtt_us\""))
        })?;
        let attach = ["attach", &site.cidr(), site.container.namespace().name()];
        site.host.weavectl_of(version, &attach)?.ok()?;
    }
    ping_all_pairs(&sites)?;
    let Ok(document) = get(host, "/v1/openapi.json") else {
        release.record(Part::Metrics, releases::metrics::facts(&get(host, "/metrics")?))?;
        return release.record(Part::Api, observe(lab, host, other)?);
    };
    // This histogram exists after its first value.
    post(
        host,
        "/v1/docker/calls",
        &json!({ "api_us": [1], "driver_us": [1] }),
    )?;
    release.record(Part::Metrics, releases::metrics::facts(&get(host, "/metrics")?))?;
    let document: Value = serde_json::from_str(&document)?;
    fs::write(release.directory().join(OPENAPI), format!("{document:#}\n"))
        .context("cannot write the document")
}

/// Sends each request of release 0.1.0, which has no OpenAPI document
fn observe(lab: &mut Lab, host: &Host, other: &Host) -> Result<Facts> {
    let container = lab.container("observed")?;
    let netns = container.namespace().path().display().to_string();
    let mut facts = Facts::new();
    let mut send = |host: &Host, route: &str, request: Value| -> Result<Value> {
        let path = format!("/v1/{route}");
        let response = serde_json::from_str(&post(host, &path, &request)?)?;
        let request = Some(&request).filter(|request| !request.is_null());
        facts.append(&mut releases::api::observed(
            &format!("POST {path}"),
            request,
            &response,
        ));
        Ok(response)
    };
    let (any, closed) = (["net:default"], ["127.0.0.1:7000"]);
    let name = json!({ "container": netns, "addresses": ["10.0.5.7"], "name": "db" });
    let attach = json!({
        "container": netns, "addresses": any, "multicast_route": true, "dns": true, "name": "web",
        "id": container.namespace().name(),
    });
    send(host, "ipam/prime", Value::Null)?;
    send(host, "connect", json!({ "peers": closed, "replace": false }))?;
    send(host, "containers/attach", attach)?;
    send(host, "names/add", name.clone())?;
    send(host, "names/lookup", json!({ "name": "db" }))?;
    send(
        host,
        "expose",
        json!({ "addresses": any, "name": "host", "masquerade": false }),
    )?;
    let mut read = Facts::new();
    for route in READING {
        let path = format!("/v1/{route}");
        let response = serde_json::from_str(&get(host, &path)?)?;
        read.append(&mut releases::api::observed(
            &format!("GET {path}"),
            None,
            &response,
        ));
    }
    send(host, "hide", json!({ "addresses": any }))?;
    send(host, "names/remove", name)?;
    send(
        host,
        "containers/detach",
        json!({ "container": netns, "addresses": any }),
    )?;
    send(host, "forget", json!({ "peers": closed }))?;
    send(host, "ipam/reserve", json!({ "address": "net:default" }))?;

    let endpoint = send(
        host,
        "endpoints/create",
        json!({ "container": "e1", "addresses": any, "name": "e1" }),
    )?;
    let interface = endpoint["interface"]
        .as_str()
        .context("an endpoint without an interface")?;
    host.namespace()
        .ip(&["link", "set", interface, "netns", container.namespace().name()])?;
    container
        .namespace()
        .ip(&["link", "set", interface, "name", "eth0", "up"])?;
    send(
        host,
        "endpoints/join",
        json!({ "container": "e1", "netns": netns, "multicast_route": true }),
    )?;
    for route in [
        "endpoints/delete",
        "endpoints/abandon",
        "ipam/release",
        "containers/forget",
    ] {
        send(host, route, json!({ "container": "e1" }))?;
    }
    send(other, "stop", Value::Null)?;
    // A stopped host counts as reachable for some seconds.
    wait_until("the stopped host is removed", 4 * MEETING, || {
        Ok(send(host, "peers/remove", json!({ "peers": [other.name()] })).is_ok())
    })?;
    send(host, "reset", Value::Null)?;
    Ok(&facts | &read)
}

fn get(host: &Host, path: &str) -> Result<String> {
    curl(host, path, &[])
}

fn post(host: &Host, path: &str, request: &Value) -> Result<String> {
    match request.is_null() {
        true => curl(host, path, &["--request", "POST"]),
        false => curl(host, path, &["--json", &request.to_string()]),
    }
}

fn curl(host: &Host, path: &str, options: &[&str]) -> Result<String> {
    let (socket, url) = (
        host.socket().display().to_string(),
        format!("http://weaved{path}"),
    );
    let line = [
        "curl",
        "-sS",
        "--fail-with-body",
        "--noproxy",
        "*",
        "--unix-socket",
        &socket,
        &url,
    ];
    host.namespace().output(&[&line, options].concat())
}
