//! Decisions about the next configuration, and their effects.

use std::collections::BTreeSet;
use std::time::Instant;

use super::Cluster;
use crate::config::Init;
use crate::configuration::{Configuration, Lineage};
use crate::decision::{Decision, ForcedRemoval, Heir, Value};
use crate::electorate::Electorate;
use crate::output::{Event, Why};
use crate::owner::{Incarnation, Owner};
use crate::ownership::Ownership;
use crate::record::Record;
use crate::register::Register;

impl Cluster {
    /// Returns the owners that decide next
    pub(crate) fn electorate(&self) -> Electorate {
        let Some(configuration) = self.configuration() else {
            let is_latest = |owner: &Owner| self.records().latest(owner.name) == Some(*owner);
            let is_elector = |record: &&Record| record.elector && !record.left;
            let electors = self.records().iter().filter(is_elector);
            return Electorate::First {
                electors: electors.map(|record| record.owner).filter(is_latest).collect(),
                quorum: self.first_quorum(),
            };
        };
        let is_live = |owner: &Owner| !self.is_dead(*owner);
        let live: BTreeSet<Owner> = configuration.voters.iter().copied().filter(is_live).collect();
        if live.is_empty() {
            // No voter is left, so all owners decide.
            let all = self.records().iter().map(|record| record.owner);
            let all: BTreeSet<Owner> = all.filter(is_live).collect();
            return Electorate::Next {
                voters: all.clone(),
                live: all,
            };
        }
        Electorate::Next {
            voters: configuration.voters.clone(),
            live,
        }
    }

    /// Returns the number of peers that have to agree on the first configuration
    fn first_quorum(&self) -> usize {
        let config = self.config();
        let peers = match &config.init {
            Init::Consensus { peers } => peers.unwrap_or(config.expected_peers),
            Init::Seed(_) | Init::Observer => config.expected_peers,
        };
        (peers.max(1) / 2).saturating_add(1)
    }

    /// Returns true if the reachable voters can decide
    pub(crate) fn can_decide(&self) -> bool {
        self.can_decide_without([])
    }

    /// Returns true if the reachable voters can decide without these
    pub(crate) fn can_decide_without(&self, silent: impl IntoIterator<Item = Owner>) -> bool {
        let electorate = self.electorate();
        let mut unreachable = self.unreachable_of(&electorate);
        unreachable.extend(silent);
        let reachable = electorate.live().difference(&unreachable).copied().collect();
        electorate.is_quorum(&reachable, false)
    }

    /// Returns the unreachable voters
    pub(crate) fn unreachable_voters(&self) -> BTreeSet<Owner> {
        self.unreachable_of(&self.electorate())
    }

    fn unreachable_of(&self, electorate: &Electorate) -> BTreeSet<Owner> {
        let is_unreachable = |owner: &&Owner| **owner != self.me() && !self.reaches(**owner);
        electorate.live().iter().filter(is_unreachable).copied().collect()
    }

    /// Follows a decision
    pub(crate) fn adopt(&mut self, decision: Decision, announce: bool, now: Instant) {
        let most = self.config().voters;
        let Some((configuration, removed)) = decision.value.clone().apply(self.configuration(), most) else {
            return;
        };
        let continues =
            |last: &Configuration| last.voters.contains(&self.me()) && last.continues_in(&configuration);
        let continues = self.configuration().is_some_and(continues);
        if let Value::Next { .. } = decision.value {
            self.add_decisions([decision]);
        }
        self.set_configuration(configuration, continues, now);
        for (owner, heir) in removed {
            self.remove(owner, heir);
        }
        if announce {
            self.outbox.announce_ledger();
        }
    }

    /// Follows the configuration that a seed names, as one of its owners or as another peer
    pub(crate) fn begin_by_seed(&mut self, now: Instant) {
        let Init::Seed(names) = &self.config().init else {
            return;
        };
        if names.is_empty() {
            return;
        }
        let is_named = names.contains(&self.me().name);
        let owner = |name| Owner {
            name,
            incarnation: Incarnation::SEED,
        };
        let founders = names.iter().copied().map(owner).collect();
        let configuration = Configuration::first(Lineage::seeded(names), founders, self.config().voters);
        if is_named {
            // If this peer lost its state, others have the time to report that.
            let hold_until = model::later(now, self.config().timers.settle);
            self.local.begin_by_seed(hold_until);
            self.peers.set_new_until(None);
        }
        self.set_configuration(configuration, false, now);
        self.outbox.announce_ledger();
    }

    /// Follows a configuration; with `continues`, this peer goes on to count the absence of owners
    pub(super) fn set_configuration(&mut self, configuration: Configuration, continues: bool, now: Instant) {
        match self.membership.lineage() {
            None => {
                self.share(&configuration, Why::First);
                let voters = configuration.voters.iter().copied().collect();
                self.outbox.event(Event::Ready { voters });
            }
            Some(lineage) if lineage != configuration.slot.lineage => {
                self.ownership = Ownership::default();
                self.share(&configuration, Why::Joined);
                self.outbox.event(Event::Joined);
            }
            Some(_) => {}
        }
        let most = self.config().voters;
        self.membership
            .set_configuration(configuration, most, continues, now);
        self.forget_references();
        self.outbox.persist_ledger();
        self.outbox.persist_peers();
        self.outbox.mark_changed();
    }

    /// Shares the range among the founders; every peer that knows the configuration does the same
    fn share(&mut self, configuration: &Configuration, why: Why) {
        let shares = self.range().shares(configuration.founders.len());
        for (owner, span) in configuration.founders.iter().copied().zip(shares) {
            let register = Register {
                lineage: configuration.slot.lineage,
                epoch: 0,
                version: 0,
                owner,
                writer: owner,
            };
            if let Some(span) = span {
                self.write(span, register, why, false);
            }
        }
    }

    /// Removes an owner; returns false if that was known
    pub(super) fn remove(&mut self, owner: Owner, heir: Heir) -> bool {
        if !self.membership.remove(owner, heir) {
            return false;
        }
        if self.is_cut_off() {
            self.membership.add_missed(owner);
        }
        if self.revived.remove(&owner) {
            self.sign_removal(owner);
        }
        self.forget_references();
        self.ownership.recheck(self.range());
        let heir = heir.heir;
        self.outbox.event(Event::Gone { owner, heir });
        self.outbox.persist_ledger();
        self.outbox.mark_changed();
        true
    }

    /// Removes owners by an operator's decision, since no quorum is reachable
    pub(crate) fn remove_without_quorum(&mut self, owners: &BTreeSet<Owner>) {
        let heir = Heir {
            generation: 0,
            heir: self.me(),
        };
        for owner in owners {
            if self.remove(*owner, heir) {
                self.sign_removal(*owner);
            }
        }
    }

    /// Signs the removals of abandoned decisions that made this peer an heir
    pub(super) fn keep_titles(&mut self, abandoned: &[Decision]) {
        let me = self.me();
        let removals = abandoned.iter().flat_map(Decision::removals);
        for removal in removals.filter(|removal| removal.heir.heir == me && !removal.expired) {
            self.sign_removal(removal.owner);
        }
    }

    /// Proves to others that this peer is an heir of a removed owner, and so the writer of what it has taken over
    fn sign_removal(&mut self, owner: Owner) {
        let me = self.me();
        if self.removed().contains(owner) && !self.membership.has_forced_removal(owner, me) {
            self.add_forced_removal(ForcedRemoval::sign(owner, 0, me, &self.config().identity));
            self.outbox.announce_ledger();
        }
    }

    pub(super) fn add_decisions(&mut self, decisions: impl IntoIterator<Item = Decision>) {
        self.membership.add_decisions(decisions);
        self.ownership.recheck(self.range());
    }

    pub(super) fn add_forced_removal(&mut self, removal: ForcedRemoval) {
        let (me, space) = (self.local.me(), self.ownership.space());
        let has_addresses = |owner| space.addresses_of(owner) > 0;
        self.membership.add_forced_removal(removal, me, has_addresses);
        self.ownership.recheck(self.range());
    }
}
