//! The content of a table.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use ipnetwork::IpNetwork;
use model::IfName;
use nftables::expr::{Range, Verdict};
use nftables::schema::{SetType, SetTypeValue};
use nftables::stmt::JumpTarget;
use nftables::types::{NfChainType, NfHook};

use super::Counter;
use super::rule::{self, Expression, Ip, Rule};

/// Sets, chains and objects, by name
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Table {
    pub(crate) sets: BTreeMap<String, Set>,
    pub(crate) chains: BTreeMap<String, Chain>,
    pub(crate) counters: Vec<Counter>,
    /// Quotas that match after this number of bytes
    pub(crate) quotas: BTreeMap<&'static str, u32>,
    /// It drops nothing, and a copy would report each packet again
    pub(crate) only_reports: bool,
}

/// A chain, which accepts packets that no rule decides about
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Chain {
    /// Type, hook and priority; none for the target of a jump
    pub(super) base: Option<(NfChainType, NfHook, i32)>,
    pub(super) rules: Vec<Rule>,
}

/// A named set or map
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Set {
    pub(super) key: SetTypeValue<'static>,
    pub(super) kind: SetKind,
    pub(super) elements: Vec<Expression>,
    /// Further elements, which may be too many to copy or compare at each change
    pub(super) members: Option<Arc<BTreeSet<Ipv4Addr>>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SetKind {
    Values,
    Intervals,
    Verdicts,
    /// Rules add the elements, and the kernel removes them after some seconds
    Recent {
        size: u32,
        seconds: u32,
    },
}

impl Table {
    pub(crate) fn with_set(mut self, name: &str, set: Set) -> Self {
        self.sets.insert(name.to_owned(), set);
        self
    }

    /// Returns true if it has the same counters and quotas, so that it can become the other without a replacement
    pub(super) fn has_objects_of(&self, other: &Self) -> bool {
        (&self.counters, &self.quotas) == (&other.counters, &other.quotas)
    }

    /// Returns it with the sets and chains that only the next content has, if that has a new chain
    ///
    /// A packet keeps the generation of rules that it has met first, but finds the newest elements of maps. So a map
    /// could lead it to a chain of the same transaction, which is empty for it.
    pub(super) fn prepared_for(&self, next: &Self) -> Option<Self> {
        let is_new =
            |(name, chain): &(&String, &Chain)| chain.base.is_none() && !self.chains.contains_key(*name);
        let mut chains = next.chains.iter().filter(is_new).peekable();
        chains.peek()?;
        let mut prepared = self.clone();
        prepared
            .chains
            .extend(chains.map(|(name, chain)| (name.clone(), chain.clone())));
        for (name, set) in &next.sets {
            prepared.sets.entry(name.clone()).or_insert_with(|| set.clone());
        }
        Some(prepared)
    }

    /// Adds a base chain, which has the name of its hook
    pub(crate) fn with_chain(
        mut self,
        kind: NfChainType,
        hook: NfHook,
        priority: i32,
        rules: impl Into<Vec<Rule>>,
    ) -> Self {
        let chain = Chain::base(kind, hook, priority, rules.into());
        self.chains.insert(format!("{hook:?}").to_lowercase(), chain);
        self
    }
}

impl Chain {
    /// Returns a chain on a hook
    pub(crate) const fn base(kind: NfChainType, hook: NfHook, priority: i32, rules: Vec<Rule>) -> Self {
        Self {
            base: Some((kind, hook, priority)),
            rules,
        }
    }

    /// Returns a chain that only jumps lead to
    pub(crate) const fn regular(rules: Vec<Rule>) -> Self {
        Self { base: None, rules }
    }
}

impl Set {
    fn new(key: SetType, kind: SetKind, elements: impl Iterator<Item = Expression>) -> Self {
        Self {
            key: SetTypeValue::Single(key),
            kind,
            elements: elements.collect(),
            members: None,
        }
    }

    /// Returns a set with the addresses of one IP version
    pub(crate) fn addresses(ip: Ip, addresses: &BTreeSet<IpAddr>) -> Self {
        let addresses = addresses.iter().filter(|address| Ip::of(**address) == ip);
        Self::new(ip.set_type(), SetKind::Values, addresses.map(rule::text))
    }

    /// Returns a set with the networks of one IP version, without those inside another one: it refuses overlaps
    pub(crate) fn networks(ip: Ip, networks: &BTreeSet<IpNetwork>) -> Self {
        let networks = networks.iter().filter(|network| Ip::of(network.ip()) == ip);
        // In this order, a network precedes those inside it.
        let sorted: BTreeMap<_, _> = networks
            .map(|network| ((network.network(), network.prefix()), *network))
            .collect();
        let mut outer: Vec<IpNetwork> = sorted.into_values().collect();
        outer.dedup_by(|next, kept| kept.contains(next.network()));
        let prefixes = outer
            .iter()
            .map(|network| rule::prefix(network.network(), network.prefix()));
        Self::new(ip.set_type(), SetKind::Intervals, prefixes)
    }

    /// Returns a set of ranges, each with its first and last value; they are ascending and apart
    pub(crate) fn ranges<T: Copy>(key: SetType, ranges: &[(T, T)], value: fn(T) -> Expression) -> Self {
        let ends = ranges.iter().map(|(first, last)| [*first, *last].map(value));
        let ranges = ends.map(|range| Expression::Range(Range { range }.into()));
        Self::new(key, SetKind::Intervals, ranges)
    }

    /// Returns a set of names of devices
    pub(crate) fn devices(devices: &[IfName]) -> Self {
        Self::new(SetType::Ifname, SetKind::Values, names(devices))
    }

    /// Returns a set in which each name of a device is paired with itself
    pub(crate) fn device_pairs(devices: &[IfName]) -> Self {
        Self::pairs(SetType::Ifname, names(devices))
    }

    /// Returns a set in which each IPv4 address is paired with itself
    pub(crate) fn address_pairs(addresses: &BTreeSet<IpAddr>) -> Self {
        Self::pairs(SetType::Ipv4Addr, addresses.iter().map(rule::text))
    }

    fn pairs(key: SetType, values: impl Iterator<Item = Expression>) -> Self {
        let pairs = values.map(|value| rule::concat([value.clone(), value]));
        Self {
            key: SetTypeValue::Concatenated(vec![key; 2].into()),
            ..Self::new(key, SetKind::Values, pairs)
        }
    }

    /// Returns a set of IPv4 addresses without copying them
    pub(crate) fn shared(addresses: &Arc<BTreeSet<Ipv4Addr>>) -> Self {
        Self {
            members: Some(Arc::clone(addresses)),
            ..Self::new(SetType::Ipv4Addr, SetKind::Values, [].into_iter())
        }
    }

    /// Returns a map from the addresses of one IP version to the chains to jump to
    pub(crate) fn jumps(ip: Ip, chains: impl Iterator<Item = (IpAddr, String)>) -> Self {
        let chains = chains.filter(|(address, _chain)| Ip::of(*address) == ip);
        Self::new(ip.set_type(), SetKind::Verdicts, chains.map(jump))
    }

    /// Returns a map from the names of containers' devices to the chains to jump to
    pub(crate) fn device_jumps<'a>(chains: impl Iterator<Item = (&'a str, String)>) -> Self {
        Self::new(SetType::Ifname, SetKind::Verdicts, chains.map(jump))
    }

    /// Returns a set in which rules record up to `size` addresses for some seconds
    pub(crate) fn recent(ip: Ip, size: u32, seconds: u32) -> Self {
        Self::new(ip.set_type(), SetKind::Recent { size, seconds }, [].into_iter())
    }
}

fn jump((key, chain): (impl std::fmt::Display, String)) -> Expression {
    let jump = Verdict::Jump(JumpTarget { target: chain.into() });
    Expression::List(vec![rule::text(key), Expression::Verdict(jump)])
}

/// Returns the names that JSON can express; another would fail the whole table
fn names(devices: &[IfName]) -> impl Iterator<Item = Expression> {
    let devices = devices.iter().filter(|device| rule::has_name(device));
    devices.map(rule::device)
}
