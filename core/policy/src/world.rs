//! All that a verdict depends on, and the verdict as the specification words it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use api::{
    Attempt, EndVerdict, Labels, NamedPort, PolicyName, PolicyOrigin, PolicyVerdict, PortProtocol, Ruling,
};

use crate::holders::Holders;
use crate::selector::{SCOPE_KEY, Selector};
use crate::spec::{Direction, Peer, Policy, Port, Rule};

/// The label that each namespace has
pub(crate) const NAMESPACE_NAME: &str = "kubernetes.io/metadata.name";

/// Policies by their name
pub type Policies = BTreeMap<PolicyName, Arc<Policy>>;

/// A pod, or another container
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Workload {
    /// Source of the policies that can select it
    pub origin: PolicyOrigin,
    /// Empty if it is not known yet
    pub namespace: String,
    /// Its name for people
    pub name: String,
    /// None if they are not known yet
    pub labels: Option<Labels>,
    /// The keys whose presence or absence is known, unless all are
    pub known_keys: Option<Arc<BTreeSet<String>>>,
    /// Its ports with a name
    pub ports: Vec<NamedPort>,
}

/// Policies, and what they select from
#[derive(Debug, Clone, Default)]
pub struct World {
    /// Policies of the API server
    pub of_cluster: Arc<Policies>,
    /// Policies of `weavectl policy apply`
    pub of_network: Arc<Policies>,
    /// Labels of the cluster's namespaces; the others have only their name
    pub namespaces: Arc<BTreeMap<String, Labels>>,
    /// Holders of addresses
    pub workloads: Holders,
}

impl Workload {
    pub(crate) fn is_selected_by(&self, selector: &Selector) -> bool {
        let mut known = self.known_keys.iter();
        self.labels
            .as_ref()
            .is_some_and(|labels| selector.matches(labels))
            && known.all(|known| selector.keys().all(|key| known.contains(key) || key == SCOPE_KEY))
    }

    pub(crate) fn port(&self, protocol: PortProtocol, name: &str) -> Option<u16> {
        let mut ports = self.ports.iter();
        ports
            .find(|it| it.protocol == protocol && it.name == name)
            .map(|it| it.port)
    }
}

impl World {
    /// Returns the policies of one source
    pub fn policies(&self, origin: PolicyOrigin) -> &Policies {
        match origin {
            PolicyOrigin::Kubernetes => &self.of_cluster,
            PolicyOrigin::Network => &self.of_network,
        }
    }

    /// Returns true if both share their lists of policies
    pub(crate) fn has_policies_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.of_cluster, &other.of_cluster) && Arc::ptr_eq(&self.of_network, &other.of_network)
    }

    /// Returns the number of policies
    pub fn policy_count(&self) -> usize {
        self.of_cluster.len() + self.of_network.len()
    }

    /// Returns the number of addresses that each policy of one source selects, in the order of their names
    pub fn count_selected(&self, origin: PolicyOrigin) -> Vec<usize> {
        let mut by_namespace: BTreeMap<&str, Vec<&Workload>> = BTreeMap::new();
        for (_address, workload) in self.workloads.iter().filter(|(_, it)| it.origin == origin) {
            by_namespace
                .entry(&workload.namespace)
                .or_default()
                .push(workload);
        }
        let count = |(name, policy): (&PolicyName, &Arc<Policy>)| {
            let workloads = by_namespace.get(name.namespace.as_str()).into_iter().flatten();
            workloads
                .filter(|it| it.is_selected_by(&policy.spec.pod_selector))
                .count()
        };
        self.policies(origin).iter().map(count).collect()
    }

    /// Judges a connection; one to the client's own address is always allowed
    pub fn judge(&self, attempt: Attempt) -> PolicyVerdict {
        self.judge_with_names(attempt, &[])
    }

    /// Like [`Self::judge`], for a client that has got the address of the server for these domain names
    pub fn judge_with_names(&self, attempt: Attempt, names: &[&str]) -> PolicyVerdict {
        let end = |direction, own: Ipv4Addr, peer| {
            let workload = self.workloads.get(&own);
            let ruling = workload.filter(|_| own != peer);
            EndVerdict {
                name: self
                    .workloads
                    .name_of(own)
                    .map_or_else(|| own.to_string(), str::to_owned),
                ruling: ruling.map_or(Ruling::Open, |it| {
                    self.ruling(
                        it,
                        self.isolating(it, direction),
                        (direction, peer),
                        attempt,
                        names,
                    )
                }),
            }
        };
        let egress = end(Direction::Egress, attempt.from, attempt.to);
        let ingress = end(Direction::Ingress, attempt.to, attempt.from);
        PolicyVerdict {
            attempt,
            allowed: egress.ruling.allows() && ingress.ruling.allows(),
            egress,
            ingress,
        }
    }

    /// Returns true if a policy isolates a workload in a direction, or may do so once its labels are known
    pub fn isolates(&self, workload: &Workload, direction: Direction) -> bool {
        self.isolating(workload, direction).next().is_some()
    }

    /// Returns true if such a policy also covers the other interfaces of the workload
    pub fn covers_whole(&self, workload: &Workload, direction: Direction) -> bool {
        let mut policies = self.isolating(workload, direction);
        policies.any(|(_name, policy)| policy.spec.covers_whole_container())
    }

    /// Returns a test for connections that their server refuses; it looks for the policies of each server once
    pub fn refusals(&self) -> impl FnMut(Attempt) -> bool {
        let mut isolating: BTreeMap<Ipv4Addr, Vec<_>> = BTreeMap::new();
        move |attempt| {
            let server = self
                .workloads
                .get(&attempt.to)
                .filter(|_| attempt.from != attempt.to);
            server.is_some_and(|server| {
                let find = || self.isolating(server, Direction::Ingress).collect();
                let policies = isolating.entry(attempt.to).or_insert_with(find).iter().copied();
                !self
                    .ruling(server, policies, (Direction::Ingress, attempt.from), attempt, &[])
                    .allows()
            })
        }
    }

    fn ruling<'a>(
        &self,
        own: &Workload,
        isolating: impl Iterator<Item = (&'a PolicyName, &'a Arc<Policy>)>,
        (direction, peer): (Direction, Ipv4Addr),
        attempt: Attempt,
        names: &[&str],
    ) -> Ruling {
        let mut policies = Vec::new();
        for (name, policy) in isolating {
            if own.labels.is_none() {
                return Ruling::Unlabeled;
            }
            let is_peer = |it: &Peer| match it.domain().filter(|_domain| direction == Direction::Egress) {
                Some(domain) => names.iter().any(|name| domain.matches(name)),
                None => self.is_peer(it, (own.origin, &name.namespace), peer),
            };
            let allows = |rule: &Rule<'_>| {
                (rule.peers.is_empty() || rule.peers.iter().any(&is_peer))
                    && (rule.ports.is_empty() || rule.ports.iter().any(|it| self.is_port(it, attempt)))
            };
            let policy_name = name.clone();
            match policy.spec.rules(direction).iter().position(allows) {
                Some(rule) => {
                    return Ruling::Allowed {
                        policy: policy_name,
                        rule,
                    };
                }
                None => policies.push(policy_name),
            }
        }
        match policies.is_empty() {
            true => Ruling::Open,
            false => Ruling::Isolated { policies },
        }
    }

    /// Returns the policies that isolate a workload; for one without known labels, those that may
    pub(crate) fn isolating<'a>(
        &'a self,
        workload: &'a Workload,
        direction: Direction,
    ) -> impl Iterator<Item = (&'a PolicyName, &'a Arc<Policy>)> {
        let namespace = &workload.namespace;
        let first = PolicyName {
            namespace: namespace.clone(),
            name: String::new(),
        };
        let policies = self.policies(workload.origin).range(first..);
        let policies =
            policies.take_while(move |(name, _)| namespace.is_empty() || name.namespace == *namespace);
        policies.filter(move |(_name, policy)| {
            policy.spec.isolates(direction)
                && (workload.labels.is_none() || workload.is_selected_by(&policy.spec.pod_selector))
        })
    }

    /// Returns true if an address is a peer of a policy with this origin and namespace
    pub(crate) fn is_peer(&self, peer: &Peer, home: (PolicyOrigin, &str), address: Ipv4Addr) -> bool {
        match &peer.ip_block {
            Some(block) => block.contains(address),
            None => self
                .workloads
                .get(&address)
                .is_some_and(|it| self.selects(peer, home, it)),
        }
    }

    /// Returns true if the selectors of a peer select a workload
    pub(crate) fn selects(
        &self,
        peer: &Peer,
        (origin, namespace): (PolicyOrigin, &str),
        workload: &Workload,
    ) -> bool {
        let is_in_namespace = || match &peer.namespace_selector {
            None => workload.namespace == namespace,
            Some(selector) => match self.namespaces.get(&workload.namespace) {
                Some(labels) if origin == PolicyOrigin::Kubernetes => selector.matches(labels),
                None if origin == PolicyOrigin::Kubernetes => false,
                Some(_) | None => {
                    selector.matches(&[(NAMESPACE_NAME.to_owned(), workload.namespace.clone())].into())
                }
            },
        };
        workload.origin == origin
            && !workload.namespace.is_empty()
            && is_in_namespace()
            && (peer.pod_selector.iter()).all(|selector| workload.is_selected_by(selector))
    }

    fn is_port(&self, port: &Port, attempt: Attempt) -> bool {
        let server = self.workloads.get(&attempt.to);
        port.protocol as u8 == attempt.protocol
            && match port.numbers() {
                Ok((first, last)) => (first..=last).contains(&attempt.port),
                Err(name) => server.and_then(|it| it.port(port.protocol, name)) == Some(attempt.port),
            }
    }
}
