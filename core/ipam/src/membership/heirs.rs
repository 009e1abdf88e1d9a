//! Heirs of removed owners, by any decision or operator.

use super::removed::Removed;
use crate::owner::Owner;

/// The most heirs of heirs of one owner that are listed, beside the last one
const MAX_HEIRS: usize = 256;

/// The heirs of each removed owner, and the heirs of those
#[derive(Debug)]
pub(super) struct Heirs {
    /// Pairs of an owner and an heir, in ascending order
    by_owner: Vec<(Owner, Owner)>,
    /// Pairs of an heir and an owner, in ascending order
    by_heir: Vec<(Owner, Owner)>,
}

impl Heirs {
    /// Lists the heirs of removed owners; `named` are pairs of an owner and an heir
    pub(super) fn new(removed: &Removed, named: impl Iterator<Item = (Owner, Owner)>) -> Self {
        let mut by_owner = Vec::new();
        for (owner, first) in removed.iter() {
            by_owner.push((owner, first.heir));
            if removed.contains(first.heir) {
                let further = removed.heirs(owner, MAX_HEIRS).into_iter();
                by_owner.extend(further.chain([removed.resolve(owner)]).map(|heir| (owner, heir)));
            }
        }
        by_owner.extend(named.filter(|(owner, _heir)| removed.contains(*owner)));
        by_owner.sort();
        by_owner.dedup();
        let mut by_heir = Vec::from_iter(by_owner.iter().map(|&(owner, heir)| (heir, owner)));
        by_heir.sort();
        Self { by_owner, by_heir }
    }

    pub(super) fn contains(&self, heir: Owner, owner: Owner) -> bool {
        self.by_owner.binary_search(&(owner, heir)).is_ok()
    }

    /// Returns the heirs of an owner
    pub(super) fn of(&self, owner: Owner) -> impl Iterator<Item = Owner> {
        paired_with(&self.by_owner, owner)
    }

    /// Returns true if a chosen heir inherits from an owner that this one inherits from
    ///
    /// There are few heirs, and each may have a thousand owners.
    pub(super) fn has_fellow(&self, heir: Owner, is_chosen: impl Fn(Owner) -> bool) -> bool {
        if paired_with(&self.by_heir, heir).next().is_none() {
            return false;
        }
        let mut rest = &self.by_heir[..];
        while let Some(&(other, _owner)) = rest.first() {
            let (pairs, later) = rest.split_at(rest.partition_point(|pair| pair.0 == other));
            if is_chosen(other) && pairs.iter().any(|(_other, owner)| self.contains(heir, *owner)) {
                return true;
            }
            rest = later;
        }
        false
    }
}

fn paired_with(pairs: &[(Owner, Owner)], key: Owner) -> impl Iterator<Item = Owner> {
    let start = pairs.partition_point(|(first, _second)| *first < key);
    let of_key = pairs[start..]
        .iter()
        .take_while(move |(first, _second)| *first == key);
    of_key.map(|(_first, second)| *second)
}
