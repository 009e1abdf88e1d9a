//! The rules of containers as tables without priorities, shared between all containers that have equal ones.
//!
//! A packet is matched by its service first, and then by the other end. In the opposite order, a rule for all
//! addresses beside one for a few would need flows for all the gaps between those few.

pub(super) mod prefixes;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::net::Ipv4Addr;
use std::sync::Arc;

use openvswitch_sys::{Masked, PortNo};
use policy::{Allow, Guard, Members, Peers, TrieSet, merge_ranges};

use self::prefixes::{Span, Stride};
use super::{RuleId, Stage, Version};
use crate::switch::Guards;

/// Limits on [`Stride::Nibble`], so that it takes a small part of the budget: the flows of one table or list, and the
/// stages by service, of which a guard has two
const MAX_NIBBLE_FLOWS: usize = 256;
const MAX_NIBBLE_STAGES: usize = 64;

/// The stages of rules that the guards of a datapath need
#[derive(Debug, Default)]
pub(in crate::switch) struct Rules {
    ports: BTreeMap<PortNo, Arc<Compiled>>,
    services: BTreeMap<RuleId, Arc<Services>>,
    peers: BTreeMap<RuleId, Arc<PeerList>>,
    /// Stages beyond the budget, whose flows need a first packet
    on_demand: BTreeSet<Stage>,
    /// Number of flows that all these stages need
    flows: usize,
}

/// The stages for the rules of a guard
#[derive(Debug)]
struct Compiled {
    guard: Arc<Guard>,
    sender: RuleId,
    receiver: RuleId,
    services: Vec<(RuleId, Arc<Services>)>,
    peers: BTreeMap<RuleId, Arc<PeerList>>,
    /// Number of the flows of each stage by service
    sizes: Vec<(usize, Stage)>,
}

/// End of a packet whose rules a stage has
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum End {
    Sender,
    Receiver,
}

/// Content of a [`Stage::Rules`]
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Services {
    pub(super) end: End,
    /// For packets from the client
    pub(super) requests: ServiceTable,
    /// For packets from the server
    pub(super) replies: ServiceTable,
}

/// Allowed peers by protocol and port of the server
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct ServiceTable {
    /// For each protocol that a rule names, the spans of its ports; they cover all ports
    named: BTreeMap<u8, Vec<(Span, Allowed)>>,
    others: Allowed,
    stride: Stride,
}

/// The peers that may use a service
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Allowed {
    Nobody,
    Listed(RuleId),
    All,
}

/// Content of a [`Stage::Peers`]
#[derive(Debug, Clone)]
pub(super) struct PeerList {
    key: PeerKey,
    /// The sets of the key, as the guards have them
    sets: Vec<Members>,
    /// The present members of each; only the lists of [`Rules`] have them
    members: Vec<TrieSet<Ipv4Addr>>,
}

/// Identity of a list of peers, which stays while the members of its sets change
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct PeerKey {
    end: End,
    sets: Vec<String>,
    /// Ascending and apart
    ranges: Vec<Span>,
    stride: Stride,
}

impl Rules {
    /// Compiles the guards that differ from those of `before`; no id of that gets another content
    pub(in crate::switch) fn compile(
        guards: Option<&Guards>,
        version: Version,
        before: &Self,
        budget: usize,
    ) -> Self {
        let mut rules = Self::default();
        let mut fresh: Vec<Arc<Compiled>> = Vec::new();
        let Some(guards) = guards else { return rules };
        let ports = guards.ports_for(version).iter();
        for (port, guard) in ports.filter(|(_port, guard)| guard.is_isolated()) {
            let mut candidates = before.ports.get(port).into_iter().chain(&fresh);
            let known = candidates.find(|compiled| compiled.has_rules_of(guard)).cloned();
            let compiled = known.unwrap_or_else(|| {
                let has_room = rules.services.len() < MAX_NIBBLE_STAGES;
                let stride = if has_room { Stride::Nibble } else { Stride::Bit };
                let compiled = Arc::new(Compiler::new([before, &rules], stride).compile(guard));
                fresh.push(Arc::clone(&compiled));
                compiled
            });
            rules.services.extend(compiled.services.iter().cloned());
            let peers = compiled.peers.iter();
            rules
                .peers
                .extend(peers.map(|(id, list)| (*id, Arc::clone(list))));
            rules.ports.insert(*port, compiled);
        }
        for list in rules.peers.values_mut().map(Arc::make_mut) {
            list.members = list
                .sets
                .iter()
                .map(|set| guards.members_for(version).of(set))
                .collect();
        }
        rules.within(budget)
    }

    pub(in crate::switch) fn of_sender(&self, port: PortNo) -> Option<RuleId> {
        self.ports.get(&port).map(|compiled| compiled.sender)
    }

    pub(super) fn of_receiver(&self, port: PortNo) -> Option<RuleId> {
        self.ports.get(&port).map(|compiled| compiled.receiver)
    }

    pub(super) const fn services(&self) -> &BTreeMap<RuleId, Arc<Services>> {
        &self.services
    }

    pub(super) const fn peers(&self) -> &BTreeMap<RuleId, Arc<PeerList>> {
        &self.peers
    }

    /// Returns true if this is a stage of rules or peers that exists
    pub(super) fn has(&self, stage: Stage) -> bool {
        let is_of_sender = |id| {
            self.services
                .get(&id)
                .is_some_and(|services| services.end == End::Sender)
        };
        matches!(stage, Stage::Opening(id) if is_of_sender(id))
            || matches!(stage, Stage::Rules(id) if self.services.contains_key(&id))
            || matches!(stage, Stage::Peers(id) if self.peers.contains_key(&id))
    }

    /// Returns true if it also has its flows ahead
    pub(in crate::switch) fn is_ahead(&self, stage: Stage) -> bool {
        self.has(stage) && !self.on_demand.contains(&stage)
    }

    /// Returns true if both have the same stages, and the same of them ahead
    pub(in crate::switch) fn has_stages_of(&self, other: &Self) -> bool {
        self.services.keys().eq(other.services.keys())
            && self.peers.keys().eq(other.peers.keys())
            && self.on_demand == other.on_demand
    }

    /// Returns the number of flows that all stages need, if that exceeds the budget
    pub(in crate::switch) fn excess(&self) -> Option<usize> {
        (!self.on_demand.is_empty()).then_some(self.flows)
    }

    /// Leaves the largest stages to their first packets
    fn within(mut self, budget: usize) -> Self {
        let sizes = self.ports.values().flat_map(|compiled| &compiled.sizes);
        let of_peers = self
            .peers
            .iter()
            .map(|(id, list)| (list.size(), Stage::Peers(*id)));
        for (size, stage) in BTreeSet::from_iter(sizes.copied().chain(of_peers)) {
            self.flows = self.flows.saturating_add(size);
            if self.flows > budget {
                self.on_demand.insert(stage);
            }
        }
        self
    }
}

impl Compiled {
    fn has_rules_of(&self, guard: &Arc<Guard>) -> bool {
        Arc::ptr_eq(&self.guard, guard)
            || self.guard.ingress == guard.ingress && self.guard.egress == guard.egress
    }
}

impl Services {
    /// Returns the number of its flows that allow a service
    fn size(&self) -> usize {
        let for_requests = self.requests.samples().len();
        for_requests.saturating_add(self.replies.samples().len())
    }
}

impl ServiceTable {
    /// Returns the widest protocols and ports that are treated like this service, and their peers
    pub(super) fn lookup(&self, protocol: u8, port: u16) -> (Masked<u8>, Masked<u16>, Allowed) {
        let Some(spans) = self.named.get(&protocol) else {
            let below = self.named.range(..protocol).next_back();
            let above = self.named.range(protocol..).next();
            let gap = Span {
                first: below.map_or(0, |(named, _)| u32::from(*named).saturating_add(1)),
                last: above.map_or(u8::MAX, |(named, _)| named.saturating_sub(1)).into(),
            };
            let protocols = Masked::new(
                protocol,
                self.stride_for(self.others).prefix_around(protocol.into(), gap) as u8,
            );
            return (protocols, Masked::default(), self.others);
        };
        let at = spans.partition_point(|(span, _allowed)| span.last < port.into());
        let (span, allowed) = spans[at];
        let ports = Masked::new(
            port,
            self.stride_for(allowed).prefix_around(port.into(), span) as u16,
        );
        (Masked::exact(protocol), ports, allowed)
    }

    /// The flows of forbidden services come on demand, and a scan must take few of them
    fn stride_for(&self, allowed: Allowed) -> Stride {
        if allowed == Allowed::Nobody {
            Stride::Bit
        } else {
            self.stride
        }
    }

    /// Returns a protocol and a port for each flow that allows something
    pub(super) fn samples(&self) -> Vec<(u8, u16)> {
        let unnamed = (0..=u8::MAX).filter(|protocol| !self.named.contains_key(protocol));
        let mut samples: Vec<(u8, u16)> = unnamed
            .filter(|protocol| {
                self.others != Allowed::Nobody && self.lookup(*protocol, 0).0.value() == *protocol
            })
            .map(|protocol| (protocol, 0))
            .collect();
        for (protocol, spans) in &self.named {
            let allowing = spans
                .iter()
                .filter(|(_span, allowed)| *allowed != Allowed::Nobody);
            let ports = allowing.flat_map(|(span, _allowed)| self.stride.prefixes(*span));
            samples.extend(ports.map(|port| (*protocol, port as u16)));
        }
        samples
    }
}

impl PeerList {
    pub(super) const fn end(&self) -> End {
        self.key.end
    }

    /// Returns the widest addresses that are treated like this one, and whether they are peers
    pub(super) fn lookup(&self, address: u32) -> (Masked<u32>, bool) {
        let ranges = &self.key.ranges;
        let next = ranges.get(ranges.partition_point(|range| range.last < address));
        if let Some(range) = next.filter(|range| range.first <= address) {
            return (
                Masked::new(address, self.key.stride.prefix_around(address, *range)),
                true,
            );
        }
        // Members are not joined to prefixes, so that a new one changes no other flow.
        let is_member = |set: &TrieSet<Ipv4Addr>| set.contains(&Ipv4Addr::from_bits(address));
        (Masked::exact(address), self.members.iter().any(is_member))
    }

    /// Returns an address for each flow
    pub(super) fn samples(&self) -> impl Iterator<Item = u32> {
        let members = self.members.iter().flat_map(TrieSet::keys);
        self.key
            .range_samples()
            .chain(members.map(|member| member.to_bits()))
    }

    /// Returns the addresses that have joined or left since an earlier state of this list
    pub(super) fn changes<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = u32> {
        let sets = self.members.iter().zip(&before.members);
        let addresses = sets.flat_map(|(now, before)| now.differences(before));
        addresses.map(|address| address.to_bits())
    }

    /// Returns at least the number of its flows
    fn size(&self) -> usize {
        let members: usize = self.members.iter().map(TrieSet::len).sum();
        members.saturating_add(self.key.range_samples().count())
    }
}

impl PeerKey {
    fn range_samples(&self) -> impl Iterator<Item = u32> {
        self.ranges.iter().flat_map(|range| self.stride.prefixes(*range))
    }
}

/// For each port, the rules of which a range begins there (1) or has ended just before (-1)
type Borders = BTreeMap<u16, Vec<(usize, isize)>>;

/// Compiles one guard
struct Compiler<'a> {
    /// Rules whose ids must keep their contents
    others: [&'a Rules; 2],
    /// For small tables and lists
    stride: Stride,
    services: Vec<(RuleId, Arc<Services>)>,
    peers: BTreeMap<RuleId, Arc<PeerList>>,
}

impl<'a> Compiler<'a> {
    const fn new(others: [&'a Rules; 2], stride: Stride) -> Self {
        Self {
            others,
            stride,
            services: Vec::new(),
            peers: BTreeMap::new(),
        }
    }

    fn compile(mut self, guard: &Arc<Guard>) -> Compiled {
        let sender = self.services(guard, End::Sender);
        let receiver = self.services(guard, End::Receiver);
        let of_services = self.services.iter();
        let of_services = of_services.map(|(id, services)| (services.size(), Stage::Rules(*id)));
        Compiled {
            guard: Arc::clone(guard),
            sender,
            receiver,
            sizes: of_services.collect(),
            services: self.services,
            peers: self.peers,
        }
    }

    fn services(&mut self, guard: &Guard, end: End) -> RuleId {
        let (for_requests, for_replies) = match end {
            End::Sender => (&guard.egress, &guard.ingress),
            End::Receiver => (&guard.ingress, &guard.egress),
        };
        let services = Services {
            end,
            requests: self.table(for_requests.as_deref(), end),
            replies: self.table(for_replies.as_deref(), end),
        };
        let id = id_of(&services, |id| {
            let mut known = self.others.iter().filter_map(|rules| rules.services.get(&id));
            known.any(|other| **other != services) || self.services.iter().any(|(own, _services)| *own == id)
        });
        self.services.push((id, Arc::new(services)));
        id
    }

    fn table(&mut self, allows: Option<&[Allow]>, end: End) -> ServiceTable {
        let Some(allows) = allows else {
            return ServiceTable {
                named: BTreeMap::new(),
                others: Allowed::All,
                stride: self.stride,
            };
        };
        let mut borders = BTreeMap::<u8, Borders>::new();
        for (rule, allow) in allows.iter().enumerate() {
            for range in allow.ports.iter().flatten() {
                let of_protocol = borders.entry(range.protocol as u8).or_default();
                of_protocol.entry(range.first).or_default().push((rule, 1));
                if let Some(after) = range.last.checked_add(1) {
                    of_protocol.entry(after).or_default().push((rule, -1));
                }
            }
        }
        let named = borders
            .into_iter()
            .map(|(protocol, borders)| (protocol, self.spans(allows, borders, end)))
            .collect();
        let for_all_protocols = allows.iter().filter(|allow| allow.ports.is_none());
        let mut table = ServiceTable {
            named,
            others: self.allowed(for_all_protocols, end),
            stride: self.stride,
        };
        if table.samples().len() > MAX_NIBBLE_FLOWS {
            table.stride = Stride::Bit;
        }
        table
    }

    /// Divides the ports of a protocol at those where a rule begins or ends, if the peers change there
    fn spans(&mut self, allows: &[Allow], mut borders: Borders, end: End) -> Vec<(Span, Allowed)> {
        let for_all_ports = allows
            .iter()
            .enumerate()
            .filter(|(_rule, allow)| allow.ports.is_none());
        // The rules that have the present port, each with the number of its ranges that do
        let mut open: BTreeMap<usize, isize> = for_all_ports.map(|(rule, _allow)| (rule, 1)).collect();
        let mut spans: Vec<(Span, Allowed)> = Vec::new();
        borders.entry(0).or_default();
        for (port, changes) in borders {
            for (rule, change) in changes {
                let ranges = open.entry(rule).or_default();
                *ranges = ranges.saturating_add(change);
            }
            open.retain(|_rule, ranges| *ranges > 0);
            let allowed = self.allowed(open.keys().map(|rule| &allows[*rule]), end);
            match spans.last_mut() {
                Some((_span, before)) if *before == allowed => continue,
                Some((span, _other)) => span.last = port.saturating_sub(1).into(),
                None => {}
            }
            let rest = Span {
                first: port.into(),
                last: u16::MAX.into(),
            };
            spans.push((rest, allowed));
        }
        spans
    }

    /// Returns the peers of all these rules together
    fn allowed<'b>(&mut self, allows: impl Iterator<Item = &'b Allow>, end: End) -> Allowed {
        let mut sets = BTreeMap::new();
        let mut ranges: Vec<(u64, u64)> = Vec::new();
        for allow in allows {
            let Some(all_peers) = &allow.peers else {
                return Allowed::All;
            };
            for peers in all_peers {
                match peers {
                    Peers::Set(members) => drop(sets.insert(&members.name, members)),
                    Peers::Ranges(more) => ranges.extend(more.iter().map(|(first, last)| {
                        (
                            first.to_bits().into(),
                            u64::from(last.to_bits()).saturating_add(1),
                        )
                    })),
                }
            }
        }
        if sets.is_empty() && ranges.is_empty() {
            return Allowed::Nobody;
        }
        merge_ranges(&mut ranges);
        let span = |(first, after): (u64, u64)| Span {
            first: first as u32,
            last: after.saturating_sub(1) as u32,
        };
        let mut key = PeerKey {
            end,
            sets: sets.keys().map(|name| (*name).clone()).collect(),
            ranges: ranges.into_iter().map(span).collect(),
            stride: self.stride,
        };
        if key.range_samples().nth(MAX_NIBBLE_FLOWS).is_some() {
            key.stride = Stride::Bit;
        }
        let id = id_of(&key, |id| {
            let lists = self.others.iter().map(|rules| &rules.peers).chain([&self.peers]);
            lists
                .filter_map(|lists| lists.get(&id))
                .any(|other| other.key != key)
        });
        let sets = sets.into_values().cloned().collect();
        self.peers.insert(
            id,
            Arc::new(PeerList {
                key,
                sets,
                members: Vec::new(),
            }),
        );
        Allowed::Listed(id)
    }
}

/// Returns the id of a content; it comes from a hash, so that the next weaved finds its flows in place
fn id_of(content: &impl Hash, has_other_content: impl Fn(RuleId) -> bool) -> RuleId {
    let mut hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(content);
    while has_other_content(RuleId::truncated(hash)) {
        hash = hash.wrapping_add(1);
    }
    RuleId::truncated(hash)
}
