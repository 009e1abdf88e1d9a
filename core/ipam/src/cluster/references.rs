//! Owners that the replicated state refers to: listed once, and again only after a change.

use std::collections::BTreeSet;

use super::Cluster;
use crate::owner::Owner;

/// Owners that anything refers to
#[derive(Debug)]
pub(crate) struct References {
    /// Owners with a record, with addresses, also by inheritance, or with a vote; without removed ones
    known: BTreeSet<Owner>,
    /// Owners that are removed, or come before another owner of the same peer
    outdated: Vec<Owner>,
    /// Removed owners that still have addresses
    estates: Vec<Owner>,
}

impl References {
    fn of(cluster: &Cluster) -> Self {
        let removed = cluster.removed();
        let holders = || cluster.space().holdings().keys().copied();
        let estates: Vec<Owner> = holders().filter(|owner| removed.contains(*owner)).collect();
        let heirs = estates.iter().map(|owner| removed.resolve(*owner));
        let voters = cluster.configuration().into_iter();
        let voters = voters.flat_map(|configuration| configuration.voters.iter().copied());
        let recorded = cluster.records().iter().map(|record| record.owner);
        let mut known: BTreeSet<Owner> = recorded.chain(holders()).chain(heirs).chain(voters).collect();
        let next = known.iter().skip(1).map(Some).chain([None]);
        let is_outdated = |(owner, next): &(&Owner, Option<&Owner>)| {
            removed.contains(**owner) || next.is_some_and(|next| next.name == owner.name)
        };
        let outdated = known.iter().zip(next).filter(is_outdated);
        let outdated = outdated.map(|(owner, _)| *owner).collect();
        known.retain(|owner| !removed.contains(*owner));
        Self {
            known,
            outdated,
            estates,
        }
    }
}

impl Cluster {
    fn references(&self) -> &References {
        self.references.get_or_init(|| References::of(self))
    }

    /// Lists all owners again when they are needed next
    pub(super) fn forget_references(&mut self) {
        self.references.take();
        self.follows_references = false;
    }

    /// Returns all owners that anything refers to, without removed ones
    pub(crate) fn known(&self) -> &BTreeSet<Owner> {
        &self.references().known
    }

    /// Returns the removed owners that still have addresses
    pub(crate) fn estates(&self) -> &[Owner] {
        &self.references().estates
    }

    /// Returns the owners that may be dead, or have to be forgotten: removed ones, those that come before another owner
    /// of the same peer, those that left, and those that an operator declared dead
    pub(crate) fn suspects(&self) -> BTreeSet<Owner> {
        let outdated = self.references().outdated.iter();
        let left = self.records().notable().filter(|record| record.left);
        let left = left.map(|record| record.owner);
        let declared = self.peers.all_declared_dead().iter();
        outdated.chain(declared).copied().chain(left).collect()
    }
}
