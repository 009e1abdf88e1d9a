//! Hosts that have gone back to an earlier release without ending their routes and reservations.
//!
//! An earlier release neither serves nor withdraws them, and cannot report that, so its neighbors do.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use model::PeerName;

use super::Reservations;
use super::election::is_next_hop;
use crate::ControlPlane;

/// Time by which the sections of a restarted host may trail its record in the topology
const ARRIVAL: Duration = Duration::from_secs(20);

/// The time at which this host first saw each run, by host and epoch
pub(super) type Runs = BTreeMap<(PeerName, u64), Instant>;

impl ControlPlane {
    /// Notes the present run of each neighbor that has a route or a reservation
    pub(super) fn follow_runs(&mut self, now: Instant) {
        let state = &mut self.floating;
        let routers = state.offers.routes.values().flat_map(BTreeMap::keys).copied();
        let keepers = state
            .ledger
            .all()
            .filter(|(name, _address, _entry)| !is_next_hop(name))
            .map(|(_name, _address, entry)| entry.host);
        // The sections of any other host may just be stuck behind a relay of an earlier release.
        let own = self.topology.peers.get(&self.config.name);
        let is_neighbor = |host: &PeerName| own.is_some_and(|own| own.connections.get(*host).is_some());
        state.runs = BTreeSet::from_iter(routers.chain(keepers))
            .into_iter()
            .filter(is_neighbor)
            .filter_map(|host| Some((host, self.topology.peers.get(&host)?.epoch)))
            .map(|run| (run, state.runs.get(&run).copied().unwrap_or(now)))
            .collect();
    }

    /// Returns the running hosts whose routes or reservations are left over from an earlier run
    pub(crate) fn incomplete_downgrades(&self, now: Instant) -> impl Iterator<Item = PeerName> {
        let table = &self.auxiliary.table.state;
        let runs = self.floating.runs.iter();
        runs.filter_map(move |(&(host, epoch), &since)| {
            // Routes and reservations came with the same release, so one topic tells for both.
            let is_overdue = since + ARRIVAL <= now && !table.takes_part::<Reservations>(host, epoch);
            (is_overdue && self.is_running(host)).then_some(host)
        })
    }
}
