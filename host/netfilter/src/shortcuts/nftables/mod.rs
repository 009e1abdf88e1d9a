//! Reads the chains and sets of nftables that packets reach, and remembers them for the events that follow.

mod events;
mod expressions;
mod objects;
mod uapi;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use netlink::netfilter::NftRuleset;

use self::objects::{Attributes, ChainHeader, SetHeader, TableName};
use super::Layout;
use super::bits::Bits;
use super::evaluate::may_act;
use super::obstacle::{Cause, Way};
use super::packet::{Packet, Traffic};
use super::rule::{Set, Step};
use super::walk::{Findings, Rules, TableSource, walk};
use crate::tables::Purpose;

/// Number of readings, if a transaction interrupts each
const ATTEMPTS: usize = 5;

/// This table has rules for each Service, which take long to read. They write only to sets with the flag `dynamic`
const KUBE_PROXY: &str = "kube-proxy";

#[derive(Debug)]
pub(super) struct NftSurvey {
    traffic: Traffic,
    dormant: BTreeSet<TableName>,
    reached: BTreeMap<TableName, ReachedTable>,
    /// Others have a chain on a device or for bridges, reached or not
    has_chains_below_ip: bool,
}

#[derive(Debug, Default)]
struct ReachedTable {
    chains: BTreeMap<String, ReachedChain>,
    sets: BTreeMap<String, ReachedSet>,
    /// The sets to which any rule of the table writes, reached or not; none until that matters
    written_sets: Option<BTreeSet<String>>,
}

#[derive(Debug)]
struct ReachedChain {
    header: ChainHeader,
    rules: Rules,
    /// One for each rule
    digests: Vec<u64>,
    packets: BTreeSet<Packet>,
}

#[derive(Debug)]
struct ReachedSet {
    set: Arc<Set>,
    /// The keys that rules look up
    keys: BTreeSet<Vec<Bits>>,
}

impl NftSurvey {
    /// Reads one generation of the rules into empty findings; returns none if that fails
    pub(super) fn read(traffic: &Traffic, findings: &mut Findings) -> Option<Self> {
        let mut partial = Findings::default();
        for _ in 0..ATTEMPTS {
            let mut found = Findings::default();
            match Self::try_read(traffic, &mut found) {
                Ok(survey) => {
                    *findings = found;
                    return Some(survey);
                }
                Err(error) => log::debug!("cannot read the rules of nftables: {error}"),
            }
            partial.obstacles.append(&mut found.obstacles);
        }
        // A limit that was seen demands more than rules that were not.
        findings.obstacles.append(&mut partial.obstacles);
        let ports = traffic.layout.ports.iter().cloned().map(Way::Device);
        for way in ports.chain([Way::Tunnel, traffic.forwarding_way()]) {
            findings.add(way, "the ruleset of nftables", &Cause::Unreadable);
        }
        None
    }

    pub(super) fn holds_for(&self, layout: &Layout) -> bool {
        let mut surveyed = self.traffic.layout.clone();
        if !self.has_chains_below_ip {
            surveyed.ports.clone_from(&layout.ports);
            surveyed.tunnels.clone_from(&layout.tunnels);
        }
        surveyed == *layout
    }

    fn try_read(traffic: &Traffic, findings: &mut Findings) -> io::Result<Self> {
        let mut survey = Self {
            traffic: traffic.clone(),
            dormant: BTreeSet::new(),
            reached: BTreeMap::new(),
            has_chains_below_ip: false,
        };
        let Some(mut kernel) = NftRuleset::open()? else {
            return Ok(survey);
        };
        let generation = kernel.generation()?;
        kernel.tables(|family, table| {
            if objects::is_dormant(Attributes(table)) {
                survey.dormant.extend(TableName::parse(family, Attributes(table)));
            }
        })?;
        for (name, chain) in base_chains(&mut kernel)? {
            survey.has_chains_below_ip |= chain.is_below_ip() && survey.purpose(&name).is_none();
            let packets = survey.entering(&name, &chain);
            if packets.is_empty() {
                continue;
            }
            let mut reader = TableReader {
                kernel: &mut kernel,
                reached: survey.reached.entry(name.clone()).or_default(),
                name,
                result: Ok(()),
            };
            walk(&mut reader, &chain.name, chain.drops_rest(), &packets, findings);
            reader.result?;
        }
        match kernel.generation()? == generation {
            true => Ok(survey),
            false => Err(io::ErrorKind::Interrupted.into()),
        }
    }

    /// Returns the packets that enter a chain of others from its hook
    fn entering(&self, table: &TableName, chain: &ChainHeader) -> Vec<Packet> {
        let counts = self.purpose(table).is_none() && !self.dormant.contains(table);
        let hook = chain.hook.as_ref().filter(|_| counts);
        hook.map(|hook| self.traffic.at(hook)).unwrap_or_default()
    }

    /// Returns the purpose of a table of weaved; these have limits and changing sets only for reports
    fn purpose(&self, table: &TableName) -> Option<Purpose> {
        Purpose::of_table(&self.traffic.layout.switch, table.family, &table.name)
    }
}

fn base_chains(kernel: &mut NftRuleset) -> io::Result<Vec<(TableName, ChainHeader)>> {
    let mut chains = Vec::new();
    kernel.chains(|family, chain| {
        let chain = Attributes(chain);
        if chain.bytes(uapi::NFTA_CHAIN_HOOK).is_some() {
            chains.push(TableName::parse(family, chain).zip(ChainHeader::parse(family, chain)));
        }
    })?;
    Ok(Option::from_iter(chains).ok_or(io::ErrorKind::InvalidData)?)
}

impl ReachedChain {
    fn is_affected_by(&self, rule: &[Step]) -> bool {
        self.packets.iter().any(|packet| may_act(rule, packet))
    }
}

struct TableReader<'a> {
    kernel: &'a mut NftRuleset,
    name: TableName,
    reached: &'a mut ReachedTable,
    /// Nothing more is read after an error
    result: io::Result<()>,
}

impl TableReader<'_> {
    fn read_chain(&mut self, name: &str) -> io::Result<()> {
        let table = &self.name;
        let header = self.kernel.chain(table.family, &table.name, name)?;
        let rules = self.kernel.rules(table.family, &table.name, name)?;
        let rules = rules.iter().map(|rule| Attributes(rule));
        let chain = ReachedChain {
            header: ChainHeader::parse(table.family, Attributes(&header))
                .ok_or(io::ErrorKind::InvalidData)?,
            rules: Arc::new(rules.clone().map(expressions::steps).collect()),
            digests: rules.map(expressions::digest).collect(),
            packets: BTreeSet::new(),
        };
        self.reached.chains.insert(name.to_owned(), chain);
        Ok(())
    }

    fn read_set(&mut self, name: &str) -> io::Result<()> {
        let table = &self.name;
        let header = self.kernel.set(table.family, &table.name, name)?;
        let header = SetHeader(Attributes(&header));
        let lists = match header.needs_elements() {
            true => self.kernel.elements(table.family, &table.name, name)?,
            // Only here does nft permit elements with limits that their set does not declare.
            false if header.is_dynamic() => self.kernel.first_elements(table.family, &table.name, name)?,
            false => Vec::new(),
        };
        let mut set = header.with_elements(&lists).ok_or(io::ErrorKind::InvalidData)?;
        // The kernel lets rules write to a plain set too, but not to ranges, verdicts or constants.
        if set.cause.is_none() && !set.has_ranges && !header.needs_elements() && self.is_written(name)? {
            set.cause = Some(Cause::ChangingSet);
        }
        self.reached.sets.insert(
            name.to_owned(),
            ReachedSet {
                set: Arc::new(set),
                keys: BTreeSet::new(),
            },
        );
        Ok(())
    }

    fn is_written(&mut self, set: &str) -> io::Result<bool> {
        let table = &self.name;
        if self.reached.written_sets.is_none() && table.name != KUBE_PROXY {
            let mut written = BTreeSet::new();
            self.kernel.all_rules(table.family, &table.name, |rule| {
                written.extend(expressions::written_sets(Attributes(rule)).map(String::from));
            })?;
            self.reached.written_sets = Some(written);
        }
        Ok(self
            .reached
            .written_sets
            .as_ref()
            .is_some_and(|written| written.contains(set)))
    }
}

impl TableSource for TableReader<'_> {
    fn title(&self) -> String {
        self.name.to_string()
    }

    fn rules(&mut self, chain: &str, packet: &Packet) -> Option<Rules> {
        if self.result.is_ok() && !self.reached.chains.contains_key(chain) {
            self.result = self.read_chain(chain);
        }
        let chain = self.reached.chains.get_mut(chain)?;
        chain.packets.insert(packet.clone());
        Some(Arc::clone(&chain.rules))
    }

    fn set(&mut self, name: &str, key: &[Bits]) -> Option<Arc<Set>> {
        if self.result.is_ok() && !self.reached.sets.contains_key(name) {
            self.result = self.read_set(name);
        }
        let reached = self.reached.sets.get_mut(name)?;
        reached
            .keys
            .insert(key.iter().copied().take(reached.set.key_length).collect());
        Some(Arc::clone(&reached.set))
    }
}
