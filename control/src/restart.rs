//! Delays after a restart: until frames of containers are read, and until adopted flows are reconciled.
//!
//! ```text
//! start ──► every earlier neighbor has a route, or the first route is a second old ──► read frames
//!
//!      every earlier neighbor has a path       time for a better path is over
//! ┌─────────┐ ─────────────────────────────────► ┌──────┐ ─────────────────► reconcile
//! │ Waiting │                                    │ Soon │
//! └────┬────┘                                    └──────┘
//!      └──────────────────────────────────────────────────────────────────► reconcile
//!                       the mesh has given up the others
//! ```

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use gossip::{Mesh, Topology};
use model::PeerName;

use crate::command::Command;

/// Time after all neighbors have paths: the first path may be the sleeve, and fastdp follows a heartbeat later
const RECONCILE_DELAY: Duration = Duration::from_secs(2);

/// Time for which frames that could be sent wait in the TAP, along with those for later neighbors
const READ_DELAY: Duration = Duration::from_secs(1);

/// Timers after a restart
#[derive(Debug)]
pub(crate) struct RestartTimers {
    /// Neighbors of the previous run that have no path yet
    awaited: BTreeSet<PeerName>,
    started: Instant,
    /// Time to start reading frames; none if they are read
    read_at: Option<Instant>,
    /// Time of the reconciliation; none if it is done
    reconcile_at: Option<Instant>,
}

impl RestartTimers {
    /// Returns timers that wait for these neighbors
    pub(crate) fn new(awaited: BTreeSet<PeerName>, grace: Duration, now: Instant) -> Self {
        Self {
            started: now,
            read_at: Some(if awaited.is_empty() { now } else { now + grace }),
            reconcile_at: Some(now + grace),
            awaited,
        }
    }

    /// Returns true for a neighbor of the previous run that has no path yet
    pub(crate) fn is_awaited(&self, peer: PeerName) -> bool {
        self.awaited.contains(&peer)
    }

    /// Returns this advice about unreachable hosts, unless they have had no time to connect
    pub(crate) fn advice_or_wait(&self, advice: &'static str, now: Instant) -> &'static str {
        match now < self.started + api::RECONNECT_TIME {
            true => "weaved has just started, so give them a minute to connect",
            false => advice,
        }
    }

    /// Handles a neighbor that has a path or left the network
    pub(crate) fn stop_awaiting(&mut self, peer: PeerName, now: Instant) {
        if !self.awaited.remove(&peer) || !self.awaited.is_empty() {
            return;
        }
        if let Some(at) = &mut self.reconcile_at {
            *at = now + RECONCILE_DELAY;
        }
    }

    /// Handles new routes: frames are read once the sleeve can forward them to every earlier neighbor
    pub(crate) fn routes_changed(&mut self, topology: &Topology, now: Instant) {
        let Some(at) = &mut self.read_at else { return };
        let has_route = |peer: &PeerName| topology.unicast(*peer).is_some();
        if self.awaited.iter().all(has_route) {
            *at = self.started;
        } else if topology.peers.keys().any(has_route) {
            // Before the first route, every frame that is read is lost, so waiting costs nothing.
            *at = (*at).min(now + READ_DELAY);
        }
    }

    /// Returns the commands that are due, each once
    pub(crate) fn handle_timeout(
        &mut self,
        mesh: &Mesh,
        now: Instant,
    ) -> impl Iterator<Item = Command> + use<> {
        let read = self.read_at.take_if(|at| *at <= now);
        // Adopted flows are the only way to a neighbor that the mesh still waits for.
        if let Some(at) = &mut self.reconcile_at
            && *at <= now
            && let Some(deadline) = mesh.restart_deadline()
        {
            *at = deadline;
        }
        let reconcile = self.reconcile_at.take_if(|at| *at <= now);
        let commands = [
            read.map(|_due| Command::ReadFrames),
            reconcile.map(|_due| Command::ReconcileFlows),
        ];
        commands.into_iter().flatten()
    }

    /// Returns the time for [`RestartTimers::handle_timeout`]
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        [self.read_at, self.reconcile_at].into_iter().flatten().min()
    }
}
