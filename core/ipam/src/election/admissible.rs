//! Values that an honest voter accepts: only those that its own knowledge confirms, so that some dishonest
//! voters decide nothing alone.

use std::collections::BTreeSet;

use crate::cluster::Cluster;
use crate::configuration::{Configuration, is_quorum};
use crate::decision::{Removal, Value};
use crate::election::proposal::{is_absent, is_expired};
use crate::electorate::Electorate;
use crate::owner::Owner;

/// Returns true if this peer's own knowledge confirms the value
pub(super) fn is_admissible(cluster: &Cluster, value: &Value, electorate: &Electorate) -> bool {
    match (value, electorate, cluster.configuration()) {
        (Value::First { lineage, founders }, Electorate::First { electors, quorum }, None) => {
            let count = founders.len();
            let founders: BTreeSet<Owner> = founders.iter().copied().collect();
            let is_complete = founders.contains(&cluster.me()) || count == Value::MAX_FOUNDERS;
            let configuration = Configuration::first(*lineage, founders, cluster.config().voters);
            count >= (*quorum).min(Value::MAX_FOUNDERS)
                && configuration.founders.len() == count
                && configuration.founders.is_subset(electors)
                && is_complete
                && !lineage.is_seeded()
                && configuration.has_valid_lineage()
        }
        (Value::Next { voters, remove }, Electorate::Next { .. }, Some(configuration)) => {
            are_next_voters(cluster, configuration, voters, remove)
                && remove
                    .iter()
                    .all(|removal| may_be_removed(cluster, configuration, removal))
        }
        (Value::First { .. } | Value::Next { .. }, ..) => false,
    }
}

/// Returns true if the new voters may vote, and at most one of the others is replaced although it is not removed
fn are_next_voters(
    cluster: &Cluster,
    configuration: &Configuration,
    voters: &[Owner],
    remove: &[Removal],
) -> bool {
    let next: BTreeSet<Owner> = voters.iter().copied().collect();
    let is_removed = |owner: &Owner| {
        cluster.removed().contains(*owner) || remove.iter().any(|removal| removal.owner == *owner)
    };
    let replaced = configuration.voters.difference(&next);
    let replaced: Vec<Owner> = replaced.filter(|owner| !is_removed(owner)).copied().collect();
    // A proposer cannot take back its acceptance if a new voter has been removed since; the next decision drops it.
    let is_outvoted = |owner: &Owner| {
        let others = next.iter().filter(|other| may_vote(cluster, **other));
        cluster.removed().contains(*owner) && is_quorum(&next, &others.copied().collect())
    };
    let mut new = next.difference(&configuration.voters);
    next.len() == voters.len()
        && next.len() <= cluster.config().voters
        && new.all(|owner| may_vote(cluster, *owner) || is_outvoted(owner))
        && replaced.len() <= 1
        && replaced
            .iter()
            .all(|owner| is_absent(cluster, configuration, *owner))
}

fn may_vote(cluster: &Cluster, owner: Owner) -> bool {
    owner == cluster.me() || (cluster.records().get(owner).is_some() && !cluster.is_dead(owner))
}

fn may_be_removed(cluster: &Cluster, configuration: &Configuration, removal: &Removal) -> bool {
    let Removal { owner, heir, expired } = *removal;
    let removed = cluster.removed();
    let known = removed.get(owner);
    let is_stuck = known.is_some() && removed.contains(removed.resolve(owner));
    let is_dead = cluster.is_dead(owner) && known.is_none();
    let leaves = owner == cluster.me() && cluster.has_left();
    heir.generation == removed.next_generation(owner)
        && owner != heir.heir
        && (heir.heir == cluster.me() || cluster.records().get(heir.heir).is_some())
        && if expired {
            is_expired(cluster, configuration, owner)
        } else {
            is_dead || is_stuck || leaves
        }
}
