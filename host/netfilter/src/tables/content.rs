//! The content of a table.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use ipnetwork::IpNetwork;
use model::{IfName, Ipv6Prefix, Mac};
use policy::TrieSet;

use super::Counter;
use super::rule::{Constant, Ip, Rule, Statement, Verdict, device_bytes, goto};

/// Sets, chains and objects, by name
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Table {
    pub(crate) sets: BTreeMap<String, Set>,
    pub(crate) chains: BTreeMap<String, Chain>,
    /// Further sets and chains, which several contents can share
    ///
    /// A name has the same content in all parts. Only to a set of the table itself do they add elements, each its own.
    pub(crate) parts: Vec<Arc<Self>>,
    pub(crate) counters: Vec<Counter>,
    /// Quotas that match after this number of bytes
    pub(crate) quotas: BTreeMap<&'static str, u64>,
    /// It drops nothing, and a copy would report each packet again
    pub(crate) only_reports: bool,
}

/// A chain, which accepts packets that no rule decides about
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Chain {
    /// None for the target of a jump
    pub(super) base: Option<Base>,
    /// Shared, so that copies and comparisons of a large table skip the chains that stay
    pub(super) rules: Arc<Vec<Rule>>,
}

/// The place at which packets enter a chain
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Base {
    pub(super) kind: ChainKind,
    pub(super) hook: Hook,
    pub(super) priority: i32,
    /// Number of first rules that both tables of a pair run, because they cost less than the mark that spares one
    pub(super) cheap_rules: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChainKind {
    Filter,
    /// It sees only the first packet of a connection, and may translate its addresses
    Nat,
    /// After a change of the source or the mark, the kernel routes an own packet anew
    Route,
}

/// A hook of IP; those of a bridge have the same numbers
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i32)]
pub(crate) enum Hook {
    Prerouting = libc::NF_INET_PRE_ROUTING,
    Input = libc::NF_INET_LOCAL_IN,
    Forward = libc::NF_INET_FORWARD,
    Output = libc::NF_INET_LOCAL_OUT,
    Postrouting = libc::NF_INET_POST_ROUTING,
}

/// A named set or map
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Set {
    pub(super) key: Key,
    /// Each key consists of two values
    pub(super) has_pairs: bool,
    pub(super) kind: SetKind,
    pub(super) elements: BTreeSet<Element>,
    /// Further elements, which may be too many to copy or compare at each change
    pub(super) members: TrieSet<Ipv4Addr>,
    pub(super) macs: TrieSet<Mac>,
    /// The members stand for the IPv6 addresses that are derived from them
    pub(super) prefix: Option<Ipv6Prefix>,
}

/// Type of the keys of a set
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Key {
    Address(Ip),
    Port,
    User,
    Device,
    Mac,
    EtherType,
    /// The name of a device, then a MAC address in eight bytes
    DeviceAndMac,
    /// Two addresses, then a protocol and a port in four bytes each
    Attempt(Ip),
    /// The address and the port of a peer, and an own port, in four bytes each; it stands for an own address
    Exchange(Ip),
    /// The last 32 bits of the target of a neighbor advertisement
    TargetSuffix,
}

/// An element of a set, with keys as the kernel has them
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Element {
    Key(Vec<u8>),
    /// The first and the last key
    Range(Vec<u8>, Vec<u8>),
    /// A key, and the chain to jump to
    Jump(Vec<u8>, String),
    /// Another element, and the MAC address that it stands for
    ToMac(Box<Self>, Mac),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SetKind {
    Values,
    Intervals,
    Verdicts,
    /// A map to MAC addresses
    Macs,
    /// The same from ranges
    IntervalMacs,
    /// Rules add the elements, and the kernel removes them after some time
    Recent {
        size: u32,
        timeout: Duration,
    },
}

impl Table {
    pub(crate) fn with_set(mut self, name: &str, set: Set) -> Self {
        self.sets.insert(name.to_owned(), set);
        self
    }

    /// Adds a map under a name that changes with its elements, and returns that name
    ///
    /// A saved ruleset would fail to load as a whole if one of its keys had another value in the kernel's map.
    pub(crate) fn add_map(&mut self, stem: &str, map: Set) -> String {
        let digest = BuildHasherDefault::<DefaultHasher>::new().hash_one(&map.elements);
        let name = format!("{stem}-{digest:016x}");
        self.sets.insert(name.clone(), map);
        name
    }

    /// Returns true if it has the same counters and quotas, so that it can become the other without a replacement
    pub(super) fn has_objects_of(&self, other: &Self) -> bool {
        (&self.counters, &self.quotas) == (&other.counters, &other.quotas)
    }

    /// Returns its sets and chains together with those of the chosen parts
    pub(super) fn joined_with(&self, is_chosen: impl Fn(&Arc<Self>) -> bool) -> Self {
        let mut joined = Self {
            sets: self.sets.clone(),
            chains: self.chains.clone(),
            ..Self::default()
        };
        for part in self.parts.iter().filter(|part| is_chosen(part)) {
            joined.take_in(part);
        }
        joined
    }

    fn take_in(&mut self, part: &Self) {
        for (name, chain) in &part.chains {
            self.chains.insert(name.clone(), chain.clone());
        }
        for (name, set) in &part.sets {
            match self.sets.get_mut(name) {
                Some(known) => known.elements.extend(set.elements.iter().cloned()),
                None => drop(self.sets.insert(name.clone(), set.clone())),
            }
        }
        for inner in &part.parts {
            self.take_in(inner);
        }
    }

    /// Returns a chain that acts like one of this table; it has the first rules itself, up to a number of them
    ///
    /// A step to another chain costs a packet as much as several rules.
    pub(crate) fn shortcut_to(&self, name: &str, most_rules: usize) -> Chain {
        let mut rules = vec![vec![goto(name)]];
        while let Some([Statement::Verdict(Verdict::Goto(next))]) = rules.last().map(Vec::as_slice)
            && let Some(next) = self.chains.get(next)
            && rules.len() - 1 + next.rules.len() <= most_rules
        {
            rules.pop();
            rules.extend(next.rules.iter().cloned());
        }
        Chain::regular(rules)
    }

    /// Adds a base chain, which has the name of its hook
    pub(crate) fn with_chain(
        mut self,
        kind: ChainKind,
        hook: Hook,
        priority: i32,
        rules: impl Into<Vec<Rule>>,
    ) -> Self {
        let chain = Chain::base(kind, hook, priority, rules.into());
        self.chains.insert(format!("{hook:?}").to_lowercase(), chain);
        self
    }

    /// Adds a filter to a table that has a copy; a packet passes the `cheap` rules in both, and the others in one
    pub(crate) fn with_paired_chain(
        mut self,
        hook: Hook,
        priority: i32,
        cheap: Vec<Rule>,
        costly: Vec<Rule>,
    ) -> Self {
        let base = Base {
            kind: ChainKind::Filter,
            hook,
            priority,
            cheap_rules: cheap.len(),
        };
        let chain = Chain {
            base: Some(base),
            rules: Arc::new([cheap, costly].concat()),
        };
        self.chains.insert(format!("{hook:?}").to_lowercase(), chain);
        self
    }
}

impl Chain {
    /// Returns a chain on a hook
    pub(crate) fn base(kind: ChainKind, hook: Hook, priority: i32, rules: Vec<Rule>) -> Self {
        Self {
            base: Some(Base {
                kind,
                hook,
                priority,
                cheap_rules: 0,
            }),
            rules: Arc::new(rules),
        }
    }

    /// Returns a chain that only jumps lead to
    pub(crate) fn regular(rules: Vec<Rule>) -> Self {
        Self {
            base: None,
            rules: Arc::new(rules),
        }
    }
}

impl Element {
    pub(super) fn of(key: &impl Constant) -> Self {
        Self::Key(key.bytes())
    }

    fn range<T: Constant>(first: &T, last: &T) -> Self {
        Self::Range(first.bytes(), last.bytes())
    }
}

impl Set {
    fn new(key: Key, kind: SetKind, elements: impl IntoIterator<Item = Element>) -> Self {
        Self {
            key,
            has_pairs: false,
            kind,
            elements: elements.into_iter().collect(),
            members: TrieSet::default(),
            macs: TrieSet::default(),
            prefix: None,
        }
    }

    /// Returns a set with the addresses of one IP version
    pub(crate) fn addresses(ip: Ip, addresses: &BTreeSet<IpAddr>) -> Self {
        let addresses = addresses.iter().filter(|address| Ip::of(**address) == ip);
        Self::new(Key::Address(ip), SetKind::Values, addresses.map(Element::of))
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
        let ranges = outer
            .iter()
            .map(|network| (network.network(), network.broadcast()));
        Self::address_ranges(ip, ranges)
    }

    /// Returns a set with the ranges of one IP version, each with its first and last address; they do not overlap
    pub(crate) fn address_ranges(ip: Ip, ranges: impl Iterator<Item = (IpAddr, IpAddr)>) -> Self {
        let ranges = ranges.filter(|(first, _last)| Ip::of(*first) == ip);
        let ranges = ranges.map(|(first, last)| Element::range(&first, &last));
        Self::new(Key::Address(ip), SetKind::Intervals, ranges)
    }

    /// Returns a set of ranges, each with its first and last port; they do not overlap
    pub(crate) fn port_ranges(ranges: &[(u16, u16)]) -> Self {
        let ranges = ranges.iter().map(|(first, last)| Element::range(first, last));
        Self::new(Key::Port, SetKind::Intervals, ranges)
    }

    /// Returns a set of MAC addresses
    pub(crate) fn macs(macs: &BTreeSet<Mac>) -> Self {
        Self::new(Key::Mac, SetKind::Values, macs.iter().map(Element::of))
    }

    /// Returns a set in which rules record up to `size` connections for some seconds
    pub(crate) fn recent_attempts(ip: Ip, size: u32, seconds: u32) -> Self {
        Self::new(
            Key::Attempt(ip),
            SetKind::Recent {
                size,
                timeout: Duration::from_secs(seconds.into()),
            },
            [],
        )
    }

    /// Returns a set of names of devices
    pub(crate) fn devices(devices: &[IfName]) -> Self {
        Self::new(Key::Device, SetKind::Values, devices.iter().map(Element::of))
    }

    /// Returns a set with the name of one device
    pub(crate) fn device(name: &str) -> Self {
        Self::new(Key::Device, SetKind::Values, [Element::Key(device_bytes(name))])
    }

    /// Returns a set in which each name of a device is paired with itself
    pub(crate) fn device_pairs(devices: &[IfName]) -> Self {
        Self::pairs(Key::Device, devices.iter())
    }

    /// Returns a set in which each address of one IP version is paired with itself
    pub(crate) fn address_pairs(ip: Ip, addresses: &BTreeSet<IpAddr>) -> Self {
        let addresses = addresses.iter().filter(|address| Ip::of(**address) == ip);
        Self::pairs(Key::Address(ip), addresses)
    }

    fn pairs<'a, T: Constant + 'a>(key: Key, values: impl Iterator<Item = &'a T>) -> Self {
        let pairs = values.map(|value| Element::Key(value.bytes().repeat(2)));
        Self {
            has_pairs: true,
            ..Self::new(key, SetKind::Values, pairs)
        }
    }

    /// Returns a set of IPv4 addresses without copying them
    pub(crate) fn shared(addresses: &TrieSet<Ipv4Addr>) -> Self {
        Self {
            members: addresses.clone(),
            ..Self::new(Key::Address(Ip::V4), SetKind::Values, [])
        }
    }

    /// Like [`Self::shared`], for the IPv6 addresses that are derived from these
    pub(crate) fn derived(prefix: Ipv6Prefix, addresses: &TrieSet<Ipv4Addr>) -> Self {
        Self {
            key: Key::Address(Ip::V6),
            prefix: Some(prefix),
            ..Self::shared(addresses)
        }
    }

    /// Like [`Self::shared`], for a lookup of [`TARGET_SUFFIX`](super::rule::TARGET_SUFFIX)
    pub(crate) fn target_suffixes(addresses: &TrieSet<Ipv4Addr>) -> Self {
        Self {
            key: Key::TargetSuffix,
            ..Self::shared(addresses)
        }
    }

    /// Like [`Self::shared`], for MAC addresses
    pub(crate) fn shared_macs(macs: TrieSet<Mac>) -> Self {
        Self {
            macs,
            ..Self::macs(&BTreeSet::new())
        }
    }

    /// Returns a map from the addresses of one IP version to the chains to jump to
    pub(crate) fn jumps(ip: Ip, chains: impl Iterator<Item = (IpAddr, String)>) -> Self {
        let chains = chains.filter(|(address, _chain)| Ip::of(*address) == ip);
        let jumps = chains.map(|(address, chain)| Element::Jump(address.bytes(), chain));
        Self::new(Key::Address(ip), SetKind::Verdicts, jumps)
    }

    /// Returns a map from the names of containers' devices to the chains to jump to
    pub(crate) fn device_jumps<'a>(chains: impl Iterator<Item = (&'a str, String)>) -> Self {
        let jumps = chains.map(|(device, chain)| Element::Jump(device_bytes(device), chain));
        Self::new(Key::Device, SetKind::Verdicts, jumps)
    }

    /// Returns a set in which rules record up to `size` addresses for some seconds
    pub(crate) fn recent(ip: Ip, size: u32, seconds: u32) -> Self {
        Self::new(
            Key::Address(ip),
            SetKind::Recent {
                size,
                timeout: Duration::from_secs(seconds.into()),
            },
            [],
        )
    }

    /// Like [`Self::recent`], for the ids of users
    pub(crate) fn recent_users(size: u32, seconds: u32) -> Self {
        Self {
            key: Key::User,
            ..Self::recent(Ip::V4, size, seconds)
        }
    }

    /// Like [`Self::recent`], for pairs of addresses
    pub(crate) fn recent_pairs(ip: Ip, size: u32, timeout: Duration) -> Self {
        Self {
            has_pairs: true,
            ..Self::new(Key::Address(ip), SetKind::Recent { size, timeout }, [])
        }
    }

    /// Returns a map in which rules record the own address of up to `size` exchanges of datagrams for some time
    pub(crate) fn exchanges(ip: Ip, size: u32, timeout: Duration) -> Self {
        Self::new(Key::Exchange(ip), SetKind::Recent { size, timeout }, [])
    }

    /// Returns a set of Ethernet types that the kernel empties after some time
    pub(crate) fn expiring_types(types: &[u16], timeout: Duration) -> Self {
        let size = u16::MAX.into();
        Self::new(
            Key::EtherType,
            SetKind::Recent { size, timeout },
            types.iter().map(Element::of),
        )
    }

    pub(crate) fn devices_with_macs<'a>(pairs: impl Iterator<Item = (&'a IfName, Mac)>) -> Self {
        let pairs =
            pairs.map(|(device, mac)| Element::Key([device.bytes(), mac.bytes(), vec![0; 2]].concat()));
        Self::new(Key::DeviceAndMac, SetKind::Values, pairs)
    }

    /// Returns a map from addresses of one IP version to MAC addresses
    pub(crate) fn macs_by_address(ip: Ip, macs: impl Iterator<Item = (IpAddr, Mac)>) -> Self {
        let elements = macs.map(|(address, mac)| Element::ToMac(Element::of(&address).into(), mac));
        Self::new(Key::Address(ip), SetKind::Macs, elements)
    }

    /// The same from ranges, each with its first and last address; they do not overlap
    pub(crate) fn macs_by_range(ip: Ip, macs: impl Iterator<Item = (IpAddr, IpAddr, Mac)>) -> Self {
        let elements =
            macs.map(|(first, last, mac)| Element::ToMac(Element::range(&first, &last).into(), mac));
        Self::new(Key::Address(ip), SetKind::IntervalMacs, elements)
    }
}
