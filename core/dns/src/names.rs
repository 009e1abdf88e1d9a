//! Replicated table of names: one zone per peer, and the lookup index over the reachable ones.

mod merge;
#[cfg(test)]
mod tests;

use std::collections::btree_map::Entry as Slot;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use model::{ContainerId, Domain, NameError, PeerName, bump};
use replica::Identity;

use crate::assembly::Assemblies;
use crate::budget::{Fill, MAX_ENTRIES, MAX_TEXT_BYTES, MAX_WEIGHT, Refused};
use crate::copies::{Copies, ZoneCopy};
use crate::entry::{Entry, Filter, Listed};
use crate::peer_zone::PeerZone;
use crate::proof::Proof;
use crate::version::Version;
use crate::zone::Zone;

/// Most update steps before an unfinished index is published; own changes are published at once
const STEPS: u32 = 16;

/// Most unreachable origins to remember
const MAX_UNREACHABLE_ORIGINS: usize = 256;

/// Table of names: the own zone, and a copy of every other peer's
///
/// After every call that takes `&mut self`, publish [`Names::take_zone`] to the DNS servers, check
/// [`Names::take_sync_request`] and send [`Replica::take_changes`](replica::Replica::take_changes) to the neighbors.
#[derive(Debug)]
pub struct Names {
    name: PeerName,
    identity: Identity,
    domain: Domain,
    own: PeerZone,
    /// Insertion sequences of the own entries of each container
    containers: BTreeMap<ContainerId, BTreeSet<u64>>,
    /// Sequence of the last own change sent to the neighbors
    announced: Option<u64>,
    others: Copies,
    assemblies: Assemblies,
    reachable: BTreeSet<PeerName>,
    /// Unreachable origins of refused messages
    unreachable_origins: BTreeSet<PeerName>,
    /// True if some neighbors may have entries that are missing here, or lack a snapshot that was received in pieces
    needs_sync: bool,
    /// True if a delta has come without the one before it
    has_gap: bool,
    refused: BTreeMap<Refused, u64>,
    zone: Zone,
    taken: Option<u32>,
    /// Peers whose reachability changed and whose entries the index still has to add or remove
    stale: BTreeSet<PeerName>,
    /// Time to continue with the `stale` peers
    stale_at: Option<Instant>,
    /// Number of update steps since the zone was taken
    steps: u32,
}

impl Names {
    /// Returns the table of the peer with this name and key; `epoch` must increase at each of its starts
    pub fn new(name: PeerName, identity: Identity, epoch: u64, domain: Domain) -> Self {
        Self {
            name,
            identity,
            zone: Zone::new(domain.clone()),
            domain,
            own: PeerZone::new(epoch),
            containers: BTreeMap::new(),
            announced: None,
            others: Copies::default(),
            assemblies: Assemblies::default(),
            reachable: BTreeSet::new(),
            unreachable_origins: BTreeSet::new(),
            needs_sync: false,
            has_gap: false,
            refused: BTreeMap::new(),
            taken: None,
            stale: BTreeSet::new(),
            stale_at: None,
            steps: 0,
        }
    }

    /// Hides the names of a returning peer for up to this time, until its present version has arrived
    ///
    /// The route to a peer can be known before the changes that it has made while it was unreachable.
    #[must_use]
    pub const fn with_return_delay(mut self, delay: Duration) -> Self {
        self.others.return_delay = delay;
        self
    }

    /// Returns true if this host has reached the limit of its own names
    pub fn is_full(&self) -> bool {
        self.own.is_full()
    }

    /// Adds an own entry; returns true if it is new
    ///
    /// # Errors
    ///
    /// Returns an error if the name is invalid or the zone is full; nothing was changed.
    pub fn add(&mut self, name: &str, container: ContainerId, address: Ipv4Addr) -> Result<bool, AddError> {
        let entry = Entry {
            name: self.domain.complete(name)?,
            container,
            address,
        };
        // The index excludes most names quickly: a container may have thousands, such as all external addresses.
        if self.zone.answers(&entry.name, address)
            && self
                .names_of(&entry.container)
                .any(|known| known.is_same_as(&entry))
        {
            return Ok(false);
        }
        let added = self.own.add(entry.clone()).map_err(|_full| AddError::Full)?;
        self.zone.insert_all([&entry].into_iter());
        self.steps = STEPS;
        self.containers.entry(entry.container).or_default().insert(added);
        Ok(true)
    }

    /// Removes the own entries that match the filter and returns their number
    ///
    /// # Errors
    ///
    /// Returns an error if the filter's name is invalid; nothing was changed.
    pub fn remove(&mut self, filter: &Filter) -> Result<usize, NameError> {
        let name = filter
            .name
            .as_deref()
            .map(|name| self.domain.complete(name))
            .transpose()?;
        let is_meant = |entry: &Entry| {
            name.as_ref()
                .is_none_or(|name| name.as_str().eq_ignore_ascii_case(entry.name.as_str()))
                && filter.address.is_none_or(|address| address == entry.address)
        };
        let own = self.own.entries();
        let meant: Vec<u64> = match &filter.container {
            Some(container) => {
                let of = self.containers.get(container).into_iter().flatten();
                of.filter(|added| own.get(added).is_some_and(is_meant))
                    .copied()
                    .collect()
            }
            None => {
                let all = own.iter();
                all.filter(|(_, entry)| is_meant(entry))
                    .map(|(added, _)| *added)
                    .collect()
            }
        };
        for added in &meant {
            if let Some(entry) = self.own.remove(*added) {
                self.zone.remove_all([&entry].into_iter());
                self.steps = STEPS;
                if let Slot::Occupied(mut of) = self.containers.entry(entry.container) {
                    of.get_mut().remove(added);
                    if of.get().is_empty() {
                        of.remove();
                    }
                }
            }
        }
        Ok(meant.len())
    }

    /// Returns the own entries of a container
    pub fn names_of(&self, container: &ContainerId) -> impl Iterator<Item = &Entry> {
        let of = self.containers.get(container).into_iter().flatten();
        of.filter_map(|added| self.own.entries().get(added))
    }

    /// Sets the reachable peers; names of other peers do not resolve until these are reachable again
    pub fn set_reachable(&mut self, peers: &BTreeSet<PeerName>, now: Instant) {
        self.stale.extend(self.others.set_reachable(peers, now));
        self.update_index(now);
        let is_full = self.unreachable_origins.len() >= MAX_UNREACHABLE_ORIGINS;
        let is_new = |peer: &PeerName| !self.reachable.contains(peer);
        if peers
            .iter()
            .any(|peer| is_new(peer) && (is_full || self.unreachable_origins.contains(peer)))
        {
            self.needs_sync = true;
            self.unreachable_origins.clear();
        }
        self.reachable.clone_from(peers);
    }

    /// Adds and removes entries of peers whose reachability changed
    ///
    /// The work per call is limited, since peers with many names could otherwise block the control task; the next
    /// [`Names::handle_timeout`] continues.
    fn update_index(&mut self, now: Instant) {
        let mut entries: usize = 0;
        while entries < MAX_ENTRIES
            && let Some(origin) = self.stale.pop_first()
        {
            let Some(copy) = self.others.get_mut(origin) else {
                continue;
            };
            let is_indexed = copy.resolves();
            if std::mem::replace(&mut copy.is_indexed, is_indexed) != is_indexed {
                let changed = copy.zone.entries();
                entries = entries.saturating_add(changed.len());
                if is_indexed {
                    self.zone.insert_all(changed.values());
                } else {
                    self.zone.remove_all(changed.values());
                }
            }
        }
        self.steps = self.steps.saturating_add(1);
        self.stale_at = (!self.stale.is_empty()).then_some(now);
    }

    /// Returns true once if a summary should soon be exchanged with the neighbors
    pub const fn take_sync_request(&mut self) -> bool {
        std::mem::replace(&mut self.needs_sync, false)
    }

    /// Removes peers that have been unreachable for [`RETENTION`](crate::RETENTION), and snapshots that timed out
    pub fn handle_timeout(&mut self, now: Instant) {
        for forgotten in self.others.handle_timeout(now) {
            self.remove_from_index(&forgotten);
        }
        self.assemblies.handle_timeout(now);
        self.stale.extend(self.others.end_doubts(now));
        if !self.stale.is_empty() {
            self.update_index(now);
        }
    }

    /// Returns the time of the next call of [`Names::handle_timeout`]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let times = [
            self.stale_at,
            self.others.poll_timeout(),
            self.assemblies.poll_timeout(),
        ];
        times.into_iter().flatten().min()
    }

    /// Replaces the networks whose names hold only for their own containers
    pub fn set_networks(&mut self, networks: crate::Networks) {
        self.zone.set_networks(networks);
    }

    /// Replaces the facts that decide among the addresses of a name
    pub fn set_hints(&mut self, hints: crate::Hints) {
        self.zone.set_hints(hints);
    }

    /// Sets the prefix of IPv6 addresses, and counts hosts on which an address has got (1) or lost (-1) its derived one
    pub fn change_ipv6(
        &mut self,
        prefix: model::Ipv6Prefix,
        changes: impl IntoIterator<Item = (Ipv4Addr, i32)>,
    ) {
        self.zone.change_ipv6(prefix, changes);
        self.steps = STEPS;
    }

    /// Returns the lookup index if it changed since the last call
    pub fn take_zone(&mut self) -> Option<Zone> {
        // Each step copies the shards that a published clone still uses.
        if self.stale_at.is_some() && self.steps < STEPS {
            return None;
        }
        self.steps = 0;
        let version = self.zone.version();
        (self.taken.replace(version) != Some(version)).then(|| self.zone.clone())
    }

    /// Returns the current lookup index
    pub const fn zone(&self) -> &Zone {
        &self.zone
    }

    /// Returns all entries of reachable peers, the own ones first
    pub fn entries(&self) -> impl Iterator<Item = Listed<'_>> {
        let entries = self
            .zones()
            .flat_map(|(origin, zone)| zone.entries().values().map(move |entry| (origin, entry)));
        entries.map(|(origin, entry)| Listed {
            hostname: self
                .domain
                .host(entry.name.as_str())
                .unwrap_or(entry.name.as_str()),
            entry,
            origin,
        })
    }

    /// Returns the reachable peers whose first name is outside the domain of this host, each with that name
    pub fn outside_domain(&self) -> impl Iterator<Item = (PeerName, &str)> {
        self.zones().filter_map(|(origin, zone)| {
            let name = zone.entries().values().next()?.name.as_str();
            self.domain.host(name).is_none().then_some((origin, name))
        })
    }

    /// Returns the number of entries of reachable peers
    pub fn count(&self) -> usize {
        let counts = self.zones().map(|(_, zone)| zone.entries().len());
        counts.fold(0, usize::saturating_add)
    }

    /// Returns the use of the limits and the counts of refusals
    pub fn fill(&self) -> Fill {
        let copies = self.others.all().values();
        let entries = copies.map(|copy| copy.zone.entries().len());
        Fill {
            origins: self.others.all().len(),
            entries: entries.fold(0, usize::saturating_add),
            weight: self.others.weight(),
            max_weight: MAX_WEIGHT,
            waiting_bytes: self.assemblies.bytes(),
            refused: self.refused.clone(),
        }
    }

    fn refuse(&mut self, reason: Refused) {
        bump(self.refused.entry(reason).or_default());
    }

    /// Removes the entries of a removed copy from the index
    fn remove_from_index(&mut self, copy: &ZoneCopy) {
        if copy.is_indexed {
            self.zone.remove_all(copy.zone.entries().values());
        }
    }

    /// Returns the copy of another peer's zone
    #[cfg(fuzzing)]
    pub(crate) fn copy(&self, origin: PeerName) -> Option<&PeerZone> {
        Some(&self.others.get(origin)?.zone)
    }

    /// Returns the own zone and those of reachable peers
    fn zones(&self) -> impl Iterator<Item = (PeerName, &PeerZone)> {
        let others = self.others.reachable();
        let others = others.map(|(origin, copy)| (origin, &copy.zone));
        std::iter::once((self.name, &self.own)).chain(others)
    }

    /// Returns the messages that update a copy of the own zone from version `known`
    fn own_updates(&self, known: Option<Version>) -> Vec<Vec<u8>> {
        let proof = Proof::sign(&self.identity, self.name, self.own.version, self.own.digest());
        self.own.updates_since(self.name, proof, known)
    }
}

/// Failed insertion of an entry
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AddError {
    /// Invalid name
    #[error(transparent)]
    Name(#[from] NameError),
    /// Own zone is full
    #[error(
        "this host has reached the limit of {MAX_ENTRIES} names ({MAX_TEXT_BYTES} bytes): remove some first \
         (weavectl dns-remove)"
    )]
    Full,
}
