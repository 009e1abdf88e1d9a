//! Planned events.

use std::collections::BTreeMap;

/// Planned events in the order of their times, and events of one time in the order of their planning
#[derive(Debug)]
pub struct Agenda<T, E> {
    events: BTreeMap<(T, u64), E>,
    count: u64,
}

impl<T, E> Default for Agenda<T, E> {
    fn default() -> Self {
        Self {
            events: BTreeMap::new(),
            count: 0,
        }
    }
}

impl<T: Ord + Copy, E> Agenda<T, E> {
    /// Plans an event
    pub fn plan(&mut self, at: T, event: E) {
        self.count += 1;
        self.events.insert((at, self.count), event);
    }

    /// Returns the time of the next event
    pub fn next_at(&self) -> Option<T> {
        self.events.first_key_value().map(|((at, _), _)| *at)
    }

    /// Takes the next event if it is due at `now`, with its time
    pub fn pop_due(&mut self, now: T) -> Option<(T, E)> {
        let first = self.events.first_entry().filter(|first| first.key().0 <= now)?;
        let ((at, _), event) = first.remove_entry();
        Some((at, event))
    }

    /// Cancels all other events
    pub fn retain(&mut self, mut is_kept: impl FnMut(&E) -> bool) {
        self.events.retain(|_, event| is_kept(event));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_due_in_order() {
        let mut agenda = Agenda::default();
        for (at, event) in [(5, "c"), (3, "a"), (3, "b"), (9, "d")] {
            agenda.plan(at, event);
        }
        agenda.retain(|event| *event != "c");
        assert_eq!(agenda.next_at(), Some(3));
        let due: Vec<_> = std::iter::from_fn(|| agenda.pop_due(8)).collect();
        assert_eq!(due, [(3, "a"), (3, "b")]);
        assert_eq!(agenda.next_at(), Some(9));
    }
}
