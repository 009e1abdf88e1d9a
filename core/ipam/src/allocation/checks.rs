//! Requests of the driver that wait a moment for news of other hosts, and never fail.

use std::collections::BTreeSet;
use std::time::Instant;

use super::Allocation;
use super::pings::Silence;
use crate::cluster::Cluster;
use crate::output::{Output, Ticket};
use crate::owner::Owner;
use crate::range::Span;

/// The news for which a request waits
#[derive(Debug)]
pub(super) enum Check {
    /// These owners have answered a ping, or are overdue
    Owners(BTreeSet<Owner>),
    /// Running hosts have had the time to tell this peer of its removal, and of the users of its addresses
    Standing,
}

impl Allocation {
    /// Pings the owners of a subnet
    pub(crate) fn check_owners(&mut self, cluster: &Cluster, ticket: Ticket, subnet: Span, now: Instant) {
        let owners = BTreeSet::from_iter(cluster.space().within(subnet).map(|piece| piece.register.owner));
        for owner in &owners {
            if self.pings.silence_of(*owner) == Silence::None {
                self.ping(cluster, *owner, now);
            }
        }
        self.checks.push((ticket, Check::Owners(owners)));
    }

    pub(crate) fn check_standing(&mut self, ticket: Ticket) {
        self.checks.push((ticket, Check::Standing));
    }

    pub(super) fn answer_checks(&mut self, cluster: &mut Cluster, now: Instant) {
        for (ticket, check) in std::mem::take(&mut self.checks) {
            let is_done = match &check {
                Check::Owners(owners) => owners
                    .iter()
                    .all(|owner| self.pings.silence_of(*owner) != Silence::Short),
                Check::Standing => {
                    cluster.configuration().is_none() || cluster.holds_lease(now) || cluster.has_waited(now)
                }
            };
            match is_done {
                true => cluster.outbox().defer(Output::Primed { ticket }),
                false => self.checks.push((ticket, check)),
            }
        }
    }
}
