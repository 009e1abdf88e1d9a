//! Stations known to the switch.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use model::{Mac, MacBlock, ShortId};
use openvswitch_sys::PortNo;

/// Location of a station
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Place {
    /// On a port of this host
    Port(PortNo),
    /// On the host of the peer with this short id
    Peer(ShortId),
}

/// Result of learning a station
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Learned {
    Known,
    New {
        /// Station that was replaced
        evicted: Option<Mac>,
    },
    Moved {
        from: Place,
    },
}

/// Ethernet address → location, with the time of the last frame
///
/// The size is limited. In a full table, a new station replaces the oldest one of the location with the most
/// stations: a container that forges addresses replaces its own.
#[derive(Debug)]
pub(super) struct Macs {
    entries: BTreeMap<Mac, Entry>,
    by_age: BTreeMap<Place, BTreeSet<(Instant, Mac)>>,
    /// The hosts of stations that need no entries
    pub(super) blocks: BTreeMap<MacBlock, ShortId>,
    /// The endpoints of this host, which no other station replaces
    pub(super) pinned: BTreeSet<Mac>,
    capacity: usize,
}

#[derive(Debug, Clone, Copy)]
struct Entry {
    place: Place,
    seen: Instant,
}

impl Macs {
    pub(super) const fn new(capacity: usize) -> Self {
        Self {
            entries: BTreeMap::new(),
            by_age: BTreeMap::new(),
            blocks: BTreeMap::new(),
            pinned: BTreeSet::new(),
            capacity,
        }
    }

    pub(super) fn place(&self, mac: Mac) -> Option<Place> {
        let learned = self.entries.get(&mac).map(|entry| entry.place);
        learned.or_else(|| {
            let block = MacBlock::around(mac);
            let host = self.blocks.get(&block)?;
            (mac == block.steering_address() || self.is_whole(block)).then_some(Place::Peer(*host))
        })
    }

    /// Returns true if a block stands for all its stations, which it does until one of them has an entry
    pub(super) fn is_whole(&self, block: MacBlock) -> bool {
        self.blocks.contains_key(&block) && self.within(block).next().is_none()
    }

    /// Returns the entries for the addresses of a block
    pub(super) fn within(&self, block: MacBlock) -> impl Iterator<Item = (Mac, Place)> {
        self.entries
            .range(block.addresses())
            .map(|(mac, entry)| (*mac, entry.place))
    }

    pub(super) fn seen(&self, mac: Mac) -> Option<Instant> {
        self.entries.get(&mac).map(|entry| entry.seen)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Mac, Place, Instant)> {
        self.entries
            .iter()
            .map(|(mac, entry)| (*mac, entry.place, entry.seen))
    }

    /// Returns the stations at `place`
    pub(super) fn at(&self, place: Place) -> impl Iterator<Item = Mac> {
        let stations = self.by_age.get(&place).into_iter().flatten();
        stations.map(|(_seen, mac)| *mac)
    }

    pub(super) fn count_at(&self, place: Place) -> usize {
        self.by_age.get(&place).map_or(0, BTreeSet::len)
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Records that a frame from `mac` came from `place` at `seen`
    pub(super) fn learn(&mut self, mac: Mac, place: Place, seen: Instant) -> Learned {
        match self.entries.get(&mac).copied() {
            Some(old) if old.place == place => {
                if seen > old.seen {
                    self.unlink(mac, old);
                    self.link(mac, Entry { place, seen });
                }
                Learned::Known
            }
            Some(old) => {
                self.unlink(mac, old);
                self.link(mac, Entry { place, seen });
                Learned::Moved { from: old.place }
            }
            None => {
                let evicted = (self.entries.len() >= self.capacity)
                    .then(|| self.evict())
                    .flatten();
                self.link(mac, Entry { place, seen });
                Learned::New { evicted }
            }
        }
    }

    /// Removes and returns the stations at `place`
    pub(super) fn forget_place(&mut self, place: Place) -> Vec<Mac> {
        let removed: Vec<Mac> = self.at(place).collect();
        self.forget(&removed);
        removed
    }

    /// Returns the peers with stations or a block
    pub(super) fn peers(&self) -> impl Iterator<Item = ShortId> {
        let with_stations = self.by_age.keys().filter_map(|place| match place {
            Place::Peer(id) => Some(id),
            Place::Port(_) => None,
        });
        BTreeSet::from_iter(with_stations.chain(self.blocks.values()).copied()).into_iter()
    }

    /// Applies changes of short ids, removes the stations of peers without a new one, and returns all affected
    /// stations
    pub(super) fn renumber(&mut self, changes: &BTreeMap<ShortId, Option<ShortId>>) -> Vec<Mac> {
        // All are removed before any is inserted, since two peers may swap their ids.
        let mut affected = vec![];
        let mut moved = vec![];
        for (old, new) in changes {
            for (seen, mac) in self.by_age.remove(&Place::Peer(*old)).unwrap_or_default() {
                affected.push(mac);
                self.entries.remove(&mac);
                moved.extend(new.map(|id| {
                    (
                        mac,
                        Entry {
                            place: Place::Peer(id),
                            seen,
                        },
                    )
                }));
            }
        }
        for (mac, entry) in moved {
            self.link(mac, entry);
        }
        affected
    }

    pub(super) fn forget(&mut self, macs: &[Mac]) {
        for mac in macs {
            if let Some(entry) = self.entries.get(mac).copied() {
                self.unlink(*mac, entry);
            }
        }
    }

    fn evict(&mut self) -> Option<Mac> {
        let fullest = self.by_age.values().max_by_key(|stations| stations.len())?;
        let (_, mac) = *fullest.iter().find(|(_seen, mac)| !self.pinned.contains(mac))?;
        self.forget(&[mac]);
        Some(mac)
    }

    fn link(&mut self, mac: Mac, entry: Entry) {
        self.entries.insert(mac, entry);
        self.by_age
            .entry(entry.place)
            .or_default()
            .insert((entry.seen, mac));
    }

    fn unlink(&mut self, mac: Mac, entry: Entry) {
        self.entries.remove(&mac);
        if let Some(stations) = self.by_age.get_mut(&entry.place) {
            stations.remove(&(entry.seen, mac));
            if stations.is_empty() {
                self.by_age.remove(&entry.place);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn mac(n: u8) -> Mac {
        Mac::new([2, 0, 0, 0, 0, n])
    }

    const NOISY: Place = Place::Port(PortNo(1));
    const QUIET: Place = Place::Port(PortNo(2));

    #[test]
    fn location_with_most_stations_replaces_its_own() {
        let mut macs = Macs::new(4);
        let start = Instant::now();
        macs.learn(mac(1), QUIET, start);
        for n in 10..13 {
            macs.learn(mac(n), NOISY, start + Duration::from_secs(u64::from(n)));
        }
        for n in 13..50 {
            let result = macs.learn(mac(n), NOISY, start + Duration::from_secs(u64::from(n)));
            assert_eq!(
                result,
                Learned::New {
                    evicted: Some(mac(n - 3))
                }
            );
        }
        assert_eq!(macs.place(mac(1)), Some(QUIET));
        assert_eq!(macs.len(), 4);
    }

    #[test]
    fn older_evidence_does_not_change_age() {
        let mut macs = Macs::new(4);
        let start = Instant::now();
        let later = start + Duration::from_secs(9);
        macs.learn(mac(1), QUIET, later);
        assert_eq!(macs.learn(mac(1), QUIET, start), Learned::Known);
        assert_eq!(macs.seen(mac(1)), Some(later));
        assert_eq!(macs.forget_place(QUIET), [mac(1)]);
        assert!(macs.by_age.is_empty());
    }

    #[test]
    fn renumber_allows_swapped_ids() {
        let peer = |id| Place::Peer(ShortId::truncated(id));
        let mut macs = Macs::new(9);
        let now = Instant::now();
        for n in 1..4 {
            macs.learn(mac(n), peer(u16::from(n)), now);
        }
        let id = ShortId::truncated;
        let changes = BTreeMap::from([(id(1), Some(id(2))), (id(2), Some(id(1))), (id(3), None)]);
        assert_eq!(macs.renumber(&changes).len(), 3);
        let places: Vec<_> = (1..4).map(|n| macs.place(mac(n))).collect();
        assert_eq!(places, [Some(peer(2)), Some(peer(1)), None]);
        assert_eq!(macs.peers().count(), 2);
    }
}
