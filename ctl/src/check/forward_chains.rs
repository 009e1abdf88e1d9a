//! Chains of packet filters that drop forwarded packets by default.

use std::fs;

use serde_json::Value;

use crate::process::output;

/// A chain whose policy, or a rule without conditions, drops forwarded packets
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum DroppingChain {
    /// FORWARD of this program, to which weaved adds its own rules
    Iptables(&'static str),
    /// Chain of nftables, such as `inet filter forward`, in a table without a rule for the network's device
    ///
    /// weaved cannot override it: a packet has to pass the chains of all tables.
    Nftables(String),
    /// Rule in FORWARD of this program, which weaved does not override for routed packets
    LastRule(&'static str),
    /// firewalld without the policy of the packages; the network's device may be in another zone
    Firewalld { has_zone: bool },
}

/// Returns the chains of this host; none if no packet filter can be read
pub(super) fn read(device: &str) -> Option<Vec<DroppingChain>> {
    // Listing a legacy table would load it.
    let has_legacy =
        fs::read_to_string("/proc/net/ip_tables_names").is_ok_and(|names| names.contains("filter"));
    let programs = ["iptables"]
        .into_iter()
        .chain(has_legacy.then_some("iptables-legacy"));
    let iptables = programs.filter_map(|program| {
        let listing = output(program, &["-w", "2", "-S", "FORWARD"]).ok()?;
        Some(Vec::from_iter(of_iptables(program, &listing, device)))
    });
    let nftables = output("nft", &["--json", "--terse", "list", "ruleset"])
        .ok()
        .and_then(|json| of_nftables(&json, device));
    iptables.chain(nftables).reduce(|all, more| [all, more].concat())
}

fn of_iptables(program: &'static str, listing: &str, device: &str) -> Option<DroppingChain> {
    let last_rule = ["-A FORWARD -j DROP", "-A FORWARD -j REJECT"]
        .iter()
        .filter_map(|rule| listing.find(rule))
        .min();
    if last_rule.is_some_and(|at| !listing[..at].contains(&format!("-i {device} "))) {
        return Some(DroppingChain::LastRule(program));
    }
    listing
        .contains("-P FORWARD DROP")
        .then_some(DroppingChain::Iptables(program))
}

/// Reads a ruleset in the format of libnftables-json(5)
fn of_nftables(json: &str, device: &str) -> Option<Vec<DroppingChain>> {
    let ruleset: Value = serde_json::from_str(json).ok()?;
    let objects = ruleset["nftables"].as_array()?;
    let all = |kind| objects.iter().filter_map(move |object| object.get(kind));
    let device = Value::from(device).to_string();
    let chains = all("chain")
        .filter(|chain| chain["hook"] == "forward")
        .filter_map(|chain| {
            let [family, table, name] =
                ["family", "table", "name"].map(|key| chain[key].as_str().unwrap_or_default());
            let rules = || all("rule").filter(|rule| rule["family"] == family && rule["table"] == table);
            let drops = chain["policy"] == "drop"
                || rules().any(|rule| rule["chain"] == name && is_unconditional_drop(rule));
            let is_foreign =
                matches!(family, "ip" | "inet") && (family, table, name) != ("ip", "filter", "FORWARD");
            let knows_device = rules().any(|rule| rule["expr"].to_string().contains(&device));
            if table == "firewalld" {
                let has_policy = rules().any(|rule| rule["expr"].to_string().contains("to-weave"));
                return (drops && !has_policy).then_some(DroppingChain::Firewalld {
                    has_zone: knows_device,
                });
            }
            (drops && is_foreign && !knows_device)
                .then(|| DroppingChain::Nftables(format!("{family} {table} {name}")))
        });
    Some(chains.collect())
}

fn is_unconditional_drop(rule: &Value) -> bool {
    let has = |key| {
        rule["expr"]
            .as_array()
            .into_iter()
            .flatten()
            .any(|statement| statement.get(key).is_some())
    };
    (has("drop") || has("reject")) && !has("match")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn finds_chains_of_nftables_that_drop_frames_of_containers() {
        let from = |device| json!({ "match": { "op": "==", "left": { "meta": { "key": "iifname" } }, "right": device } });
        for (family, name, policy, rule, is_found) in [
            (
                "inet",
                "forward",
                "drop",
                json!([from("eth0"), { "accept": null }]),
                true,
            ),
            (
                "inet",
                "forward",
                "drop",
                json!([from("weave"), { "accept": null }]),
                false,
            ),
            (
                "inet",
                "forward",
                "accept",
                json!([{ "counter": {} }, { "reject": {} }]),
                true,
            ),
            (
                "inet",
                "forward",
                "accept",
                json!([from("eth0"), { "drop": null }]),
                false,
            ),
            ("ip", "FORWARD", "drop", json!([]), false),
            ("ip6", "forward", "drop", json!([]), false),
        ] {
            let ruleset = json!({ "nftables": [
                { "chain": { "family": family, "table": "filter", "name": name, "hook": "forward", "policy": policy } },
                { "rule": { "family": family, "table": "filter", "chain": name, "expr": rule } },
            ] });
            let found = of_nftables(&ruleset.to_string(), "weave").unwrap();
            assert_eq!(!found.is_empty(), is_found, "{ruleset}");
        }
    }
}
