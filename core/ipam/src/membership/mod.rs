//! Voters and removed owners, as far as this peer knows the decisions.

mod forced;
mod heirs;
mod removed;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use replica::encoding::encode;

use self::forced::ForcedRemovals;
use self::heirs::Heirs;
pub(crate) use self::removed::Removed;
use crate::configuration::{Configuration, Lineage, Slot, is_quorum};
use crate::decision::{Decision, ForcedRemoval, Heir, Value};
use crate::owner::Owner;
use crate::wire::{Ledger, MAX_DECISION_BYTES, MAX_DECISIONS, MAX_REMOVED};

/// The number of ledgers that are stored until enough voters support them
const MAX_RIVALS: usize = 4;

/// The present configuration, and the decisions that led to it
#[derive(Debug)]
pub(crate) struct Membership {
    configuration: Option<Configuration>,
    /// Time at which this peer received the configuration
    since: Instant,
    /// Time since when this peer may count the absence of owners, as a voter
    counts_since: Instant,
    has_changed: bool,
    /// The voters of earlier configurations and of this one, by index
    past_voters: BTreeMap<u64, BTreeSet<Owner>>,
    /// The last decisions, in order
    decisions: Vec<Decision>,
    forced: ForcedRemovals,
    removed: Removed,
    /// Listed when they are needed: a newcomer learns a thousand removals, one after the other
    heirs: OnceLock<Heirs>,
    /// Owners that were removed only because their lease ended
    expired: BTreeSet<Owner>,
    /// Owners that were removed while this peer was cut off from a quorum: it may know of donations that the
    /// heirs did not receive
    missed: BTreeSet<Owner>,
    /// Ledgers that too few voters support so far, each with the time from which it has lasted
    rivals: VecDeque<(Ledger, Instant)>,
}

impl Membership {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            configuration: None,
            since: now,
            counts_since: now,
            has_changed: false,
            past_voters: BTreeMap::new(),
            decisions: vec![],
            forced: ForcedRemovals::default(),
            removed: Removed::default(),
            heirs: OnceLock::new(),
            expired: BTreeSet::new(),
            missed: BTreeSet::new(),
            rivals: VecDeque::new(),
        }
    }

    /// Continues with a stored ledger, and with the voters of earlier configurations
    pub(crate) fn restored(ledger: Ledger, past_voters: Vec<(u64, BTreeSet<Owner>)>, now: Instant) -> Self {
        let mut membership = Self {
            configuration: ledger.configuration,
            past_voters: past_voters.into_iter().collect(),
            decisions: ledger.decisions,
            ..Self::new(now)
        };
        for removal in ledger.forced {
            membership.forced.insert(removal, |_| ());
        }
        for (owner, heir) in ledger.removed {
            membership.removed.join(owner, heir);
        }
        membership.proofs_changed();
        membership
    }

    /// Returns the configuration, the removed owners, and their proofs
    pub(crate) fn ledger(&self) -> Ledger {
        Ledger {
            configuration: self.configuration.clone(),
            removed: self.removed.iter().collect(),
            decisions: self.decisions.clone(),
            forced: self.forced.iter().copied().collect(),
        }
    }

    pub(crate) const fn configuration(&self) -> Option<&Configuration> {
        self.configuration.as_ref()
    }

    pub(crate) fn lineage(&self) -> Option<Lineage> {
        self.configuration
            .as_ref()
            .map(|configuration| configuration.slot.lineage)
    }

    /// Returns the slot of the next decision
    pub(crate) fn next_slot(&self) -> Slot {
        self.configuration
            .as_ref()
            .map_or_else(Slot::default, Configuration::next_slot)
    }

    /// Returns the time since this peer received the configuration
    pub(crate) fn age(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.since)
    }

    /// Returns for how long this peer has counted the absence of owners, as a voter
    ///
    /// An owner that does not know the latest configurations allocates while it sees a quorum of an earlier one. A
    /// quorum that votes on its removal has to share a voter with that one. So each voter waits for a lease after the
    /// last configuration that does not ensure this, as in [`Configuration::continues_in`], and after its first one.
    pub(crate) fn counted_for(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.counts_since)
    }

    pub(crate) fn is_voter(&self, owner: Owner) -> bool {
        let configuration = self.configuration.as_ref();
        configuration.is_some_and(|configuration| configuration.voters.contains(&owner))
    }

    /// Returns true if the owner votes, or voted
    pub(crate) fn was_voter(&self, owner: Owner) -> bool {
        self.past_voters.values().any(|voters| voters.contains(&owner))
    }

    /// Returns the voters of earlier configurations and of this one, by index
    pub(crate) const fn past_voters(&self) -> &BTreeMap<u64, BTreeSet<Owner>> {
        &self.past_voters
    }

    pub(crate) const fn removed(&self) -> &Removed {
        &self.removed
    }

    pub(crate) const fn missed(&self) -> &BTreeSet<Owner> {
        &self.missed
    }

    pub(crate) fn decisions(&self) -> &[Decision] {
        &self.decisions
    }

    /// Returns removals by operators, where no quorum could decide
    pub(crate) fn forced_removals(&self) -> impl Iterator<Item = &ForcedRemoval> {
        self.forced.iter()
    }

    /// Returns true if a decision or an operator named the heir of the owner, or of the owner's heirs
    pub(crate) fn is_heir(&self, heir: Owner, owner: Owner) -> bool {
        self.heirs().contains(heir, owner)
    }

    pub(crate) fn heirs_of(&self, owner: Owner) -> impl Iterator<Item = Owner> {
        self.heirs().of(owner)
    }

    /// Returns true if a chosen heir, which may be this one, inherits from an owner that this one inherits from
    pub(crate) fn has_fellow_heir(&self, heir: Owner, is_chosen: impl Fn(Owner) -> bool) -> bool {
        self.heirs().has_fellow(heir, is_chosen)
    }

    /// Follows another configuration; with `continues`, this peer goes on to count the absence of owners
    ///
    /// `most` is the number of voters at first.
    pub(crate) fn set_configuration(
        &mut self,
        configuration: Configuration,
        most: usize,
        continues: bool,
        now: Instant,
    ) {
        if self
            .lineage()
            .is_some_and(|lineage| lineage != configuration.slot.lineage)
        {
            self.missed.clear();
            self.past_voters.clear();
        }
        if self.past_voters.is_empty() {
            // They prove the first decision of a lineage that started elsewhere.
            let first =
                Configuration::first(configuration.slot.lineage, configuration.founders.clone(), most);
            self.past_voters.insert(0, first.voters);
        }
        let index = configuration.slot.index;
        self.past_voters.insert(index, configuration.voters.clone());
        while self.past_voters.len() > MAX_DECISIONS {
            self.past_voters.pop_first();
        }
        if !continues {
            self.counts_since = now;
        }
        self.configuration = Some(configuration);
        self.since = now;
        self.has_changed = true;
    }

    /// Returns true, once, after the configuration changed
    pub(crate) const fn take_changed(&mut self) -> bool {
        std::mem::replace(&mut self.has_changed, false)
    }

    /// Removes an owner; returns false if that was known
    pub(crate) fn remove(&mut self, owner: Owner, heir: Heir) -> bool {
        let is_new = owner != heir.heir && self.removed.join(owner, heir);
        if is_new {
            self.heirs.take();
        }
        is_new
    }

    /// Takes back a removal that its owner has refused
    pub(crate) fn revive(&mut self, owner: Owner) {
        self.removed.revive(owner);
        self.missed.remove(&owner);
        self.forced.retain(|removed| removed != owner);
        self.proofs_changed();
    }

    /// Returns true if a quorum of the voters of its time has signed the decision
    pub(crate) fn is_decided(&self, decision: &Decision) -> bool {
        let before = decision.slot.index.checked_sub(1);
        let voters = before.and_then(|before| self.past_voters.get(&before));
        voters.is_some_and(|voters| is_quorum(voters, &decision.signers()))
    }

    /// Returns true if the known decisions remove the owner because its lease ended, and for no other reason
    pub(crate) fn is_removed_by_lease(&self, owner: Owner) -> bool {
        self.expired.contains(&owner)
    }

    /// Takes the voters of the configurations that this peer has skipped from the decisions, where these agree
    pub(crate) fn recall_voters(&mut self) {
        let last = self.next_slot().index;
        for of_slot in self.decisions.chunk_by(|one, other| one.slot == other.slot) {
            if let [first, others @ ..] = of_slot
                && let Value::Next { voters, .. } = &first.value
                && first.slot.index < last
                && others.iter().all(|other| other.is_same(first))
            {
                let past = self.past_voters.entry(first.slot.index);
                past.or_insert_with(|| voters.iter().copied().collect());
            }
        }
    }

    /// Forgets the own branch of the chain, before this peer follows another one with these decisions; returns
    /// the decisions of that branch
    pub(crate) fn leave_fork(&mut self, other: &Configuration, theirs: &[Decision]) -> Vec<Decision> {
        let is_own = |decision: &&Decision| !theirs.iter().any(|their| their.is_same(decision));
        let known_to_them = theirs.first().map_or(0, |first| first.slot.index);
        let own = self
            .decisions
            .iter()
            .filter(is_own)
            .map(|decision| decision.slot.index);
        let first_own = own.filter(|index| *index >= known_to_them).min();
        let from = first_own.unwrap_or(u64::MAX).min(other.next_slot().index);
        self.past_voters.retain(|index, _voters| *index < from);
        let of_branch = self
            .decisions
            .extract_if(.., |decision| decision.slot.index >= from);
        of_branch.collect()
    }

    /// Notes that this peer was cut off from a quorum when an owner was removed
    pub(crate) fn add_missed(&mut self, owner: Owner) {
        self.missed.insert(owner);
    }

    /// Forgets removals and decisions: they belong to another lineage
    pub(crate) fn clear_decisions(&mut self) {
        self.removed = Removed::default();
        self.decisions.clear();
        self.forced = ForcedRemovals::default();
        self.proofs_changed();
    }

    /// Stores decisions for peers that missed them; of too many the last ones
    pub(crate) fn add_decisions(&mut self, decisions: impl IntoIterator<Item = Decision>) {
        for decision in decisions {
            if !self.decisions.contains(&decision) {
                self.decisions.push(decision);
            }
        }
        self.decisions.sort_by_key(|decision| decision.slot.index);
        let len = |decision: &Decision| encode(decision).len();
        let mut total: usize = self.decisions.iter().map(len).sum();
        while self.decisions.len() > MAX_DECISIONS || total > MAX_DECISION_BYTES {
            total = total.saturating_sub(len(&self.decisions.remove(0)));
        }
        self.proofs_changed();
    }

    pub(crate) fn has_forced_removal(&self, owner: Owner, signer: Owner) -> bool {
        self.forced.contains(owner, signer)
    }

    /// Returns true if there is room for a removal that another peer signed
    pub(crate) fn has_room_for_signer(
        &self,
        signer: Owner,
        me: Owner,
        has_addresses: impl Fn(Owner) -> bool,
    ) -> bool {
        let rank = |owner| (owner == me, has_addresses(owner) || self.is_voter(owner));
        self.forced.has_room_for(signer, rank)
    }

    /// Stores a removal by an operator; of too many, those of signers without addresses or a vote are dropped first
    pub(crate) fn add_forced_removal(
        &mut self,
        removal: ForcedRemoval,
        me: Owner,
        has_addresses: impl Fn(Owner) -> bool,
    ) {
        let configuration = self.configuration.as_ref();
        let is_voter =
            |owner| configuration.is_some_and(|configuration| configuration.voters.contains(&owner));
        let rank = |owner| (owner == me, has_addresses(owner) || is_voter(owner));
        self.forced.insert(removal, rank);
        self.proofs_changed();
    }

    /// Returns true if the owner accepted another value for the same slot, of which at most one is decided: so
    /// no owner makes others store more than one decision for each slot
    pub(crate) fn accepted_another(&self, owner: Owner, decision: &Decision) -> bool {
        let is_other = |known: &&Decision| known.slot == decision.slot && known.value != decision.value;
        let mut others = self.decisions.iter().filter(is_other);
        others.any(|known| known.signers().contains(&owner))
    }

    /// Forgets removed owners that nothing refers to, if there are many; returns true if it forgot any
    pub(crate) fn prune(&mut self, has_addresses: impl Fn(Owner) -> bool) -> bool {
        let configuration = self.configuration.as_ref();
        // Without a quorum, a removed voter keeps its place. It would count as alive again.
        let is_named = |owner| {
            configuration.is_some_and(|configuration| {
                configuration.founders.contains(&owner) || configuration.voters.contains(&owner)
            })
        };
        let is_pruned = self
            .removed
            .prune(MAX_REMOVED / 2, |owner| has_addresses(owner) || is_named(owner));
        self.forced.retain(|owner| self.removed.contains(owner));
        if is_pruned {
            self.missed.retain(|owner| self.removed.contains(*owner));
            self.proofs_changed();
        }
        is_pruned
    }

    /// Stores a ledger that too few voters support: their records, or the contact to them, may follow
    pub(crate) fn add_rival(&mut self, ledger: Ledger, lasts_from: Instant) {
        let is_same = |(rival, _lasts_from): &(Ledger, Instant)| rival.configuration == ledger.configuration;
        let known = self.rivals.iter().position(is_same);
        let known = known.and_then(|at| self.rivals.remove(at));
        self.rivals
            .push_back((ledger, known.map_or(lasts_from, |(_rival, earlier)| earlier)));
        while self.rivals.len() > MAX_RIVALS {
            self.rivals.pop_front();
        }
    }

    /// Returns the next time at which a rival has lasted
    pub(crate) fn next_rival_after(&self, time: Instant) -> Option<Instant> {
        let times = self.rivals.iter().map(|(_rival, lasts_from)| *lasts_from);
        times.filter(|lasts_from| *lasts_from > time).min()
    }

    pub(crate) fn take_rivals(&mut self) -> VecDeque<(Ledger, Instant)> {
        std::mem::take(&mut self.rivals)
    }

    /// Returns true if the configuration is of another lineage, or neither known nor passed
    pub(crate) fn is_rival(&self, other: &Configuration) -> bool {
        self.configuration.as_ref().is_none_or(|own| {
            own.slot.lineage != other.slot.lineage || own.order() < other.order() || self.is_fork(other)
        })
    }

    /// Returns true if the known configurations lead neither past the other one nor to it
    pub(crate) fn is_fork(&self, other: &Configuration) -> bool {
        let last = self.configuration.as_ref().map_or(0, |own| own.slot.index);
        let known = self.past_voters.get(&other.slot.index);
        known.is_some_and(|known| *known != other.voters) || other.slot.index > last
    }

    fn proofs_changed(&mut self) {
        self.heirs.take();
        let removals = || self.decisions.iter().flat_map(Decision::removals);
        let by_lease = removals().filter(|removal| removal.expired);
        self.expired = by_lease.map(|removal| removal.owner).collect();
        let for_other_reasons = removals().filter(|removal| !removal.expired);
        let forced_owners = self.forced.iter().map(|removal| removal.owner);
        for owner in for_other_reasons
            .map(|removal| removal.owner)
            .chain(forced_owners)
        {
            self.expired.remove(&owner);
        }
    }

    fn heirs(&self) -> &Heirs {
        self.heirs.get_or_init(|| {
            let removals = self.decisions.iter().flat_map(Decision::removals);
            let decided = removals.map(|removal| (removal.owner, removal.heir.heir));
            let forced = self.forced.iter().map(|removal| (removal.owner, removal.signer));
            Heirs::new(&self.removed, decided.chain(forced))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::owner;
    use crate::config::MAX_VOTERS;
    use crate::configuration::Lineage;
    use crate::owner::Incarnation;

    fn configuration(lineage: u64, index: u64, voters: std::ops::Range<u8>) -> Configuration {
        Configuration {
            slot: Slot {
                lineage: Lineage(lineage),
                index,
            },
            founders: BTreeSet::from([owner(0)]),
            voters: voters.map(owner).collect(),
        }
    }

    struct Case {
        name: &'static str,
        other: Configuration,
        is_fork: bool,
        is_rival: bool,
    }

    #[test]
    fn distinguishes_forks_from_earlier_configurations() {
        let mut membership = Membership::new(Instant::now());
        for index in 0..3 {
            let next = configuration(1, index, 0..3);
            membership.set_configuration(next, MAX_VOTERS, false, Instant::now());
        }
        let cases = [
            Case {
                name: "earlier",
                other: configuration(1, 1, 0..3),
                is_fork: false,
                is_rival: false,
            },
            Case {
                name: "earlier, with other voters",
                other: configuration(1, 1, 0..2),
                is_fork: true,
                is_rival: true,
            },
            Case {
                name: "later",
                other: configuration(1, 3, 0..3),
                is_fork: true,
                is_rival: true,
            },
            Case {
                name: "of another lineage",
                other: configuration(2, 1, 0..3),
                is_fork: false,
                is_rival: true,
            },
        ];
        for case in cases {
            assert_eq!(membership.is_fork(&case.other), case.is_fork, "{}", case.name);
            assert_eq!(membership.is_rival(&case.other), case.is_rival, "{}", case.name);
        }
    }

    #[test]
    fn remembers_removal_of_owner_that_still_has_a_vote() {
        let mut membership = Membership::new(Instant::now());
        membership.set_configuration(configuration(1, 1, 0..3), MAX_VOTERS, false, Instant::now());
        let heir = Heir {
            generation: 0,
            heir: owner(0),
        };
        membership.remove(owner(2), heir);
        membership.remove(owner(3), heir);
        let name = owner(4).name;
        for incarnation in (1..=MAX_REMOVED as u64).map(Incarnation) {
            membership.remove(Owner { name, incarnation }, heir);
        }
        assert!(membership.prune(|_owner| false));
        assert!(membership.removed().contains(owner(2)));
        assert!(!membership.removed().contains(owner(3)));
    }

    #[test]
    fn forgets_voters_of_another_lineage() {
        let mut membership = Membership::new(Instant::now());
        membership.set_configuration(configuration(1, 0, 0..3), MAX_VOTERS, false, Instant::now());
        membership.set_configuration(configuration(2, 0, 3..5), MAX_VOTERS, false, Instant::now());
        assert!(!membership.was_voter(owner(0)) && membership.was_voter(owner(3)));
        assert!(membership.take_changed() && !membership.take_changed());
    }
}
