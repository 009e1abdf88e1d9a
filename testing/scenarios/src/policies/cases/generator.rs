//! Random cases, each determined by its seed; all their policies are valid for the API server of Kubernetes.
//!
//! Few labels, ports and addresses are in use, so that selectors and rules often meet.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use api::PortProtocol::{Sctp, Tcp, Udp};
use api::{Labels, NamedPort, PortProtocol};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};

use super::{Case, Pod, Step};

/// A name of a port, with its protocol and number in one pod
type DeclaredPort = (&'static str, PortProtocol, u16);

/// Namespace, name, last byte of the address, and ports; a name means another port in each pod, or none
const PODS: [(&str, &str, u8, &[DeclaredPort]); 7] = [
    ("shop", "cart", 8, &[("web", Tcp, 80), ("feed", Udp, 81)]),
    ("shop", "list", 9, &[("web", Tcp, 81), ("feed", Sctp, 80)]),
    ("shop", "mail", 11, &[]),
    ("bank", "cart", 12, &[("web", Udp, 80), ("feed", Udp, 81)]),
    ("bank", "safe", 15, &[("web", Tcp, 80)]),
    ("tools", "cron", 16, &[("feed", Tcp, 81)]),
    ("tools", "logs", 130, &[("web", Tcp, 81), ("feed", Udp, 80)]),
];

/// Namespaces; the first one has the most pods, and gets the most policies
const NAMESPACES: [&str; 3] = ["shop", "bank", "tools"];

/// Keys of labels with their values; pods and namespaces share one key, so that a mix-up of the two shows
type Vocabulary = [(&'static str, [&'static str; 3]); 2];
const POD_LABELS: Vocabulary = [("app", ["web", "db", "job"]), ("stage", ["live", "test", ""])];
const NAMESPACE_LABELS: Vocabulary = [(NAME_LABEL, NAMESPACES), ("stage", ["live", "test", ""])];

/// Label that Kubernetes gives to each namespace
const NAME_LABEL: &str = "kubernetes.io/metadata.name";

/// Returns the cluster that all cases start from, without labels and policies; the addresses may be replaced
pub(in crate::policies) fn empty_cluster() -> Step {
    let named = |&(name, protocol, port): &DeclaredPort| NamedPort {
        name: name.to_owned(),
        protocol,
        port,
    };
    let pods = PODS.map(|(namespace, name, last_byte, ports)| Pod {
        namespace: namespace.to_owned(),
        name: name.to_owned(),
        address: Ipv4Addr::new(10, 44, 0, last_byte),
        labels: Labels::new(),
        ports: ports.iter().map(named).collect(),
    });
    Step {
        namespaces: BTreeMap::from(NAMESPACES.map(|name| (name.to_owned(), Labels::new()))),
        pods: pods.into(),
        policies: Vec::new(),
    }
}

/// Returns the cases of the first seeds: each sets policies, then changes labels, then replaces a policy
pub(in crate::policies) fn cases(cluster: &Step, count: u64) -> Vec<Case> {
    let case = |seed| {
        let mut generator = Generator {
            rng: StdRng::seed_from_u64(seed),
            step: cluster.clone(),
        };
        Case {
            description: format!("generated case {seed}"),
            steps: generator.steps(),
        }
    };
    (0..count).map(case).collect()
}

struct Generator {
    rng: StdRng,
    step: Step,
}

impl Generator {
    fn steps(&mut self) -> Vec<Step> {
        self.change_labels(1.0);
        for number in 0..self.rng.random_range(1..=5) {
            let policy = self.policy(number);
            self.step.policies.push(policy);
        }
        let first = self.step.clone();
        self.change_labels(0.5);
        let second = self.step.clone();
        self.step.policies[0] = self.policy(0);
        vec![first, second, self.step.clone()]
    }

    /// Gives this share of the pods and namespaces new labels
    fn change_labels(&mut self, share: f64) {
        for position in 0..self.step.pods.len() {
            if self.rng.random_bool(share) {
                self.step.pods[position].labels = self.labels(&POD_LABELS);
            }
        }
        for name in NAMESPACES {
            if self.rng.random_bool(share) {
                let mut labels = self.labels(&NAMESPACE_LABELS);
                labels.insert(NAME_LABEL.to_owned(), name.to_owned());
                self.step.namespaces.insert(name.to_owned(), labels);
            }
        }
    }

    fn labels(&mut self, vocabulary: &Vocabulary) -> Labels {
        let mut labels = Labels::new();
        for (key, values) in vocabulary {
            if self.rng.random_bool(0.75) {
                labels.insert((*key).to_owned(), self.one_of(values).to_owned());
            }
        }
        labels
    }

    fn policy(&mut self, number: usize) -> Value {
        let mut spec = json!({"podSelector": self.selector(&POD_LABELS)});
        self.maybe_list(&mut spec, "ingress", |generator| generator.rule("from"));
        self.maybe_list(&mut spec, "egress", |generator| generator.rule("to"));
        // The types need not agree with the rules: those of another type have no effect.
        let types: [&[&str]; 4] = [&[], &["Ingress"], &["Egress"], &["Ingress", "Egress"]];
        let types = self.one_of(&types);
        if !types.is_empty() {
            spec["policyTypes"] = json!(types);
        }
        let mut policy = crate::policies::policy(&format!("policy{number}"), spec);
        let position = self.one_of(&[0, 0, 1, 2]);
        policy["metadata"]["namespace"] = json!(NAMESPACES[position]);
        policy
    }

    fn rule(&mut self, key_of_peers: &str) -> Value {
        let mut rule = json!({});
        self.maybe_list(&mut rule, key_of_peers, Self::peer);
        self.maybe_list(&mut rule, "ports", Self::port);
        rule
    }

    fn peer(&mut self) -> Value {
        match self.rng.random_range(0..4) {
            0 => json!({"podSelector": self.selector(&POD_LABELS)}),
            1 => json!({"namespaceSelector": self.selector(&NAMESPACE_LABELS)}),
            2 => json!({
                "podSelector": self.selector(&POD_LABELS),
                "namespaceSelector": self.selector(&NAMESPACE_LABELS),
            }),
            _ => json!({"ipBlock": self.block()}),
        }
    }

    /// Returns a block around a pod; its exceptions are smaller blocks around pods in it
    fn block(&mut self) -> Value {
        let addresses: Vec<Ipv4Addr> = self.step.pods.iter().map(|pod| pod.address).collect();
        let length = self.one_of(&[0, 8, 24, 25, 28, 29, 30, 32]);
        let cidr = network(self.one_of(&addresses), length);
        let mut except = Vec::new();
        for address in addresses {
            if length < 32 && network(address, length) == cidr && self.rng.random_bool(0.25) {
                except.push(network(address, self.rng.random_range(length.max(28) + 1..=32)));
            }
        }
        match except.is_empty() {
            true => json!({"cidr": cidr}),
            false => json!({"cidr": cidr, "except": except}),
        }
    }

    fn port(&mut self) -> Value {
        let mut port = match self.rng.random_range(0..7) {
            0 => json!({}),
            1 | 2 => json!({"port": self.one_of(&[80, 81])}),
            3 | 4 => json!({"port": self.one_of(&["web", "feed"])}),
            _ => {
                let [first, last] =
                    self.one_of(&[[1, 79], [1, 80], [80, 80], [80, 81], [81, 82], [81, 65535]]);
                json!({"port": first, "endPort": last})
            }
        };
        if self.rng.random_bool(0.75) {
            port["protocol"] = json!(self.one_of(&PortProtocol::ALL));
        }
        port
    }

    fn selector(&mut self, vocabulary: &Vocabulary) -> Value {
        let mut selector = json!({});
        if self.rng.random_bool(0.3) {
            let (key, values) = self.one_of(vocabulary);
            selector["matchLabels"] = json!({key: self.one_of(&values)});
        }
        let count = self.one_of(&[0, 0, 1, 1, 1, 2]);
        if count > 0 {
            selector["matchExpressions"] = (0..count).map(|_number| self.expression(vocabulary)).collect();
        }
        selector
    }

    fn expression(&mut self, vocabulary: &Vocabulary) -> Value {
        let (key, values) = self.one_of(vocabulary);
        let operator = self.one_of(&["In", "In", "NotIn", "NotIn", "Exists", "DoesNotExist"]);
        let mut expression = json!({"key": key, "operator": operator});
        if operator.ends_with("In") {
            expression["values"] = json!([self.one_of(&values), self.one_of(&values)]);
        }
        expression
    }

    /// Leaves a list out, or sets it to at most three items: a missing list and an empty one are both special
    fn maybe_list(&mut self, object: &mut Value, key: &str, item: impl Fn(&mut Self) -> Value) {
        if self.rng.random_bool(0.85) {
            let count = self.one_of(&[0, 1, 1, 1, 1, 2, 2, 3]);
            object[key] = (0..count).map(|_number| item(self)).collect();
        }
    }

    fn one_of<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.rng.random_range(0..choices.len())]
    }
}

/// Returns the network with this prefix length around an address
fn network(address: Ipv4Addr, length: u32) -> String {
    let mask = u32::MAX.checked_shl(32 - length).unwrap_or(0);
    format!("{}/{length}", Ipv4Addr::from_bits(address.to_bits() & mask))
}
