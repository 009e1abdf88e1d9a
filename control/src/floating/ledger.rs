//! The records of reservations, of which any host may write the next version.
//!
//! ```text
//!  sections of all hosts ──► the highest version of each name ──► the entries that this host has to keep
//! ```
//! A host drops its entry when a higher one exists, and publishes one of others when it vanishes from the table. So a
//! record is stored about once, and outlives its author.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use ipnetwork::Ipv4Network;
use model::{ContainerId, Mac, PeerName};
use replica::table::{Lifetime, Table, Topic, WriteError};
use serde::{Deserialize, Serialize};

/// Number of its latest releases that a host keeps for hosts that are away
const KEPT_RELEASES: usize = 256;

pub(crate) struct Reservations;

impl Topic for Reservations {
    const NAME: &'static str = "reservations";
    const LIFETIME: Lifetime = Lifetime::UNTIL_REMOVED;
    const MAX_BYTES: usize = 192 << 10;
    // The last host of a network has to keep all of them.
    const HAS_ANNEXES: bool = true;
    type Key = String;
    type Value = Entry;
}

/// One version of a reservation; the order of the fields decides between two
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// Grows with each move, so a host that restarts its container in a partition gains nothing
    pub(super) generation: u64,
    /// If two hosts have created the name unaware of each other, the one whose address was used wins, or the earlier
    was_claimed: bool,
    /// Time of the creation or the release, in milliseconds
    created: Reverse<u64>,
    /// None after a release; the prefix length 32 stands for that of the network around it
    pub(super) address: Option<Ipv4Network>,
    pub(super) host: PeerName,
    /// Grows with each write, and is at least its time in milliseconds
    revision: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) holder: Option<ContainerId>,
    /// The namespace and the name of the holder, if it is a pod
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) pod: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) owner: Option<String>,
}

#[derive(Debug)]
pub(super) struct Ledger {
    name: PeerName,
    winners: BTreeMap<String, Entry>,
    names: BTreeMap<Ipv4Addr, String>,
    own: BTreeMap<String, Entry>,
    /// The containers of this host that use a reserved address, rightfully or not
    claimants: BTreeMap<Ipv4Addr, ContainerId>,
    /// Addresses that a stale holder on a host still uses
    rivals: BTreeSet<(Ipv4Addr, PeerName)>,
    has_lost_claimants: bool,
    /// Counts the changes that it has followed
    pub(super) version: u64,
}

/// Returns the MAC address that goes with a reserved address
pub(super) const fn mac_of(address: Ipv4Addr) -> Mac {
    Mac::from_bits(0x0277 << 32 | address.to_bits() as u64)
}

impl Entry {
    pub(super) fn ip(&self) -> Option<Ipv4Addr> {
        self.address.map(Ipv4Network::ip)
    }

    fn revised(&self, unix_ms: u64) -> Self {
        Self {
            revision: self.revision.saturating_add(1).max(unix_ms),
            ..self.clone()
        }
    }
}

impl Ledger {
    /// Continues with the holders that the table has for this host
    pub(super) fn new(name: PeerName, table: &Table) -> Self {
        let own = table
            .entries::<Reservations>()
            .filter(|(author, _name, entry)| *author == name && entry.host == name);
        Self {
            name,
            winners: BTreeMap::new(),
            names: BTreeMap::new(),
            own: BTreeMap::new(),
            claimants: own
                .filter_map(|(_author, _name, entry)| entry.ip().zip(entry.holder))
                .collect(),
            rivals: BTreeSet::new(),
            has_lost_claimants: false,
            version: 0,
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<&Entry> {
        self.winners.get(name).filter(|entry| entry.address.is_some())
    }

    /// Returns the reservation of an address; if both sides of a partition have given it a name, the first one counts
    pub(super) fn at(&self, address: Ipv4Addr) -> Option<(&String, &Entry)> {
        self.winners.get_key_value(self.names.get(&address)?)
    }

    pub(super) fn addresses(&self) -> impl ExactSizeIterator<Item = Ipv4Addr> {
        self.names.keys().copied()
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (&String, Ipv4Network, &Entry)> {
        self.winners
            .iter()
            .filter_map(|(name, entry)| Some((name, entry.address?, entry)))
    }

    /// Returns the reservations that this host publishes
    pub(super) fn published(&self) -> impl Iterator<Item = (&String, Ipv4Addr)> {
        let current = self
            .own
            .iter()
            .filter(|(name, entry)| self.get(name) == Some(entry));
        current.filter_map(|(name, entry)| Some((name, entry.ip()?)))
    }

    pub(super) fn claimant(&self, address: Ipv4Addr) -> Option<&ContainerId> {
        self.claimants.get(&address)
    }

    /// Returns the addresses that this host uses rightfully
    pub(super) fn held(&self) -> impl Iterator<Item = Ipv4Addr> {
        let claimed = self.claimants.keys().copied();
        claimed.filter(|address| {
            self.at(*address)
                .is_some_and(|(_name, entry)| entry.host == self.name)
        })
    }

    /// Returns true if another host still uses an address that has moved away from it
    pub(super) fn has_stale_holder(&self, host: PeerName) -> bool {
        let mut used = self.rivals.iter().filter(|(_address, user)| *user == host);
        used.any(|(address, _user)| self.at(*address).is_some_and(|(_name, entry)| entry.host != host))
    }

    /// Creates a reservation, or releases it if there is no address
    pub(super) fn define(
        &mut self,
        name: &str,
        address: Option<Ipv4Network>,
        owner: Option<String>,
        table: &mut Table,
        unix_ms: u64,
    ) -> Result<(), WriteError> {
        let generation = self
            .winners
            .get(name)
            .map_or(0, |last| last.generation)
            .saturating_add(1);
        let entry = Entry {
            generation,
            was_claimed: false,
            created: Reverse(unix_ms),
            address,
            host: self.name,
            revision: unix_ms,
            holder: None,
            pod: None,
            owner,
        };
        self.write(name.to_owned(), entry, table)
    }

    /// Gives a reserved address to a container of this host, whoever has it
    pub(super) fn claim(
        &mut self,
        address: Ipv4Addr,
        holder: ContainerId,
        table: &mut Table,
        unix_ms: u64,
    ) -> Result<(), WriteError> {
        let Some((name, last)) = self.at(address) else {
            return Ok(());
        };
        let entry = Entry {
            generation: last.generation.saturating_add((last.host != self.name).into()),
            was_claimed: true,
            host: self.name,
            holder: Some(holder.clone()),
            pod: None,
            ..last.revised(unix_ms)
        };
        self.write(name.clone(), entry, table)?;
        self.claimants.insert(address, holder);
        Ok(())
    }

    /// Names the pod that holds an address on this host, since its id means nothing to people
    pub(super) fn name_pod(&mut self, address: Ipv4Addr, pod: String, table: &mut Table, unix_ms: u64) {
        if let Some((name, last)) = self.at(address)
            && last.host == self.name
            && last.holder.is_some()
            && last.pod.as_ref() != Some(&pod)
        {
            let entry = Entry {
                pod: Some(pod),
                ..last.revised(unix_ms)
            };
            let _otherwise_its_id_shows = self.write(name.clone(), entry, table);
        }
    }

    /// Notes that some containers of this host no longer use their addresses
    pub(super) fn vacate(&mut self, has_ended: impl Fn(Ipv4Addr, &ContainerId) -> bool) {
        let before = self.claimants.len();
        self.claimants
            .retain(|address, container| !has_ended(*address, container));
        self.has_lost_claimants |= self.claimants.len() != before;
    }

    fn write(&mut self, name: String, entry: Entry, table: &mut Table) -> Result<(), WriteError> {
        let mut own = self.own.clone();
        own.insert(name.clone(), entry.clone());
        table.publish::<Reservations>(own.clone())?;
        self.own = own;
        self.names
            .extend(entry.ip().map(|address| (address, name.clone())));
        self.winners.insert(name, entry);
        Ok(())
    }

    /// Follows the table and the claimants, if they have changed; returns the addresses whose rivals have changed
    pub(super) fn follow(&mut self, table: &mut Table, unix_ms: u64) -> Option<Vec<Ipv4Addr>> {
        if !(table.take_change::<Reservations>() | std::mem::take(&mut self.has_lost_claimants)) {
            return None;
        }
        self.version += 1;
        let mut versions: BTreeMap<String, BTreeMap<PeerName, Entry>> = BTreeMap::new();
        for (author, name, entry) in table.entries::<Reservations>() {
            let winner = self.winners.entry(name.clone()).or_insert_with(|| entry.clone());
            if entry > *winner {
                winner.clone_from(&entry);
            }
            versions.entry(name).or_default().insert(author, entry);
        }
        self.winners
            .retain(|name, winner| winner.address.is_some() || versions.contains_key(name));
        self.names = self
            .winners
            .iter()
            .rev()
            .filter_map(|(name, entry)| Some((entry.ip()?, name.clone())))
            .collect();
        self.claimants
            .retain(|address, _container| self.names.contains_key(address));
        for winner in self
            .winners
            .values_mut()
            .filter(|winner| winner.host == self.name)
        {
            let holder = winner
                .ip()
                .and_then(|address| self.claimants.get(&address))
                .cloned();
            if winner.holder != holder {
                *winner = Entry {
                    holder,
                    pod: None,
                    ..winner.revised(unix_ms)
                };
            }
        }
        self.publish(&versions, table);

        let holders = versions
            .values()
            .flat_map(BTreeMap::values)
            .filter(|entry| entry.holder.is_some() && entry.host != self.name);
        let rivals = holders
            .filter_map(|entry| Some((entry.ip()?, entry.host)))
            .collect();
        let earlier = std::mem::replace(&mut self.rivals, rivals);
        Some(
            earlier
                .symmetric_difference(&self.rivals)
                .map(|(address, _host)| *address)
                .collect(),
        )
    }

    fn publish(&mut self, versions: &BTreeMap<String, BTreeMap<PeerName, Entry>>, table: &mut Table) {
        let mut kept = BTreeMap::new();
        let mut releases = Vec::new();
        let none = BTreeMap::new();
        for (name, winner) in &self.winners {
            let by_author = versions.get(name).unwrap_or(&none);
            let own = by_author.get(&self.name);
            let copies = by_author.iter().filter(|(_author, entry)| *entry == winner);
            let keeper = copies
                .map(|(author, _entry)| *author)
                .min_by_key(|author| *author != winner.host);
            let current = (name.clone(), winner.clone());
            match (keeper, own) {
                (Some(keeper), _) if keeper != self.name => {
                    // The end of this entry tells the winner that the stale holder is mute.
                    let is_in_use = |own: &&Entry| {
                        own.host == self.name
                            && own
                                .ip()
                                .is_some_and(|address| self.claimants.contains_key(&address))
                    };
                    kept.extend(own.filter(is_in_use).map(|own| (name.clone(), own.clone())));
                }
                (Some(_), _) if winner.address.is_none() && by_author.len() == 1 => releases.push(current),
                // Without a keeper, its author has been removed.
                (Some(_) | None, _) => kept.extend([current]),
            }
        }
        releases.sort_by_key(|(_name, entry)| Reverse(entry.revision));
        kept.extend(releases.into_iter().take(KEPT_RELEASES));
        self.own = kept;
        if let Err(error) = table.publish::<Reservations>(self.own.clone()) {
            log::error!("cannot store the reservations: {error}");
        }
    }
}
