//! The names and families of weaved's tables.

use std::io;

use model::IfName;
use netlink::netfilter::{NftBatch, NftTable};

use super::content::{SetKind, Table};
use super::encode::Encoder;
use super::rule::{ACCEPT, Ip, Rule, Statement, has_mark};

/// Purpose of a table; each is separate, since a kernel may lack its modules
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Purpose {
    Policy,
    Ipv6Policy,
    Ports,
    Filter,
    Masquerade,
    Ipv6Masquerade,
    Ipv6Transit,
    NoNat,
    NoTrack,
    Ipv6,
    Trace,
    Requests,
    Groups,
    Routes,
}

impl Purpose {
    pub(super) const ALL: [Self; 14] = [
        Self::Policy,
        Self::Ipv6Policy,
        Self::Ports,
        // Restored after the masquerading, it would let selected containers leave with the source of this host.
        Self::Routes,
        Self::Filter,
        Self::Masquerade,
        Self::Ipv6Masquerade,
        Self::Ipv6Transit,
        Self::NoNat,
        Self::NoTrack,
        Self::Ipv6,
        Self::Trace,
        Self::Requests,
        Self::Groups,
    ];

    /// Tables without which containers are open
    pub(super) const URGENT: [Self; 3] = [Self::Policy, Self::Ipv6Policy, Self::Ports];

    /// Tables that are restored without a delay
    pub(super) const FIRST: [Self; 4] = [Self::Policy, Self::Ipv6Policy, Self::Ports, Self::Routes];

    /// Returns the name of the table
    pub(crate) fn table(self, device: &IfName) -> String {
        let suffix = match self {
            Self::Filter | Self::Masquerade | Self::Ipv6Masquerade => "",
            Self::Policy | Self::Ipv6Policy => "-policy",
            Self::Ports => "-ports",
            Self::Ipv6Transit => "-transit",
            Self::NoNat => "-nonat",
            Self::NoTrack => "-notrack",
            Self::Ipv6 => "-ipv6",
            Self::Trace => "-trace",
            Self::Routes => "-routes",
            Self::Requests => "-requests",
            // The name of a locked table ends with a space; see `Place::copy`.
            Self::Groups => "-groups ",
        };
        format!("{device}{suffix}")
    }

    /// Returns the purpose of a table of the kernel, or of its copy; none for a table of others
    pub(crate) fn of_table(device: &IfName, family: u8, name: &str) -> Option<Self> {
        name.strip_prefix(device.as_str())?;
        Self::ALL.into_iter().find(|purpose| {
            let place = purpose.place(device);
            place.family as u8 == family && (place.name == name || place.copy().name == name)
        })
    }

    /// Returns true if the table has a say about packets after the first one of their connection
    pub(crate) const fn affects_verdicts(self) -> bool {
        match self {
            Self::Policy | Self::Ipv6Policy | Self::Ports | Self::Filter | Self::NoTrack | Self::Routes => {
                true
            }
            // These also keep networks apart.
            Self::Masquerade | Self::Ipv6Masquerade => true,
            Self::NoNat | Self::Ipv6 | Self::Ipv6Transit | Self::Trace | Self::Requests | Self::Groups => {
                false
            }
        }
    }

    /// Returns the keys in a set of the kernel's table
    pub(crate) fn keys(self, device: &IfName, set: &str) -> io::Result<Vec<Vec<u8>>> {
        self.place(device).open()?.keys(set)
    }

    pub(super) fn place(self, device: &IfName) -> Place {
        Place {
            family: match self {
                Self::Masquerade | Self::Policy => Family::Ipv4,
                Self::Ports | Self::Requests | Self::Groups => Family::Bridge,
                // Each chain costs time for all packets of its family.
                Self::Ipv6 | Self::Ipv6Masquerade | Self::Ipv6Transit | Self::Ipv6Policy => Family::Ipv6,
                Self::Filter | Self::NoNat | Self::NoTrack | Self::Trace | Self::Routes => Family::Inet,
            },
            name: self.table(device),
            role: match Self::URGENT.contains(&self) {
                true => Role::Lasting,
                false if self == Self::Groups => Role::Transient,
                false => Role::Single,
            },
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
#[derive(Debug, Clone)]
pub(super) struct Place {
    pub(super) family: Family,
    pub(super) name: String,
    pub(super) role: Role,
}

/// The part that a table has in [a pair](super::owner)
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// It has no copy
    Single,
    /// It should have a copy that other programs cannot change or flush
    Lasting,
    /// It is that copy
    Copy,
    /// It has no copy, and is locked itself, so that it ends with weaved
    Transient,
}

/// The mark of a packet between the copy and the table; it has none of the bits of kube-proxy and of CNI plugins
const JUDGED_MARK: u32 = 0x7765_0060;

impl Role {
    /// Returns the priority of a base chain; the copy comes right before the table
    pub(super) const fn priority(self, of_table: i32) -> i32 {
        match self {
            Self::Single | Self::Lasting | Self::Transient => of_table,
            Self::Copy => of_table - 1,
        }
    }

    /// Returns the rule by which a packet passes the costly rules of a base chain in only one table of a pair
    ///
    /// A packet that has a mark of others keeps it, and passes both.
    pub(super) fn marking_rule(self) -> Option<Rule> {
        match self {
            Self::Single | Self::Transient => None,
            Self::Copy => Some(vec![has_mark(0), Statement::SetMark(JUDGED_MARK)]),
            Self::Lasting => Some(vec![has_mark(JUDGED_MARK), Statement::SetMark(0), ACCEPT]),
        }
    }
}

impl Place {
    pub(super) fn unlocked(family: Family, name: &str) -> Self {
        Self {
            family,
            name: name.to_owned(),
            role: Role::Single,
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
            role: Role::Copy,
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
        let joined = table.map(|table| table.joined_with(|_part| true));
        let is_only_guard = table.is_some_and(|table| !table.only_reports);
        let limit = if is_only_guard {
            usize::MAX
        } else {
            COMPARED_MEMBERS
        };
        let sets = joined
            .as_ref()
            .map(|joined| written_sets(joined, limit))
            .unwrap_or_default();
        self.open()?.fingerprint(&base_chains(table), &sets)
    }

    /// Returns true if the kernel's table has other elements than its copy, or other rules outside the base chains
    pub(super) fn differs_from_copy(&self, table: &Table) -> io::Result<bool> {
        let joined = table.joined_with(|_part| true);
        let content = |place: &Self| {
            place.open()?.content(
                &base_chains(Some(table)),
                &written_sets(&joined, COMPARED_MEMBERS),
            )
        };
        Ok(content(self)? != content(&self.copy())?)
    }
}

/// Size above which a set is not read back while a change of it would open nothing
///
/// The kernel walks a set from its start for each part of a dump, so the time grows with the square of its size.
const COMPARED_MEMBERS: usize = 8192;

/// Returns the sets whose elements weaved writes, up to a number of members
fn written_sets(table: &Table, limit: usize) -> Vec<&str> {
    let sets = table
        .sets
        .iter()
        .filter(|(_name, set)| set.members.len() + set.macs.len() <= limit);
    let sets = sets.filter(|(_name, set)| !matches!(set.kind, SetKind::Recent { .. }));
    sets.map(|(name, _set)| name.as_str()).collect()
}

fn base_chains(table: Option<&Table>) -> Vec<&str> {
    let chains = table.into_iter().flat_map(|table| &table.chains);
    let chains = chains.filter_map(|(name, chain)| chain.base.map(|_base| name.as_str()));
    chains.collect()
}
