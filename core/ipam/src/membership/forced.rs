//! Removals by operators, where no quorum could decide.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::decision::ForcedRemoval;
use crate::owner::Owner;
use crate::wire::MAX_DECISIONS;

/// The number of removals that one owner may sign
const MAX_PER_SIGNER: usize = MAX_DECISIONS / 2;

/// Signed removals, by removed owner and signer
#[derive(Debug, Default)]
pub(super) struct ForcedRemovals(BTreeMap<(Owner, Owner), ForcedRemoval>);

impl ForcedRemovals {
    pub(super) fn iter(&self) -> impl Iterator<Item = &ForcedRemoval> {
        self.0.values()
    }

    pub(super) fn contains(&self, owner: Owner, signer: Owner) -> bool {
        self.0.contains_key(&(owner, signer))
    }

    /// Returns true if there is room for a removal that another peer signed, if need be in the place of one of a
    /// signer of lesser rank
    pub(super) fn has_room_for<R: Ord>(&self, signer: Owner, rank: impl Fn(Owner) -> R) -> bool {
        let is_full = self.0.len() >= MAX_DECISIONS && self.least(signer, rank).is_none();
        self.count(signer) < MAX_PER_SIGNER && !is_full
    }

    /// Stores a removal, if there is room for it
    pub(super) fn insert<R: Ord>(&mut self, removal: ForcedRemoval, rank: impl Fn(Owner) -> R) {
        if self.0.len() >= MAX_DECISIONS {
            let Some(least) = self.least(removal.signer, rank) else {
                return;
            };
            self.0.remove(&least);
        }
        self.0.insert((removal.owner, removal.signer), removal);
    }

    pub(super) fn retain(&mut self, is_removed: impl Fn(Owner) -> bool) {
        self.0.retain(|(owner, _), _| is_removed(*owner));
    }

    fn count(&self, signer: Owner) -> usize {
        self.0.keys().filter(|(_, by)| *by == signer).count()
    }

    /// Returns the removal that makes room for one of this signer: of the least rank, then of the signer with most
    fn least<R: Ord>(&self, signer: Owner, rank: impl Fn(Owner) -> R) -> Option<(Owner, Owner)> {
        let order = |by: Owner, more: usize| (rank(by), Reverse(self.count(by).saturating_add(more)));
        let signers: BTreeSet<Owner> = self.0.keys().map(|(_, by)| *by).collect();
        let least = signers.into_iter().min_by_key(|by| order(*by, 0))?;
        let mut of_least = self.0.keys().filter(|(_, by)| *by == least);
        (order(least, 0) < order(signer, 1)).then(|| of_least.next().copied())?
    }
}
