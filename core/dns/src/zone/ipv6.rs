//! The part of a zone that tells which names have IPv6 addresses.
//!
//! An entry has only an IPv4 address. Its host tells separately whether the holder also has the derived one.

use std::net::Ipv4Addr;
use std::sync::Arc;

use model::Ipv6Prefix;

use super::{Shards, Zone, edit, hash};
use crate::{Entry, OUTSIDE};

#[derive(Debug, Clone, Default)]
pub(super) struct DualStack {
    prefix: Option<Ipv6Prefix>,
    /// For each address, the number of hosts on which its holder has the derived one; none until there is such a host
    holders: Option<Shards<Ipv4Addr, u32>>,
    /// For each address and name, the number of its entries that belong to no container
    outside: Option<Shards<(Ipv4Addr, Arc<str>), u32>>,
}

impl DualStack {
    /// Takes note of an entry that is added (1) or removed (-1)
    pub(super) fn count(&mut self, entry: &Entry, change: i32) {
        if entry.container.as_str() == OUTSIDE {
            count(
                self.outside.get_or_insert_default(),
                entry.address,
                (entry.address, entry.name.key()),
                change,
            );
        }
    }
}

impl Zone {
    /// Returns the prefix of the IPv6 addresses
    pub const fn ipv6_prefix(&self) -> Option<Ipv6Prefix> {
        self.dual_stack.prefix
    }

    /// Returns true if the holder of an address also has the one that is derived from it
    pub fn has_ipv6(&self, address: Ipv4Addr) -> bool {
        let holders = self.dual_stack.holders.as_ref();
        holders.is_some_and(|holders| holders.get(hash(&address.octets()), &address).is_some())
    }

    /// Returns those addresses of a name, as [`Self::find`] has them, whose derived address it has too
    pub(crate) fn with_ipv6(&self, name: &str, addresses: &[(Ipv4Addr, u32)]) -> Vec<(Ipv4Addr, u32)> {
        let outside = self
            .dual_stack
            .outside
            .as_ref()
            .map(|outside| (outside, Arc::<str>::from(name)));
        let is_of_container = |&(address, entries): &(Ipv4Addr, u32)| {
            outside.as_ref().is_none_or(|(outside, name)| {
                outside.get(hash(&address.octets()), &(address, Arc::clone(name))) != Some(&entries)
            })
        };
        addresses
            .iter()
            .copied()
            .filter(|(address, _entries)| self.has_ipv6(*address))
            .filter(is_of_container)
            .collect()
    }

    pub(crate) fn change_ipv6(
        &mut self,
        prefix: Ipv6Prefix,
        changes: impl IntoIterator<Item = (Ipv4Addr, i32)>,
    ) {
        self.version = self.version.wrapping_add(1);
        self.dual_stack.prefix = Some(prefix);
        for (address, change) in changes {
            count(
                self.dual_stack.holders.get_or_insert_default(),
                address,
                address,
                change,
            );
        }
    }
}

fn count<K: Ord + Clone>(counts: &mut Shards<K, u32>, address: Ipv4Addr, key: K, change: i32) {
    let shard = counts.shard(hash(&address.octets()));
    shard.entry(key.clone()).or_default();
    edit(shard, &key, |count| {
        *count = count.saturating_add_signed(change);
        *count == 0
    });
}
