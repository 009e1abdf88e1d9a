//! The meaning of `NetworkPolicy` of `networking.k8s.io/v1` in its plainest form; it shares no code with the product.

use std::net::Ipv4Addr;

use anyhow::Result;
use api::{Labels, PortProtocol};
use ipnetwork::Ipv4Network;
use serde::Deserialize;

use super::{Pod, Service, Step};

/// The judge of one state of a cluster
pub(in crate::policies) struct Reference<'a> {
    step: &'a Step,
    policies: Vec<Policy>,
}

/// The ends that allow a connection
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::policies) struct Allowed {
    pub(in crate::policies) by_client: bool,
    pub(in crate::policies) by_server: bool,
}

impl Allowed {
    pub(in crate::policies) const fn passes(self) -> bool {
        self.by_client && self.by_server
    }
}

impl<'a> Reference<'a> {
    pub(in crate::policies) fn of(step: &'a Step) -> Result<Self> {
        let policies = step.policies.iter().map(Policy::deserialize);
        let policies = policies.collect::<Result<_, _>>()?;
        Ok(Self { step, policies })
    }

    /// Judges a new connection; an address need not be that of a pod
    pub(in crate::policies) fn judge(&self, client: Ipv4Addr, server: Ipv4Addr, service: Service) -> Allowed {
        let has_port = |port: &Port| port.has(service, self.pod_at(server));
        Allowed {
            by_client: self.allows(Direction::Egress, client, server, has_port),
            by_server: self.allows(Direction::Ingress, server, client, has_port),
        }
    }

    /// An end allows everything unless a policy isolates it, and then what any rule of such a policy allows
    fn allows(
        &self,
        direction: Direction,
        own: Ipv4Addr,
        other: Ipv4Addr,
        has_port: impl Fn(&Port) -> bool,
    ) -> bool {
        let Some(pod) = self.pod_at(own) else {
            return true;
        };
        let is_peer = |peer: &Peer| self.is_peer(peer, &pod.namespace, other);
        // An empty list of a rule stands for everything.
        let rule_allows = |rule: &Rule| {
            (rule.peers.is_empty() || rule.peers.iter().any(is_peer))
                && (rule.ports.is_empty() || rule.ports.iter().any(&has_port))
        };
        let isolating = || {
            self.policies
                .iter()
                .filter(|policy| policy.isolates(pod, direction))
        };
        isolating().count() == 0
            || isolating()
                .flat_map(|policy| policy.rules(direction))
                .any(rule_allows)
    }

    fn is_peer(&self, peer: &Peer, policy_namespace: &str, address: Ipv4Addr) -> bool {
        if let Some(block) = &peer.ip_block {
            return block.cidr.contains(address) && !block.except.iter().any(|hole| hole.contains(address));
        }
        let Some(pod) = self.pod_at(address) else {
            return false;
        };
        let is_in_namespace = match &peer.namespace_selector {
            Some(selector) => selector.selects(&self.step.namespaces[&pod.namespace]),
            None => pod.namespace == policy_namespace,
        };
        is_in_namespace && peer.pod_selector.selects(&pod.labels)
    }

    fn pod_at(&self, address: Ipv4Addr) -> Option<&Pod> {
        self.step.pods.iter().find(|pod| pod.address == address)
    }
}

#[derive(Deserialize)]
struct Policy {
    metadata: Metadata,
    spec: Spec,
}

#[derive(Deserialize)]
struct Metadata {
    namespace: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Spec {
    pod_selector: Selector,
    policy_types: Vec<Direction>,
    ingress: Vec<Rule>,
    egress: Vec<Rule>,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
enum Direction {
    Ingress,
    Egress,
}

impl Policy {
    fn isolates(&self, pod: &Pod, direction: Direction) -> bool {
        let has_direction = match self.spec.policy_types.is_empty() {
            true => direction == Direction::Ingress || !self.spec.egress.is_empty(),
            false => self.spec.policy_types.contains(&direction),
        };
        has_direction
            && pod.namespace == self.metadata.namespace
            && self.spec.pod_selector.selects(&pod.labels)
    }

    fn rules(&self, direction: Direction) -> &[Rule] {
        match direction {
            Direction::Ingress => &self.spec.ingress,
            Direction::Egress => &self.spec.egress,
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Rule {
    #[serde(alias = "from", alias = "to")]
    peers: Vec<Peer>,
    ports: Vec<Port>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Peer {
    pod_selector: Selector,
    namespace_selector: Option<Selector>,
    ip_block: Option<Block>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Block {
    cidr: Ipv4Network,
    #[serde(default)]
    except: Vec<Ipv4Network>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Port {
    protocol: Option<PortProtocol>,
    #[serde(rename = "port")]
    first: Option<NumberOrName>,
    #[serde(rename = "endPort")]
    last: Option<u16>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum NumberOrName {
    Number(u16),
    Name(String),
}

impl Port {
    /// A name is one of the server's own ports, in either direction
    fn has(&self, (protocol, number): Service, server: Option<&Pod>) -> bool {
        let has_number = match &self.first {
            None => true,
            Some(NumberOrName::Number(first)) => (*first..=self.last.unwrap_or(*first)).contains(&number),
            Some(NumberOrName::Name(name)) => {
                let mut ports = server.iter().flat_map(|pod| &pod.ports);
                ports.any(|port| port.name == *name && port.protocol == protocol && port.port == number)
            }
        };
        has_number && protocol == self.protocol.unwrap_or(PortProtocol::Tcp)
    }
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Selector {
    match_labels: Labels,
    match_expressions: Vec<Expression>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Expression {
    key: String,
    operator: Operator,
    #[serde(default)]
    values: Vec<String>,
}

#[derive(Deserialize)]
enum Operator {
    In,
    NotIn,
    Exists,
    DoesNotExist,
}

impl Selector {
    fn selects(&self, labels: &Labels) -> bool {
        let holds = |expression: &Expression| {
            let value = labels.get(&expression.key);
            let is_listed = value.is_some_and(|value| expression.values.contains(value));
            match expression.operator {
                Operator::In => is_listed,
                Operator::NotIn => !is_listed,
                Operator::Exists => value.is_some(),
                Operator::DoesNotExist => value.is_none(),
            }
        };
        let has_label = |(key, value)| labels.get(key) == Some(value);
        self.match_labels.iter().all(has_label) && self.match_expressions.iter().all(holds)
    }
}
