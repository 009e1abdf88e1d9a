//! Finds the Nodes that this one reaches only by their ExternalIP, and names the addresses that keep Nodes apart.
//!
//! An ExternalIP is usually public and metered, so it is used only on evidence: the InternalIP gives no answer, while
//! the same machine answers at the other address. A Node that is down changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fs;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use api::{ConnectionState, routes};
use futures_util::future::join_all;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::Agent;
use crate::nodes::{Node, Nodes};
use crate::notices::Reason;
use crate::settings::Settings;

/// File in the state directory with these Nodes, so that the next pod needs no time to find them again
pub(crate) const FILE: &str = "external-nodes.json";

const INTERVAL: Duration = Duration::from_secs(2);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Time for which an InternalIP gives no answer before that counts; the interfaces of a booting node come one by one
const LASTING: Duration = Duration::from_secs(8);

/// Number of Nodes that a message names
const NAMED: usize = 3;

/// The result of a connection to weaved's port
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Answer {
    Accepted,
    /// The machine is there, but its weaved does not listen at this address
    Refused,
    Silence,
}

/// The address of a Node that works
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Way {
    Internal,
    External,
    Neither,
}

/// The findings of the last round
#[derive(Debug, Default)]
struct Doubts {
    /// The Nodes that needed a probe
    unmet: BTreeSet<String>,
    /// The Nodes whose InternalIP does not work, each with the beginning of that
    failing: BTreeMap<String, (Way, Instant)>,
    /// The addresses of Nodes with which weaved has had a connection
    proven: BTreeSet<IpAddr>,
}

/// Returns the Nodes that the last pod has reached by their ExternalIP
pub(crate) fn stored(settings: &Settings) -> BTreeSet<String> {
    // With the operator's peers nothing is probed, so nothing would ever leave the set.
    if settings.peers.is_some() {
        return BTreeSet::new();
    }
    let bytes = fs::read(settings.state_dir.join(FILE)).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

pub(crate) async fn run(agent: &Agent) -> Infallible {
    let mut doubts = Doubts::default();
    loop {
        // Peers that the operator has given take the place of the Nodes.
        if agent.settings.peers.is_none() {
            survey(agent, &mut doubts).await;
        }
        sleep(INTERVAL).await;
    }
}

/// Probes the Nodes in doubt; does nothing until weaved and the API server answer
async fn survey(agent: &Agent, doubts: &mut Doubts) -> Option<()> {
    let Doubts {
        unmet,
        failing,
        proven,
    } = doubts;
    let nodes = agent.nodes.borrow().clone()?;
    let own_name = &agent.settings.node;
    let own = nodes.0.get(own_name)?;
    let connections = agent.weaved.call(&routes::CONNECTIONS).await.ok()?;
    let connected = connections.iter().filter(|connection| {
        [ConnectionState::Established, ConnectionState::Pending].contains(&connection.state)
    });
    let remote = connected
        .clone()
        .filter_map(|connection| connection.address.host.parse::<IpAddr>().ok());
    proven.extend(remote.map(|address| address.to_canonical()));
    let listed = nodes.0.values().filter_map(|node| node.address);
    *proven = listed.filter(|address| proven.contains(address)).collect();
    let met: BTreeSet<String> = connected
        .filter_map(|connection| Some(connection.peer.as_ref()?.nickname.to_string()))
        .collect();
    let mut external = agent.external_nodes.borrow().clone();
    let is_in_doubt = |(name, node): &(&String, &Node)| {
        // Without an ExternalIP, a probe serves only to explain why this node is alone.
        external.contains(*name) || !met.contains(*name) && (node.external.is_some() || met.is_empty())
    };
    let in_doubt = Vec::from_iter(nodes.successors(own_name).into_iter().filter(is_in_doubt));
    // Most Nodes are met within one round, and their weaved would count a probe as a failed handshake.
    let earlier = std::mem::replace(
        unmet,
        in_doubt.iter().map(|(name, _node)| (*name).clone()).collect(),
    );
    let in_doubt = in_doubt
        .into_iter()
        .filter(|(name, _node)| earlier.contains(*name));
    let probes = in_doubt.map(async |(name, node)| {
        let port = agent.settings.port;
        let internal = probe(own_address(node, own, &nodes), port).await;
        let way = if internal == Answer::Accepted {
            Way::Internal
        } else if external.contains(name) {
            Way::External
        } else {
            let other = node.external.filter(|address| !own.addresses.contains(address));
            let has_worked = node.address.is_some_and(|address| proven.contains(&address));
            way(internal, probe(other, port).await, has_worked || node.is_silent)
        };
        (name, way)
    });
    let ways = join_all(probes).await;

    let before = std::mem::take(failing);
    for (name, way) in ways {
        if way == Way::Internal {
            external.remove(name);
            continue;
        }
        let earlier = before.get(name).filter(|(earlier, _since)| *earlier == way);
        let since = earlier.map_or_else(Instant::now, |(_way, since)| *since);
        failing.insert(name.clone(), (way, since));
    }
    let lasting = |wanted| {
        let found = failing
            .iter()
            .filter(move |(_name, (way, since))| *way == wanted && since.elapsed() >= LASTING);
        found.map(|(name, _way)| name.as_str())
    };
    external.extend(lasting(Way::External).map(str::to_owned));
    external.retain(|name| nodes.0.get(name).is_some_and(|node| node.external.is_some()));
    let silent = Vec::from_iter(lasting(Way::Neither));
    let cause = cause_of_isolation(&nodes, own_name, &silent, agent.settings.port);
    let is_alone = met.is_empty() && external.is_empty();
    agent
        .notices
        .set(Reason::NodeAddresses, cause.filter(|_cause| is_alone));
    publish(agent, external);
    Some(())
}

fn publish(agent: &Agent, external: BTreeSet<String>) {
    let names = Vec::from_iter(external.iter().map(String::as_str));
    let text = format!(
        "this node uses the ExternalIP of {}, because the InternalIP gives no answer; if that way is public, set a \
         password (docs/kubernetes.md)",
        listed(&names)
    );
    agent
        .notices
        .set(Reason::ExternalAddresses, (!names.is_empty()).then_some(text));
    if *agent.external_nodes.borrow() != external {
        let file = agent.settings.state_dir.join(FILE);
        if let Err(error) = fs::write(&file, serde_json::json!(external).to_string()) {
            log::warn!(
                "cannot write {}, so the next pod probes again: {error}",
                file.display()
            );
        }
        agent.external_nodes.send_replace(external);
    }
}

/// Returns the InternalIP of a Node, unless another machine may answer there
fn own_address(node: &Node, prober: &Node, nodes: &Nodes) -> Option<IpAddr> {
    // A renamed Node is listed twice for a while, with the same ExternalIP.
    let is_twin = |other: &Node| other.address == node.address && other.external != node.external;
    let is_shared = nodes.0.values().any(is_twin);
    node.address
        .filter(|address| !is_shared && !prober.addresses.contains(address))
}

/// `may_be_down` is true for a Node whose InternalIP has worked before, or whose kubelet has stopped reporting
const fn way(internal: Answer, external: Answer, may_be_down: bool) -> Way {
    match (internal, external) {
        (Answer::Accepted, _) | (Answer::Refused, Answer::Refused | Answer::Silence) => Way::Internal,
        // In another site, the InternalIP may be that of an unrelated machine, which refuses.
        (Answer::Refused | Answer::Silence, Answer::Accepted) => Way::External,
        // A refusal may also come from a NAT in front of a machine that is down.
        (Answer::Silence, Answer::Refused) if !may_be_down => Way::External,
        (Answer::Silence, Answer::Refused | Answer::Silence) => Way::Neither,
    }
}

async fn probe(address: Option<IpAddr>, port: u16) -> Answer {
    let Some(address) = address else {
        return Answer::Silence;
    };
    match timeout(PROBE_TIMEOUT, TcpStream::connect((address, port))).await {
        Ok(Ok(_stream)) => Answer::Accepted,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Answer::Refused,
        Ok(Err(_)) | Err(_) => Answer::Silence,
    }
}

/// Explains why a node meets no other one; `silent` are those that have answered at no address
fn cause_of_isolation(nodes: &Nodes, own_name: &str, silent: &[&str], port: u16) -> Option<String> {
    let own = nodes.0.get(own_name)?;
    // A Node whose kubelet has stopped reporting is simply down.
    let with = |is_it: &dyn Fn(Option<IpAddr>) -> bool| {
        let is_cause = |name: &&str| {
            nodes
                .0
                .get(*name)
                .is_some_and(|node| !node.is_silent && is_it(node.address))
        };
        let names = Vec::from_iter(silent.iter().copied().filter(is_cause));
        (!names.is_empty()).then(|| listed(&names))
    };
    let cure = "give each kubelet an address of its own with --node-ip, or list the nodes in KUBE_PEERS";
    if let Some(names) = with(&|address| address.is_none()) {
        return Some(format!(
            "no InternalIP or ExternalIP is known for {names}; {cure}"
        ));
    }
    if let Some((names, address)) = with(&|address| address == own.address).zip(own.address) {
        return Some(format!(
            "this Node and {names} have the same address {address}; {cure}"
        ));
    }
    let names = with(&|_address| true)?;
    Some(format!(
        "no address of {names} answers; open TCP port {port} between the nodes, give them an InternalIP or ExternalIP \
         that the others reach, or delete the Nodes that are gone (docs/kubernetes-reference.md)"
    ))
}

fn listed(names: &[&str]) -> String {
    let first = names[..names.len().min(NAMED)].join(", ");
    match names.len() {
        1 => format!("the Node {first}"),
        ..=NAMED => format!("the Nodes {first}"),
        count => format!("the Nodes {first} and {} more", count - NAMED),
    }
}

#[cfg(test)]
mod tests {
    use Answer::{Accepted, Refused, Silence};

    use super::*;
    use crate::nodes::tests::cluster;

    #[test]
    fn the_external_address_is_used_only_where_it_does_better() {
        for (internal, external, may_be_down, expected) in [
            (Accepted, Accepted, false, Way::Internal),
            (Refused, Refused, false, Way::Internal),
            (Refused, Silence, false, Way::Internal),
            (Refused, Accepted, false, Way::External),
            (Silence, Refused, false, Way::External),
            (Silence, Refused, true, Way::Neither),
            (Silence, Accepted, true, Way::External),
            (Silence, Silence, false, Way::Neither),
        ] {
            assert_eq!(
                way(internal, external, may_be_down),
                expected,
                "{internal:?}, {external:?}"
            );
        }
    }

    #[test]
    fn names_the_addresses_that_keep_nodes_apart() {
        let at = |last| Some(IpAddr::from([10, 0, 0, last]));
        for (address, is_down, expected) in [
            (
                None,
                false,
                "no InternalIP or ExternalIP is known for the Node n01",
            ),
            (
                at(0),
                false,
                "this Node and the Node n01 have the same address 10.0.0.0",
            ),
            (at(1), false, "no address of the Node n01 answers"),
            (at(0), true, ""),
        ] {
            let mut nodes = cluster(2);
            let other = nodes.0.get_mut("n01").unwrap();
            other.address = address;
            other.is_silent = is_down;
            let cause = cause_of_isolation(&nodes, "n00", &["n01"], 6783).unwrap_or_default();
            assert_eq!(cause.split(';').next(), Some(expected));
        }
    }
}
