//! All IPv4 addresses, divided by the place to which a request for them goes; no flow can be a default.

use std::collections::BTreeMap;

use model::PeerName;
use openvswitch_sys::{Masked, PortNo};

use super::rules::prefixes::{Span, Stride};
use crate::steering::{OwnedSpan, PortDirectory};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::switch) enum Target {
    Port(PortNo),
    Host(PeerName),
    Unknown,
}

/// The last address and the target of each span, by its first address; there are no gaps
#[derive(Debug)]
pub(in crate::switch) struct Targets(BTreeMap<u32, (u32, Target)>);

impl Default for Targets {
    fn default() -> Self {
        Self([(0, (u32::MAX, Target::Unknown))].into())
    }
}

impl Targets {
    pub(in crate::switch) fn new(owners: &[OwnedSpan], ports: &PortDirectory<PortNo>) -> Self {
        let mut targets = Self::default();
        for span in owners {
            targets.cut_out(span.first.to_bits(), span.last.to_bits(), Target::Host(span.host));
        }
        for (address, (port, _mac)) in &ports.holders {
            targets.cut_out(address.to_bits(), address.to_bits(), Target::Port(*port));
        }
        targets
    }

    /// Returns the prefix that shares the flow of an address, and its target
    pub(in crate::switch) fn find(&self, address: u32) -> (Masked<u32>, Target) {
        let (span, target) = self.span_of(address);
        (
            Masked::new(address, Stride::Nibble.prefix_around(address, span)),
            target,
        )
    }

    /// Returns the prefixes of the spans that another division lacks
    pub(in crate::switch) fn prefixes_beyond(
        &self,
        other: Option<&Self>,
    ) -> impl Iterator<Item = (Masked<u32>, Target)> {
        let own = self
            .0
            .iter()
            .filter(move |(first, span)| other.and_then(|other| other.0.get(first)) != Some(span));
        let firsts = own.flat_map(|(&first, &(last, _target))| Stride::Nibble.prefixes(Span { first, last }));
        firsts.map(|first| self.find(first))
    }

    fn span_of(&self, address: u32) -> (Span, Target) {
        let (&first, &(last, target)) = self
            .0
            .range(..=address)
            .next_back()
            .expect("a span begins at zero");
        (Span { first, last }, target)
    }

    /// Gives a part of one span another target
    fn cut_out(&mut self, first: u32, last: u32, target: Target) {
        let (around, former) = self.span_of(first);
        if around.first < first {
            self.0.insert(around.first, (first.saturating_sub(1), former));
        }
        self.0.insert(first, (last.min(around.last), target));
        if last < around.last {
            self.0.insert(last.saturating_add(1), (around.last, former));
        }
    }
}
