//! Replies and messages that wait until the state on which they depend is durable.
//!
//! ```text
//!   change 1 ── message a ── change 2 ── reply b, message c    durable(1): send a    durable(2): send b, c
//! ```
//!
//! Each persistent change of the addresses has a number. A reply or message that follows a change waits until all
//! changes up to that number are durable, while all other work of the control plane continues.

use std::collections::{BTreeSet, VecDeque};

use gossip::Channel;
use ipam::Ticket;
use ipnetwork::Ipv4Network;
use model::{PeerName, bump};

/// Reply of the address allocation to a request
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum IpamReply {
    /// The container has the address
    Granted(Ipv4Network),
    /// The peer was removed, and had this number of addresses
    Removed(u64),
    /// The initial allocation is complete, or this peer may stop
    Done,
}

/// Limit for the size of waiting messages; a disk that responds never lets so many accumulate
const MAX_BYTES: usize = 8 << 20;
/// Limit for the number of waiting messages
const MAX_MESSAGES: usize = 1024;

/// Replies and messages that wait for the disk
#[derive(Debug, Default)]
pub(crate) struct DurabilityQueue {
    /// Number of the last persistent change
    last_change: u64,
    /// Number up to which all changes are durable
    durable: u64,
    /// Number of the change that must be durable before neighbors receive the changes
    flood: Option<u64>,
    replies: VecDeque<(u64, Ticket, IpamReply)>,
    messages: VecDeque<(u64, Message)>,
    bytes: usize,
    /// Neighbors for whom a message was dropped
    missed: BTreeSet<PeerName>,
    dropped: u64,
    /// Disabled before the state is deleted: nothing waits
    is_disabled: bool,
}

/// A message to a neighbor
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Message {
    pub(crate) peer: PeerName,
    pub(crate) channel: Channel,
    pub(crate) bytes: Vec<u8>,
}

impl DurabilityQueue {
    /// Returns the number for another persistent change
    pub(crate) fn next_change(&mut self) -> u64 {
        self.last_change = self.last_change.saturating_add(1);
        self.last_change
    }

    /// Returns the number of the last persistent change
    pub(crate) const fn last_change(&self) -> u64 {
        self.last_change
    }

    /// Handles the durable write of all changes up to this number
    pub(crate) fn set_durable(&mut self, number: u64) {
        self.durable = self.durable.max(number);
    }

    /// Disables all waiting
    pub(crate) const fn disable(&mut self) {
        self.is_disabled = true;
    }

    /// Requests a message about the changes to neighbors
    pub(crate) const fn flood(&mut self) {
        self.flood = Some(self.last_change);
    }

    /// Returns true, once, if neighbors must receive the changes and these are durable
    pub(crate) fn take_flood(&mut self) -> bool {
        let passes = self.flood.is_some_and(|number| self.is_durable(number));
        self.flood.take_if(|_number| passes).is_some()
    }

    /// Adds a reply that depends on all changes so far
    pub(crate) fn push_reply(&mut self, ticket: Ticket, reply: IpamReply) {
        self.replies.push_back((self.last_change, ticket, reply));
    }

    /// Returns true if the reply to this ticket waits for the disk
    pub(crate) fn has_reply(&self, ticket: Ticket) -> bool {
        self.replies.iter().any(|(_, of, _)| *of == ticket)
    }

    /// Returns the next reply that may be sent
    pub(crate) fn take_reply(&mut self) -> Option<(Ticket, IpamReply)> {
        let (number, ..) = self.replies.front()?;
        if !self.is_durable(*number) {
            return None;
        }
        let (_number, ticket, reply) = self.replies.pop_front()?;
        Some((ticket, reply))
    }

    /// Removes and returns the replies that depend on changes up to this number, because their write failed
    pub(crate) fn take_failed(&mut self, number: u64) -> Vec<(Ticket, IpamReply)> {
        let durable = self.durable;
        let (failed, rest): (VecDeque<_>, VecDeque<_>) = std::mem::take(&mut self.replies)
            .into_iter()
            .partition(|(of, ..)| *of > durable && *of <= number);
        self.replies = rest;
        let without_number = |(_number, ticket, reply)| (ticket, reply);
        failed.into_iter().map(without_number).collect()
    }

    /// Removes and returns the reply to a request that timed out, if the reply waits for the disk
    pub(crate) fn cancel(&mut self, ticket: Ticket) -> Option<IpamReply> {
        let at = self.replies.iter().position(|(_, of, _)| *of == ticket)?;
        self.replies.remove(at).map(|(_, _, reply)| reply)
    }

    /// Adds a message that depends on all changes so far
    pub(crate) fn push_message(&mut self, message: Message) {
        let bytes = self.bytes.saturating_add(message.bytes.len());
        let is_full = bytes > MAX_BYTES || self.messages.len() >= MAX_MESSAGES;
        if is_full && !self.is_durable(self.last_change) {
            bump(&mut self.dropped);
            self.missed.insert(message.peer);
            return;
        }
        self.bytes = bytes;
        self.messages.push_back((self.last_change, message));
    }

    /// Returns the next message that may be sent
    pub(crate) fn take_message(&mut self) -> Option<Message> {
        let (number, _message) = self.messages.front()?;
        if !self.is_durable(*number) {
            return None;
        }
        let (_number, message) = self.messages.pop_front()?;
        self.bytes = self.bytes.saturating_sub(message.bytes.len());
        Some(message)
    }

    /// Returns the neighbors for whom messages were dropped, once they can receive messages again
    pub(crate) fn take_missed(&mut self) -> BTreeSet<PeerName> {
        if self.missed.is_empty() || !self.is_durable(self.last_change) {
            return BTreeSet::new();
        }
        std::mem::take(&mut self.missed)
    }

    /// Returns the number of dropped messages
    pub(crate) const fn dropped(&self) -> u64 {
        self.dropped
    }

    const fn is_durable(&self, number: u64) -> bool {
        self.is_disabled || self.durable >= number
    }
}

#[cfg(test)]
mod tests {
    use ipam::Ticket;

    use super::*;

    fn message(peer: u8, len: usize) -> Message {
        Message {
            peer: format!("02:00:00:00:00:{peer:02x}").parse().unwrap(),
            channel: Channel(2),
            bytes: vec![0; len],
        }
    }

    #[test]
    fn holds_back_all_that_depends_on_a_change_until_it_is_durable() {
        let mut queue = DurabilityQueue::default();
        queue.push_message(message(1, 1));
        assert_eq!(queue.take_message(), Some(message(1, 1)), "no change");
        let one = queue.next_change();
        queue.flood();
        queue.push_reply(Ticket(1), IpamReply::Done);
        queue.push_message(message(1, 2));
        let two = queue.next_change();
        queue.push_reply(Ticket(2), IpamReply::Removed(7));
        queue.push_message(message(2, 3));
        assert!(!queue.take_flood());
        assert_eq!(queue.take_reply(), None);
        assert_eq!(queue.take_message(), None);
        queue.set_durable(one);
        assert!(queue.take_flood());
        assert!(!queue.take_flood(), "once");
        assert_eq!(queue.take_reply(), Some((Ticket(1), IpamReply::Done)));
        assert_eq!(queue.take_reply(), None);
        assert_eq!(queue.take_message(), Some(message(1, 2)));
        assert_eq!(queue.take_message(), None);
        queue.set_durable(two);
        assert_eq!(queue.take_reply(), Some((Ticket(2), IpamReply::Removed(7))));
        assert_eq!(queue.take_message(), Some(message(2, 3)));
    }

    #[test]
    fn fails_replies_of_failed_writes_and_keeps_messages_waiting() {
        let mut queue = DurabilityQueue::default();
        let one = queue.next_change();
        queue.push_reply(Ticket(1), IpamReply::Done);
        queue.push_message(message(1, 1));
        queue.next_change();
        queue.push_reply(Ticket(2), IpamReply::Done);
        assert_eq!(queue.take_failed(one), [(Ticket(1), IpamReply::Done)]);
        assert_eq!(queue.take_failed(one), []);
        assert!(queue.has_reply(Ticket(2)) && !queue.has_reply(Ticket(1)));
        assert_eq!(queue.cancel(Ticket(2)), Some(IpamReply::Done));
        assert_eq!(queue.cancel(Ticket(2)), None);
        assert_eq!(queue.take_message(), None, "the message still waits");
        queue.disable();
        assert_eq!(
            queue.take_message(),
            Some(message(1, 1)),
            "before the state is deleted"
        );
    }

    #[test]
    fn keeps_reply_whose_change_became_durable() {
        let mut queue = DurabilityQueue::default();
        let one = queue.next_change();
        queue.push_reply(Ticket(1), IpamReply::Done);
        queue.set_durable(one);
        assert_eq!(queue.take_failed(one), []);
        assert_eq!(queue.take_reply(), Some((Ticket(1), IpamReply::Done)));
    }

    #[test]
    fn limits_memory_of_waiting_messages() {
        let mut queue = DurabilityQueue::default();
        let one = queue.next_change();
        let big = MAX_BYTES / 4;
        for peer in 1..=6 {
            queue.push_message(message(peer, big));
        }
        assert_eq!(queue.dropped(), 2);
        assert_eq!(queue.take_missed(), BTreeSet::new(), "nothing is durable yet");
        queue.set_durable(one);
        let missed = [message(5, 0).peer, message(6, 0).peer];
        assert_eq!(queue.take_missed(), BTreeSet::from(missed));
        assert_eq!(queue.take_missed(), BTreeSet::new());
        for peer in 1..=4 {
            assert_eq!(queue.take_message(), Some(message(peer, big)));
        }
        assert_eq!(queue.bytes, 0);
        queue.next_change();
        for _ in 0..2 * MAX_MESSAGES {
            queue.push_message(message(1, 0));
        }
        assert_eq!(queue.messages.len(), MAX_MESSAGES);
    }
}
