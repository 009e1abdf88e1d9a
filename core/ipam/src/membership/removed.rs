//! Removed owners and their heirs.

use std::collections::{BTreeMap, BTreeSet};

use crate::decision::Heir;
use crate::owner::Owner;

/// The heir of each removed owner; of two heirs that of the later decision counts, then the lower one
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Removed(BTreeMap<Owner, Heir>);

impl Removed {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn contains(&self, owner: Owner) -> bool {
        self.0.contains_key(&owner)
    }

    pub(crate) fn get(&self, owner: Owner) -> Option<Heir> {
        self.0.get(&owner).copied()
    }

    /// Returns the generation of the owner's next heir; all peers must agree on it
    pub(crate) fn next_generation(&self, owner: Owner) -> u64 {
        self.get(owner)
            .map_or(0, |heir| heir.generation.saturating_add(1))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Owner, Heir)> {
        self.0.iter().map(|(owner, heir)| (*owner, *heir))
    }

    /// Adds a removal; returns false if it was known
    pub(crate) fn join(&mut self, owner: Owner, heir: Heir) -> bool {
        match self.0.get(&owner) {
            Some(known) if known.order() >= heir.order() => false,
            Some(_) | None => {
                self.0.insert(owner, heir);
                true
            }
        }
    }

    /// Takes back a removal
    pub(crate) fn revive(&mut self, owner: Owner) {
        self.0.remove(&owner);
    }

    /// Returns the last heir of an owner: itself, if it is not removed
    ///
    /// Of owners that are heirs of each other, all of them removed, it is the lowest.
    pub(crate) fn resolve(&self, owner: Owner) -> Owner {
        let mut at = owner;
        let mut passed = BTreeSet::new();
        while let Some(next) = self.0.get(&at) {
            if !passed.insert(at) {
                return self.circle(at);
            }
            at = next.heir;
        }
        at
    }

    fn circle(&self, start: Owner) -> Owner {
        let mut lowest = start;
        let mut at = start;
        while let Some(next) = self.0.get(&at).filter(|next| next.heir != start) {
            at = next.heir;
            lowest = lowest.min(at);
        }
        lowest
    }

    /// Returns true if it is the heir of any owner
    pub(crate) fn names(&self, heir: Owner) -> bool {
        self.0.values().any(|of| of.heir == heir)
    }

    /// Returns the first heirs after `owner`
    pub(crate) fn heirs(&self, owner: Owner, most: usize) -> BTreeSet<Owner> {
        let mut heirs = BTreeSet::new();
        let mut at = owner;
        while let Some(next) = self.0.get(&at) {
            if heirs.len() >= most || !heirs.insert(next.heir) {
                break;
            }
            at = next.heir;
        }
        heirs
    }

    /// Forgets the oldest removed owners beyond `most`, except those that `has` finds in use
    ///
    /// Owners that they were the heirs of inherit to their last heirs.
    pub(crate) fn prune(&mut self, most: usize, has: impl Fn(Owner) -> bool) -> bool {
        let Some(over) = self.0.len().checked_sub(most).filter(|over| *over > 0) else {
            return false;
        };
        let mut idle: Vec<Owner> = self.0.keys().filter(|owner| !has(**owner)).copied().collect();
        idle.sort_unstable_by_key(|owner| (owner.incarnation, owner.name));
        idle.truncate(over);
        let ends: BTreeMap<Owner, Owner> = idle.iter().map(|owner| (*owner, self.resolve(*owner))).collect();
        for owner in &idle {
            self.0.remove(owner);
        }
        for (owner, heir) in &mut self.0 {
            if let Some(end) = ends.get(&heir.heir).filter(|end| *end != owner) {
                heir.heir = *end;
            }
        }
        !idle.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::owner::Incarnation;

    fn owner(n: u8) -> Owner {
        Owner {
            name: model::PeerName::from(model::Mac::new([2, 0, 0, 0, 0, n])),
            incarnation: Incarnation(n.into()),
        }
    }

    fn heir(generation: u64, n: u8) -> Heir {
        Heir {
            generation,
            heir: owner(n),
        }
    }

    #[test]
    fn resolves_heirs_of_heirs() {
        let mut removed = Removed::default();
        assert!(removed.join(owner(1), heir(0, 2)));
        assert!(removed.join(owner(2), heir(0, 3)));
        assert_eq!(removed.resolve(owner(1)), owner(3));
        assert_eq!(removed.resolve(owner(4)), owner(4));
    }

    #[test]
    fn later_decision_then_lower_heir_counts() {
        let mut removed = Removed::default();
        assert!(removed.join(owner(1), heir(0, 3)));
        assert!(removed.join(owner(1), heir(0, 2)));
        assert!(!removed.join(owner(1), heir(0, 3)));
        assert!(removed.join(owner(1), heir(1, 4)));
        assert_eq!(removed.resolve(owner(1)), owner(4));
    }

    #[test]
    fn resolves_heirs_of_each_other() {
        let mut removed = Removed::default();
        removed.join(owner(1), heir(0, 3));
        removed.join(owner(2), heir(0, 3));
        removed.join(owner(3), heir(0, 2));
        for n in 1..=3 {
            assert_eq!(removed.resolve(owner(n)), owner(2), "{n}");
        }
        removed.join(owner(2), heir(1, 4));
        assert_eq!(removed.resolve(owner(1)), owner(4));
    }

    #[test]
    fn forgets_oldest_removed_owners_without_addresses() {
        let mut removed = Removed::default();
        for n in 1..=6 {
            removed.join(owner(n), heir(0, 9));
        }
        assert!(removed.prune(3, |has| has == owner(2)));
        let left: Vec<Owner> = removed.iter().map(|(owner, _)| owner).collect();
        assert_eq!(left, [owner(2), owner(5), owner(6)]);
    }

    #[test]
    fn forgets_oldest_of_chain_of_removed_owners() {
        let mut removed = Removed::default();
        for n in 1..=100 {
            removed.join(owner(n), heir(0, n + 1));
        }
        assert!(removed.prune(3, |has| has == owner(1)));
        assert_eq!(removed.iter().count(), 3);
        assert_eq!(removed.resolve(owner(1)), owner(101));
    }
}
