//! Messages in transit between peers.

use std::collections::{BTreeMap, VecDeque};

use rand::{Rng, RngExt as _};

use crate::link;

/// Messages in transit: those from one peer to another arrive in order, all others in any
#[derive(Debug)]
pub struct Transit<P> {
    /// By sender and receiver; none is empty
    queues: BTreeMap<(P, P), VecDeque<Vec<u8>>>,
}

impl<P> Default for Transit<P> {
    fn default() -> Self {
        let queues = BTreeMap::new();
        Self { queues }
    }
}

impl<P: Ord + Copy> Transit<P> {
    /// Sends a message
    pub fn send(&mut self, from: P, to: P, message: Vec<u8>) {
        self.queues.entry((from, to)).or_default().push_back(message);
    }

    /// Loses the messages between two peers
    pub fn lose(&mut self, one: P, other: P) {
        self.queues
            .retain(|(from, to), _| link(*from, *to) != link(one, other));
    }

    /// Delivers the next message from the lowest sender: its sender, its receiver, and the message
    pub fn deliver_first(&mut self) -> Option<(P, P, Vec<u8>)> {
        let ends = *self.queues.first_key_value()?.0;
        self.deliver(ends)
    }

    /// Delivers the next message of random peers
    pub fn deliver_random(&mut self, rng: &mut impl Rng) -> Option<(P, P, Vec<u8>)> {
        if self.queues.is_empty() {
            return None;
        }
        let ends = *self.queues.keys().nth(rng.random_range(0..self.queues.len()))?;
        self.deliver(ends)
    }

    fn deliver(&mut self, ends: (P, P)) -> Option<(P, P, Vec<u8>)> {
        let queue = self.queues.get_mut(&ends)?;
        let message = queue.pop_front()?;
        if queue.is_empty() {
            self.queues.remove(&ends);
        }
        Some((ends.0, ends.1, message))
    }

    /// Returns the number of messages
    pub fn len(&self) -> usize {
        self.queues.values().map(VecDeque::len).sum()
    }

    /// Returns true if there are no messages
    pub fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;
    use rand::rngs::StdRng;

    use super::*;

    #[test]
    fn messages_between_two_peers_arrive_in_order() {
        let mut transit = Transit::default();
        for (from, to, message) in [(1, 2, 1), (1, 2, 2), (2, 1, 3), (2, 3, 4)] {
            transit.send(from, to, vec![message]);
        }
        let mut rng = StdRng::seed_from_u64(1);
        let delivered: Vec<_> = std::iter::from_fn(|| transit.deliver_random(&mut rng)).collect();
        let of_first = delivered.iter().filter(|(from, ..)| *from == 1);
        assert!(of_first.map(|(.., message)| message[0]).eq([1, 2]));
        assert_eq!((delivered.len(), transit.is_empty()), (4, true));
    }

    #[test]
    fn loses_messages_of_both_directions() {
        let mut transit = Transit::default();
        for (from, to) in [(1, 2), (2, 1), (2, 3)] {
            transit.send(from, to, vec![]);
        }
        transit.lose(2, 1);
        assert_eq!(transit.len(), 1);
        assert_eq!(transit.deliver_first(), Some((2, 3, vec![])));
        assert_eq!(transit.deliver_first(), None);
    }
}
