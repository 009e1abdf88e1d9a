//! The pace of gossip among many hosts.
//!
//! A change costs each host a wake-up and a write for each neighbor, however small it is. So while changes follow each
//! other closely, as when many hosts join, gossip is sent in rounds: one write for each neighbor, with only the newest
//! version of each record, and one computation of routes. Single changes do not wait, nor does the loss of a route
//! on a host with enough CPU time.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use model::{Bucket, PeerName, Rate, later};

use super::Mesh;
use crate::message::{Channel, Message};
use crate::output::{ConnId, SendError};
use crate::selection::MAX_DEGREE;
use crate::wire;

/// Rate of rounds; the burst has room for all that one new host causes
const ROUNDS: Rate = Rate {
    per_second: 2.0,
    burst: 16.0,
};

/// Number of hosts that together have one round of records a second, if that is less than [`ROUNDS`]: many hosts that
/// join at once cost each of them one record, but only so many rounds
const HOSTS_PER_ROUND: f64 = 25.0;

/// Lowest rate of rounds of records
const MIN_RECORD_ROUNDS: f64 = 0.2;

/// Time for which a round of records may be due without a change, until the run of changes is over
const PAUSE: Duration = Duration::from_secs(2);

/// Size of the gossip for one neighbor that is worth a write of its own
const MAX_WAITING: usize = 64 << 10;

/// Delay of a timer that shows a lack of CPU time
const LATE: Duration = Duration::from_millis(100);

/// Time for which such a lack is assumed to last
const STRAIN: Duration = Duration::from_secs(10);

/// Time in which further gossip belongs to the same round
const ROUND: Duration = Duration::from_millis(20);

/// Budget of rounds, and the end of the latest one
#[derive(Debug)]
struct Budget {
    bucket: Bucket,
    open_until: Instant,
}

impl Budget {
    fn full(now: Instant) -> Self {
        Self {
            bucket: Bucket::full(ROUNDS, now),
            open_until: now,
        }
    }

    /// Counts gossip that is sent now; returns true if it opens a round
    fn count(&mut self, rate: Rate, now: Instant) -> bool {
        let opens = now >= self.open_until && self.bucket.take(rate, now);
        if opens {
            self.open_until = later(now, ROUND);
        }
        opens
    }
}

#[derive(Debug)]
pub(super) struct Rounds {
    all: Budget,
    /// Rounds that have records; while their budget is used up, all gossip waits
    with_records: Budget,
    /// Earliest time of the next of these; it stays although the rate changes with each new host
    records_from: Instant,
    /// Time from which the run of records is over, and their budget full again
    run_until: Instant,
    /// End of the time after a late timer in which the loss of a route waits like any other change
    strained_until: Instant,
    /// Encoded messages that wait for the next round
    waiting: BTreeMap<ConnId, Vec<u8>>,
    /// Time of that round
    pub(super) due: Option<Instant>,
}

impl Rounds {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            all: Budget::full(now),
            with_records: Budget::full(now),
            records_from: now,
            run_until: now,
            strained_until: now,
            waiting: BTreeMap::new(),
            due: None,
        }
    }

    /// Handles the delay of a timer
    ///
    /// Hosts without enough CPU time lose paths that work, and to tell all others at once would cost them more.
    pub(super) fn timer_was_late(&mut self, late: Duration, now: Instant) {
        if late >= LATE {
            self.strained_until = later(now, STRAIN);
        }
    }

    /// Counts gossip that is sent now
    pub(super) fn count(&mut self, now: Instant) {
        self.all.count(ROUNDS, now);
    }
}

impl Mesh {
    /// Like [`Mesh::send`], for gossip: among many hosts with many changes, it waits for a round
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
        let (message, wait) = (
            wire::encode(&Message::Channel(channel, bytes)),
            self.until_round(now),
        );
        let waiting = self.rounds.waiting.entry(conn).or_default();
        waiting.extend(message);
        if waiting.len() >= MAX_WAITING || wait.is_zero() || now < self.rounds.all.open_until {
            self.rounds.count(now);
            self.send_waiting(conn);
        } else {
            self.rounds.due.get_or_insert_with(|| later(now, wait));
        }
        Ok(())
    }

    /// Returns the time for which gossip has to wait
    pub(super) fn until_round(&self, now: Instant) -> Duration {
        if self.present_hosts() <= MAX_DEGREE {
            return Duration::ZERO;
        }
        let next = self.rounds.all.bucket.ready_at(1.0, ROUNDS);
        next.max(self.rounds.records_from).saturating_duration_since(now)
    }

    /// Returns the time for which a changed record waits; it `is_urgent` if it may end routes
    pub(super) fn record_delay(&self, is_urgent: bool, now: Instant) -> Duration {
        if is_urgent && now >= self.rounds.strained_until {
            return Duration::ZERO;
        }
        self.until_round(now)
    }

    /// Returns true while records come in rounds, so that each neighbor is written to anyway
    pub(super) fn has_record_rounds(&self, now: Instant) -> bool {
        self.present_hosts() > MAX_DEGREE && self.run_ends(2.0, now).is_some()
    }

    /// Returns the end of a long run of changed records, unless further ones follow; none without such a run
    pub(super) fn quiet_at(&self, now: Instant) -> Option<Instant> {
        self.run_ends(ROUNDS.burst / 2.0, now)
    }

    /// Returns the end of the current run, if it has left fewer rounds than these in the budget
    fn run_ends(&self, rounds: f64, now: Instant) -> Option<Instant> {
        let is_spent = self.rounds.with_records.bucket.level(self.record_rate(), now) < rounds;
        Some(self.rounds.run_until).filter(|end| is_spent && now < *end)
    }

    /// Counts records that are sent now
    pub(super) fn count_record_round(&mut self, now: Instant) {
        let (rate, rounds) = (self.record_rate(), &mut self.rounds);
        rounds.count(now);
        if now >= rounds.run_until {
            rounds.with_records.bucket = Bucket::full(rate, now);
        }
        if rounds.with_records.count(rate, now) {
            rounds.records_from = rounds.with_records.bucket.ready_at(1.0, rate);
        }
        rounds.run_until = later(rounds.records_from.max(now), PAUSE);
    }

    /// Returns the number of hosts that get the gossip: records of unreachable ones must not slow it down
    pub(super) fn present_hosts(&self) -> usize {
        self.table.len().saturating_sub(self.unreachable.len())
    }

    fn record_rate(&self) -> Rate {
        let per_second = HOSTS_PER_ROUND / self.present_hosts() as f64;
        Rate {
            per_second: per_second.clamp(MIN_RECORD_ROUNDS, ROUNDS.per_second),
            ..ROUNDS
        }
    }

    /// Sends the output that has waited for its round
    pub(super) fn finish_round(&mut self, now: Instant) {
        if self.rounds.due.take_if(|due| *due <= now).is_none() {
            return;
        }
        self.rounds.count(now);
        for (conn, messages) in std::mem::take(&mut self.rounds.waiting) {
            self.send_encoded(conn, &messages);
        }
    }

    /// Sends the gossip that waits on a connection
    pub(super) fn send_waiting(&mut self, conn: ConnId) {
        if let Some(messages) = self.rounds.waiting.remove(&conn) {
            self.send_encoded(conn, &messages);
        }
    }
}
