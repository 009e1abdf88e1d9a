//! Owners that the replicated state refers to: listed once, and again only after a change.

use std::collections::BTreeSet;

use super::Cluster;
use crate::owner::{Incarnation, Owner};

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

    /// Returns the last voter of this peer's name, whose record a migration may have dropped
    ///
    /// A neighbor can invent the voters of a peer that joins, so one that would use up the incarnations does not count.
    pub(super) fn last_own_voter(&self) -> Option<Owner> {
        let is_own =
            |voter: &Owner| voter.name == self.me().name && voter.incarnation.0 < Incarnation::MAX.0 / 2;
        self.configuration()?.voters.iter().copied().rfind(is_own)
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::TestCluster;
    use crate::config::{Init, MAX_VOTERS};
    use crate::configuration::{Configuration, Lineage};

    #[test]
    fn peer_succeeds_later_voter_of_its_name_unless_incarnations_would_run_out() {
        for (incarnation, succeeds) in [(1 << 60, true), (Incarnation::MAX.0 - 1, false)] {
            let TestCluster { mut cluster, now } = TestCluster::new(Init::Observer);
            let voter = Owner {
                incarnation: Incarnation(incarnation),
                ..cluster.me()
            };
            let lineage = Lineage::started_at(cluster.me().incarnation);
            cluster.set_configuration(
                Configuration::first(lineage, [voter].into(), MAX_VOTERS),
                false,
                now,
            );
            assert_eq!(cluster.renew_if_removed(now).is_some(), succeeds);
            assert_eq!(cluster.me() > voter, succeeds);
        }
    }
}
