//! The MAC addresses that a host gives to its containers.

use std::ops::RangeInclusive;

use crate::{Mac, PeerName};

/// The 4,096 MAC addresses of one host, by which all others know where its containers are
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MacBlock(Mac);

impl MacBlock {
    /// The bits that all addresses of a block share
    pub const MASK: u64 = 0xffff_ffff_f000;

    /// The number of addresses for containers
    pub const CAPACITY: u16 = 0xfff;

    /// Returns the block of a host; every release has to compute the same one
    pub const fn of(host: PeerName) -> Self {
        // Fibonacci hashing spreads the consecutive names that operators choose.
        let spread = host.mac().to_bits().wrapping_mul(0x9e37_79b9_7f4a_7c15);
        Self::around(Mac::from_bits(spread >> 16).to_local_unicast())
    }

    /// Returns the block in which an address lies, whether or not a host has it
    pub const fn around(mac: Mac) -> Self {
        Self(Mac::from_bits(mac.to_bits() & Self::MASK))
    }

    /// Returns the first address, to which other hosts send the requests for addresses of this host
    pub const fn steering_address(self) -> Mac {
        self.0
    }

    /// Returns an address for a container; the numbers wrap around
    pub const fn address(self, number: u32) -> Mac {
        let offset = number.rem_euclid(Self::CAPACITY as u32).saturating_add(1);
        Mac::from_bits(self.0.to_bits() | offset as u64)
    }

    /// Returns all its addresses
    pub const fn addresses(self) -> RangeInclusive<Mac> {
        self.0..=Mac::from_bits(self.0.to_bits() | Self::CAPACITY as u64)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn block(number: u64) -> MacBlock {
        MacBlock::of(Mac::from_bits(number).into())
    }

    #[test]
    fn block_of_a_name_never_changes() {
        assert_eq!(block(1).steering_address().to_string(), "9e:37:79:b9:70:00");
    }

    #[test]
    fn consecutive_names_have_different_blocks() {
        assert_eq!(BTreeSet::from_iter((0..4096).map(block)).len(), 4096);
    }

    #[test]
    fn containers_get_each_address_but_the_first() {
        let given = BTreeSet::from_iter((0..10_000).map(|number| block(1).address(number)));
        assert_eq!(given.len(), usize::from(MacBlock::CAPACITY));
        assert!(given.iter().all(|mac| MacBlock::around(*mac) == block(1)));
        assert!(!given.contains(&block(1).steering_address()));
    }
}
