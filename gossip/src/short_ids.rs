//! Short ids: 12-bit ids, unique for each peer.
//!
//! Each peer draws a random id. If two peers have the same one, the peer with the higher name takes another
//! that no known peer has. It does so at once while it is new in the network. Later a change
//! costs traffic, and an invented peer can claim any id, so the claim has to last, each time twice as long.
//! Meanwhile peers send to the one that they knew first ([`Topology`](crate::Topology)). That may be the
//! higher name, whose host may never change: after three times as long, the lower one does.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use model::{PeerName, ShortId, later};
use rand::RngExt;
use rand::rngs::StdRng;

use crate::table::Table;

/// Time for which a host counts as new after it met its first peer
const NEW_HOST: Duration = Duration::from_secs(5);

/// Time for which another peer's claim has to last before the first change
const CLAIM_DURATION: Duration = Duration::from_secs(10);

/// Maximum of that time
const MAX_CLAIM_DURATION: Duration = Duration::from_secs(300);

/// Claims by other peers on this host's short id
#[derive(Debug, Default)]
pub(crate) struct Conflict {
    /// Time at which the first other peer was met
    first_peer_at: Option<Instant>,
    /// Time since which a peer with a lower name has the id
    since: Option<Instant>,
    /// Time since which a peer with a higher name has the id
    since_higher: Option<Instant>,
    /// Number of changes that cost traffic
    changes: u32,
}

impl Conflict {
    /// Updates the claim of a lower name; returns true if it is time to draw another id
    pub(crate) fn must_yield(&mut self, is_claimed: bool, knows_others: bool, now: Instant) -> bool {
        if knows_others {
            self.first_peer_at.get_or_insert(now);
        }
        self.since = is_claimed.then(|| self.since.unwrap_or(now));
        self.due().is_some_and(|due| due <= now)
    }

    /// Updates the claim of a higher name
    pub(crate) fn set_claimed_by_higher(&mut self, is_claimed: bool, now: Instant) {
        self.since_higher = is_claimed.then(|| self.since_higher.unwrap_or(now));
    }

    /// Notes that another id was drawn
    pub(crate) const fn changed(&mut self) {
        if self.since.is_some() || self.since_higher.is_some() {
            self.changes = self.changes.saturating_add(1);
        }
        (self.since, self.since_higher) = (None, None);
    }

    /// Returns the time at which to draw another id
    pub(crate) fn due(&self) -> Option<Instant> {
        let factor = 2_u32.saturating_pow(self.changes);
        let wait = CLAIM_DURATION.saturating_mul(factor).min(MAX_CLAIM_DURATION);
        let is_new = |since| {
            self.first_peer_at
                .is_none_or(|first_peer_at| since <= later(first_peer_at, NEW_HOST))
        };
        let lower = self
            .since
            .map(|since| if is_new(since) { since } else { later(since, wait) });
        let higher = self
            .since_higher
            .map(|since| later(since, wait.saturating_mul(3)));
        lower.into_iter().chain(higher).min()
    }
}

/// Returns a random id
pub(crate) fn draw(rng: &mut StdRng) -> ShortId {
    ShortId::truncated(rng.random())
}

/// Returns true if a lower name than `name` has this id
pub(crate) fn is_claimed(name: PeerName, id: ShortId, table: &Table) -> bool {
    // Names are in ascending order: the first that is not lower ends the search.
    let mut lower = table.iter().take_while(|record| record.name < name);
    lower.any(|record| record.short_id == id)
}

/// Returns true if a higher name than `name` has this id
pub(crate) fn is_claimed_by_higher(name: PeerName, id: ShortId, table: &Table) -> bool {
    table
        .iter()
        .any(|record| record.name > name && record.short_id == id)
}

/// Returns the free id for a peer that has to change its own, if there is one
///
/// All peers whose ids belong to lower names take the next free ones after a hash of their names, in the order of
/// names. With the same table, each computes another id, so that one change is enough however many share an id.
pub(crate) fn free_for(name: PeerName, table: &Table) -> Option<ShortId> {
    let mut free: BTreeSet<ShortId> = (0..ShortId::COUNT).map(ShortId::truncated).collect();
    let mut waiting = BTreeSet::from([name]);
    for record in table.iter() {
        if !free.remove(&record.short_id) {
            waiting.insert(record.name);
        }
    }
    waiting.into_iter().find_map(|peer| {
        let first = ShortId::truncated(hash(peer));
        let id = free.range(first..).next().or_else(|| free.first()).copied();
        free.remove(&id?);
        (peer == name).then_some(id?)
    })
}

fn hash(name: PeerName) -> u16 {
    let hash = blake3::hash(&name.mac().octets());
    u16::from_le_bytes([hash.as_bytes()[0], hash.as_bytes()[1]])
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;
    use crate::records::PeerRecord;
    use crate::records::tests::{name, record};

    fn table(ids: &[(u16, u16)]) -> Table {
        let mut table = Table::default();
        for (n, id) in ids {
            let record = PeerRecord {
                short_id: ShortId::truncated(*id),
                ..record(*n, 1, &[])
            };
            table.merge(record, None, Instant::now());
        }
        table
    }

    #[test]
    fn the_lower_name_keeps_its_id_and_the_other_draws_a_free_one() {
        let table = table(&[(1, 7), (2, 7), (3, 8)]);
        let id = ShortId::truncated(7);
        assert!(!is_claimed(name(1), id, &table));
        assert!(is_claimed(name(2), id, &table));
        assert!(is_claimed_by_higher(name(1), id, &table) && !is_claimed_by_higher(name(2), id, &table));
        let other = free_for(name(2), &table).unwrap();
        assert!(![7, 8].contains(&other.value()));
    }

    #[test]
    fn finds_the_last_free_id() {
        let all_but_one: Vec<(u16, u16)> = (1..ShortId::COUNT)
            .map(|n| (n, if n == 5 { 4 } else { n }))
            .collect();
        let full = table(&all_but_one);
        let found = free_for(name(5), &full).unwrap();
        assert!([0, 5].contains(&found.value()));

        let every: Vec<(u16, u16)> = (0..ShortId::COUNT).map(|n| (n + 1, n)).collect();
        assert_eq!(free_for(name(9), &table(&every)), None);
    }

    #[test]
    #[ignore = "slow"]
    fn peers_with_the_same_id_compute_different_free_ones() {
        let ids: Vec<(u16, u16)> = (1..=3000).map(|n| (n, n % 700)).collect();
        let table = table(&ids);
        let losers = (701..=3000).map(name);
        let chosen: BTreeSet<ShortId> = losers.map(|peer| free_for(peer, &table).unwrap()).collect();
        assert_eq!(chosen.len(), 2300);
        assert!(chosen.iter().all(|id| id.value() >= 700));
    }

    #[test]
    fn the_lower_name_yields_if_the_higher_one_does_not() {
        let start = Instant::now();
        let at = |secs: u64| start + Duration::from_secs(secs);
        let mut id_conflict = Conflict::default();
        id_conflict.set_claimed_by_higher(true, at(0));
        assert!(!id_conflict.must_yield(false, true, at(0)));
        id_conflict.set_claimed_by_higher(true, at(20));
        assert_eq!(id_conflict.due(), Some(at(30)));
        assert!(id_conflict.must_yield(false, true, at(30)));
        id_conflict.changed();
        assert_eq!(id_conflict.due(), None);
    }

    #[test]
    fn a_new_peer_yields_at_once_and_others_to_lasting_claims() {
        let start = Instant::now();
        let at = |secs: u64| start + Duration::from_secs(secs);
        let mut id_conflict = Conflict::default();
        assert!(!id_conflict.must_yield(false, true, at(0)));
        assert!(id_conflict.must_yield(true, true, at(1)), "new in the network");
        id_conflict.changed();
        assert!(!id_conflict.must_yield(true, true, at(10)));
        assert!(!id_conflict.must_yield(true, true, at(19)));
        assert!(!id_conflict.must_yield(false, true, at(20)), "the claim is gone");
        assert!(!id_conflict.must_yield(true, true, at(30)));
        assert_eq!(id_conflict.due(), Some(at(50)));
        assert!(id_conflict.must_yield(true, true, at(50)));
        id_conflict.changed();
        id_conflict.changes = u32::MAX;
        assert!(!id_conflict.must_yield(true, true, at(60)));
        assert_eq!(id_conflict.due(), Some(at(360)));
    }
}
