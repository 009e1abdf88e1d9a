//! Cases for policies: states of a cluster, one after the other, with the verdicts of a reference.

pub(super) mod generator;
pub(super) mod reference;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use anyhow::Result;
use api::{ClusterObject, Labels, NamedPort, PortProtocol};
use lab::judge::reach::{PORTS, Probe};
use serde_json::Value;

use self::reference::Reference;

/// Protocol and port of a connection
pub(super) type Service = (PortProtocol, u16);

#[derive(Debug)]
pub(super) struct Case {
    pub(super) description: String,
    pub(super) steps: Vec<Step>,
}

/// A state of the cluster
#[derive(Debug, Clone)]
pub(super) struct Step {
    pub(super) namespaces: BTreeMap<String, Labels>,
    pub(super) pods: Vec<Pod>,
    /// Objects of the kind `NetworkPolicy`
    pub(super) policies: Vec<Value>,
}

#[derive(Debug, Clone)]
pub(super) struct Pod {
    pub(super) namespace: String,
    pub(super) name: String,
    pub(super) address: Ipv4Addr,
    pub(super) labels: Labels,
    pub(super) ports: Vec<NamedPort>,
}

/// Returns these ports with each protocol
pub(super) fn services(ports: &[u16]) -> Vec<Service> {
    let with_ports = |protocol| ports.iter().map(move |port| (protocol, *port));
    PortProtocol::ALL.into_iter().flat_map(with_ports).collect()
}

/// Returns each client and server among this many, by their positions; a pod always reaches itself
pub(super) fn pairs(count: usize) -> impl Iterator<Item = (usize, usize)> {
    let all = (0..count).flat_map(move |from| (0..count).map(move |to| (from, to)));
    all.filter(|(from, to)| from != to)
}

impl Pod {
    pub(super) fn full_name(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }
}

impl Step {
    /// Returns each connection between the pods, as the reference judges it
    ///
    /// `station_of` returns the position of a pod among the stations, and the addresses that lead to it.
    pub(super) fn probes(&self, station_of: impl Fn(&Pod) -> (usize, Vec<Ipv4Addr>)) -> Result<Vec<Probe>> {
        let reference = Reference::of(self)?;
        let mut probes = Vec::new();
        for (client, server) in pairs(self.pods.len()) {
            let client = &self.pods[client];
            let server = &self.pods[server];
            let (from, _addresses) = station_of(client);
            let (_position, addresses) = station_of(server);
            for service in services(&PORTS) {
                let expected = reference.judge(client.address, server.address, service).passes();
                probes.extend(addresses.iter().map(|&to| Probe {
                    from,
                    to,
                    service,
                    expected,
                }));
            }
        }
        Ok(probes)
    }

    /// Returns the objects as weave-kube reports them
    pub(super) fn objects(&self) -> BTreeMap<String, Option<ClusterObject>> {
        let mut objects = BTreeMap::new();
        for (name, labels) in &self.namespaces {
            let labels = labels.clone();
            objects.insert(
                format!("namespace/{name}"),
                Some(ClusterObject::Namespace { labels }),
            );
        }
        for pod in &self.pods {
            let object = ClusterObject::Pod {
                uid: String::new(),
                labels: pod.labels.clone(),
                ports: pod.ports.clone(),
                address: Some(pod.address),
            };
            objects.insert(format!("pod/{}", pod.full_name()), Some(object));
        }
        for policy in &self.policies {
            let metadata = |key: &str| policy["metadata"][key].as_str().unwrap_or_default();
            let key = format!("policy/{}/{}", metadata("namespace"), metadata("name"));
            let spec = policy["spec"].clone();
            objects.insert(key, Some(ClusterObject::Policy { spec, fault: None }));
        }
        objects
    }

    /// Returns all that is needed to follow a verdict by hand
    pub(super) fn describe(&self) -> String {
        let mut lines = vec![format!("namespaces: {:?}", self.namespaces)];
        for pod in &self.pods {
            lines.push(format!("{} {} {:?}", pod.full_name(), pod.address, pod.labels));
        }
        lines.extend(self.policies.iter().map(Value::to_string));
        lines.join("\n")
    }
}
