//! The end of its space from which an owner takes addresses, and the blocks that it takes there.
//!
//! ```text
//!  first address                                                        last address
//!  │ the owner's containers, its donations ──►      free      ◄── those of its heir │
//! ```
//!
//! Each takeover raises the epoch by one, and the direction changes with the epoch. So an owner that was removed while
//! it ran and its heir begin at opposite ends, and meet only when nothing is left between them.

use crate::range::Span;
use crate::register::Register;

/// Kinds of addresses, in the order in which their owner uses them; an heir takes them in the opposite order
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tier {
    /// No heir has ever taken them over; used from the lowest address
    Original,
    /// Taken over an even number of times; used from the lowest address
    Even,
    /// Taken over an odd number of times; used from the highest address
    Odd,
}

/// End of a span
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    Low,
    High,
}

/// Adjacent addresses that no container has
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Free {
    pub(crate) span: Span,
    pub(crate) tier: Tier,
}

impl Tier {
    pub(crate) const ALL: [Self; 3] = [Self::Original, Self::Even, Self::Odd];

    pub(crate) const fn of(register: &Register) -> Self {
        match register.epoch {
            0 => Self::Original,
            epoch if epoch.is_multiple_of(2) => Self::Even,
            _ => Self::Odd,
        }
    }

    /// Returns the end at which the owner begins
    pub(crate) const fn near_end(self) -> End {
        match self {
            Self::Original | Self::Even => End::Low,
            Self::Odd => End::High,
        }
    }

    /// Returns the end at which an heir begins
    pub(crate) const fn far_end(self) -> End {
        match self.near_end() {
            End::Low => End::High,
            End::High => End::Low,
        }
    }

    /// Returns the spans of this tier, beginning at one end; `free` ascends
    pub(crate) fn spans(self, free: &[Free], from: End) -> Vec<Span> {
        let of_tier = free.iter().filter(|free| free.tier == self);
        let mut spans: Vec<Span> = of_tier.map(|free| free.span).collect();
        if from == End::High {
            spans.reverse();
        }
        spans
    }
}

impl End {
    /// Returns so many addresses at this end of a span, or all of it
    pub(crate) fn of(self, span: Span, len: u64) -> Span {
        let more = u32::try_from(len.saturating_sub(1)).unwrap_or(u32::MAX);
        match self {
            Self::Low => Span {
                last: span.first.saturating_add(more).min(span.last),
                ..span
            },
            Self::High => Span {
                first: span.last.saturating_sub(more).max(span.first),
                ..span
            },
        }
    }

    /// Returns the block of this length, a power of two, that is aligned and nearest to this end of a span
    fn aligned(self, span: Span, len: u64) -> Option<Span> {
        let lowest = span.aligned(len)?;
        let after = u64::from(span.last).saturating_add(1);
        let excess = after.checked_rem(len)? as u32;
        let last = span.last.saturating_sub(excess);
        Some(match self {
            Self::Low => lowest,
            Self::High => self.of(Span { last, ..span }, len),
        })
    }
}

/// Returns the number of addresses, without the first and the last one of their subnet
pub(crate) fn usable(free: &[Free], subnet: Span) -> u64 {
    free.iter().map(|free| usable_in(free.span, subnet)).sum()
}

pub(crate) fn usable_in(span: Span, subnet: Span) -> u64 {
    let ends = [subnet.first, subnet.last].into_iter();
    let ends = ends.filter(|end| span.contains(*end));
    span.len().saturating_sub(ends.count() as u64)
}

/// Returns the address that an owner gives to its next container
pub(crate) fn next_address(free: &[Free]) -> Option<u32> {
    let tier = free.iter().map(|free| free.tier).min()?;
    let end = tier.near_end();
    let spans = tier.spans(free, end);
    let nearest = end.of(*spans.first()?, 1).first;
    let mut candidates = spans
        .iter()
        .map(|span| end.of(*span, 2))
        .flat_map(|pair| match end {
            End::Low => [pair.first, pair.last],
            End::High => [pair.last, pair.first],
        });
    // People take an address that ends in .0 for a subnet, so it is used last.
    Some(
        candidates
            .find(|address| !address.is_multiple_of(256))
            .unwrap_or(nearest),
    )
}

/// Returns the largest aligned block of at most `most` addresses in the first of these tiers that has any
pub(crate) fn next_block(free: &[Free], tiers: [Tier; 3], most: u64, subnet: Span) -> Option<Span> {
    tiers.into_iter().find_map(|tier| {
        let end = tier.near_end();
        let spans = tier.spans(free, end);
        lengths_up_to(most).find_map(|len| block_at(end, &spans, len, subnet))
    })
}

/// Returns the largest aligned block of at most `most` addresses that its owner would use last
pub(crate) fn far_block(free: &[Free], most: u64, subnet: Span) -> Option<Span> {
    lengths_up_to(most).find_map(|len| {
        let mut tiers = Tier::ALL.into_iter().rev();
        tiers.find_map(|tier| block_at(tier.far_end(), &tier.spans(free, tier.far_end()), len, subnet))
    })
}

/// Returns the powers of two up to a limit, the largest first
fn lengths_up_to(most: u64) -> impl Iterator<Item = u64> {
    (0..=most.max(1).ilog2()).rev().map(|bits| 1 << bits)
}

/// Returns an aligned block at one end of the first span that has any
fn block_at(end: End, spans: &[Span], len: u64, subnet: Span) -> Option<Span> {
    // A single address has to be usable; a larger block may begin or end its subnet.
    let bounds = if len > 1 { subnet } else { subnet.without_ends()? };
    spans.iter().find_map(|span| end.aligned(span.meet(bounds)?, len))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SUBNET: Span = Span { first: 0, last: 255 };

    fn free(first: u32, last: u32, tier: Tier) -> Free {
        let span = Span { first, last };
        Free { span, tier }
    }

    #[test]
    fn original_addresses_come_first_and_inherited_ones_from_the_top() {
        let inherited = [free(1, 9, Tier::Odd), free(20, 29, Tier::Odd)];
        assert_eq!(next_address(&inherited), Some(29));
        let both = [inherited[0], free(40, 49, Tier::Original)];
        assert_eq!(next_address(&both), Some(40));
        assert_eq!(next_address(&[]), None);
    }

    #[test]
    fn address_that_looks_like_a_subnet_comes_last() {
        assert_eq!(next_address(&[free(256, 300, Tier::Original)]), Some(257));
        let skipped = free(256, 256, Tier::Original);
        assert_eq!(
            next_address(&[skipped, free(258, 300, Tier::Original)]),
            Some(258)
        );
        assert_eq!(next_address(&[skipped]), Some(256));
    }

    #[test]
    fn block_is_aligned_and_at_the_near_end() {
        let block = |free: Free, most| next_block(&[free], Tier::ALL, most, SUBNET);
        assert_eq!(block(free(3, 100, Tier::Original), 20), Span::new(16, 31));
        assert_eq!(block(free(3, 100, Tier::Odd), 20), Span::new(80, 95));
        assert_eq!(block(free(3, 6, Tier::Even), 16), Span::new(4, 5));
        assert_eq!(block(free(0, 1, Tier::Original), 1), Span::new(1, 1));
        assert_eq!(block(free(255, 255, Tier::Odd), 1), None);
    }
}
