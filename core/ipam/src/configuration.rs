//! The chain of configurations: who votes on the next one.
//!
//! The first configuration shares the range among its founders. Each decision of the present voters, as in
//! [`crate::decision`], makes the next one. Networks that started apart have chains of different lineages.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use model::PeerName;
use serde::{Deserialize, Serialize};

use crate::owner::{Incarnation, Owner};

/// The identity of a chain; of two that meet, the greater one counts if equally many voters support them
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Lineage(pub(crate) u64);

impl Lineage {
    /// Returns the lineage that starts at this time: an older one is greater, because more depends on it
    pub(crate) const fn started_at(at: Incarnation) -> Self {
        Self(FIRST_SEEDED.saturating_sub(at.0))
    }

    /// Returns the lineage of these founders, which is greater than any that peers agreed on
    pub(crate) fn seeded(founders: &BTreeSet<PeerName>) -> Self {
        let mut hasher = blake3::Hasher::new();
        for name in founders {
            hasher.update(&name.mac().octets());
        }
        let mut hash = [0; 4];
        hasher.finalize_xof().fill(&mut hash);
        let hash = u64::from(u32::from_be_bytes(hash));
        Self(FIRST_SEEDED.saturating_add(1).saturating_add(hash))
    }

    /// Returns true if a seed named the founders, without a vote
    pub(crate) const fn is_seeded(self) -> bool {
        self.0 > FIRST_SEEDED
    }

    /// Returns the lineage that continues this one of a version without signatures; all peers compute the same
    pub(crate) fn migrated(self) -> Self {
        let [a, b, c, d, e, ..] = *blake3::hash(&self.0.to_be_bytes()).as_bytes();
        let hash = u64::from_be_bytes([0, 0, 0, a, b, c, d, e]);
        Self::started_at(Incarnation((MIGRATED << MIGRATED_BITS) | hash))
    }

    /// Returns true if the lineage began without signatures, so that some registers have no proof
    pub(crate) const fn is_migrated(self) -> bool {
        FIRST_SEEDED.saturating_sub(self.0) >> MIGRATED_BITS == MIGRATED
    }
}

/// A number above all lineages that start at a time
const FIRST_SEEDED: u64 = 1 << 63;

/// The upper bits of the start of migrated lineages: 17 minutes in July 2020, before any real network
const MIGRATED: u64 = 1_520_000;
/// The bits that tell migrated lineages apart
const MIGRATED_BITS: u32 = 40;

/// The milliseconds of 2020-01-01: no network is older
pub(crate) const EARLIEST_MS: u64 = 1_577_836_800_000;
/// The bits of a lineage below its milliseconds
pub(crate) const SALT_BITS: u32 = 20;

/// A place in a chain, for one decision
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Slot {
    /// Zero for the first decision, which chooses the lineage
    pub(crate) lineage: Lineage,
    pub(crate) index: u64,
}

impl Slot {
    /// The place before any decision
    pub(crate) const NONE: Self = Self {
        lineage: Lineage(0),
        index: 0,
    };
}

/// The result of a decision: the owners that vote on the next one
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Configuration {
    pub(crate) slot: Slot,
    /// The owners that shared the range at first; every peer derives the first registers from them
    pub(crate) founders: BTreeSet<Owner>,
    pub(crate) voters: BTreeSet<Owner>,
}

impl Configuration {
    /// Returns the first configuration of a lineage, in which the lowest founders vote, `most` of them at most
    pub(crate) fn first(lineage: Lineage, founders: BTreeSet<Owner>, most: usize) -> Self {
        Self {
            slot: Slot { lineage, index: 0 },
            voters: founders.iter().take(most).copied().collect(),
            founders,
        }
    }

    /// Returns true if `next` follows this configuration, and all its quorums have a voter in common with each quorum
    /// of this one as far as they consist of voters of both
    ///
    /// That holds for equally many voters, an odd number: of an even number, half with the lowest voter is a quorum,
    /// and the lowest one may have been replaced.
    pub(crate) fn continues_in(&self, next: &Self) -> bool {
        let len = self.voters.len();
        next.slot == self.next_slot() && next.voters.len() == len && !len.is_multiple_of(2)
    }

    /// Returns true if a peer can have started the lineage: after 2020, or as the hash of the founders
    pub(crate) fn has_valid_lineage(&self) -> bool {
        let lineage = self.slot.lineage;
        if lineage.is_seeded() {
            let names = self.founders.iter().map(|owner| owner.name).collect();
            let mut founders = self.founders.iter();
            return lineage == Lineage::seeded(&names)
                && founders.all(|owner| owner.incarnation == Incarnation::SEED);
        }
        let oldest = Lineage::started_at(Incarnation(EARLIEST_MS << SALT_BITS));
        lineage > Lineage::default() && lineage <= oldest
    }

    /// Returns the order of configurations with equal support
    ///
    /// Two configurations of one slot exist only after a removal without a quorum: the lesser voters count.
    pub(crate) fn order(&self) -> (Slot, Reverse<&BTreeSet<Owner>>) {
        (self.slot, Reverse(&self.voters))
    }

    /// Returns the slot of the next decision
    pub(crate) const fn next_slot(&self) -> Slot {
        Slot {
            index: self.slot.index.saturating_add(1),
            ..self.slot
        }
    }
}

/// Returns true for more than half of the voters, or for half of them with the lowest one
///
/// Of a set of voters and the rest, exactly one is a quorum.
pub(crate) fn is_quorum(voters: &BTreeSet<Owner>, owners: &BTreeSet<Owner>) -> bool {
    let count = voters.intersection(owners).count().saturating_mul(2);
    let has_lowest = voters.first().is_some_and(|lowest| owners.contains(lowest));
    count > voters.len() || (count == voters.len() && has_lowest)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn owners(numbers: &BTreeSet<u8>) -> BTreeSet<Owner> {
        let owner = |n: &u8| Owner {
            name: PeerName::from(model::Mac::new([2, 0, 0, 0, 0, *n])),
            incarnation: Incarnation(1),
        };
        numbers.iter().map(owner).collect()
    }

    #[test]
    fn seeded_lineage_is_greater_than_older_and_older_than_younger() {
        let old = Lineage::started_at(Incarnation(1000));
        let young = Lineage::started_at(Incarnation(2000));
        let seeded = Lineage::seeded(&BTreeSet::new());
        assert!(seeded > old && old > young && young > Lineage::default());
        assert!(seeded.is_seeded() && !old.is_seeded());
        assert!(Lineage::started_at(Incarnation::MAX) > Lineage::default());
    }

    proptest! {
        #[test]
        fn either_some_voters_or_the_rest_are_a_quorum(
            voters in prop::collection::btree_set(0..12u8, 1..12), mask: u16,
        ) {
            let some = voters.iter().copied().filter(|n| mask & (1 << n) != 0).collect();
            let others = &voters - &some;
            let (voters, some, others) = (owners(&voters), owners(&some), owners(&others));
            prop_assert_ne!(is_quorum(&voters, &some), is_quorum(&voters, &others));
        }

        #[test]
        fn two_quorums_have_a_common_voter(
            voters in prop::collection::btree_set(0..12u8, 1..12), one: u16, other: u16,
        ) {
            let of = |mask: u16| owners(&voters.iter().copied().filter(|n| mask & (1 << n) != 0).collect());
            let (voters, one, other) = (owners(&voters), of(one), of(other));
            if is_quorum(&voters, &one) && is_quorum(&voters, &other) {
                prop_assert!(!one.is_disjoint(&other));
            }
        }
    }
}
