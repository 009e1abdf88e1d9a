//! The replicated state as this peer knows it, which the other machines read and change together.
//!
//! ```text
//!  Local        this peer's owner, configuration and clock
//!  Peers        records, keys and reachability of others
//!  Membership   who votes, and who is removed
//!  Ownership    the register of each address
//!  Outbox       changes to persist and to announce
//! ```

mod contest;
mod disagreement;
mod dispute;
mod doubt;
mod estimates;
mod handover;
mod liveness;
mod merge_ledger;
mod merge_records;
mod merge_space;
mod reconfigure;
mod references;
mod revival;
#[cfg(test)]
pub(crate) mod testing;

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::time::Instant;

use model::PeerName;
use rand::RngExt;
use rand::rngs::StdRng;
use replica::{IdentityKey, Keys};

use self::disagreement::Disagreements;
use self::dispute::Disputes;
use self::estimates::Estimates;
use self::handover::Handover;
use self::references::References;
use crate::config::Config;
use crate::configuration::Configuration;
use crate::decision::signers;
use crate::local::Local;
use crate::membership::{Membership, Removed};
use crate::outbox::Outbox;
use crate::output::{Event, Output, Why};
use crate::owner::{Incarnation, Owner};
use crate::ownership::{Ownership, Space};
use crate::peers::{FailureDetector, Peers, Records};
use crate::range::Span;
use crate::record::{MAX_COUNTER, Record};
use crate::register::{Register, RegisterChange, SignedSpan};
use crate::rejection::{Rejection, Rejections};
use crate::time::part;

/// The replicated state as this peer knows it
#[derive(Debug)]
pub(crate) struct Cluster {
    local: Local,
    /// The owner whose state this run migrated
    migrated: Option<Owner>,
    peers: Peers,
    membership: Membership,
    ownership: Ownership,
    references: OnceCell<References>,
    /// The failure detector follows these references and no others
    follows_references: bool,
    /// Addresses that this peer came to own since the last call of [`Cluster::take_gained`]
    gained: Vec<Span>,
    /// This peer has taken a configuration without its decision, or a removal back, since [`Cluster::take_new_chain`]
    has_changed_chain: bool,
    /// The stored state may be outdated
    is_doubtful: bool,
    rejections: Rejections,
    early: EarlyParts,
    estimates: Estimates,
    handover: Handover,
    disputes: Disputes,
    disagreements: Disagreements,
    /// Owners whose removal was void, and had made this peer their heir; other hosts may still accept it
    revived: BTreeSet<Owner>,
    /// Contested owners whose addresses this peer may take
    last_resort: Vec<Owner>,
    outbox: Outbox,
}

/// Received parts that were rejected only because of the reachable peers: removals of owners that are reachable, or
/// were until a moment ago, and records of owners that are not reachable yet
#[derive(Debug, Default)]
struct EarlyParts {
    any: bool,
    /// Time at which the next owner of a rejected removal is absent
    absent_at: Option<Instant>,
}

impl Cluster {
    /// Creates the state of a peer that knows nothing
    pub(crate) fn new(mut local: Local, now: Instant) -> Self {
        let config = local.config();
        let (lease, tick, restart) = (config.lease, config.tick(), config.timers.retry);
        let doubt_after = lease.map(|lease| part(lease, 2));
        let mut detector = FailureDetector::new(tick.saturating_mul(3), doubt_after, restart, now);
        // No record echoes a nonce of an earlier run.
        detector.set_nonce(local.rng().random_range(1..MAX_COUNTER));
        detector.set_new_until(liveness::new_until(lease, now));
        Self {
            local,
            migrated: None,
            peers: Peers::new(detector),
            membership: Membership::new(now),
            ownership: Ownership::default(),
            references: OnceCell::new(),
            follows_references: false,
            has_changed_chain: false,
            is_doubtful: false,
            gained: vec![],
            rejections: Rejections::default(),
            early: EarlyParts::default(),
            estimates: Estimates::default(),
            handover: Handover::default(),
            disputes: Disputes::default(),
            disagreements: Disagreements::default(),
            revived: BTreeSet::new(),
            last_resort: vec![],
            outbox: Outbox::default(),
        }
    }

    /// Continues as the owner of a stored state
    pub(crate) fn restore(
        &mut self,
        me: Owner,
        created: Incarnation,
        has_met_peers: bool,
        membership: Membership,
        ownership: Ownership,
    ) {
        self.local.restore(me, created, has_met_peers);
        self.peers.set_new_until(None);
        self.membership = membership;
        self.ownership = ownership;
        self.forget_references();
    }

    /// Continues with stored records and keys, and with the times when owners were seen
    pub(crate) fn restore_peers(
        &mut self,
        own: Record,
        others: Vec<Record>,
        keys: Vec<(PeerName, IdentityKey)>,
        seen: Vec<(Owner, Instant)>,
    ) {
        self.peers.set_declared_dead(own.declared_dead.clone());
        self.peers.put_record(own);
        for record in others {
            self.peers.restore_record(record);
        }
        for (name, key) in keys {
            self.peers.remember_key(name, key);
        }
        for (owner, at) in seen {
            self.peers.restore_contact(owner, at);
        }
        self.forget_references();
    }

    /// Lets this peer write no record
    pub(crate) const fn set_passive(&mut self) {
        self.local.set_passive();
    }

    pub(crate) const fn config(&self) -> &Config {
        self.local.config()
    }

    /// Notes that the stored state had an earlier format
    pub(crate) const fn set_migrated(&mut self) {
        self.migrated = Some(self.me());
    }

    pub(crate) const fn local(&self) -> &Local {
        &self.local
    }

    pub(crate) const fn local_mut(&mut self) -> &mut Local {
        &mut self.local
    }

    pub(crate) const fn me(&self) -> Owner {
        self.local.me()
    }

    pub(crate) const fn range(&self) -> Span {
        self.local.range()
    }

    pub(crate) const fn has_left(&self) -> bool {
        self.local.has_left()
    }

    pub(crate) const fn rng(&mut self) -> &mut StdRng {
        self.local.rng()
    }

    pub(crate) const fn peers(&self) -> &Peers {
        &self.peers
    }

    pub(crate) const fn records(&self) -> &Records {
        self.peers.records()
    }

    pub(crate) const fn detector(&self) -> &FailureDetector {
        self.peers.detector()
    }

    pub(crate) const fn membership(&self) -> &Membership {
        &self.membership
    }

    pub(crate) const fn configuration(&self) -> Option<&Configuration> {
        self.membership.configuration()
    }

    pub(crate) const fn removed(&self) -> &Removed {
        self.membership.removed()
    }

    pub(crate) const fn ownership(&self) -> &Ownership {
        &self.ownership
    }

    pub(crate) const fn space(&self) -> &Space {
        self.ownership.space()
    }

    pub(crate) const fn rejections(&self) -> &Rejections {
        &self.rejections
    }

    pub(crate) const fn outbox(&mut self) -> &mut Outbox {
        &mut self.outbox
    }

    /// Writes a register that is this peer's to write; `announce` is false if others write it themselves
    pub(crate) fn write(&mut self, span: Span, register: Register, why: Why, announce: bool) {
        let is_signed = announce && register.writer == self.me();
        let identity = &self.local.config().identity;
        let signed = is_signed.then(|| SignedSpan::sign(span, &register, identity));
        let moved = self.put(span, register, signed);
        if moved.is_empty() {
            return;
        }
        self.note_moved(&moved, |_| why);
        if announce {
            self.outbox.announce_space(span);
        }
    }

    /// Signs this peer's addresses in a span over to another owner
    pub(crate) fn donate(&mut self, block: Span, to: Owner) {
        for (span, register) in Vec::from_iter(self.own_within(block)) {
            self.write(span, register.donated_to(to), Why::Given, true);
        }
    }

    /// Joins a register into the space; returns the changes
    fn put(&mut self, span: Span, register: Register, signed: Option<SignedSpan>) -> Vec<RegisterChange> {
        let had_addresses = self.space().addresses_of(register.owner) > 0;
        let moved = self.ownership.put(span, register, signed, &self.membership);
        let lost_all = |change: &RegisterChange| {
            let before = change.before;
            before.is_some_and(|before| self.space().addresses_of(before.owner) == 0)
        };
        if !moved.is_empty() && (!had_addresses || moved.iter().any(lost_all)) {
            self.forget_references();
        }
        moved
    }

    /// Reports changed registers
    fn note_moved(&mut self, moved: &[RegisterChange], why: impl Fn(&RegisterChange) -> Why) {
        if !moved.is_empty() {
            self.outbox.persist_space();
            self.outbox.mark_changed();
        }
        for change in moved {
            let RegisterChange { span, before, after } = change;
            if after.owner == self.me() {
                self.gained.push(*span);
            }
            let from = before.map(|before| before.owner);
            if from == Some(after.owner) {
                continue;
            }
            let (first, last) = span.addresses();
            self.outbox.event(Event::Moved {
                first,
                last,
                from,
                to: after.owner,
                why: why(change),
                epoch: after.epoch,
            });
        }
    }

    /// Returns the addresses that this peer came to own since the last call
    pub(crate) fn take_gained(&mut self) -> Vec<Span> {
        std::mem::take(&mut self.gained)
    }

    /// Returns the register of an address that this peer owns
    pub(crate) fn own(&self, address: u32) -> Option<Register> {
        self.space().get(address).filter(|register| self.is_own(register))
    }

    fn is_own(&self, register: &Register) -> bool {
        register.owner == self.me() && Some(register.lineage) == self.membership.lineage()
    }

    /// Returns the addresses in a span that this peer owns
    pub(crate) fn own_within(&self, span: Span) -> impl Iterator<Item = (Span, Register)> {
        let pieces = self.space().of_owner(self.me(), span);
        let own = pieces.filter(|piece| self.is_own(&piece.register));
        own.map(|piece| (piece.span, piece.register))
    }

    /// Returns true if another peer reports that a container of it uses the address
    pub(crate) fn is_used_elsewhere(&self, address: u32) -> bool {
        self.records().uses().of(address, self.me()).next().is_some()
    }

    /// Returns true, once, after the configuration changed
    pub(crate) const fn take_new_configuration(&mut self) -> bool {
        self.membership.take_changed()
    }

    /// Returns true, once, after this peer has taken a configuration without its decision, or a removal back
    pub(crate) const fn take_new_chain(&mut self) -> bool {
        std::mem::replace(&mut self.has_changed_chain, false)
    }

    /// Returns the number of addresses that owners have, also as heirs
    pub(crate) fn addresses_of(&self, owners: &BTreeSet<Owner>) -> u64 {
        let holdings = self.space().holdings().iter();
        let is_theirs =
            |owner: Owner| owners.contains(&owner) || owners.contains(&self.removed().resolve(owner));
        let theirs = holdings.filter(|(owner, _)| is_theirs(**owner));
        theirs.map(|(_, count)| count).sum()
    }

    /// Notes that the machine runs at `now`
    pub(crate) fn advance(&mut self, now: Instant) {
        self.peers.advance(now);
        if self.early.absent_at.is_some_and(|at| at <= now) {
            self.request_early_parts();
        }
    }

    /// Returns when to call [`Cluster::advance`] although nothing changed
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let due = [
            self.early.absent_at,
            self.membership.next_rival_after(self.detector().last_run()),
            self.disputes.poll_timeout(),
            self.disagreements.poll_timeout(),
        ];
        due.into_iter().flatten().min()
    }

    /// Requests the parts again that were rejected too early
    fn request_early_parts(&mut self) {
        self.early = EarlyParts::default();
        self.outbox.push(Output::Compare);
    }

    /// Updates the peers that the mesh reaches; returns true if they changed
    pub(crate) fn set_reachable(&mut self, peers: &BTreeSet<PeerName>, now: Instant) -> bool {
        let has_changed = self.peers.set_reachable(peers, now);
        if has_changed && self.early.any {
            self.request_early_parts();
        }
        has_changed
    }

    /// Counts a voter again that confirmed what it knows
    pub(crate) fn confirm(&mut self, owner: Owner) {
        self.peers.confirm(owner);
    }

    /// Notes that this peer's operator declared owners dead
    pub(crate) fn declare_dead(&mut self, owners: &BTreeSet<Owner>) {
        self.peers.declare_dead(owners);
    }

    /// Does what is due regularly
    pub(crate) fn tick(&mut self, now: Instant) {
        self.peers.end_stale();
        self.outbox.persist_peers();
        if self.holds_lease(now) {
            self.peers.confirm_older(self.config().tick(), now);
        }
        if self.may_write(now) {
            self.tidy();
        }
    }

    /// Becomes another owner, if this one was removed or its state is not its last one; returns the one before
    pub(crate) fn renew_if_removed(&mut self, now: Instant) -> Option<Owner> {
        let me = self.me();
        // With a later owner of this name, this peer lost that state, and its clock was set back.
        let later = self.records().latest(me.name).max(self.last_own_voter());
        let last = later.max(self.local.lost_state()).unwrap_or(me).max(me);
        let has_lost_state = self.local.lost_state().is_some() || last > me;
        if self.has_left() || !(self.removed().contains(me) || has_lost_state) {
            return None;
        }
        self.local.renew(last.incarnation, now);
        self.estimates = Estimates::default();
        self.peers.set_declared_dead(vec![]);
        self.peers
            .set_new_until(liveness::new_until(self.config().lease, now));
        self.outbox.persist_space();
        self.outbox.mark_changed();
        Some(me)
    }

    /// Updates this peer's record, if it differs from the announced one
    pub(crate) fn publish(&mut self, record: Record) {
        if self.local.is_passive() {
            return;
        }
        let known = self.records().get(self.me());
        let (version, signature) =
            known.map_or((0, record.signature), |known| (known.version, known.signature));
        let mut record = Record {
            version,
            signature,
            left: self.has_left() || known.is_some_and(|known| known.left),
            declared_dead: self.peers.declared_dead().to_vec(),
            ..record
        };
        self.report_stop(&mut record);
        if known == Some(&record) {
            return;
        }
        if known.is_none() {
            self.forget_references();
        }
        record.version = version.saturating_add(1);
        self.peers.put_record(record);
        self.outbox.persist_record();
        self.outbox.announce_record();
        self.outbox.mark_changed();
    }

    /// Signs this peer's record if it is to be announced
    pub(crate) fn sign_record(&mut self) {
        let record = self
            .records()
            .get(self.me())
            .filter(|_| self.outbox.announces_record());
        if let Some(mut record) = record.cloned() {
            record.sign(&self.config().identity);
            self.peers.put_record(record);
        }
    }

    /// Gives all addresses to an heir, if this peer may; returns the heir
    pub(crate) fn leave(&mut self, now: Instant) -> Option<Owner> {
        let may_write = self.may_write(now);
        self.local.leave();
        let heir = self.heir(Some(self.me()));
        if let Some(heir) = heir.filter(|_| may_write) {
            self.donate(self.range(), heir);
        }
        heir
    }

    /// Drops records of owners that are removed, or that nothing refers to
    pub(crate) fn forget_removed(&mut self) {
        let is_obsolete = |record: &&Record| {
            let owner = record.owner;
            let is_removed = self.removed().contains(owner) && !self.may_live(record);
            owner != self.me() && (is_removed || self.is_obsolete_owner(owner))
        };
        let suspects = self.suspects().into_iter();
        let records = suspects.filter_map(|owner| self.records().get(owner));
        let obsolete: Vec<Owner> = records.filter(is_obsolete).map(|record| record.owner).collect();
        let Self {
            ownership,
            membership,
            ..
        } = self;
        let is_pruned = membership.prune(|owner| ownership.space().addresses_of(owner) > 0);
        if is_pruned {
            self.outbox.persist_ledger();
        }
        if is_pruned || !obsolete.is_empty() {
            self.forget_references();
        }
        // A declaration also ends the contest for the addresses of a removed owner.
        let removed = self.membership.removed();
        let is_gone = |owner| removed.contains(owner) && self.ownership.space().addresses_of(owner) == 0;
        self.peers.forget(&obsolete, self.local.me(), is_gone);
    }

    /// Forgets sightings and keys of owners that nothing refers to
    pub(crate) fn forget_strangers(&mut self, now: Instant) {
        // This peer's lease depends on contacts to voters, also after a restart.
        let contacts = self.peers.take_first_contacts();
        if contacts.iter().any(|owner| self.membership.is_voter(*owner)) {
            self.outbox.persist_peers();
        }
        if self.follows_references {
            return;
        }
        self.follows_references = true;
        let mut known = self.known().clone();
        known.extend(self.records().iter().map(|record| record.owner));
        known.extend(self.estates());
        self.peers.follow(&known, now);
        if self.peers.keys().len() > known.len() {
            let mut names: BTreeSet<PeerName> = known.iter().map(|owner| owner.name).collect();
            names.append(&mut self.space_signers());
            names.append(&mut self.ledger_signers());
            self.peers.retain_keys(&names);
        }
    }

    /// Returns the peers with signatures of registers
    pub(crate) fn space_signers(&self) -> BTreeSet<PeerName> {
        let ownership = &self.ownership;
        let writers = ownership
            .space()
            .writers()
            .chain(ownership.superseded().writers());
        let writers = writers.chain(ownership.unproven().writers());
        writers.map(|owner| owner.name).collect()
    }

    /// Returns the peers with signatures of decisions and forced removals
    pub(crate) fn ledger_signers(&self) -> BTreeSet<PeerName> {
        signers(self.membership.decisions(), self.membership.forced_removals())
    }

    /// Returns the key that signs for a name; this peer's own never comes from others
    fn key_of(&self, name: PeerName, hint: Option<IdentityKey>, keys: &dyn Keys) -> Option<IdentityKey> {
        if name == self.me().name {
            return Some(self.local.key());
        }
        self.peers.key_of(name, hint, keys)
    }

    /// Notes that a removal may be accepted once its owner has been unreachable for longer
    const fn note_early_part(&mut self) {
        self.early.any = true;
    }

    /// Sets the time to request the removals of a ledger again, after all of them are known
    fn plan_early_request(&mut self) {
        if self.early.any {
            self.early.absent_at = self.detector().next_absence();
        }
    }

    fn reject(&mut self, why: Rejection) {
        let count = self.rejections.entry(why).or_default();
        *count = count.saturating_add(1);
        self.disagreements.note(why);
    }
}
