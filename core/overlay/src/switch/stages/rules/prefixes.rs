//! Spans of numbers as prefixes, which a flow can match.

/// Numbers from the first to the last, inclusive
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(in crate::switch::stages) struct Span {
    pub(in crate::switch::stages) first: u32,
    pub(in crate::switch::stages) last: u32,
}

/// Step between the lengths of prefixes
///
/// Each length is a mask in the kernel. Flows cost a packet nothing, but a lookup that is not cached tries mask after
/// mask, also those of other stages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(in crate::switch::stages) enum Stride {
    /// The fewest flows
    Bit = 1,
    /// A quarter of the masks, for about four times the flows
    Nibble = 4,
}

impl Stride {
    /// Returns the mask of the widest prefix that contains a number and lies within its span
    pub(in crate::switch::stages) fn prefix_around(self, number: u32, span: Span) -> u32 {
        let masks = (0..u32::BITS)
            .step_by(self as usize)
            .map(|bits| !(u32::MAX >> bits));
        let mut fitting = masks.filter(|mask| number & mask >= span.first && number | !mask <= span.last);
        fitting.next().unwrap_or(u32::MAX)
    }

    /// Returns the first number of each prefix of a span
    pub(in crate::switch::stages) fn prefixes(self, span: Span) -> impl Iterator<Item = u32> {
        std::iter::successors(Some(span.first), move |first| {
            let last = first | !self.prefix_around(*first, span);
            last.checked_add(1).filter(|next| *next <= span.last)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_span_is_covered_by_the_fewest_prefixes() {
        let of = |first, last| Stride::Bit.prefixes(Span { first, last }).collect::<Vec<_>>();
        assert_eq!(of(0, u32::MAX), [0]);
        assert_eq!(of(80, 80), [80]);
        assert_eq!(of(3, 17), [3, 4, 8, 16]);
        assert_eq!(of(1, 65_534).len(), 30);
        assert_eq!(of(1, u32::MAX).len(), 32);
    }

    #[test]
    fn nibbles_cover_a_span_by_whole_hexadecimal_digits() {
        let prefixes = Stride::Nibble.prefixes(Span {
            first: 0xde,
            last: 0x201,
        });
        assert_eq!(
            Vec::from_iter(prefixes),
            [0xde, 0xdf, 0xe0, 0xf0, 0x100, 0x200, 0x201]
        );
    }
}
