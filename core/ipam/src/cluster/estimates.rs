//! Contacts of an earlier boot, whose age only the time of day tells.
//!
//! That clock can be wrong, so these contacts are kept apart from the others. They show that this peer's own
//! addresses are not contested, and nothing else: they lead to no report about the lease of another owner.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::Cluster;
use crate::configuration::is_quorum;
use crate::owner::Owner;
use crate::time::sure_for;

/// The least step of the time of day that is told from the drift of two clocks
const MIN_STEP: Duration = Duration::from_secs(1);

/// Estimated times of the last contacts to other owners
#[derive(Debug, Default)]
pub(super) struct Estimates {
    contacts: BTreeMap<Owner, Instant>,
    /// The sum of the forward steps of the time of day since the start
    stepped: Duration,
}

impl Cluster {
    /// Continues with estimated contacts
    pub(crate) fn restore_estimates(&mut self, contacts: Vec<(Owner, Instant)>) {
        self.estimates.contacts.extend(contacts);
    }

    /// Turns all restored contacts into estimates
    pub(crate) fn doubt_contacts(&mut self) {
        let contacts = self.peers.take_contacts();
        self.restore_estimates(contacts);
    }

    /// Returns the estimates that no contact of this boot has replaced, to store them
    pub(crate) fn estimated_contacts(&self) -> impl Iterator<Item = (Owner, Instant)> {
        let contacts = self.estimates.contacts.iter().map(|(owner, at)| (*owner, *at));
        contacts.filter(|(owner, _)| self.known().contains(owner) && !self.detector().is_confirmed(*owner))
    }

    /// Ages the estimates if the time of day was set forward, since it was too early when they were made; returns
    /// true if it did
    pub(crate) fn correct_estimates(&mut self, unix_ms: u64, now: Instant) -> bool {
        let lead = Duration::from_millis(unix_ms.saturating_sub(self.local.unix_ms(now)));
        let step = lead.saturating_sub(self.estimates.stepped);
        if self.estimates.contacts.is_empty() || step < MIN_STEP {
            return false;
        }
        self.estimates.stepped = lead;
        let contacts = std::mem::take(&mut self.estimates.contacts).into_iter();
        let aged = contacts.filter_map(|(owner, at)| Some((owner, at.checked_sub(step)?)));
        self.estimates.contacts = aged.collect();
        self.outbox.persist_peers();
        true
    }

    /// Returns true if this peer saw a quorum lately by the time of day, and no voter contradicts that
    pub(super) fn has_estimated_lease(&self, now: Instant) -> bool {
        let (Some(configuration), Some(lease)) = (self.configuration(), self.config().lease) else {
            return false;
        };
        let is_recent = |voter: &Owner| {
            let at = self.estimates.contacts.get(voter);
            at.is_some_and(|at| now.saturating_duration_since(*at) < sure_for(lease))
        };
        let voters = &configuration.voters;
        let mut seen: BTreeSet<Owner> = voters.iter().copied().filter(is_recent).collect();
        if seen.is_empty() || self.removed().contains(self.me()) {
            return false;
        }
        let mut records = voters.iter().filter_map(|voter| self.records().get(*voter));
        if records.any(|record| record.reports_expired(configuration.slot, self.me())) {
            return false;
        }
        seen.append(&mut self.seen_voters(configuration, now));
        is_quorum(voters, &self.agreeing(configuration, &seen))
    }
}
