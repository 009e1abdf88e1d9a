//! Arithmetic with stretches of addresses; the last address there is ends one like any other.

use std::net::Ipv4Addr;

use ipnetwork::Ipv4Network;
use serde::{Deserialize, Serialize};

/// Addresses from the first to the last; never none
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Span {
    pub(crate) first: u32,
    pub(crate) last: u32,
}

impl Span {
    /// None if the first comes after the last
    pub(crate) fn new(first: u32, last: u32) -> Option<Self> {
        (first <= last).then_some(Self { first, last })
    }

    pub(crate) const fn one(address: u32) -> Self {
        Self {
            first: address,
            last: address,
        }
    }

    /// All addresses of a network
    pub(crate) fn of(network: Ipv4Network) -> Self {
        Self {
            first: network.network().into(),
            last: network.broadcast().into(),
        }
    }

    /// Returns the host addresses of a network: all but the first and the last
    pub(crate) fn hosts(network: Ipv4Network) -> Option<Self> {
        Self::of(network).without_ends()
    }

    pub(crate) fn without_ends(self) -> Option<Self> {
        Self::new(self.first.checked_add(1)?, self.last.checked_sub(1)?)
    }

    /// Returns the first address, with the prefix length that all addresses share
    pub(crate) fn network(self) -> Option<Ipv4Network> {
        Ipv4Network::new(self.first.into(), (self.first ^ self.last).leading_zeros() as u8).ok()
    }

    pub(crate) const fn len(self) -> u64 {
        (self.last.saturating_sub(self.first) as u64).saturating_add(1)
    }

    pub(crate) const fn contains(self, address: u32) -> bool {
        self.first <= address && address <= self.last
    }

    pub(crate) const fn covers(self, other: Self) -> bool {
        self.first <= other.first && other.last <= self.last
    }

    /// Returns true if `next` begins right after this span
    pub(crate) fn touches(self, next: Self) -> bool {
        self.last.checked_add(1) == Some(next.first)
    }

    pub(crate) fn meet(self, other: Self) -> Option<Self> {
        Self::new(self.first.max(other.first), self.last.min(other.last))
    }

    pub(crate) fn addresses(self) -> (Ipv4Addr, Ipv4Addr) {
        (self.first.into(), self.last.into())
    }

    /// The first block of so many addresses in it that begins at a multiple of its length, a power of two
    pub(crate) fn aligned(self, len: u64) -> Option<Self> {
        let first = u64::from(self.first).checked_next_multiple_of(len)?;
        let last = first.checked_add(len)?.checked_sub(1)?;
        (last <= u64::from(self.last)).then_some(Self {
            first: first as u32,
            last: last as u32,
        })
    }

    /// The stretch shared among `count`, in halves of halves, so that each gets whole networks where
    /// that can be
    pub(crate) fn shares(self, count: usize) -> Vec<Option<Self>> {
        let left = count / 2;
        let middle = self.first.saturating_add((self.len() / 2) as u32);
        match Self::new(self.first, middle).filter(|_| self.len() > 1) {
            _ if count == 0 => vec![],
            Some(half) if count > 1 => {
                let low = Self {
                    last: half.last.saturating_sub(1),
                    ..half
                };
                let high = Self {
                    first: half.last,
                    ..self
                };
                let mut shares = low.shares(left);
                shares.extend(high.shares(count.saturating_sub(left)));
                shares
            }
            Some(_) | None => {
                let mut shares = vec![None; count];
                shares[0] = Some(self);
                shares
            }
        }
    }
}

/// Returns the parts of `span` without the `taken` addresses, which ascend
pub(crate) fn free_of(span: Span, taken: impl IntoIterator<Item = u32>) -> Vec<Span> {
    let mut free = Vec::new();
    let mut next = Some(span.first);
    for address in taken.into_iter().filter(|address| span.contains(*address)) {
        let Some(first) = next else { break };
        if let Some(before) = address.checked_sub(1).and_then(|last| Span::new(first, last)) {
            free.push(before);
        }
        next = address.checked_add(1);
    }
    free.extend(next.and_then(|first| Span::new(first, span.last)));
    free
}

/// The parts of `span` in these stretches, which ascend
pub(crate) fn meeting(stretches: &[Span], span: Span) -> impl Iterator<Item = Span> {
    let from = stretches.partition_point(|stretch| stretch.last < span.first);
    let rest = stretches.iter().skip(from);
    rest.map_while(move |stretch| stretch.meet(span))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn span(text: &str) -> Span {
        Span::of(text.parse().unwrap())
    }

    #[test]
    fn handles_last_address_of_ipv4() {
        let all = span("0.0.0.0/0");
        assert_eq!(all.len(), 1 << 32);
        assert_eq!(all.shares(2)[1], Some(span("128.0.0.0/1")));
        let end = span("255.255.255.252/30");
        assert_eq!(
            free_of(end, [u32::MAX]),
            [Span {
                last: u32::MAX - 1,
                ..end
            }]
        );
        assert_eq!(end.aligned(2), Some(span("255.255.255.252/31")));
        assert_eq!(Span::one(u32::MAX).aligned(2), None);
        assert_eq!(
            Span::hosts("255.255.255.252/30".parse().unwrap()).unwrap().len(),
            2
        );
        assert_eq!(Span::hosts("1.2.3.4/32".parse().unwrap()), None);
    }

    #[test]
    fn divides_span_among_three() {
        let shares = span("10.32.0.0/12").shares(3);
        let lens: Vec<u64> = shares.iter().map(|share| share.unwrap().len()).collect();
        assert_eq!(lens, [1 << 19, 1 << 18, 1 << 18]);
    }

    proptest! {
        #[test]
        fn shares_cover_span_in_order_without_overlap(first: u32, len in 1..5000u32, count in 1..20usize) {
            let whole = Span { first, last: first.saturating_add(len - 1) };
            let shares = whole.shares(count);
            prop_assert_eq!(shares.len(), count);
            let mut next = u64::from(whole.first);
            for share in shares.into_iter().flatten() {
                prop_assert_eq!(u64::from(share.first), next);
                next = u64::from(share.last) + 1;
            }
            prop_assert_eq!(next, u64::from(whole.last) + 1);
        }

        #[test]
        fn free_and_taken_addresses_cover_span(first: u32, len in 1..64u32, taken: std::collections::BTreeSet<u8>) {
            let whole = Span { first, last: first.saturating_add(len - 1) };
            let taken: Vec<u32> = taken.iter().filter_map(|t| first.checked_add((*t).into())).collect();
            let free: u64 = free_of(whole, taken.clone()).iter().map(|span| span.len()).sum();
            let inside = taken.iter().filter(|address| whole.contains(**address)).count() as u64;
            prop_assert_eq!(free + inside, whole.len());
        }
    }
}
