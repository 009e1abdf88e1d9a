//! Values of which only some bits are known, and comparisons of them.

use std::ops::Bound;

/// The result of a condition for a kind of packets; the maximum of two is their disjunction
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Truth {
    Never,
    Maybe,
    Always,
}

impl Truth {
    pub(super) const fn inverted_if(self, is_inverted: bool) -> Self {
        match (self, is_inverted) {
            (Self::Never, true) => Self::Always,
            (Self::Always, true) => Self::Never,
            (Self::Maybe, true) | (_, false) => self,
        }
    }
}

/// A byte of a kind of packets; a bit that is neither known nor varying is the same for all packets of one lease
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Bits {
    /// Zero outside the known bits
    value: u8,
    known: u8,
    /// Bits that differ among the packets of one lease
    pub(super) varying: u8,
}

impl Bits {
    pub(super) const STEADY: Self = Self::varying(0);
    pub(super) const VARYING: Self = Self::varying(u8::MAX);

    pub(super) const fn exactly(value: u8) -> Self {
        Self::STEADY.with_known(u8::MAX, value)
    }

    pub(super) fn of(bytes: &[u8]) -> Vec<Self> {
        bytes.iter().copied().map(Self::exactly).collect()
    }

    pub(super) const fn varying(varying: u8) -> Self {
        Self {
            value: 0,
            known: 0,
            varying,
        }
    }

    pub(super) const fn with_known(self, mask: u8, value: u8) -> Self {
        Self {
            value: (self.value & !mask) | (value & mask),
            known: self.known | mask,
            varying: self.varying & !mask,
        }
    }

    /// Returns `(self & mask) ^ xor`
    pub(super) const fn masked(self, mask: u8, xor: u8) -> Self {
        let masked = self.with_known(!mask, 0);
        masked.with_known(masked.known, masked.value ^ xor)
    }

    /// Returns what two alternatives have in common
    pub(super) const fn or(self, other: Self) -> Self {
        let agreeing = self.known & other.known & !(self.value ^ other.value);
        Self::varying(self.varying | other.varying).with_known(agreeing, self.value)
    }
}

/// Some values, in the order of their bytes
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Values {
    One(Vec<u8>),
    /// The first value, and the end
    Range(Vec<u8>, Bound<Vec<u8>>),
    Unknown,
}

impl Values {
    pub(super) fn between(first: &[u8], last: &[u8]) -> Self {
        Self::Range(first.to_vec(), Bound::Included(last.to_vec()))
    }

    pub(super) fn contain(&self, bits: &[Bits]) -> Truth {
        let lowest = || bits.iter().map(|bits| bits.value);
        let highest = || bits.iter().map(|bits| bits.value | !bits.known);
        let (is_possible, is_certain) = match self {
            Self::One(value) => {
                let is_possible = bits
                    .iter()
                    .zip(value)
                    .all(|(bits, byte)| byte & bits.known == bits.value);
                (is_possible, lowest().eq(highest()))
            }
            Self::Range(first, end) => {
                let lowest = Vec::from_iter(lowest());
                let highest = Vec::from_iter(highest());
                let is_before_end = |value: &Vec<u8>| match end {
                    Bound::Included(last) => value <= last,
                    Bound::Excluded(end) => value < end,
                    Bound::Unbounded => true,
                };
                let is_possible = highest >= *first && is_before_end(&lowest);
                let is_certain = lowest >= *first && is_before_end(&highest);
                (is_possible, is_certain)
            }
            Self::Unknown => return Truth::Maybe,
        };
        match (is_possible, is_certain) {
            (false, _) => Truth::Never,
            (true, false) => Truth::Maybe,
            (true, true) => Truth::Always,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn no_value_contradicts_a_comparison([value, other, mask, xor, first, last] in any::<[u8; 6]>()) {
            let bits = [Bits::exactly(value).or(Bits::exactly(other)).masked(mask, xor)];
            let actual = (value & mask) ^ xor;
            for (values, is_member) in [
                (Values::One(vec![actual]), true),
                (Values::One(vec![first]), actual == first),
                (Values::between(&[first], &[last]), (first..=last).contains(&actual)),
                (Values::Range(vec![first], Bound::Excluded(vec![last])), (first..last).contains(&actual)),
            ] {
                prop_assert_ne!(values.contain(&bits), Truth::Always.inverted_if(is_member));
            }
        }
    }
}
