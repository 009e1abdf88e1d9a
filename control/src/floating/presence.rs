//! The times at which a host knows too little to take an address from another one.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use gossip::Topology;
use model::PeerName;

/// Time in which the table and the topology arrive after the first contact
const CATCH_UP: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Presence {
    /// The other hosts that frames reach
    routed: BTreeSet<PeerName>,
    /// The neighbors of the previous run that have had no path since; they have routes at first, but may be dead
    pub(super) unheard: BTreeSet<PeerName>,
    /// One of the routed hosts has given a sign of life
    has_contact: bool,
    /// The hosts with which there was contact at any time before `complete_at`
    met: BTreeSet<PeerName>,
    /// End of the wait for news after a start, or after a time without any other host
    informed_at: Instant,
    /// End of the wait for hosts that this run has not met
    complete_at: Instant,
    grace: Duration,
    followed_at: Instant,
    /// The hosts that are in the topology only because a stopped host still lists them
    pub(super) vanished: BTreeSet<PeerName>,
}

impl Presence {
    pub(super) fn new(unheard: BTreeSet<PeerName>, grace: Duration, now: Instant) -> Self {
        Self {
            routed: BTreeSet::new(),
            unheard,
            has_contact: false,
            met: BTreeSet::new(),
            informed_at: now + grace,
            complete_at: now + api::RECONNECT_TIME,
            grace,
            followed_at: now,
            vanished: BTreeSet::new(),
        }
    }

    /// Returns true if frames reach a further host
    pub(super) fn follow(&mut self, topology: &Topology, now: Instant) -> bool {
        let is_routed = |host: &PeerName| *host != topology.name() && topology.unicast(*host).is_some();
        let routed = BTreeSet::from_iter(topology.peers.keys().copied().filter(is_routed));
        let has_grown = !routed.is_subset(&self.routed);
        let has_contact = !routed.is_subset(&self.unheard);
        if has_contact && !self.has_contact {
            self.informed_at = now + CATCH_UP;
            self.complete_at = self.complete_at.min(now + self.grace);
        }
        if now < self.complete_at {
            self.met.extend(routed.difference(&self.unheard));
        }
        self.has_contact = has_contact;
        self.routed = routed;
        self.followed_at = now;
        has_grown
    }

    /// Finds the hosts behind stopped ones that a running neighbor has lost
    pub(super) fn find_vanished(&mut self, topology: &Topology) {
        self.vanished.clear();
        if !topology.peers.keys().any(|host| topology.is_stopped(*host)) {
            return;
        }
        let mut witnessed = BTreeSet::from([topology.name()]);
        let mut witnesses = vec![topology.name()];
        while let Some(witness) = witnesses.pop() {
            for neighbor in topology
                .peers
                .get(&witness)
                .into_iter()
                .flat_map(|record| record.connections.names())
            {
                if witnessed.insert(neighbor) && !topology.is_stopped(neighbor) {
                    witnesses.push(neighbor);
                }
            }
        }
        // A host that has only stopped neighbors may well run, and their kernels relay for it.
        let is_witness = |host| witnessed.contains(&host) && !topology.is_stopped(host);
        let unseen = topology
            .peers
            .values()
            .filter(|record| !witnessed.contains(&record.name));
        self.vanished.extend(
            unseen
                .filter(|record| record.connections.names().any(is_witness))
                .map(|record| record.name),
        );
    }

    pub(super) fn is_alone(&self) -> bool {
        self.routed.is_empty()
    }

    pub(super) fn is_informed(&self, now: Instant) -> bool {
        now >= self.informed_at
    }

    /// Returns true if the absence of a host may only mean that this one has just started
    pub(super) fn awaits(&self, host: PeerName, now: Instant) -> bool {
        now < self.complete_at && !self.met.contains(&host)
    }

    /// Returns true while this host has just started, and has met no other
    pub(super) fn awaits_any(&self, now: Instant) -> bool {
        now < self.complete_at && self.met.is_empty()
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        [self.informed_at, self.complete_at]
            .into_iter()
            .filter(|time| *time > self.followed_at)
            .min()
    }
}
