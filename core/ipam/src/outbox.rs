//! Changes that the driver has to persist, announce to neighbors, and report.

use std::collections::VecDeque;
use std::net::Ipv4Addr;

use crate::output::{Event, Output};
use crate::range::Span;
use crate::state::{Change, Held};

/// Pending changes, and the outputs that follow from them
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    persist: Persist,
    addresses: Vec<(Ipv4Addr, Option<Held>)>,
    announce: Announce,
    /// Address ranges whose registers neighbors have to receive
    spans: Vec<Span>,
    /// The ranges among these whose superseded registers neighbors have to receive too
    histories: Vec<Span>,
    has_changes: bool,
    /// Outputs that have to wait until the changes are durable
    deferred: Vec<Output>,
    outputs: VecDeque<Output>,
}

/// Parts of the stored state that changed
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Persist {
    pub(crate) space: bool,
    pub(crate) ledger: bool,
    pub(crate) record: bool,
    /// Records of other owners, and when they were last seen
    pub(crate) peers: bool,
}

/// Parts of the replicated state that changed, beside registers
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Announce {
    pub(crate) ledger: bool,
    pub(crate) record: bool,
}

impl Outbox {
    /// Persists a state that was not stored before
    pub(crate) fn persist_all(&mut self) {
        self.persist = Persist {
            space: true,
            ledger: true,
            record: true,
            peers: true,
        };
    }

    pub(crate) fn persist_space(&mut self) {
        self.persist.space = true;
    }

    pub(crate) fn persist_ledger(&mut self) {
        self.persist.ledger = true;
    }

    pub(crate) fn persist_record(&mut self) {
        self.persist.record = true;
    }

    pub(crate) fn persist_peers(&mut self) {
        self.persist.peers = true;
    }

    /// Persists the container of an address, or that it has none
    pub(crate) fn persist_address(&mut self, address: Ipv4Addr, held: Option<Held>) {
        self.addresses.push((address, held));
    }

    pub(crate) fn announce_space(&mut self, span: Span) {
        self.spans.push(span);
    }

    /// Announces registers together with the superseded ones that lead to them
    pub(crate) fn announce_history(&mut self, span: Span) {
        self.announce_space(span);
        self.histories.push(span);
    }

    pub(crate) fn take_histories(&mut self) -> Vec<Span> {
        std::mem::take(&mut self.histories)
    }

    pub(crate) fn announce_ledger(&mut self) {
        self.announce.ledger = true;
    }

    pub(crate) fn announce_record(&mut self) {
        self.announce.record = true;
    }

    /// Notes a change that other machines may have to react to
    pub(crate) fn mark_changed(&mut self) {
        self.has_changes = true;
    }

    pub(crate) const fn has_changes(&self) -> bool {
        self.has_changes
    }

    /// Begins another round of reactions
    pub(crate) fn clear_changes(&mut self) {
        self.has_changes = false;
    }

    /// Returns true if this peer's record has to be signed
    pub(crate) const fn announces_record(&self) -> bool {
        self.announce.record
    }

    /// Queues an output that follows from changes: it waits until they are durable
    pub(crate) fn defer(&mut self, output: Output) {
        self.deferred.push(output);
    }

    pub(crate) fn event(&mut self, event: Event) {
        self.defer(Output::Event(event));
    }

    /// Queues an output that follows from durable state only
    pub(crate) fn push(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    pub(crate) fn take_persist(&mut self) -> Persist {
        std::mem::take(&mut self.persist)
    }

    pub(crate) fn take_addresses(&mut self) -> Vec<(Ipv4Addr, Option<Held>)> {
        std::mem::take(&mut self.addresses)
    }

    /// Returns the address ranges to announce, in order
    pub(crate) fn take_spans(&mut self) -> Vec<Span> {
        let mut spans = std::mem::take(&mut self.spans);
        spans.sort_unstable();
        spans.dedup();
        spans
    }

    pub(crate) fn take_announce(&mut self) -> Announce {
        std::mem::take(&mut self.announce)
    }

    /// Queues all that is pending: the change first, so that nobody learns of state that can still be lost
    pub(crate) fn flush(&mut self, change: Change) {
        if !change.is_empty() {
            self.outputs.push_back(Output::Keep(change));
        }
        if !self.spans.is_empty() || self.announce != Announce::default() {
            self.outputs.push_back(Output::Flood);
        }
        self.outputs.extend(self.deferred.drain(..));
    }

    pub(crate) fn poll(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn persists_before_announcing_and_reporting() {
        let mut outbox = Outbox::default();
        outbox.event(Event::Fenced);
        outbox.announce_ledger();
        let change = Change {
            ledger: Some(vec![1]),
            ..Change::default()
        };
        outbox.flush(change.clone());
        let outputs: Vec<Output> = std::iter::from_fn(|| outbox.poll()).collect();
        let expected = [Output::Keep(change), Output::Flood, Output::Event(Event::Fenced)];
        assert_eq!(outputs, expected);
    }

    #[test]
    fn flushes_nothing_without_changes() {
        let mut outbox = Outbox::default();
        outbox.flush(Change::default());
        assert_eq!(outbox.poll(), None);
    }

    #[test]
    fn announces_each_span_once_in_order() {
        let mut outbox = Outbox::default();
        for address in [7, 3, 7] {
            outbox.announce_space(Span::one(address));
        }
        assert_eq!(outbox.take_spans(), [Span::one(3), Span::one(7)]);
        assert_eq!(outbox.take_spans(), []);
    }
}
