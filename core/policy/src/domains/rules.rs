//! The domain rules of one container, and the sets of addresses that they come to.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use api::PortProtocol;

use super::{Resolved, is_domain_name, parents};
use crate::plan::{Allow, Members, Peers, PortRange};
use crate::rulebook::Rulebook;
use crate::spec::{Direction, Policy, Rule};
use crate::trie::TrieSet;
use crate::world::Workload;

const DNS_PORT: u16 = 53;

/// The names that the policies of a container list
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DomainRules {
    /// The distinct ports of its rules, each of which gets a set of addresses; none for all protocols
    services: Vec<Option<Vec<PortRange>>>,
    /// Positions in `services`, for names and for the wildcards below names
    exact: BTreeMap<String, BTreeSet<usize>>,
    below: BTreeMap<String, BTreeSet<usize>>,
    /// The name servers that other rules allow, as ranges that each end before their second number
    name_servers: Vec<(u64, u64)>,
    awaits_labels: bool,
}

impl DomainRules {
    /// Returns none if the policies that isolate a workload for egress have no domains, or allow everything
    pub(crate) fn of<'a>(workload: &Workload, policies: impl Iterator<Item = &'a Policy>) -> Option<Self> {
        let policies = Vec::from_iter(policies);
        policies.iter().find(|policy| policy.spec.has_domains())?;
        let mut rules = Self {
            awaits_labels: workload.labels.is_none(),
            ..Self::default()
        };
        if rules.awaits_labels {
            return Some(rules);
        }
        for rule in policies
            .iter()
            .flat_map(|policy| policy.spec.rules(Direction::Egress))
        {
            if rule.peers.is_empty() && rule.ports.is_empty() {
                return None;
            }
            rules.add(rule);
        }
        Some(rules)
    }

    /// Returns true while the labels of the container are unknown, and with them its rules
    pub const fn awaits_labels(&self) -> bool {
        self.awaits_labels
    }

    /// Returns true if a rule has a name, which is in lower case and without a final dot
    pub fn lists(&self, name: &str) -> bool {
        !self.services_of(name).is_empty()
    }

    /// Returns true if another rule lets the container ask this name server for any name
    pub fn forwards_to(&self, server: Ipv4Addr) -> bool {
        let mut ranges = self.name_servers.iter();
        ranges.any(|&(start, end)| (start..end).contains(&server.to_bits().into()))
    }

    pub(super) fn services_of(&self, name: &str) -> BTreeSet<usize> {
        let wildcards = parents(name).filter_map(|parent| self.below.get(parent));
        let matching = self.exact.get(name).into_iter().chain(wildcards);
        matching
            .flatten()
            .copied()
            .filter(|_service| is_domain_name(name))
            .collect()
    }

    fn add(&mut self, rule: Rule<'_>) {
        // A site has no named ports.
        let numbered = rule.ports.iter().filter_map(|port| {
            let (first, last) = port.numbers().ok()?;
            Some(PortRange {
                protocol: port.protocol,
                first,
                last,
            })
        });
        let ports = Vec::from_iter(BTreeSet::from_iter(numbered));
        let has_dns = |range: &PortRange| {
            range.protocol == PortProtocol::Udp && (range.first..=range.last).contains(&DNS_PORT)
        };
        let has_other_peers = rule.peers.is_empty() || rule.peers.iter().any(|peer| peer.domain().is_none());
        if rule.ports.is_empty() {
            // A rule for all ports of some containers is not meant for DNS, and must not open it unnoticed.
            let blocks = rule.peers.iter().filter_map(|peer| peer.ip_block.as_ref());
            self.name_servers.extend(blocks.flat_map(|block| block.ranges()));
        } else if has_other_peers && ports.iter().any(has_dns) {
            self.name_servers.push((0, u64::MAX));
        } else if ports.is_empty() {
            return;
        }
        let service = (!ports.is_empty()).then_some(ports);
        let mut domains = rule.peers.iter().filter_map(|peer| peer.domain()).peekable();
        if domains.peek().is_none() {
            return;
        }
        let position = self.services.iter().position(|known| *known == service);
        let position = position.unwrap_or_else(|| {
            self.services.push(service);
            self.services.len() - 1
        });
        for domain in domains {
            let names = if domain.is_wildcard {
                &mut self.below
            } else {
                &mut self.exact
            };
            names.entry(domain.name.to_owned()).or_default().insert(position);
        }
    }
}

/// The sets of all containers with domain rules, by the name of their end on the host
#[derive(Debug, Default)]
pub(crate) struct DomainSets(BTreeMap<String, ContainerSets>);

#[derive(Debug)]
struct ContainerSets {
    rules: Arc<DomainRules>,
    resolved: Arc<Resolved>,
    /// One for each of the services in the rules
    sets: Vec<(Members, TrieSet<Ipv4Addr>)>,
}

impl DomainSets {
    /// Adds the rules for the addresses that containers have looked up
    pub(crate) fn allow(&mut self, rulebook: &mut Rulebook, resolved: &BTreeMap<String, Arc<Resolved>>) {
        let mut before = std::mem::take(&mut self.0);
        for (device, rules) in &rulebook.domains {
            let resolved = resolved.get(device).cloned().unwrap_or_default();
            let is_current = |known: &ContainerSets| {
                Arc::ptr_eq(&known.rules, rules) && Arc::ptr_eq(&known.resolved, &resolved)
            };
            let known = before.remove(device).filter(is_current);
            let container = known.unwrap_or_else(|| ContainerSets::new(device, Arc::clone(rules), resolved));
            for (ports, (members, addresses)) in rules.services.iter().zip(&container.sets) {
                let allow = |members| Allow {
                    peers: Some(vec![Peers::Set(members)]),
                    ports: ports.clone(),
                };
                // The guard has only the name of the set, so that a new address changes no rule of the host.
                let named = Members {
                    name: members.name.clone(),
                    addresses: Arc::default(),
                };
                rulebook.members.insert(named.name.clone(), addresses.clone());
                if let Some(guard) = Arc::make_mut(&mut rulebook.plan).guards.get_mut(device) {
                    Arc::make_mut(guard)
                        .egress
                        .get_or_insert_default()
                        .push(allow(named));
                }
                if let Some(outside) = rulebook.outside.get_mut(device) {
                    outside
                        .egress
                        .get_or_insert_default()
                        .push(allow(members.clone()));
                }
            }
            self.0.insert(device.clone(), container);
        }
    }
}

impl ContainerSets {
    fn new(device: &str, rules: Arc<DomainRules>, resolved: Arc<Resolved>) -> Self {
        let mut addresses = vec![BTreeSet::new(); rules.services.len()];
        for (name, address, _answered) in resolved.entries() {
            for service in rules.services_of(name) {
                addresses[service].insert(address);
            }
        }
        let sets = rules.services.iter().zip(addresses).map(|(ports, addresses)| {
            let ranges = ports.iter().flatten();
            let ranges = Vec::from_iter(ranges.map(|range| (range.protocol, range.first, range.last)));
            let hash = blake3::hash(&serde_json::to_vec(&(device, ranges)).unwrap_or_default());
            let trie = TrieSet::default().with(&addresses);
            let members = Members {
                name: hash.to_hex()[..24].to_owned(),
                addresses: Arc::new(addresses),
            };
            (members, trie)
        });
        Self {
            sets: sets.collect(),
            rules,
            resolved,
        }
    }
}
