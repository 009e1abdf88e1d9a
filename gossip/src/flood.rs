//! Distribution of changed records to neighbors.
//!
//! A peer sends its changed record to each neighbor. A receiver forwards it only to those of its neighbors
//! that the record itself does not name: the writer reaches the others directly. In a full mesh nothing is
//! forwarded; the next comparison of digests recovers records lost with a connection.
//!
//! Each change costs one copy per neighbor, and a hostile member can change the records of invented peers
//! without end. Changes are therefore rate-limited, by name and by the neighbor that sends them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use model::{Deadlines, PeerName, Rate, later};
use replica::RateLimiter;

use crate::records::PeerRecord;

/// Rate of changes of one record, in bytes: a host that finds its neighbors changes its record dozens of
/// times in a few seconds
const RATE_PER_PEER: Rate = Rate {
    per_second: 32.0 * 1024.0,
    burst: 256.0 * 1024.0,
};

/// Minimum cost of a change: a small record can change 32 times at once, and then four times a second
const MIN_CHANGE_COST: usize = 8 * 1024;

/// Rate of all records from one neighbor, in bytes, as each is forwarded to many
const RATE_PER_SENDER: Rate = Rate {
    per_second: 256.0 * 1024.0,
    burst: 2.0 * 1024.0 * 1024.0,
};

/// Maximum delay of a change: neighbors compare their tables by then
const MAX_DELAY: Duration = Duration::from_secs(30);

/// Changed records that wait for their batch and their rate limit
///
/// If a record changes again while it waits, only the newest version is sent.
#[derive(Debug)]
pub(crate) struct Flood {
    /// Changed records, with the neighbors that already have them
    changed: BTreeMap<PeerName, BTreeSet<PeerName>>,
    due: Deadlines<PeerName>,
    /// Changes before this time are sent together
    batch: Option<Instant>,
    /// Earliest time of the next batch
    batch_from: Option<Instant>,
    /// Earliest time of the next change of this host's record
    own_from: Option<Instant>,
    names: RateLimiter<PeerName>,
    senders: RateLimiter<PeerName>,
}

impl Default for Flood {
    fn default() -> Self {
        Self {
            changed: BTreeMap::new(),
            due: Deadlines::default(),
            batch: None,
            batch_from: None,
            own_from: None,
            names: RateLimiter::new(RATE_PER_PEER, MAX_DELAY),
            senders: RateLimiter::new(RATE_PER_SENDER, MAX_DELAY),
        }
    }
}

impl Flood {
    /// Sends further changes at this time or later, together
    pub(crate) const fn hold_batch(&mut self, from: Instant) {
        self.batch_from = Some(from);
    }

    /// Sends the next change of this host's record at this time or later
    pub(crate) const fn hold_own(&mut self, from: Instant) {
        self.own_from = Some(from);
    }

    /// Adds a changed record with its size; `sender` is the neighbor that sent it, none for changes of this
    /// host
    pub(crate) fn push(
        &mut self,
        (name, bytes): (PeerName, usize),
        sender: Option<PeerName>,
        delay: Duration,
        now: Instant,
    ) {
        let is_waiting = self.changed.insert(name, sender.into_iter().collect()).is_some();
        let end = later(now, delay).max(self.batch_from.unwrap_or(now));
        let mut due = match sender {
            Some(_) if is_waiting && self.due.get(&name).is_some_and(|due| due <= end) => return,
            Some(sender) => {
                let batch = self.batch.filter(|batch| (now..end).contains(batch));
                let batch = batch.unwrap_or(end);
                if batch > now {
                    self.batch = Some(batch);
                }
                let turn = self.senders.ready_at(sender, 1, now);
                self.senders.charge(sender, bytes, now);
                batch.max(turn)
            }
            None => self.own_from.map_or(end, |from| end.max(from)),
        };
        due = due.max(self.names.ready_at(name, 1, now));
        match self.due.get(&name).filter(|_| is_waiting) {
            // An urgent change takes the place of one that has time.
            Some(before) => due = due.min(before),
            None => self.names.charge(name, bytes.max(MIN_CHANGE_COST), now),
        }
        self.due.set(name, Some(due));
    }

    /// Notes that a neighbor already has this record
    pub(crate) fn mark_known(&mut self, name: PeerName, neighbor: PeerName) {
        if let Some(known_by) = self.changed.get_mut(&name) {
            known_by.insert(neighbor);
        }
    }

    /// Takes the changes that are due, if there are any
    pub(crate) fn take_due(&mut self, now: Instant) -> Option<Changes> {
        let due = self.due.take_due(now).into_iter();
        let due: BTreeMap<_, _> = due.filter_map(|name| self.changed.remove_entry(&name)).collect();
        (!due.is_empty()).then_some(Changes(due))
    }

    pub(crate) fn timeout(&self) -> Option<Instant> {
        self.due.first().map(|(due, _)| due)
    }
}

/// Changes that are sent together
pub(crate) struct Changes(BTreeMap<PeerName, BTreeSet<PeerName>>);

impl Changes {
    /// Returns true if the record of this peer changed
    pub(crate) fn contains(&self, peer: PeerName) -> bool {
        self.0.contains_key(&peer)
    }

    /// Returns for each of these neighbors the names of the records that it needs; `neighbors` is in ascending order,
    /// `record` returns the current record of a peer, and `us` is the writer of one of them
    pub(crate) fn needed_by<'a>(
        &self,
        neighbors: &[PeerName],
        us: PeerName,
        record: impl Fn(PeerName) -> Option<&'a PeerRecord>,
    ) -> Vec<Vec<PeerName>> {
        let mut needed = vec![Vec::new(); neighbors.len()];
        for (name, known_by) in &self.0 {
            let Some(record) = record(*name) else {
                continue;
            };
            // The writer sends its record to its own neighbors.
            let mut told = record.connections.names().filter(|_| *name != us).peekable();
            for (neighbor, needed) in neighbors.iter().zip(&mut needed) {
                while told.next_if(|other| other < neighbor).is_some() {}
                let writer_sends = told.peek() == Some(neighbor) || name == neighbor;
                if !writer_sends && !known_by.contains(neighbor) {
                    needed.push(*name);
                }
            }
        }
        needed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::tests::{name, record};

    #[test]
    fn changes_are_sent_in_batches() {
        let start = Instant::now();
        let delay = Duration::from_millis(20);
        let mut flood = Flood::default();
        flood.push((name(1), 200), Some(name(3)), delay, start);
        flood.push((name(2), 200), Some(name(3)), delay, start + delay / 2);
        assert!(flood.take_due(start + delay / 2).is_none());
        let changes = flood.take_due(start + delay).unwrap();
        assert_eq!(changes.0.len(), 2);
        assert_eq!(flood.timeout(), None);
    }

    #[test]
    fn an_urgent_change_of_our_record_does_not_wait_for_an_earlier_one_that_has_time() {
        let start = Instant::now();
        let (soon, late) = (Duration::from_millis(20), Duration::from_secs(1));
        let mut flood = Flood::default();
        flood.push((name(0), 200), None, late, start);
        flood.push((name(1), 200), Some(name(3)), soon, start);
        assert!(
            flood
                .take_due(start + soon)
                .is_some_and(|changes| !changes.contains(name(0)))
        );
        assert_eq!(flood.timeout(), Some(start + late));
        flood.push((name(0), 200), None, soon, start + soon);
        flood.push((name(0), 200), None, late, start + soon);
        assert_eq!(flood.timeout(), Some(start + 2 * soon));
        flood.take_due(start + 2 * soon).unwrap();
        flood.hold_own(start + late);
        flood.push((name(0), 200), None, soon, start + 2 * soon);
        assert_eq!(flood.timeout(), Some(start + late));
    }

    #[test]
    fn a_constantly_changing_record_is_sent_four_times_a_second() {
        let start = Instant::now();
        let delay = Duration::from_millis(20);
        let mut flood = Flood::default();
        let mut sent = |from: u32, to: u32, bytes| {
            let at = |turn| start + delay * turn;
            let turns = (from..to).filter(|turn| {
                flood.push((name(1), bytes), Some(name(3)), delay, at(*turn));
                flood.take_due(at(turn + 1)).is_some()
            });
            turns.count()
        };
        // As many changes as a host makes that starts in a cluster of a dozen
        assert_eq!(sent(0, 30, 200), 30);
        sent(30, 100, 200);
        assert!((38..=42).contains(&sent(100, 600, 200)), "in ten seconds");
        // A record with 4095 links
        assert!(sent(600, 1100, 115_000) <= 4);
    }

    #[test]
    fn changes_from_one_neighbor_do_not_delay_those_of_others() {
        let start = Instant::now();
        let mut flood = Flood::default();
        for n in 100..200 {
            flood.push((name(n), 115_000), Some(name(3)), Duration::ZERO, start);
        }
        flood.push((name(1), 200), Some(name(4)), Duration::ZERO, start);
        let at_once: Vec<PeerName> = flood.take_due(start).unwrap().0.into_keys().collect();
        assert!(
            at_once.contains(&name(1)) && at_once.len() < 25,
            "{}",
            at_once.len()
        );
        // The others follow later.
        let rest = flood
            .take_due(start + MAX_DELAY + Duration::from_secs(1))
            .unwrap();
        assert_eq!(at_once.len() + rest.0.len(), 101);
    }

    #[test]
    fn forwards_records_to_neighbors_that_the_writer_does_not_reach() {
        let start = Instant::now();
        let mut flood = Flood::default();
        flood.push((name(1), 200), Some(name(3)), Duration::ZERO, start);
        let changes = flood.take_due(start).unwrap();
        let received = record(1, 1, &[0, 2]);
        let neighbors = [1, 2, 3, 4].map(name);
        let needed = changes.needed_by(&neighbors, name(0), |_| Some(&received));
        // Not its writer, a neighbor of its writer, or the sender
        assert_eq!(needed, [vec![], vec![], vec![], vec![name(1)]]);
    }

    #[test]
    fn our_own_record_goes_to_every_neighbor() {
        let start = Instant::now();
        let mut flood = Flood::default();
        flood.push((name(0), 200), None, Duration::ZERO, start);
        let changes = flood.take_due(start).unwrap();
        let own = record(0, 1, &[1]);
        let needed = changes.needed_by(&[name(1)], name(0), |_| Some(&own));
        assert_eq!(needed, [[name(0)]]);
    }
}
