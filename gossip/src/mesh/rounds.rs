//! The pace of gossip among many hosts.
//!
//! A change costs each host a wake-up and a write for each neighbor, however small it is. So while changes follow each
//! other closely, as when many hosts join, gossip is sent in rounds: one write for each neighbor, with only the newest
//! version of each record, and one computation of routes. Single changes do not wait, nor does the loss of a route.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use model::{Bucket, PeerName, Rate, later};

use super::{Mesh, SendError};
use crate::message::{Channel, Message};
use crate::output::ConnId;
use crate::selection::MAX_DEGREE;
use crate::wire;

/// Rate of rounds; the burst has room for all that one new host causes
const ROUNDS: Rate = Rate {
    per_second: 2.0,
    burst: 16.0,
};

/// Time in which further gossip belongs to the same round
const ROUND: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(super) struct Rounds {
    budget: Bucket,
    /// End of the latest round
    open_until: Instant,
    /// Connections with output that waits for the next round
    waiting: BTreeSet<ConnId>,
    /// Time of that round
    pub(super) due: Option<Instant>,
}

impl Rounds {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            budget: Bucket::full(ROUNDS, now),
            open_until: now,
            waiting: BTreeSet::new(),
            due: None,
        }
    }

    /// Counts gossip that is sent now
    pub(super) fn count(&mut self, now: Instant) {
        if now >= self.open_until && self.budget.take(ROUNDS, now) {
            self.open_until = later(now, ROUND);
        }
    }
}

impl Mesh {
    /// Like [`Mesh::send`], for gossip: among many hosts with many changes, it waits for up to half a second
    ///
    /// # Errors
    ///
    /// As for [`Mesh::send`].
    pub fn spread(
        &mut self,
        peer: PeerName,
        channel: Channel,
        bytes: Vec<u8>,
        now: Instant,
    ) -> Result<(), SendError> {
        let conn = self.connection_for(peer, bytes.len())?;
        let (message, wait) = (Message::Channel(channel, bytes), self.until_round(now));
        if wait.is_zero() || now < self.rounds.open_until {
            self.rounds.count(now);
            self.send_message(conn, &message);
        } else if let Some(connection) = self.connections.get_mut(&conn) {
            // Any other message on the connection takes it along, so the order is kept.
            connection.send(&wire::encode(&message));
            self.rounds.waiting.insert(conn);
            self.rounds.due.get_or_insert_with(|| later(now, wait));
        }
        Ok(())
    }

    /// Returns the time for which gossip has to wait
    pub(super) fn until_round(&self, now: Instant) -> Duration {
        if self.table.len() <= MAX_DEGREE {
            return Duration::ZERO;
        }
        let next = self.rounds.budget.ready_at(1.0, ROUNDS);
        next.saturating_duration_since(now)
    }

    /// Sends the output that has waited for its round
    pub(super) fn finish_round(&mut self, now: Instant) {
        if self.rounds.due.take_if(|due| *due <= now).is_none() {
            return;
        }
        self.rounds.count(now);
        for conn in std::mem::take(&mut self.rounds.waiting) {
            if let Some(connection) = self.connections.get_mut(&conn) {
                self.outputs.send(conn, connection.take_output());
            }
        }
    }
}
