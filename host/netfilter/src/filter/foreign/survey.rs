//! Kinds of rules that other programs have on this host.
//!
//! The text of rules decides only which exemptions and probes are worth their cost, never the status.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use model::IfName;
use nix::sys::signal::Signal;

use crate::filter::iptables::Family;
use crate::nft;
use crate::subprocess::{self, SubprocessError};

/// Result of reading all rules
#[derive(Debug, Default)]
pub(super) struct Survey {
    /// A rule of others drops packets
    pub(super) drops: bool,
    /// Others have chains that translate addresses
    pub(super) translates: bool,
    /// The kernel tracks connections for some rule
    pub(super) tracks: bool,
    /// A rule may accept or translate VXLAN packets only if they are tracked
    pub(super) needs_tracking: bool,
    /// Size of all listings
    pub(super) bytes: usize,
    /// The signal that ended `nft`, if any
    pub(super) crash: Option<Signal>,
    rules: DefaultHasher,
}

impl Survey {
    /// Reads the rules of nftables, and of both kinds of iptables
    pub(super) async fn read(device: &IfName, vxlan: u16) -> Result<Self, SubprocessError> {
        let mut survey = Self::default();
        let ruleset = match nft::run(&["-s", "-t", "list", "ruleset"]).await {
            Err(error) if error.is_missing() => {
                survey.assume_the_worst();
                String::new()
            }
            // The rules of iptables can still be read.
            Err(SubprocessError::Killed(signal)) => {
                survey.assume_the_worst();
                survey.crash = Some(signal);
                String::new()
            }
            ruleset => ruleset?,
        };
        survey.add_nftables(&ruleset, device, vxlan);
        for (family, start) in [(Family::V4, "table ip "), (Family::V6, "table ip6 ")] {
            // Not every nft can print the extensions of iptables.
            let has_usual = ["filter", "nat", "mangle", "raw"]
                .iter()
                .any(|table| ruleset.contains(&format!("{start}{table} ")));
            let in_use = [
                has_usual || survey.crash.is_some(),
                !family.legacy_tables().is_empty(),
            ];
            for (program, _) in family
                .programs()
                .into_iter()
                .zip(in_use)
                .filter(|(_, is_used)| *is_used)
            {
                match subprocess::run(&format!("{program}-save"), &[], "", nft::TIMEOUT).await {
                    Ok(saved) => survey.add_iptables(&saved, vxlan),
                    Err(_unknown) => survey.assume_the_worst(),
                }
            }
        }
        Ok(survey)
    }

    /// Accounts for rules that cannot be read
    pub(super) fn assume_the_worst(&mut self) {
        (self.drops, self.needs_tracking) = (true, true);
    }

    /// Returns a number that changes with the rules of others
    pub(super) fn version(&self) -> u64 {
        self.rules.finish()
    }

    fn add_nftables(&mut self, ruleset: &str, device: &IfName, vxlan: u16) {
        let (mut table, mut chain, prefix) = ("", "", format!("{device}-"));
        for line in ruleset.lines() {
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                ["table", _family, name, ..] => table = name,
                ["chain", name, ..] => chain = name,
                ref words if table == device.as_str() || table.starts_with(&prefix) => {
                    self.tracks |= words.contains(&"ct") || words.contains(&"masquerade");
                }
                _ => self.add_line(chain, line, vxlan),
            }
        }
    }

    fn add_iptables(&mut self, saved: &str, vxlan: u16) {
        for line in saved.lines().filter(|line| !line.starts_with('#')) {
            // Policies end with their counters.
            let line = line
                .split_once(" [")
                .filter(|_| line.starts_with(':'))
                .map_or(line, |(policy, _)| policy);
            self.add_line(line.split(' ').nth(1).unwrap_or_default(), line, vxlan);
        }
    }

    fn add_line(&mut self, chain: &str, line: &str, vxlan: u16) {
        line.hash(&mut self.rules);
        self.bytes += line.len();
        let line = line.to_ascii_lowercase();
        let words: Vec<&str> = line.split([' ', '\t', ',', ';', ':']).collect();
        let has = |wanted: &[&str]| words.iter().any(|word| wanted.contains(word));
        let (drops, has_state) = (
            has(&["drop", "reject"]),
            has(&["ct", "conntrack", "state", "connmark"]),
        );
        self.drops |= drops;
        self.translates |= line == "*nat" || line.contains("type nat ");
        self.tracks |= has_state || self.translates;
        // These rules of ufw and kube-proxy select new connections, but packets pass without them.
        let is_optional = (chain.starts_with("ufw")
            && (chain.contains("-track-") || chain.contains("-logging-")))
            || line.contains(" kube-");
        let is_other_protocol = has(&["tcp", "icmp", "icmpv6", "ipv6-icmp"]) && !has(&["udp"]);
        let by_state = has_state && if has(&["untracked"]) { drops } else { has(&["new"]) };
        let by_address =
            has(&["snat"]) || (has(&["masquerade", "dnat", "redirect"]) && has(&[&vxlan.to_string()]));
        self.needs_tracking |= (by_state || by_address) && !is_optional && !is_other_protocol;
    }
}

/// Returns true if Open vSwitch is loaded and connections are tracked: on older kernels the module alone turns that on
pub(super) fn open_vswitch_tracks() -> bool {
    std::path::Path::new("/sys/module/openvswitch").exists() && netlink::netfilter::tracked_connections() > 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_rules_that_need_vxlan_tracked() {
        for (chain, rule, is_needed) in [
            (
                "INPUT",
                "-p udp -m state --state NEW -m udp --dport 6784 -j ACCEPT",
                true,
            ),
            ("INPUT", "-p tcp -m state --state NEW -j ACCEPT", false),
            (
                "INPUT",
                "-m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT",
                false,
            ),
            (
                "INPUT",
                "-m conntrack --ctstate NEW -j KUBE-EXTERNAL-SERVICES",
                false,
            ),
            ("ufw-track-output", "ip protocol udp ct state new accept", false),
            ("in", "udp dport 6784 ct state { new, untracked } accept", false),
            ("in", "ct state invalid,untracked drop", true),
            ("out", "ct state new,established accept", true),
            ("POSTROUTING", "-o eth0 -j SNAT --to-source 192.0.2.1", true),
            ("POSTROUTING", "-s 172.17.0.0/16 -j MASQUERADE", false),
        ] {
            let mut survey = Survey::default();
            survey.add_line(chain, rule, 6784);
            assert_eq!(survey.needs_tracking, is_needed, "{rule}");
        }
    }

    #[test]
    fn own_rules_count_only_as_users_of_conntrack() {
        let mut survey = Survey::default();
        let ruleset = "table inet weave {\ndrop\n}\ntable inet weave-nonat {\ntype nat hook prerouting\n}";
        survey.add_nftables(ruleset, &"weave".parse().unwrap(), 6784);
        assert!(!survey.drops && !survey.translates && !survey.tracks);
        let ruleset = "table ip weave-policy {\nct state new drop\n}";
        survey.add_nftables(ruleset, &"weave".parse().unwrap(), 6784);
        assert!(!survey.drops && !survey.needs_tracking && survey.tracks);
    }
}
