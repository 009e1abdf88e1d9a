//! Reports of the switch about traffic and about itself: relayed peers in use, pairs of stations, and shortages.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use model::{PeerName, later};
use openvswitch_sys::Ufid;

use super::stages::{Lane, Rules, Stage};
use super::{Place, Switch};

/// Time for which a limit counts as reached after it has refused something
const SHORTAGE_LASTS: Duration = Duration::from_secs(60);

/// Limit of the switch that is reached
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shortage {
    /// Packets of a port or a peer get no flow, and pass weaved one by one
    Flows {
        /// The last one that was refused a flow
        owner: Place,
        /// Number of flows on demand that one of them may have
        limit: usize,
    },
    /// New stations replace others
    Stations {
        /// Number of stations that the switch keeps
        limit: usize,
    },
    /// Some peers or ports of policies get their flows only from a first packet
    PolicyFlows {
        /// Number of flows that all of them need
        needed: usize,
        /// Number of those that are installed ahead
        limit: usize,
    },
}

/// Last times at which limits were reached
#[derive(Debug, Default)]
pub(super) struct Shortages {
    pub(super) flows: Option<(Place, Instant)>,
    pub(super) stations: Option<Instant>,
}

impl Switch {
    /// Returns the limits that are reached
    pub fn shortages(&self, now: Instant) -> Vec<Shortage> {
        let is_recent = |time: &Instant| now < later(*time, SHORTAGE_LASTS);
        let flows = self.shortages.flows.filter(|(_owner, time)| is_recent(time));
        let flows = flows.map(|(owner, _time)| Shortage::Flows {
            owner,
            limit: self.limit_of(super::flows::Quota::Traffic(owner)),
        });
        let stations = self
            .shortages
            .stations
            .filter(is_recent)
            .map(|_time| Shortage::Stations {
                limit: self.config.max_macs,
            });
        let policies = self
            .state
            .rules
            .iter()
            .filter_map(Rules::excess)
            .max()
            .map(|needed| Shortage::PolicyFlows {
                needed,
                limit: self.config.preinstall_limit,
            });
        [flows, stations, policies].into_iter().flatten().collect()
    }

    /// Has the datapath count the frames of each pair of stations until some time, or no longer
    ///
    /// That costs a copy of each frame of a container, and a flow for each pair.
    pub fn count_pairs(&mut self, until: Option<Instant>, now: Instant) {
        self.counts_pairs_until =
            until.map(|until| self.counts_pairs_until.map_or(until, |set| set.max(until)));
        if std::mem::replace(&mut self.state.counts_pairs, until.is_some()) == until.is_some() {
            return;
        }
        let state = &self.state;
        let affected = self.flows.select(|flow| match Stage::of(&flow.pattern) {
            Some(Stage::Source) => flow.pattern.in_port.is_some_and(|port| state.is_local(port)),
            stage => matches!(stage, Some(Stage::Destination(Lane::Tunnel) | Stage::Pairs)),
        });
        for ufid in affected {
            self.revalidate(ufid, now);
        }
    }

    /// Returns the relayed peers for which a frame of this host has caused a miss since the last call
    pub fn take_relayed(&mut self) -> BTreeSet<PeerName> {
        std::mem::take(&mut self.relayed)
    }

    /// Returns the flows that count the frames from this host to relayed peers, with those peers
    ///
    /// A peer has one from its first frame until [`Switch::relayed_flow_idle`].
    pub fn relayed_flows(&self) -> impl Iterator<Item = (Ufid, PeerName)> {
        self.state.macs.peers().filter_map(|peer| {
            let name = self.state.routes.relayed(peer)?;
            let ufid = Stage::Demand(peer).pattern().ufid();
            self.flows.get(&ufid).map(|_flow| (ufid, name))
        })
    }

    /// Deletes one of these flows, so that the next frame to its peer causes a miss again
    pub fn relayed_flow_idle(&mut self, ufid: Ufid) {
        if !self.is_adopting {
            self.delete(ufid);
        }
    }
}
