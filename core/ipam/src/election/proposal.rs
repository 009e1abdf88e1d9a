//! The value that this peer proposes.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Instant;

use crate::cluster::Cluster;
use crate::configuration::{Configuration, EARLIEST_MS, Lineage, SALT_BITS, is_quorum};
use crate::decision::Heir;
use crate::decision::{Removal, Value};
use crate::electorate::Electorate;
use crate::owner::{Incarnation, Owner};
use crate::record::Record;

/// Returns the next decision that is needed as far as this peer knows, if any
pub(super) fn next_value(cluster: &Cluster, electorate: &Electorate, now: Instant) -> Option<Value> {
    match electorate {
        Electorate::First { electors, quorum } => first_configuration(cluster, electors, *quorum, now),
        Electorate::Next { .. } => next_configuration(cluster, now),
    }
}

fn first_configuration(
    cluster: &Cluster,
    electors: &BTreeSet<Owner>,
    quorum: usize,
    now: Instant,
) -> Option<Value> {
    let is_requested = cluster.records().notable().any(|record| record.requests_start);
    if !is_requested || electors.len() < quorum {
        return None;
    }
    let takes_part = |owner: &Owner| {
        let record = cluster.records().get(*owner);
        let voted = record.is_some_and(|record| record.vote.is_some());
        *owner == cluster.me() || cluster.reaches(*owner) || voted
    };
    let unix_ms = cluster.local().unix_ms(now);
    let ms = unix_ms.clamp(EARLIEST_MS, Incarnation::MAX.0 >> SALT_BITS);
    // Two proposers of the same millisecond differ in their names.
    let [.., a, b, c] = cluster.me().name.mac().octets();
    let salt = u64::from(u32::from_be_bytes([0, a, b, c]) >> 4);
    let others = electors
        .iter()
        .filter(|owner| **owner != cluster.me() && takes_part(owner));
    let founders = std::iter::once(cluster.me()).chain(others.copied());
    Some(Value::First {
        lineage: Lineage::started_at(Incarnation((ms << SALT_BITS) | salt)),
        founders: founders.take(Value::MAX_FOUNDERS).collect(),
    })
}

fn next_configuration(cluster: &Cluster, now: Instant) -> Option<Value> {
    let configuration = cluster.configuration()?;
    let mut remove = removals(cluster, configuration);
    remove.truncate(Value::MAX_REMOVALS);
    let voters = next_voters(cluster, configuration, &remove, now);
    let is_needed =
        voters != configuration.voters || !remove.is_empty() || has_obsolete_report(cluster, configuration);
    let voters = voters.into_iter().collect();
    is_needed.then_some(Value::Next { voters, remove })
}

/// Returns the voters without the removed ones, and with as many others as there is room for; or, if there is none,
/// with another one in the place of an absent one; or without one that has to go for a stop
fn next_voters(
    cluster: &Cluster,
    configuration: &Configuration,
    remove: &[Removal],
    now: Instant,
) -> BTreeSet<Owner> {
    let is_removed = |owner: &Owner| {
        cluster.removed().contains(*owner) || remove.iter().any(|removal| removal.owner == *owner)
    };
    let stay = configuration.voters.iter().filter(|owner| !is_removed(owner));
    let mut voters: BTreeSet<Owner> = stay.copied().collect();
    let room = cluster.config().voters.saturating_sub(voters.len());
    // Voters that still take part go last: the next decision needs them.
    let outgoing = cluster.outgoing_voters().into_iter();
    let outgoing = outgoing.min_by_key(|owner| cluster.takes_part_in_handover(*owner));
    if let Some(outgoing) = outgoing.filter(|_| voters.len() == configuration.voters.len()) {
        if is_absent(cluster, configuration, outgoing) {
            voters.remove(&outgoing);
            voters.extend(candidates(cluster, configuration, is_removed).first());
        }
    } else if room > 0 && (voters.len() < configuration.voters.len() || may_admit(cluster, now)) {
        let candidates = candidates(cluster, configuration, is_removed);
        voters.extend(candidates.into_iter().take(room));
    } else if let Some(absent) = voters
        .iter()
        .copied()
        .find(|owner| !cluster.reaches(*owner) && is_absent(cluster, configuration, *owner))
        && let Some(candidate) = candidates(cluster, configuration, is_removed).first()
    {
        voters.remove(&absent);
        voters.insert(*candidate);
    }
    if voters.is_empty() {
        voters.extend(cluster.heir(None));
    }
    voters
}

/// Returns reachable owners that have no vote and are no observers, those with the most addresses first
fn candidates(
    cluster: &Cluster,
    configuration: &Configuration,
    is_removed: impl Fn(&Owner) -> bool,
) -> Vec<Owner> {
    let is_candidate = |owner: &Owner| {
        !(configuration.voters.contains(owner)
            || is_removed(owner)
            || cluster.is_dead(*owner)
            || cluster.is_stopping(*owner)
            || (cluster.has_left() && *owner == cluster.me()))
            && (*owner == cluster.me() || cluster.reaches(*owner))
            && cluster.records().get(*owner).is_some_and(Record::is_permanent)
    };
    let holders = cluster.space().holdings().iter();
    let mut candidates: Vec<(Reverse<u64>, Owner)> = holders
        .filter(|(owner, _)| is_candidate(owner))
        .map(|(owner, addresses)| (Reverse(*addresses), *owner))
        .collect();
    candidates.sort_unstable();
    candidates.into_iter().map(|(_, owner)| owner).collect()
}

fn removals(cluster: &Cluster, configuration: &Configuration) -> Vec<Removal> {
    let removed = cluster.removed();
    let removal = |owner, expired| {
        let generation = removed.next_generation(owner);
        let heir = cluster.heir(Some(owner))?;
        let heir = Heir { generation, heir };
        Some(Removal { owner, heir, expired })
    };
    let mut removals = Vec::new();
    let mut suspects = cluster.suspects();
    suspects.extend(reported(cluster, configuration));
    suspects.extend(cluster.has_left().then_some(cluster.me()));
    for owner in suspects.intersection(cluster.known()).copied() {
        let is_dead = cluster.is_dead(owner) || (owner == cluster.me() && cluster.has_left());
        let expired = !is_dead && is_expired(cluster, configuration, owner);
        // The record of a peer that lost its state and owned nothing is dropped without a decision.
        if expired || (is_dead && !cluster.is_obsolete_owner(owner)) {
            removals.extend(removal(owner, expired));
        }
    }
    // Of owners that are heirs of each other, one gets a live heir.
    let last_heirs = cluster.estates().iter().map(|owner| removed.resolve(*owner));
    let stuck: BTreeSet<Owner> = last_heirs.filter(|owner| removed.contains(*owner)).collect();
    removals.extend(stuck.into_iter().filter_map(|owner| removal(owner, false)));
    removals
}

/// Returns true if a quorum reports that the owner's lease expired
pub(super) fn is_expired(cluster: &Cluster, configuration: &Configuration, owner: Owner) -> bool {
    is_reported(cluster, configuration, |record| {
        record.reports_expired(configuration.slot, owner)
    })
}

/// Returns true if a quorum reports that another owner should vote in the place of this one
pub(super) fn is_absent(cluster: &Cluster, configuration: &Configuration, owner: Owner) -> bool {
    is_reported(cluster, configuration, |record| {
        record.reports_absent(configuration.slot, owner)
    })
}

fn is_reported(cluster: &Cluster, configuration: &Configuration, reports: impl Fn(&Record) -> bool) -> bool {
    let reports = |voter: &&Owner| cluster.records().get(**voter).is_some_and(&reports);
    let by: BTreeSet<Owner> = configuration.voters.iter().filter(reports).copied().collect();
    is_quorum(&configuration.voters, &by)
}

/// Returns true if an owner that is reachable is reported as expired: only another configuration clears that
fn has_obsolete_report(cluster: &Cluster, configuration: &Configuration) -> bool {
    reported(cluster, configuration).any(|owner| cluster.reaches(owner))
}

/// Returns the owners whose lease expired, as any voter reports
fn reported(cluster: &Cluster, configuration: &Configuration) -> impl Iterator<Item = Owner> {
    let voters = configuration.voters.iter();
    let records = voters.filter_map(|voter| cluster.records().get(*voter));
    let records = records.filter(|record| record.expired.0 == configuration.slot);
    records.flat_map(|record| record.expired.1.iter().copied())
}

/// Returns true if new voters can be added without delaying a removal: each configuration restarts the leases
/// of unreachable owners
fn may_admit(cluster: &Cluster, now: Instant) -> bool {
    let Some(lease) = cluster.config().lease else {
        return true;
    };
    let is_missing = |owner: &Owner| {
        *owner != cluster.me()
            && !cluster.is_dead(*owner)
            && !cluster.reaches(*owner)
            && !cluster.peers().never_ran(*owner)
    };
    cluster.membership().age(now) >= lease || !cluster.known().iter().any(is_missing)
}
