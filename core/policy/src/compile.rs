//! From a world to the plan of one host. The sets of selectors are kept, and change only with their members.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use api::{PolicyOrigin, PortProtocol};
use ipnetwork::IpNetwork;
use model::Mac;
use serde::Serialize;

use crate::plan::{Allow, Guard, Members, Peers, Plan, PortRange, merge_ranges};
use crate::spec::{Block, Cidr, Direction, Peer, Policy, Rule};
use crate::world::{Workload, World};

/// An interface of this host
#[derive(Debug, Clone)]
pub struct Endpoint {
    /// Name of its end on the host
    pub device: String,
    /// Its MAC address
    pub mac: Mac,
    /// Its IPv4 addresses
    pub addresses: Vec<Ipv4Addr>,
    /// Its container
    pub workload: Arc<Workload>,
}

/// Makes one plan after another
#[derive(Debug, Default)]
pub struct Compiler {
    world: Arc<World>,
    sets: BTreeMap<Selection, Selected>,
    /// By namespace and name of a workload; they last as long as the policies
    isolation: BTreeMap<(String, String), Arc<Isolation>>,
}

/// The policies that isolate a workload; to find them takes a pass over all of its namespace
#[derive(Debug)]
struct Isolation {
    workload: Arc<Workload>,
    ingress: Vec<Arc<Policy>>,
    egress: Vec<Arc<Policy>>,
}

/// Workloads that a rule refers to
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Selection {
    origin: PolicyOrigin,
    /// Namespace of the policy; empty if it does not matter, so that namespaces share the set
    namespace: String,
    /// None for all
    peer: Option<Peer>,
    /// A port that they must have
    port: Option<(PortProtocol, String)>,
}

/// Addresses by the number of the named port, or all under 0
type Selected = BTreeMap<u16, Members>;

/// The sets of the last plan, and those that the next one uses
struct Sets<'a> {
    world: &'a World,
    last: BTreeMap<Selection, Selected>,
    used: BTreeMap<Selection, Selected>,
}

impl Compiler {
    /// Returns the rules for these interfaces
    pub fn compile(&mut self, world: Arc<World>, endpoints: &[Endpoint], audits: bool) -> Plan {
        let (plan, _none) = self.compile_with(world, endpoints, &BTreeSet::new());
        Plan { audits, ..plan }
    }

    /// Also returns the guards of some addresses of other hosts
    pub(crate) fn compile_with(
        &mut self,
        world: Arc<World>,
        endpoints: &[Endpoint],
        remote: &BTreeSet<Ipv4Addr>,
    ) -> (Plan, BTreeMap<Ipv4Addr, Guard>) {
        let before = std::mem::replace(&mut self.world, world);
        let mut known = std::mem::take(&mut self.isolation);
        if !Arc::ptr_eq(&before.of_cluster, &self.world.of_cluster)
            || !Arc::ptr_eq(&before.of_network, &self.world.of_network)
        {
            known.clear();
        }
        let mut last = std::mem::take(&mut self.sets);
        let changed = changed_addresses(&before, &self.world);
        for (selection, selected) in &mut last {
            for address in &changed {
                selection.update(selected, &self.world, *address);
            }
        }
        let mut sets = Sets {
            world: &self.world,
            last,
            used: BTreeMap::new(),
        };
        let mut guard = |mac, addresses, workload: &Arc<Workload>| {
            let key = (workload.namespace.clone(), workload.name.clone());
            let isolation = known.remove(&key).filter(|known| known.workload == *workload);
            let isolation = isolation.unwrap_or_else(|| Arc::new(Isolation::of(workload, &self.world)));
            let guard = Guard {
                mac,
                addresses,
                ingress: sets.rules(&isolation, Direction::Ingress),
                egress: sets.rules(&isolation, Direction::Egress),
            };
            self.isolation.insert(key, isolation);
            guard
        };
        let guards = endpoints.iter().map(|endpoint| {
            let guard = guard(endpoint.mac, endpoint.addresses.clone(), &endpoint.workload);
            (endpoint.device.clone(), Arc::new(guard))
        });
        let plan = Plan {
            guards: guards.collect(),
            audits: false,
        };
        let remote = remote.iter().filter_map(|address| {
            let workload = self.world.workloads.get(address)?;
            Some((*address, guard(Mac::ZERO, vec![*address], workload)))
        });
        let remote = remote.collect();
        self.sets = sets.used;
        (plan, remote)
    }

    /// Like [`World::covers_whole`], for a workload of the last plan
    pub(crate) fn covers_whole(&self, workload: &Workload, direction: Direction) -> bool {
        let key = (workload.namespace.clone(), workload.name.clone());
        // Two containers can have the same name.
        match self
            .isolation
            .get(&key)
            .filter(|known| *known.workload == *workload)
        {
            Some(known) => known
                .policies(direction)
                .iter()
                .any(|it| it.spec.covers_whole_container()),
            None => self.world.covers_whole(workload, direction),
        }
    }
}

impl Isolation {
    fn of(workload: &Arc<Workload>, world: &World) -> Self {
        let policies = |direction| {
            let isolating = world.isolating(workload, direction);
            isolating.map(|(_name, policy)| Arc::clone(policy)).collect()
        };
        Self {
            workload: Arc::clone(workload),
            ingress: policies(Direction::Ingress),
            egress: policies(Direction::Egress),
        }
    }

    fn policies(&self, direction: Direction) -> &[Arc<Policy>] {
        match direction {
            Direction::Ingress => &self.ingress,
            Direction::Egress => &self.egress,
        }
    }
}

fn changed_addresses(before: &World, after: &World) -> BTreeSet<Ipv4Addr> {
    let mut changed = before.workloads.differences(&after.workloads);
    if before.namespaces != after.namespaces {
        let has_changed = |namespace| before.namespaces.get(namespace) != after.namespaces.get(namespace);
        let moved = after
            .workloads
            .iter()
            .filter(|(_, it)| has_changed(&it.namespace));
        changed.extend(moved.map(|(address, _workload)| *address));
    }
    changed
}

impl Selection {
    fn new(home: (PolicyOrigin, &str), peer: Option<&Peer>, port: Option<(PortProtocol, &str)>) -> Self {
        let is_local = peer.is_some_and(|peer| peer.namespace_selector.is_none() && peer.ip_block.is_none());
        Self {
            origin: home.0,
            namespace: if is_local { home.1 } else { "" }.to_owned(),
            peer: peer.cloned(),
            port: port.map(|(protocol, name)| (protocol, name.to_owned())),
        }
    }

    /// Returns the key in [`Selected`] under which an address belongs
    fn key_of(&self, world: &World, address: Ipv4Addr, workload: &Workload) -> Option<u16> {
        let is_peer = |peer: &Peer| match &peer.ip_block {
            Some(block) => block.contains(address),
            None => world.selects(peer, (self.origin, &self.namespace), workload),
        };
        self.peer.iter().all(is_peer).then_some(())?;
        self.port
            .as_ref()
            .map_or(Some(0), |(protocol, name)| workload.port(*protocol, name))
    }

    fn select(&self, world: &World) -> Selected {
        let mut selected = Selected::new();
        // Rules for a selector exist while it has no members, so that the first one changes only the set.
        selected.extend(self.port.is_none().then(|| (0, self.empty(0))));
        for (address, workload) in world.workloads.iter() {
            if let Some(key) = self.key_of(world, *address, workload) {
                self.insert(&mut selected, key, *address);
            }
        }
        selected
    }

    fn update(&self, selected: &mut Selected, world: &World, address: Ipv4Addr) {
        let workload = world.workloads.get(&address);
        let wanted = workload.and_then(|workload| self.key_of(world, address, workload));
        selected.retain(|key, members| {
            if Some(*key) != wanted && members.addresses.contains(&address) {
                Arc::make_mut(&mut members.addresses).remove(&address);
            }
            self.port.is_none() || !members.addresses.is_empty()
        });
        if let Some(key) = wanted {
            self.insert(selected, key, address);
        }
    }

    fn insert(&self, selected: &mut Selected, key: u16, address: Ipv4Addr) {
        let members = selected.entry(key).or_insert_with(|| self.empty(key));
        if !members.addresses.contains(&address) {
            Arc::make_mut(&mut members.addresses).insert(address);
        }
    }

    fn empty(&self, key: u16) -> Members {
        let hash = blake3::hash(&serde_json::to_vec(&(self, key)).unwrap_or_default());
        Members {
            name: hash.to_hex()[..24].to_owned(),
            addresses: Arc::default(),
        }
    }
}

impl Sets<'_> {
    fn get(&mut self, selection: Selection) -> &Selected {
        let Self { world, last, used } = self;
        let made = |selection: &Selection| last.remove(selection).unwrap_or_else(|| selection.select(world));
        used.entry(selection).or_insert_with_key(made)
    }

    /// Returns the rules of a workload; none if it is not isolated, or if a rule allows everything
    fn rules(&mut self, isolation: &Isolation, direction: Direction) -> Option<Vec<Allow>> {
        let (workload, policies) = (&*isolation.workload, isolation.policies(direction));
        policies.first()?;
        let mut rules = Vec::new();
        for policy in policies.iter().take_while(|_| workload.labels.is_some()) {
            for rule in policy.spec.rules(direction) {
                if rule.peers.is_empty() && rule.ports.is_empty() {
                    return None;
                }
                self.add(
                    &mut rules,
                    rule,
                    (workload.origin, &workload.namespace),
                    (workload, direction),
                );
            }
        }
        Some(rules)
    }

    fn add(
        &mut self,
        rules: &mut Vec<Allow>,
        rule: Rule<'_>,
        home: (PolicyOrigin, &str),
        (own, direction): (&Workload, Direction),
    ) {
        let mut ports = BTreeSet::new();
        for port in rule.ports {
            let protocol = port.protocol;
            let range = |(first, last)| PortRange {
                protocol,
                first,
                last,
            };
            match (port.numbers(), direction) {
                (Ok(numbers), _) => drop(ports.insert(range(numbers))),
                (Err(name), Direction::Ingress) => {
                    ports.extend(own.port(protocol, name).map(|it| range((it, it))))
                }
                // Each server may have another number for the name.
                (Err(name), Direction::Egress) => {
                    for peer in rule
                        .peers
                        .iter()
                        .map(Some)
                        .chain(rule.peers.is_empty().then_some(None))
                    {
                        let selected = self.get(Selection::new(home, peer, Some((protocol, name))));
                        rules.extend(selected.iter().map(|(number, members)| Allow {
                            peers: Some(vec![Peers::Set(members.clone())]),
                            ports: Some(vec![range((*number, *number))]),
                        }));
                    }
                }
            }
        }
        if rule.ports.is_empty() || !ports.is_empty() {
            rules.push(Allow {
                peers: (!rule.peers.is_empty()).then(|| self.peers(rule.peers, home)),
                ports: (!ports.is_empty()).then(|| ports.into_iter().collect()),
            });
        }
    }

    fn peers(&mut self, peers: &[Peer], home: (PolicyOrigin, &str)) -> Vec<Peers> {
        let ranges = ranges(peers.iter().filter_map(|peer| peer.ip_block.as_ref()));
        let mut all = Vec::from_iter((!ranges.is_empty()).then_some(Peers::Ranges(ranges)));
        for peer in peers.iter().filter(|peer| peer.ip_block.is_none()) {
            let selected = self.get(Selection::new(home, Some(peer), None));
            all.extend(selected.values().cloned().map(Peers::Set));
        }
        all
    }
}

/// Returns the IPv4 addresses of blocks, as ranges that are ascending and apart
fn ranges<'a>(blocks: impl Iterator<Item = &'a Block>) -> Vec<(Ipv4Addr, Ipv4Addr)> {
    // Each ends before its second number.
    let bounds = |Cidr(network): &Cidr| match network {
        IpNetwork::V4(it) => Some((
            u64::from(it.network().to_bits()),
            u64::from(it.broadcast().to_bits()) + 1,
        )),
        IpNetwork::V6(_) => None,
    };
    let mut parts = Vec::new();
    for block in blocks {
        let Some((mut start, end)) = bounds(&block.cidr) else {
            continue;
        };
        let gaps: BTreeSet<_> = block.except.iter().filter_map(bounds).collect();
        for (gap_start, gap_end) in gaps.into_iter().chain([(end, end)]) {
            parts.extend((start < gap_start).then_some((start, gap_start)));
            start = start.max(gap_end);
        }
    }
    merge_ranges(&mut parts);
    let address = |bits: u64| Ipv4Addr::from_bits(bits as u32);
    parts
        .into_iter()
        .map(|(start, end)| (address(start), address(end - 1)))
        .collect()
}
