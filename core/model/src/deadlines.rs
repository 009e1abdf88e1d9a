//! Deadlines of many things, so that the next one is found without a walk over all.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

/// Deadlines in the order of time, at most one for each key
#[derive(Debug)]
pub struct Deadlines<K> {
    ordered: BTreeSet<(Instant, K)>,
    by_key: BTreeMap<K, Instant>,
}

impl<K> Default for Deadlines<K> {
    fn default() -> Self {
        Self {
            ordered: BTreeSet::new(),
            by_key: BTreeMap::new(),
        }
    }
}

impl<K: Ord + Clone> Deadlines<K> {
    /// Sets, moves or removes the deadline of a key
    pub fn set(&mut self, key: K, due: Option<Instant>) {
        let before = match due {
            Some(due) => self.by_key.insert(key.clone(), due),
            None => self.by_key.remove(&key),
        };
        if before == due {
            return;
        }
        let key = match before {
            Some(before) => self.ordered.take(&(before, key)).map(|(_, key)| key),
            None => Some(key),
        };
        self.ordered.extend(due.zip(key));
    }

    /// Returns the earliest deadline and its key
    pub fn first(&self) -> Option<(Instant, &K)> {
        self.ordered.first().map(|(due, key)| (*due, key))
    }

    /// Removes and returns the keys whose deadlines have passed, the earliest first
    pub fn take_due(&mut self, now: Instant) -> Vec<K> {
        let mut due = Vec::new();
        while self.ordered.first().is_some_and(|(at, _)| *at <= now) {
            if let Some((_, key)) = self.ordered.pop_first() {
                self.by_key.remove(&key);
                due.push(key);
            }
        }
        due
    }

    /// Returns the deadline of a key
    pub fn get(&self, key: &K) -> Option<Instant> {
        self.by_key.get(key).copied()
    }

    /// Returns the keys with a deadline, in their order
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.by_key.keys()
    }

    /// Returns true without any deadline
    pub fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    /// Returns the number of deadlines
    pub fn len(&self) -> usize {
        self.by_key.len()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn deadlines_pass_in_order_and_can_be_moved() {
        let start = Instant::now();
        let at = |secs| start + Duration::from_secs(secs);
        let mut deadlines = Deadlines::default();
        for (key, secs) in [(1, 5), (2, 3), (3, 9), (4, 3), (2, 7), (5, 1)] {
            deadlines.set(key, Some(at(secs)));
        }
        deadlines.set(5, None);
        assert_eq!(deadlines.first(), Some((at(3), &4)));
        assert_eq!((deadlines.get(&2), deadlines.get(&5)), (Some(at(7)), None));
        assert_eq!(deadlines.take_due(at(7)), [4, 1, 2]);
        assert!(deadlines.keys().eq([&3]));
        assert_eq!(deadlines.len(), 1);
    }
}
