//! The names and families of weaved's tables.

use std::io;

use model::IfName;
use netlink::netfilter::{NftBatch, NftTable};

use super::content::{SetKind, Table};
use super::encode::Encoder;
use super::rule::Ip;

/// Purpose of a table; each is separate, since a kernel may lack its modules
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Purpose {
    Policy,
    Ports,
    Filter,
    Masquerade,
    NoNat,
    NoTrack,
    Ipv6,
    Trace,
}

impl Purpose {
    pub(super) const ALL: [Self; 8] = [
        Self::Policy,
        Self::Ports,
        Self::Filter,
        Self::Masquerade,
        Self::NoNat,
        Self::NoTrack,
        Self::Ipv6,
        Self::Trace,
    ];

    /// Tables without which containers are open
    pub(super) const URGENT: [Self; 2] = [Self::Policy, Self::Ports];

    /// Returns the name of the table
    pub(crate) fn table(self, device: &IfName) -> String {
        let suffix = match self {
            Self::Filter | Self::Masquerade => "",
            Self::Policy => "-policy",
            Self::Ports => "-ports",
            Self::NoNat => "-nonat",
            Self::NoTrack => "-notrack",
            Self::Ipv6 => "-ipv6",
            Self::Trace => "-trace",
        };
        format!("{device}{suffix}")
    }

    /// Returns the keys in a set of the kernel's table
    pub(crate) fn keys(self, device: &IfName, set: &str) -> io::Result<Vec<Vec<u8>>> {
        self.place(device).open()?.keys(set)
    }

    pub(super) fn place(self, device: &IfName) -> Place {
        Place {
            family: match self {
                Self::Masquerade | Self::Policy => Family::Ipv4,
                Self::Ports => Family::Bridge,
                // Each chain costs time for all packets of its family.
                Self::Ipv6 => Family::Ipv6,
                Self::Filter | Self::NoNat | Self::NoTrack | Self::Trace => Family::Inet,
            },
            name: self.table(device),
            is_locked: Self::URGENT.contains(&self),
        }
    }
}

/// The packets that a table sees
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i32)]
pub(super) enum Family {
    Ipv4 = libc::NFPROTO_IPV4,
    Ipv6 = libc::NFPROTO_IPV6,
    /// Both versions of IP
    Inet = libc::NFPROTO_INET,
    Bridge = libc::NFPROTO_BRIDGE,
}

impl Family {
    pub(super) fn of(ip: Ip) -> Self {
        ip.either(Self::Ipv4, Self::Ipv6)
    }
}

/// Family and name of a table
#[derive(Debug)]
pub(super) struct Place {
    pub(super) family: Family,
    pub(super) name: String,
    /// It should have a copy that other programs cannot change or flush
    pub(super) is_locked: bool,
}

impl Place {
    pub(super) fn unlocked(family: Family, name: &str) -> Self {
        Self {
            family,
            name: name.to_owned(),
            is_locked: false,
        }
    }

    /// Returns the place of the copy of a locked table
    ///
    /// Its name ends with a space, which `nft` loses when it reads its own listing. So a saved ruleset does not refer
    /// to the locked table, which would fail the whole file, but to a new one that ends with that `nft`.
    pub(super) fn copy(&self) -> Self {
        Self {
            family: self.family,
            name: format!("{}-copy ", self.name),
            is_locked: true,
        }
    }

    pub(super) fn open(&self) -> io::Result<NftTable<'_>> {
        NftTable::open(self.family as u8, &self.name)
    }

    pub(super) const fn batch(&self) -> NftBatch {
        NftBatch::new(self.family as u8)
    }

    pub(super) const fn encoder<'a>(&'a self, batch: &'a mut NftBatch) -> Encoder<'a> {
        Encoder { batch, place: self }
    }

    /// Returns a number that changes when the table is flushed, replaced or loaded again; none if it does not exist
    ///
    /// Its cost does not grow with the table.
    pub(super) fn outline(&self, table: Option<&Table>) -> io::Result<Option<u64>> {
        self.open()?.outline(&base_chains(table))
    }

    /// Returns the fingerprint of the kernel's table, which should have this content; none if it does not exist
    pub(super) fn fingerprint(&self, table: Option<&Table>) -> io::Result<Option<u64>> {
        let sets = table.iter().flat_map(|table| &table.sets);
        let sets = sets.filter(|(_name, set)| !matches!(set.kind, SetKind::Recent { .. }));
        let sets: Vec<&str> = sets.map(|(name, _set)| name.as_str()).collect();
        self.open()?.fingerprint(&base_chains(table), &sets)
    }
}

fn base_chains(table: Option<&Table>) -> Vec<&str> {
    let chains = table.into_iter().flat_map(|table| &table.chains);
    let chains = chains.filter_map(|(name, chain)| chain.base.map(|_base| name.as_str()));
    chains.collect()
}
