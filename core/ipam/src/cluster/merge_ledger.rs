//! Merging of the ledger of another peer.
//!
//! | received | accepted |
//! |---|---|
//! | the next decision | with the signatures of a quorum of the present voters |
//! | the same, by fewer | if it removes no owner for being unreachable, and all other voters are dead or unreachable |
//! | a removal by a decision of a fork | with the signatures of a quorum of the voters of its slot; by fewer, as a forced removal |
//! | a forced removal | with the signature of the heir, which was an owner or a voter, if the owner is dead or has been unreachable for longer than a restart takes |
//! | a later configuration without the decisions that lead to it | if less than a quorum of the known voters is reachable and follows the known one, and at least as many voters support the received one |
//! | a configuration of a fork, or an earlier one that voters stay with | if more voters follow it than the known one; of equally many, the later one |
//! | the first configuration that this peer hears of | if one of its founders or voters supports it |
//! | a configuration of another lineage | if more owners support it; of equally many, the older lineage |
//! | this peer's own removal | also without a proof, in the run that migrated its state: migrations drop decisions |
//! | removed owners | with the configuration, except reachable ones; [void removals](super::revival) are taken back |
//!
//! An owner counts if it is reachable, and supports the lineage that its signed record names. For the known
//! configuration it also counts while it may be about to connect.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use model::later;
use replica::Keys;

use super::Cluster;
use crate::configuration::{Configuration, is_quorum};
use crate::decision::{Accepted, Decision, ForcedRemoval, Heir, Removal, Value};
use crate::electorate::Electorate;
use crate::owner::Owner;
use crate::rejection::Rejection;
use crate::wire::{Hints, Ledger, MAX_REMOVED, hint};

/// The number of heirs of one owner that this peer may have missed
const MAX_SKIPPED_GENERATIONS: u64 = 16;
/// The number of [`Timers::settle`](crate::Timers::settle) in which voters catch up with the decisions of this peer
const CATCH_UP_TIME: u32 = 3;

impl Cluster {
    /// Accepts what is proved of a ledger; returns true if anything was new
    pub(crate) fn merge_ledger(
        &mut self,
        ledger: &Ledger,
        hints: &Hints,
        keys: &dyn Keys,
        now: Instant,
    ) -> bool {
        let mut is_news = false;
        if self.membership.lineage()
            == ledger
                .configuration
                .as_ref()
                .map(|configuration| configuration.slot.lineage)
        {
            for decision in &ledger.decisions {
                is_news |= self.merge_decision(decision, hints, keys, now)
                    || self.merge_removals(decision, hints, keys);
            }
        }
        if let Some(configuration) = &ledger.configuration {
            if self.merge_configuration(configuration, ledger, false, now) {
                is_news = true;
            } else if self.configuration() != Some(configuration) {
                if self.membership.is_rival(configuration) {
                    self.reject(Rejection::NoSupport);
                    self.note_early_part();
                }
                let catch_up_time = self.config().timers.settle.saturating_mul(CATCH_UP_TIME);
                self.membership
                    .add_rival(ledger.clone(), later(now, catch_up_time));
            }
        }
        is_news |= self.merge_removed(ledger) | self.merge_own_removal(ledger);
        for removal in &ledger.forced {
            is_news |= self.merge_forced_removal(removal, hints, keys);
        }
        self.plan_early_request();
        is_news
    }

    /// Follows a stored ledger that enough voters support by now
    pub(crate) fn retry_rivals(&mut self, now: Instant) {
        let rivals = self.membership.take_rivals();
        if rivals.is_empty() {
            return;
        }
        for (rival, lasts_from) in rivals {
            let Some(configuration) = rival.configuration.clone() else {
                continue;
            };
            let has_lasted = lasts_from <= now;
            if self.merge_configuration(&configuration, &rival, has_lasted, now) {
                self.outbox.announce_ledger();
            } else if self.membership.is_rival(&configuration) || !has_lasted {
                self.membership.add_rival(rival, lasts_from);
            }
        }
        self.plan_early_request();
    }

    fn merge_decision(&mut self, decision: &Decision, hints: &Hints, keys: &dyn Keys, now: Instant) -> bool {
        if self.configuration().is_none() || decision.slot != self.membership.next_slot() {
            return false;
        }
        let electorate = self.electorate();
        let verified = self.verify(decision, hints, keys, |voter| electorate.contains(voter));
        let by = verified.signers();
        if !electorate.is_quorum(&by, true) && !self.are_all_reachable(&electorate, &by, &verified.value) {
            self.reject(Rejection::NoQuorum);
            return false;
        }
        // A host with a restored backup may have been its own quorum on a fork, and so never have felt cut off.
        if verified
            .removals()
            .iter()
            .any(|removal| removal.owner == self.me())
        {
            self.note_cut_off();
        }
        self.adopt(verified, true, now);
        true
    }

    /// Returns the decision with the valid signatures of the owners that count
    fn verify(
        &mut self,
        decision: &Decision,
        hints: &Hints,
        keys: &dyn Keys,
        counts: impl Fn(Owner) -> bool,
    ) -> Decision {
        let mut signatures = BTreeMap::new();
        for (voter, signature) in &decision.signatures {
            if !counts(*voter) || signatures.contains_key(voter) {
                continue;
            }
            let accepted = Accepted {
                ballot: decision.ballot,
                value: decision.value.clone(),
                signature: *signature,
            };
            match self.key_of(voter.name, hint(hints, voter.name), keys) {
                Some(key) if accepted.is_signed_by(*voter, decision.slot, &key) => {
                    self.peers.remember_key(voter.name, key);
                    signatures.insert(*voter, *signature);
                }
                Some(_) => self.reject(Rejection::BadSignature),
                None => self.reject(Rejection::ForeignKey),
            }
        }
        Decision {
            signatures: signatures.into_iter().collect(),
            ..decision.clone()
        }
    }

    /// Returns true if all voters that are reachable signed, and the value removes no unreachable owner
    fn are_all_reachable(&self, electorate: &Electorate, signers: &BTreeSet<Owner>, value: &Value) -> bool {
        let Electorate::Next { voters, .. } = electorate else {
            return false;
        };
        let is_away = |owner: &Owner| *owner != self.me() && (self.is_dead(*owner) || !self.reaches(*owner));
        !value.removes_expired() && !signers.is_empty() && voters.difference(signers).all(is_away)
    }

    /// Accepts the removals of a decision beside the known ones: two parts of a network without a quorum may each
    /// have decided
    fn merge_removals(&mut self, decision: &Decision, hints: &Hints, keys: &dyn Keys) -> bool {
        let news = decision
            .removals()
            .iter()
            .filter_map(|removal| self.new_heir(removal));
        let news: Vec<(Owner, Heir)> = news.filter(|(owner, _heir)| !self.lives_on(*owner)).collect();
        if news.is_empty() || self.configuration().is_none() || decision.slot >= self.membership.next_slot() {
            return false;
        }
        let past_voters = self.membership.past_voters();
        let mut known = self.known().clone();
        known.extend(past_voters.values().flatten());
        let verified = self.verify(decision, hints, keys, |voter| known.contains(&voter));
        let by = verified.signers();
        let is_decided = self.membership.is_decided(&verified);
        let accepted_another = |owner: &Owner| self.membership.accepted_another(*owner, decision);
        let is_single = !by.is_empty() && !by.iter().any(accepted_another);
        let mut is_news = false;
        for (owner, heir) in news {
            if is_decided || (is_single && self.may_be_removed(owner, heir)) {
                self.remove(owner, heir);
                is_news = true;
            } else {
                self.reject(Rejection::NoQuorum);
                self.note_early_part();
            }
        }
        if is_news {
            self.add_decisions([verified]);
            self.outbox.persist_ledger();
        }
        is_news
    }

    /// Returns the heir that a removal names, if this peer does not know it
    fn new_heir(&self, removal: &Removal) -> Option<(Owner, Heir)> {
        let owner = removal.owner;
        let heir = removal.heir;
        let known = self.removed().get(owner);
        let is_later = known.is_none_or(|known| known.is_less(heir));
        let is_new = is_later || !self.membership.is_heir(heir.heir, owner);
        (is_new && heir.heir != owner).then_some((owner, heir))
    }

    /// Returns true if one signature is enough for the removal
    fn may_be_removed(&self, owner: Owner, Heir { generation, heir }: Heir) -> bool {
        let removed = self.removed();
        generation <= removed.next_generation(owner)
            && self.has_met(heir)
            && (removed.contains(owner) || self.is_away(owner))
    }

    /// Returns true if another owner is dead, or has been unreachable for longer than a restart takes
    pub(super) fn is_away(&self, owner: Owner) -> bool {
        self.is_dead(owner) || (owner.name != self.me().name && self.detector().is_absent(owner))
    }

    /// Returns true if it is, or was, an owner or a voter
    pub(super) fn has_met(&self, owner: Owner) -> bool {
        self.records().get(owner).is_some()
            || self.removed().contains(owner)
            || self.membership.was_voter(owner)
    }

    /// Follows another configuration; `has_lasted` if its voters have had the time to follow the known one
    fn merge_configuration(
        &mut self,
        other: &Configuration,
        ledger: &Ledger,
        has_lasted: bool,
        now: Instant,
    ) -> bool {
        let is_followed = match self.configuration() {
            None => {
                let mut parties = other.founders.union(&other.voters);
                parties.any(|owner| self.supports(*owner, other))
            }
            Some(own) if own.slot.lineage != other.slot.lineage => {
                (self.support(own), own.order()) < (self.support(other), other.order())
            }
            Some(own) => {
                let is_later = own.order() < other.order() && self.may_have_missed(own, other);
                // Voters that stay with an earlier configuration refuse the decisions after it.
                let is_fork = self.membership.is_fork(other) || (has_lasted && own != other);
                is_later || (is_fork && self.is_outweighed(own, other))
            }
        };
        if !is_followed {
            return false;
        }
        if self.membership.lineage() != Some(other.slot.lineage) {
            self.membership.clear_decisions();
        } else {
            let left = self.membership.leave_fork(other, &ledger.decisions);
            self.keep_titles(&left);
            self.note_cut_off();
        }
        self.has_changed_chain = true;
        self.add_decisions(ledger.decisions.iter().cloned());
        self.set_configuration(other.clone(), false, now);
        self.membership.recall_voters();
        // Nothing proves the removals, so reachable owners are not removed.
        for (owner, heir) in &ledger.removed {
            if self.reaches(*owner) {
                self.note_early_part();
            } else {
                self.remove(*owner, *heir);
            }
        }
        // Before the election, which would repeat a decision of the fork while the other voters count as dead
        self.revive_living();
        true
    }

    /// Accepts removals of the known configuration without a proof, of owners that are away
    fn merge_removed(&mut self, ledger: &Ledger) -> bool {
        if ledger.configuration.is_none() || ledger.configuration.as_ref() != self.configuration() {
            return false;
        }
        let mut is_news = false;
        for (owner, heir) in &ledger.removed {
            // So few are never pruned, and would not come back again and again.
            let has_room = self.removed().len() < MAX_REMOVED / 2 || self.known().contains(owner);
            let is_later = match self.removed().get(*owner) {
                Some(known) => known.is_less(*heir),
                None => has_room,
            };
            if !is_later {
                continue;
            }
            // The decisions with the generations in between may have been those of a fork.
            let generation = heir.generation.saturating_sub(MAX_SKIPPED_GENERATIONS);
            if !self.may_be_removed(*owner, Heir { generation, ..*heir }) {
                self.note_early_part();
                continue;
            }
            if self.known().contains(owner) {
                self.membership.add_missed(*owner);
            }
            is_news |= self.remove(*owner, *heir);
        }
        is_news
    }

    /// Accepts that this peer was removed before it migrated its state
    fn merge_own_removal(&mut self, ledger: &Ledger) -> bool {
        let lineage = ledger.configuration.as_ref().map(|other| other.slot.lineage);
        if self.migrated != Some(self.me()) || lineage != self.membership.lineage() {
            return false;
        }
        let own = ledger.removed.iter().find(|(owner, _)| *owner == self.me());
        own.is_some_and(|(owner, heir)| self.remove(*owner, *heir))
    }

    fn merge_forced_removal(&mut self, removal: &ForcedRemoval, hints: &Hints, keys: &dyn Keys) -> bool {
        let ForcedRemoval {
            owner,
            generation,
            signer,
            ..
        } = *removal;
        let heir = Heir {
            generation,
            heir: signer,
        };
        if self.membership.has_forced_removal(owner, signer) || owner == self.me() || !self.has_met(signer) {
            return false;
        }
        if !self.may_be_removed(owner, heir) {
            self.reject(Rejection::NoQuorum);
            self.note_early_part();
            return false;
        }
        let has_addresses = |owner| self.space().addresses_of(owner) > 0;
        if !self
            .membership
            .has_room_for_signer(signer, self.me(), has_addresses)
        {
            self.reject(Rejection::OverBudget);
            return false;
        }
        match self.key_of(signer.name, hint(hints, signer.name), keys) {
            Some(key) if removal.is_signed_by(&key) => self.peers.remember_key(signer.name, key),
            Some(_) | None => {
                self.reject(Rejection::BadSignature);
                return false;
            }
        }
        self.add_forced_removal(*removal);
        self.outbox.persist_ledger();
        self.remove(owner, heir);
        true
    }

    /// Returns true if more reachable voters follow the other configuration, or as many and it is the later one
    fn is_outweighed(&self, own: &Configuration, other: &Configuration) -> bool {
        let count = |configuration: &Configuration| {
            let follows = |owner: &&Owner| {
                let record = self.records().get(**owner);
                let is_own = self.configuration() == Some(configuration);
                record.map_or(is_own, |record| record.slot == configuration.slot)
                    && self.counts_for(**owner, configuration)
            };
            configuration.voters.iter().filter(follows).count()
        };
        // Records name only the slot, so the others count this peer for each configuration of its slot.
        let weight = |configuration: &Configuration| {
            let has_me = configuration.slot == own.slot && configuration.voters.contains(&self.me());
            count(configuration).saturating_add(has_me.into())
        };
        (weight(own), own.order()) < (weight(other), other.order())
    }

    /// Returns the number of reachable owners that support the lineage
    fn support(&self, configuration: &Configuration) -> usize {
        let mut owners: BTreeSet<Owner> = self.records().iter().map(|record| record.owner).collect();
        owners.extend(&configuration.voters);
        owners
            .into_iter()
            .filter(|owner| self.is_supporter(*owner, configuration))
            .count()
    }

    fn is_supporter(&self, owner: Owner, configuration: &Configuration) -> bool {
        (owner == self.me() || self.counts_for(owner, configuration)) && self.supports(owner, configuration)
    }

    /// Returns true if the owner is reachable; for the known configuration also if it may be about to connect
    ///
    /// Otherwise the first neighbor of a host that has just started would outweigh all others.
    fn counts_for(&self, owner: Owner, configuration: &Configuration) -> bool {
        let may_connect =
            || owner != self.me() && !self.is_away(owner) && !self.detector().reaches(owner.name);
        self.reaches(owner) || (self.configuration() == Some(configuration) && may_connect())
    }

    fn supports(&self, owner: Owner, configuration: &Configuration) -> bool {
        let record = self.records().get(owner);
        // Records of others are stored only from time to time.
        let is_own = self.configuration() == Some(configuration);
        record.map_or(is_own, |record| record.slot.lineage == configuration.slot.lineage)
    }

    /// Returns true if the voters may have decided without this peer: no quorum follows the known configuration
    fn may_have_missed(&self, own: &Configuration, later: &Configuration) -> bool {
        let follows = |owner: &&Owner| {
            let record = self.records().get(**owner);
            let follows = record.is_none_or(|record| record.slot <= own.slot) && !self.is_dead(**owner);
            **owner == self.me() || (self.counts_for(**owner, own) && follows)
        };
        let followers: BTreeSet<Owner> = own.voters.iter().filter(follows).copied().collect();
        let supporters = later
            .voters
            .iter()
            .filter(|owner| self.is_supporter(**owner, later));
        !is_quorum(&own.voters, &followers) && supporters.count() >= followers.len()
    }
}
