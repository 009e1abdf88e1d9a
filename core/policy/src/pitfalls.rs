//! Parts of rules that have a meaning on Kubernetes, and none for other containers.

use std::collections::BTreeSet;

use crate::spec::{Direction, Peer, Port, Spec};
use crate::world::NAMESPACE_NAME;

impl Spec {
    /// Returns a line for each part of a rule that cannot work outside Kubernetes, such as a named port
    ///
    /// `has_ipv6` tells that containers have IPv6 addresses.
    pub fn pitfalls(&self, has_ipv6: bool) -> Vec<String> {
        let mut lines = Vec::new();
        for (direction, list) in [(Direction::Ingress, "ingress"), (Direction::Egress, "egress")] {
            if !self.isolates(direction) {
                let is_ignored = !self.rules(direction).is_empty();
                lines.extend(is_ignored.then(|| {
                    format!("{list}: its rules are ignored, since policyTypes lacks {direction:?}")
                }));
                continue;
            }
            for (index, rule) in self.rules(direction).iter().enumerate() {
                let is_domain = |peer: &Peer| direction == Direction::Egress && peer.domain().is_some();
                let others = rule.peers.iter().filter(|peer| !is_domain(peer));
                let of_peers = others.filter_map(|peer| of_peer(peer, has_ipv6));
                let of_ports = rule.ports.iter().filter_map(of_port);
                let distinct: BTreeSet<String> = of_peers.chain(of_ports).collect();
                lines.extend(
                    distinct
                        .iter()
                        .map(|pitfall| format!("{list}[{index}]: {pitfall}")),
                );
            }
        }
        lines
    }
}

fn of_peer(peer: &Peer, has_ipv6: bool) -> Option<String> {
    if let Some(block) = &peer.ip_block {
        let pitfall = "an ipBlock of IPv6 matches nothing, since this host has no --ipv6-prefix";
        return (block.cidr.0.is_ipv6() && !has_ipv6).then(|| pitfall.to_owned());
    }
    let mut pods = peer.pod_selector.iter();
    if pods.any(|pods| pods.confines("k8s-app", &["kube-dns", "coredns", "node-local-dns"])) {
        return Some(format!(
            "a peer for the DNS pods of Kubernetes matches nothing here; {DNS_ADVICE}"
        ));
    }
    let namespaces = peer.namespace_selector.as_ref()?;
    if namespaces.confines(NAMESPACE_NAME, &["kube-system"]) {
        return Some(format!(
            "a peer in kube-system matches no pod of Kubernetes; {DNS_ADVICE}"
        ));
    }
    let foreign = || namespaces.keys().filter(|key| *key != NAMESPACE_NAME);
    let (key, effect) = match foreign().find(|key| namespaces.needs(key)) {
        Some(key) => (key, "matches nothing"),
        None => (foreign().next()?, "excludes nothing"),
    };
    Some(format!(
        "the label {key} in a namespaceSelector {effect}, since namespaces have only {NAMESPACE_NAME} here"
    ))
}

fn of_port(port: &Port) -> Option<String> {
    let name = port.numbers().err()?;
    Some(format!(
        "the port {name} matches nothing, since containers have no named ports; write its number"
    ))
}
const DNS_ADVICE: &str = "for DNS, allow port 53 in a rule without peers";

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn names_each_part_that_works_only_on_kubernetes() {
        let expression = |operator| json!({"matchExpressions": [{"key": "team", "operator": operator}]});
        for (rule, expected) in [
            (
                namespaces(json!({"matchLabels": {"team": "a"}})),
                "team in a namespaceSelector matches nothing",
            ),
            (namespaces(expression("Exists")), "matches nothing"),
            (namespaces(expression("DoesNotExist")), "excludes nothing"),
            (
                namespaces(json!({"matchLabels": {NAMESPACE_NAME: "kube-system"}})),
                "kube-system",
            ),
            (
                json!({"to": [{"podSelector": {"matchLabels": {"k8s-app": "kube-dns"}}}]}),
                "DNS pods",
            ),
            (
                json!({"to": [{"ipBlock": {"cidr": "::/0"}}, {"ipBlock": {"cidr": "fd00::/8"}}]}),
                "IPv6",
            ),
            (
                json!({"ports": [{"port": 80}, {"port": "http"}]}),
                "the port http",
            ),
        ] {
            let lines = pitfalls(&json!({"egress": [{}, rule]}));
            assert_eq!(lines.len(), 1, "{lines:?}");
            assert!(
                lines[0].starts_with("egress[1]: ") && lines[0].contains(expected),
                "{lines:?}"
            );
        }
    }

    #[test]
    fn is_silent_about_rules_that_work() {
        let names = json!([{"key": NAMESPACE_NAME, "operator": "In", "values": ["kube-system", "shop"]}]);
        for spec in [
            json!({"egress": [namespaces(json!({})), namespaces(json!({"matchExpressions": names}))]}),
            json!({"ingress": [{"from": [{"ipBlock": {"cidr": "0.0.0.0/0"}}], "ports": [{"port": 53}]}]}),
        ] {
            assert_eq!(pitfalls(&spec), [""; 0]);
        }
    }

    #[test]
    fn names_rules_that_are_not_in_force_once() {
        let spec = json!({"policyTypes": ["Ingress"], "egress": [{"ports": [{"port": "http"}]}]});
        let expected = "egress: its rules are ignored, since policyTypes lacks Egress";
        assert_eq!(pitfalls(&spec), [expected]);
    }

    fn namespaces(selector: Value) -> Value {
        json!({"to": [{"namespaceSelector": selector}]})
    }

    fn pitfalls(spec: &Value) -> Vec<String> {
        Spec::parse(spec).unwrap().pitfalls(false)
    }
}
