//! Addresses that two owners may use at the same time, and what this peer may do with its own.
//!
//! The space of an owner that the voters have not seen for a lease is *contested*: they remove the owner, but it may
//! still run. It goes on from its end of the space, and its heir [takes](crate::inheritance) blocks from the other end
//! when nothing else is left. Neither grants an address that a user has chosen there. A strict owner stops instead.

use std::time::Instant;

use super::Cluster;
use crate::configuration::is_quorum;
use crate::owner::Owner;
use crate::status::Contest;

/// The number of removed owners whose space stays contested: a ledger has room for few owners with addresses
const MAX_CONTESTED: usize = 256;

impl Cluster {
    /// Returns true if this peer may give addresses that it owns to its containers
    pub(crate) fn may_allocate(&self, now: Instant) -> bool {
        match self.local.is_strict() {
            true => self.is_sure(now),
            false => self.holds_lease(now) || self.has_waited(now),
        }
    }

    /// Returns true if this peer may write registers: donate addresses, or take them over
    pub(crate) fn may_write(&self, now: Instant) -> bool {
        self.holds_lease(now) || (!self.local.is_strict() && self.has_waited(now))
    }

    /// Returns true if no other host allocates this peer's addresses, as far as its clocks tell
    pub(crate) fn is_sure(&self, now: Instant) -> bool {
        self.holds_lease(now) || (self.has_waited(now) && self.has_estimated_lease(now))
    }

    /// Returns true if this peer saw too few voters lately, also by the time of day
    pub(crate) fn has_lost_lease(&self, now: Instant) -> bool {
        self.is_fenced(now) && !self.has_estimated_lease(now)
    }

    /// Returns true if this peer allocates nothing until it reaches enough voters
    pub(crate) fn is_suspended(&self, now: Instant) -> bool {
        self.local.is_strict() && self.has_lost_lease(now)
    }

    /// Returns true if the owner was removed only because its lease ended, and nothing shows that it has ended too
    pub(crate) fn is_contested(&self, owner: Owner) -> bool {
        self.removed().contains(owner)
            && self.estates().len() <= MAX_CONTESTED
            && !self.records().is_succeeded(owner)
            && owner.name != self.me().name
            && !self.peers.all_declared_dead().contains(&owner)
            && self.membership.is_removed_by_lease(owner)
    }

    /// Returns the reason for which nobody can be sure that an address is free
    pub(crate) fn contest(&self, address: u32, now: Instant) -> Option<Contest> {
        let owner = self.space().get(address)?.owner;
        let configuration = self.configuration()?;
        if self.has_lost_lease(now) && self.has_waited(now) {
            let missing = self.unreachable_voters();
            let present = configuration.voters.difference(&missing).copied().collect();
            // Voters that have just returned confirm the lease in a moment.
            if !is_quorum(&configuration.voters, &present) && !self.can_decide() {
                let names = missing.into_iter().map(|voter| voter.name);
                return Some(Contest::AbsentVoters(names.collect()));
            }
        }
        let is_absent = self.is_contested(owner) && !self.detector().reaches(owner.name);
        is_absent.then_some(Contest::AbsentOwner(owner.name))
    }

    /// Returns the contested owners whose addresses this peer may take
    pub(crate) fn last_resort(&self) -> &[Owner] {
        &self.last_resort
    }

    pub(crate) fn set_last_resort(&mut self, owners: Vec<Owner>) {
        self.last_resort = owners;
    }

    /// Returns true if running hosts have had the time to tell this peer of its removal, or of a later state
    pub(crate) fn has_waited(&self, now: Instant) -> bool {
        self.configuration().is_some()
            && !self.removed().contains(self.me())
            && self.local.hold_until().max(self.local.answered_by()) <= now
    }
}
