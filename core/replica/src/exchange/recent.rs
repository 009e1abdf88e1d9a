//! A memory of the latest changes, within limits of time and size.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use model::later;

/// The first eight bytes of the BLAKE3 hash of a part
pub(super) type ChangeId = u64;

/// Values by the ids of changes; the oldest ones leave first
#[derive(Debug)]
pub(super) struct Recent<V> {
    lifetime: Duration,
    max_weight: usize,
    weight: usize,
    values: BTreeMap<ChangeId, V>,
    /// The end, id and weight of each value, in the order of arrival
    order: VecDeque<(Instant, ChangeId, usize)>,
}

impl<V> Recent<V> {
    pub(super) const fn new(lifetime: Duration, max_weight: usize) -> Self {
        Self {
            lifetime,
            max_weight,
            weight: 0,
            values: BTreeMap::new(),
            order: VecDeque::new(),
        }
    }

    /// Returns the former value, whose end and weight the new one keeps
    pub(super) fn insert(&mut self, id: ChangeId, value: V, weight: usize, now: Instant) -> Option<V> {
        let former = self.values.insert(id, value);
        if former.is_none() {
            self.order.push_back((later(now, self.lifetime), id, weight));
            self.weight = self.weight.saturating_add(weight);
        }
        self.expire(now);
        former
    }

    pub(super) fn get(&self, id: ChangeId) -> Option<&V> {
        self.values.get(&id)
    }

    /// Visits all values, the oldest first
    pub(super) fn for_each(&mut self, mut visit: impl FnMut(ChangeId, &mut V)) {
        for (_end, id, _weight) in &self.order {
            if let Some(value) = self.values.get_mut(id) {
                visit(*id, value);
            }
        }
    }

    pub(super) fn expire(&mut self, now: Instant) {
        while let Some(&(end, id, weight)) = self.order.front()
            && (end <= now || self.weight > self.max_weight)
        {
            self.order.pop_front();
            self.values.remove(&id);
            self.weight = self.weight.saturating_sub(weight);
        }
    }
}
