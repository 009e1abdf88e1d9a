//! Rules of `iptables` that drop packets, with their counters.

use std::collections::BTreeMap;
use std::time::Duration;

use super::iptables::Family;
use crate::subprocess;

/// Time limit for a program; another `iptables` may hold the lock for a moment
const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the numbers of IPv4 packets that the rules of this thread's network namespace have dropped, by program and
/// rule
pub async fn dropped_by_rules() -> BTreeMap<(&'static str, String), u64> {
    let mut dropped = BTreeMap::new();
    for program in Family::V4.programs_in_use() {
        match subprocess::run(program, &["-w", "-v", "-S"], "", TIMEOUT).await {
            Ok(listing) => {
                let rules = counters(&listing).into_iter();
                dropped.extend(rules.map(|(rule, packets)| ((program, rule), packets)));
            }
            Err(error) => log::debug!("no counters of {program}: {error}"),
        }
    }
    dropped
}

/// Returns the packets that each rule of a listing of `iptables -v -S` dropped; a rule may occur several times
pub(super) fn counters(listing: &str) -> BTreeMap<String, u64> {
    let mut counters = BTreeMap::new();
    for (rule, packets) in listing.lines().filter_map(parse) {
        *counters.entry(rule).or_default() += packets;
    }
    counters
}

/// Parses a line such as `-A FORWARD -i eth0 -c 3 252 -j DROP`; none if the rule drops nothing
fn parse(line: &str) -> Option<(String, u64)> {
    let (before, after) = line.split_once(" -c ")?;
    let mut words = after.split_whitespace();
    let packets = words.next()?.parse().ok()?;
    let _bytes = words.next()?;
    let rest: Vec<&str> = words.collect();
    let drops = match before.strip_prefix("-P ") {
        Some(policy) => policy.ends_with(" DROP"),
        None => matches!(rest.as_slice(), ["-j", "DROP" | "REJECT", ..]),
    };
    let rule = [&[before.trim()], &rest[..]].concat().join(" ");
    drops.then_some((rule, packets))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_rules_that_drop() {
        let found = |line| parse(line).map(|(rule, packets)| format!("{packets}: {rule}"));
        for (line, expected) in [
            ("-P FORWARD DROP -c 5 420", Some("5: -P FORWARD DROP")),
            ("-P INPUT ACCEPT -c 5 420", None),
            ("-N weave-forward", None),
            (
                "-A FORWARD -i eth0 -c 3 252 -j REJECT --reject-with icmp-port-unreachable",
                Some("3: -A FORWARD -i eth0 -j REJECT --reject-with icmp-port-unreachable"),
            ),
            ("-A FORWARD -c 0 0 -j DROP", Some("0: -A FORWARD -j DROP")),
            ("-A FORWARD -c 9 9 -j DOCKER-USER", None),
            ("-A FORWARD -c 9", None),
        ] {
            assert_eq!(found(line).as_deref(), expected, "{line}");
        }
    }

    #[test]
    fn copy_of_a_rule_does_not_hide_its_counter() {
        assert_eq!(
            counters("-A INPUT -c 3 9 -j DROP\n-A INPUT -c 0 0 -j DROP")["-A INPUT -j DROP"],
            3
        );
    }
}
