//! Parts of the routes beyond the topology: direct paths on demand, and the frames that each tunnel can carry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use gossip::Topology;
use model::{PeerName, ShortId};
use overlay::Carries;

/// Time for which a neighbor has to pass flooded frames on until they move to the sleeve: a new peer needs relays only
/// until it is connected to all others, and each move may repeat or lose a broadcast
const FLOOD_DELAY: Duration = Duration::from_millis(500);

/// Immutable part of the routes
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct HopTable {
    /// Peers that are their own next hop, whatever the topology says
    pub(crate) shortcuts: BTreeSet<PeerName>,
    /// Neighbors whose tunnels have a bridge at one end
    pub(crate) carries: BTreeMap<PeerName, Carries>,
    /// Neighbors of the previous run of which no running host has a record
    pub(crate) unrecorded: BTreeMap<PeerName, ShortId>,
    /// Neighbors behind an overloaded link, on which gossip stalls: they may use a relay that their records do not show
    pub(crate) overloaded: BTreeSet<PeerName>,
    /// Receivers of this host's flooded frames; none if the topology has them all
    pub(crate) own_floods: Option<Vec<PeerName>>,
}

impl HopTable {
    /// Returns the next hop to a peer; a direct path is always the last hop, so it cannot be part of a loop
    pub(crate) fn next(&self, topology: &Topology, destination: PeerName) -> Option<PeerName> {
        let shortcut = self.shortcuts.get(&destination).copied();
        shortcut.or_else(|| topology.unicast(destination))
    }
}

/// The current table, and its changes to come
#[derive(Debug, Default)]
pub(crate) struct Hops {
    table: Arc<HopTable>,
    /// Neighbors whose flooded frames move to the sleeve at this time
    moving: BTreeMap<PeerName, Instant>,
}

impl Hops {
    /// Notes whether the link to a neighbor is overloaded; returns true if this is new
    pub(crate) fn set_overloaded(&mut self, peer: PeerName, is_overloaded: bool) -> bool {
        if self.table.overloaded.contains(&peer) == is_overloaded {
            return false;
        }
        let overloaded = &mut Arc::make_mut(&mut self.table).overloaded;
        if is_overloaded {
            overloaded.insert(peer)
        } else {
            overloaded.remove(&peer)
        }
    }

    pub(crate) fn table(&self) -> Arc<HopTable> {
        Arc::clone(&self.table)
    }

    /// Updates the table; returns true if it has changed
    ///
    /// `bridged` are the neighbors whose tunnels have a bridge at one end, each with true if it is one on demand.
    pub(crate) fn update(
        &mut self,
        topology: &Topology,
        mut shortcuts: BTreeSet<PeerName>,
        unrecorded: BTreeMap<PeerName, ShortId>,
        bridged: impl Iterator<Item = (PeerName, bool)>,
        now: Instant,
    ) -> bool {
        // The tree of this host's flooded frames is that of its routes.
        let relay_of = |peer: &PeerName| topology.unicast(*peer).filter(|hop| hop != peer);
        let relays: BTreeSet<PeerName> = topology.peers.keys().filter_map(relay_of).collect();
        let moving = std::mem::take(&mut self.moving);
        let carries = bridged.map(|(peer, is_on_demand)| {
            if is_on_demand || relay_of(&peer).is_some() {
                return (peer, Carries::Unicast);
            }
            if !relays.contains(&peer) {
                return (peer, Carries::Own);
            }
            let due = moving.get(&peer).copied().unwrap_or(now + FLOOD_DELAY);
            if now < due && self.table.carries.get(&peer) == Some(&Carries::Own) {
                self.moving.insert(peer, due);
                return (peer, Carries::Own);
            }
            (peer, Carries::Unicast)
        });
        let carries = carries.collect();
        shortcuts.extend(unrecorded.keys());
        let own_floods = (!unrecorded.is_empty()).then(|| {
            topology
                .broadcast(topology.name())
                .iter()
                .chain(unrecorded.keys())
                .copied()
                .collect()
        });
        let table = HopTable {
            shortcuts,
            carries,
            unrecorded,
            overloaded: self.table.overloaded.clone(),
            own_floods,
        };
        let has_changed = table != *self.table;
        if has_changed {
            self.table = Arc::new(table);
        }
        has_changed
    }

    /// Returns the time for the next [`Hops::update`]
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.moving.values().min().copied()
    }
}
