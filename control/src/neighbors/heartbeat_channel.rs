//! Heartbeats on one path to a neighbor: keys and the neighbor's address.

use std::sync::Arc;
use std::time::Instant;

use model::PathKind;
use path::heartbeat::{Heartbeat, HeartbeatError, HeartbeatSealer};
use path::probe::{PathProbe, Roam};
use rand::CryptoRng;

use super::heartbeat_filter::HeartbeatFilter;
use super::params::HeartbeatKeys;

/// Heartbeats on one path; `A` is the address type
pub(super) struct HeartbeatChannel<A> {
    kind: PathKind,
    sealer: HeartbeatSealer,
    filter: Arc<HeartbeatFilter>,
    roam: Roam<A>,
}

/// Result of a genuine heartbeat
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Received {
    /// Heartbeats to send to the source address
    pub(super) replies: [Option<[u8; Heartbeat::LEN]>; 2],
    /// The neighbor has proved a new address
    pub(super) has_moved: bool,
    /// The source address is the proved address of the neighbor
    pub(super) is_from_proved_address: bool,
}

impl<A: Copy + Eq> HeartbeatChannel<A> {
    /// Returns a path that accepts heartbeats with these keys
    pub(super) fn new(kind: PathKind, filter: Arc<HeartbeatFilter>, keys: &HeartbeatKeys, remote: A) -> Self {
        filter.set_key(keys.incoming.clone());
        Self {
            kind,
            sealer: HeartbeatSealer::new(keys.outgoing.clone(), kind),
            filter,
            roam: Roam::new(remote),
        }
    }

    /// Takes new keys, for a neighbor at this address
    pub(super) fn reconnected(&mut self, keys: &HeartbeatKeys, remote: A) {
        *self = Self::new(self.kind, Arc::clone(&self.filter), keys, remote);
    }

    /// Drops all further heartbeats
    pub(super) fn clear_key(&self) {
        self.filter.clear_key();
    }

    pub(super) const fn filter(&self) -> &Arc<HeartbeatFilter> {
        &self.filter
    }

    /// Returns the address of the neighbor
    pub(super) const fn remote(&self) -> A {
        self.roam.remote()
    }

    /// Returns a sealed heartbeat; none if all counters of the key are used
    pub(super) fn seal(&mut self, beat: Heartbeat) -> Option<[u8; Heartbeat::LEN]> {
        self.sealer.seal(beat)
    }

    /// Handles a genuine heartbeat from `from`, in an outer IP packet of `size` bytes
    pub(super) fn receive(
        &mut self,
        probe: &mut PathProbe,
        beat: Heartbeat,
        (from, size): (A, u16),
        rng: &mut dyn CryptoRng,
        now: Instant,
    ) -> Result<Received, HeartbeatError> {
        let mut received = Received::default();
        match beat {
            Heartbeat::Ping(_) => {
                let pong = probe.handle_heartbeat(beat, size, now)?;
                let challenge = self.roam.handle_ping(from, || other_than(probe.id(), rng), now);
                received.replies = [pong, challenge].map(|beat| self.sealer.seal(beat?));
            }
            Heartbeat::Pong(fields) => {
                received.has_moved = self.roam.handle_pong(fields, from, now);
                // A reply from another address than the destination of the heartbeat proves neither address.
                if !received.has_moved && from == self.roam.remote() {
                    let _to_a_pong = probe.handle_heartbeat(beat, size, now)?;
                }
            }
        }
        received.is_from_proved_address = from == self.roam.remote();
        Ok(received)
    }
}

/// Returns a random id that differs from the id of the probe
fn other_than(probe: u64, rng: &mut dyn CryptoRng) -> u64 {
    let id = rng.next_u64();
    if id == probe { !id } else { id }
}
