//! The peers that Nodes have been, so that the addresses of a deleted Node return.
//!
//! The ConfigMap `weave-net` has an entry for each: the peer's name, and the name and uid of its Node. A peer without
//! an entry is a host outside the cluster, and is never removed. Further keys have the name and the ranges of the
//! network, for new nodes and for hosts that join from outside.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use api::{IpamStatus, RemovePeersRequest, routes};
use ipnetwork::Ipv4Network;
use k8s_openapi::api::core::v1::{ConfigMap, Node};
use kube::Api;
use kube::api::{Patch, PatchParams};
use model::{Ipv6Prefix, NetworkName, PeerName};
use serde_json::{Value, json};

use crate::nodes::Nodes;
use crate::plan::Plan;

/// Name of the ConfigMap and of the DaemonSet
pub(crate) const NAME: &str = "weave-net";

const NETWORK: &str = "network";
const RANGE: &str = "range";
const IPV6_PREFIX: &str = "ipv6-prefix";

/// In place of the uid, after another peer has become that Node
const REPLACED: &str = "replaced";

/// Number of peers that a new node asks for an allocation; if the cluster has one, its oldest Nodes know it
const MAX_PREDECESSORS: usize = 32;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) peer: PeerName,
    pub(crate) node: String,
    pub(crate) uid: String,
}

impl Entry {
    /// Returns its key; ConfigMaps allow no colons there
    fn key(&self) -> String {
        self.peer.to_string().replace(':', "-")
    }

    fn value(&self) -> String {
        format!("{} {}", self.node, self.uid)
    }

    fn parse((key, value): (&String, &String)) -> Option<Self> {
        let (node, uid) = value.split_once(' ')?;
        Some(Self {
            peer: key.replace('-', ":").parse().ok()?,
            node: node.to_owned(),
            uid: uid.to_owned(),
        })
    }
}

/// The ConfigMap at one time
#[derive(Debug, Clone, Default)]
pub(crate) struct Registry {
    version: Option<String>,
    pub(crate) entries: Vec<Entry>,
    pub(crate) network: Option<NetworkName>,
    pub(crate) range: Option<Ipv4Network>,
    pub(crate) ipv6_prefix: Option<Ipv6Prefix>,
}

impl Registry {
    pub(crate) async fn read(api: &kube::Client) -> Result<Self> {
        let map = Api::<ConfigMap>::default_namespaced(api.clone()).get(NAME).await;
        let map = map.context("cannot read the ConfigMap weave-net")?;
        let data = map.data.unwrap_or_default();
        Ok(Self {
            version: map.metadata.resource_version,
            entries: data.iter().filter_map(Entry::parse).collect(),
            network: data.get(NETWORK).and_then(|text| text.trim().parse().ok()),
            ipv6_prefix: data.get(IPV6_PREFIX).and_then(|text| text.trim().parse().ok()),
            range: data.get(RANGE).and_then(|text| text.trim().parse().ok()),
        })
    }

    /// Returns the peers of the oldest other Nodes that still exist
    pub(crate) fn oldest_peers(&self, own_node: &str, nodes: &Nodes) -> Vec<PeerName> {
        let is_other = |entry: &&Entry| entry.node != own_node && nodes.has_uid(&entry.node, &entry.uid);
        let mut others = Vec::from_iter(self.entries.iter().filter(is_other));
        others.sort_by_cached_key(|entry| nodes.0.get(&entry.node).and_then(|node| node.created));
        others
            .into_iter()
            .take(MAX_PREDECESSORS)
            .map(|entry| entry.peer)
            .collect()
    }

    /// Fills in the name and the range where they are missing, and sets the IPv6 prefix; returns false if another node
    /// may have been first
    pub(crate) async fn propose(&self, api: &kube::Client, plan: &Plan) -> kube::Result<bool> {
        let network = self.network.or(Some(plan.network));
        let range = self.range.or(plan.range);
        let prefix = plan.ipv6_prefix;
        if (network, range, prefix) == (self.network, self.range, self.ipv6_prefix) {
            return Ok(true);
        }
        let if_unchanged = json!({"resourceVersion": self.version});
        match send(
            api,
            json!({"metadata": if_unchanged, "data": {NETWORK: network, RANGE: range, IPV6_PREFIX: prefix}}),
        )
        .await
        {
            Err(kube::Error::Api(status)) if status.code == 409 => Ok(false),
            sent => sent.map(|()| true),
        }
    }

    /// Records the name and the range of the running network
    pub(crate) async fn record(api: &kube::Client, network: &str, range: Ipv4Network) -> Result<()> {
        patch(api, json!({"data": {NETWORK: network, RANGE: range}})).await
    }

    /// Adds an entry, and marks those of a state that its Node has lost
    pub(crate) async fn add(&self, api: &kube::Client, entry: &Entry) -> Result<()> {
        if self.entries.contains(entry) {
            return Ok(());
        }
        let earlier = self
            .entries
            .iter()
            .filter(|it| it.uid == entry.uid && it.peer != entry.peer);
        let replaced = earlier.map(|it| Entry {
            uid: REPLACED.to_owned(),
            ..it.clone()
        });
        let data: BTreeMap<_, _> = replaced
            .chain([entry.clone()])
            .map(|it| (it.key(), it.value()))
            .collect();
        patch(api, json!({"data": data})).await
    }

    /// Removes the peers whose Nodes are gone; returns them with the numbers of their addresses
    ///
    /// weaved takes a repeated removal as one, also from two hosts. The entries go afterwards, and only if the
    /// ConfigMap is unchanged, so a failure in between loses nothing.
    pub(crate) async fn reclaim(
        &self,
        api: &kube::Client,
        nodes: &Nodes,
        ipam: &IpamStatus,
        weaved: &api_client::Client,
    ) -> Result<Vec<(Entry, u64)>> {
        let mut removed = Vec::new();
        for entry in gone(&self.entries, nodes, &reachable(ipam)) {
            // The watch may not have brought a new Node yet.
            let node = Api::<Node>::all(api.clone())
                .get_metadata_opt(&entry.node)
                .await?;
            if node.is_some_and(|node| node.metadata.uid.as_ref() == Some(&entry.uid)) {
                continue;
            }
            let mut addresses = 0;
            if ipam.owners.iter().any(|owner| owner.peer.name == entry.peer) {
                let request = RemovePeersRequest {
                    peers: vec![entry.peer.to_string()],
                };
                let reply = weaved.call_with(&routes::REMOVE_PEERS, &request).await;
                let reply =
                    reply.with_context(|| format!("cannot remove the peer of Node {}", entry.node))?;
                addresses = reply.iter().map(|peer| peer.addresses).sum();
            }
            removed.push((entry.clone(), addresses));
        }
        if !removed.is_empty() {
            let data: BTreeMap<_, _> = removed
                .iter()
                .map(|(entry, _)| (entry.key(), Value::Null))
                .collect();
            patch(
                api,
                json!({"metadata": {"resourceVersion": self.version}, "data": data}),
            )
            .await?;
        }
        Ok(removed)
    }
}

async fn patch(api: &kube::Client, change: Value) -> Result<()> {
    send(api, change)
        .await
        .context("cannot change the ConfigMap weave-net")
}

async fn send(api: &kube::Client, change: Value) -> kube::Result<()> {
    let maps = Api::<ConfigMap>::default_namespaced(api.clone());
    let patched = maps
        .patch_metadata(NAME, &PatchParams::default(), &Patch::Merge(change))
        .await;
    patched.map(drop)
}

pub(crate) fn reachable(ipam: &IpamStatus) -> BTreeSet<PeerName> {
    let owners = ipam.owners.iter().filter(|owner| owner.reachable);
    owners.map(|owner| owner.peer.name).collect()
}

/// Returns the entries that have lost their Node; a peer that still runs may have pods, or register again
fn gone<'a>(entries: &'a [Entry], nodes: &Nodes, reachable: &BTreeSet<PeerName>) -> Vec<&'a Entry> {
    let is_gone =
        |entry: &&Entry| !nodes.has_uid(&entry.node, &entry.uid) && !reachable.contains(&entry.peer);
    entries.iter().filter(is_gone).collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::nodes::tests::cluster;

    pub(crate) fn entry(peer: u8, node: &str, uid: &str) -> Entry {
        let (node, uid) = (node.to_owned(), uid.to_owned());
        Entry {
            peer: format!("02:00:00:00:00:{peer:02x}").parse().unwrap(),
            node,
            uid,
        }
    }

    #[test]
    fn peer_is_gone_only_without_its_node_and_while_unreachable() {
        let entries = [
            entry(0, "n00", "u0"),
            entry(1, "n01", "of an earlier Node with this name"),
            entry(2, "n00", REPLACED),
            entry(3, "n09", "u9"),
            entry(4, "n08", "u8"),
        ];
        let found = gone(&entries, &cluster(2), &[entries[4].peer].into());
        assert_eq!(found, [&entries[1], &entries[2], &entries[3]]);
    }

    #[test]
    fn new_node_waits_only_for_peers_of_other_nodes_that_exist() {
        let entries = vec![
            entry(0, "n00", "u0"),
            entry(1, "n01", "u1"),
            entry(2, "n00", REPLACED),
            entry(3, "n09", "u9"),
        ];
        let registry = Registry {
            entries,
            ..Registry::default()
        };
        assert_eq!(
            registry.oldest_peers("n01", &cluster(2)),
            [registry.entries[0].peer]
        );
    }

    #[test]
    fn reads_its_own_entries_and_no_others() {
        let entry = entry(7, "node-1.example", "0a-1b");
        assert_eq!(Entry::parse((&entry.key(), &entry.value())), Some(entry));
        assert_eq!(
            Entry::parse((&"note".to_owned(), &"of an operator".to_owned())),
            None
        );
    }
}
