//! The cost of network policies for each packet: the policies of a pair of pods, and the times of two paths.

use std::io::{Read as _, Write as _};
use std::net::{IpAddr, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::Result;
use lab::namespace::Namespace;
use lab::topology::{Container, Host, Lab};
use lab::wait::{Look, wait_for};
use nix::sys::socket::{setsockopt, sockopt};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::services::{self, time};
use crate::series::Series;
use crate::table::Table;

/// Number of the policies that select both real pods; each other one selects ten pods on paper
pub(crate) const SELECTING: usize = 10;
pub(super) const POLICIES: usize = 1000;
/// Number of pairs of networks; equal ones differ by some percent for as long as they exist
const PAIRS: usize = 7;
const TURNS: usize = 41;
/// Time for a host to be healthy after its first policies
const RECOVERY: Duration = Duration::from_secs(60);

/// Times of a path, relative to those of another
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct PolicyCosts {
    /// 60 kB in each direction of a connection
    pub stream: f64,
    /// A new connection
    pub connection: f64,
}

/// A client, a server, and the address of that
pub(crate) type Path<'a> = (&'a Namespace, &'a Namespace, IpAddr);

/// Returns a policy; the last one for the real pods allows their traffic, by a selector with half of all pods
pub(crate) fn policy(n: usize) -> Value {
    let label = |key: &str, value: &str| json!({"matchLabels": {key: value}});
    let app = |n: usize| label("app", &format!("a{n}"));
    let (own, peer, ports) = match n + 1 {
        SELECTING => (label("real", "yes"), label("tier", "front"), json!([])),
        ..SELECTING => (label("real", "yes"), app(n), json!([{"port": 80}])),
        next => (app(n), app(next), json!([{"port": "http"}])),
    };
    let rules = |side: &str| json!([{side: [{"podSelector": peer}], "ports": ports}]);
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": format!("p{n:04}")},
        "spec": {"podSelector": own, "ingress": rules("from"), "egress": rules("to")},
    })
}

/// Returns the medians of several comparisons; reports each to `log`
pub(crate) fn measure(log: &mut impl FnMut(&str)) -> Result<PolicyCosts> {
    let mut streams = Series::default();
    let mut connections = Series::default();
    for _pair in 0..PAIRS {
        let PolicyCosts { stream, connection } = measure_pair(&mut Lab::new()?)?;
        log(&format!(
            "  a stream {stream:.3}, a new connection {connection:.3}"
        ));
        streams.push(stream);
        connections.push(connection);
    }
    Ok(PolicyCosts {
        stream: streams.median().unwrap_or_default(),
        connection: connections.median().unwrap_or_default(),
    })
}

/// Compares two networks, of which one has the policies; other pods would add no flow and no rule
fn measure_pair(lab: &mut Lab) -> Result<PolicyCosts> {
    let (nodes, with) = services::network(lab, "p")?;
    let (_nodes, without) = services::network(lab, "n")?;
    isolate(&nodes, &with)?;
    apply(&nodes[0], (SELECTING..POLICIES).map(policy))?;
    compare(
        [&with, &without]
            .map(|[client, server]| (client.namespace(), server.namespace(), services::SERVER.into())),
    )
}

/// Applies the policies that select both pods
fn isolate(nodes: &[Host; 2], pods: &[Container; 2]) -> Result<()> {
    for (node, pod) in nodes.iter().zip(pods) {
        node.ctl(&[
            "policy",
            "label",
            pod.namespace().name(),
            "real=yes",
            "tier=front",
        ])?;
    }
    apply(&nodes[0], (0..SELECTING).map(policy))
}

pub(crate) fn apply(host: &Host, policies: impl Iterator<Item = Value>) -> Result<()> {
    let file = host.files().join("policies.yaml");
    std::fs::write(
        &file,
        String::from_iter(policies.map(|policy| format!("---\n{policy}\n"))),
    )?;
    host.ctl(&["policy", "apply", "-f", &file.to_string_lossy()])?;
    // A host that cannot write all rules does other work than a healthy one.
    // Hosts that share this machine miss heartbeats while they all write their first rules.
    wait_for("the host is healthy", RECOVERY, || {
        host.ctl(&["status", "--check"]).map(Look::Done)
    })
    .map(drop)
}

/// Returns the times of the first path, relative to those of the second; they take turns
pub(crate) fn compare(paths: [Path<'_>; 2]) -> Result<PolicyCosts> {
    let [first, second] =
        paths.map(|(_client, server, address)| server.enter(|| Ok(TcpListener::bind((address, 0))?)));
    let ends = [(paths[0].0, first?), (paths[1].0, second?)];
    let [first, second] = ends
        .each_ref()
        .map(|(client, listener)| client.enter(|| Ok(connect(listener)?)));
    let (streams, mut bytes) = ([first?, second?], vec![0; 60_000]);
    streams
        .iter()
        .flatten()
        .try_for_each(|end| end.set_nodelay(true))?;
    let mut exchange = |[near, far]: &[TcpStream; 2]| {
        let mut ways = [(near, far), (far, near)].into_iter();
        ways.try_for_each(|(mut from, mut to)| {
            from.write_all(&bytes).and_then(|()| to.read_exact(&mut bytes))
        })
    };
    let open = |(client, listener): &(&Namespace, TcpListener)| {
        client.enter(|| time(|| connect(listener).map(drop)))
    };
    let mut stream = |path: usize| time(|| exchange(&streams[path]));
    // For the first two seconds of a busy flow, all hosts load the accelerator and attach it.
    let _warm_up = median_ratio(&mut stream)?;
    // One kind after the other: the kernel frees closed connections later, at the cost of the next turn.
    Ok(PolicyCosts {
        stream: median_ratio(stream)?,
        connection: median_ratio(|path| open(&ends[path]))?,
    })
}

/// Returns the time of a turn on path 0, relative to the next one on path 1
pub(super) fn median_ratio(mut turn: impl FnMut(usize) -> Result<f64>) -> Result<f64> {
    let mut ratios = Series::default();
    for _pair in 0..TURNS {
        ratios.push(turn(0)? / turn(1)?);
    }
    Ok(ratios.median().unwrap_or_default())
}

fn connect(listener: &TcpListener) -> std::io::Result<[TcpStream; 2]> {
    let near = TcpStream::connect(listener.local_addr()?)?;
    // A reset frees the port at once.
    let reset = nix::libc::linger {
        l_onoff: 1,
        l_linger: 0,
    };
    setsockopt(&near, sockopt::Linger, &reset)?;
    Ok([near, listener.accept()?.0])
}

impl PolicyCosts {
    pub(crate) fn table(self, has_open_vswitch: bool) -> Table {
        let title = match has_open_vswitch {
            true => "1,000 policies, with Open vSwitch",
            false => "1,000 policies, on a bridge",
        };
        let mut table = Table::new([title, "median"]);
        for (what, ratio) in [("a stream", self.stream), ("a new connection", self.connection)] {
            let label = format!("time of {what}, relative to no policies");
            table.row([label, format!("{ratio:.2}")]);
        }
        table
    }
}
