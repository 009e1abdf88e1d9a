//! This peer: its configuration, its clock, and the owner that it is.

use std::time::Instant;

use model::later;
use rand::rngs::StdRng;
use replica::IdentityKey;

use crate::config::{Config, Init};
use crate::owner::{Incarnation, Owner};
use crate::range::Span;

/// The number of [`Timers::settle`](crate::Timers::settle) in which running voters answer a peer that starts
const ANSWER_TIME: u32 = 3;

/// This peer
#[derive(Debug)]
pub(crate) struct Local {
    config: Config,
    range: Span,
    rng: StdRng,
    started_at: Instant,
    /// The time of day at `started_at`
    started_unix_ms: u64,
    me: Owner,
    /// Time at which the state of this owner was made
    created: Incarnation,
    /// Another peer knows a record of this owner that this peer does not know, or of a later one
    lost_state: Option<Owner>,
    has_left: bool,
    /// This peer only passes the replicated state on, and has no record
    is_passive: bool,
    /// Time from which addresses can be allocated
    hold_until: Instant,
    /// This peer received a record of another one, now or in an earlier run
    has_met_peers: bool,
    /// This peer allocates and donates only while it is sure that it was not removed
    is_strict: bool,
    /// The subnet in which this peer keeps a reserve
    default_subnet: Span,
}

impl Local {
    pub(crate) fn new(config: Config, unix_ms: u64, mut rng: StdRng, now: Instant) -> Self {
        let me = Owner {
            name: config.name,
            incarnation: Incarnation::draw(unix_ms, None, &mut rng),
        };
        Self {
            range: Span::of(config.range),
            default_subnet: Span::of(config.range),
            is_strict: false,
            config,
            rng,
            started_at: now,
            started_unix_ms: unix_ms,
            me,
            created: me.incarnation,
            lost_state: None,
            has_left: false,
            is_passive: false,
            hold_until: now,
            has_met_peers: false,
        }
    }

    /// Continues as the owner of a stored state
    pub(crate) fn restore(&mut self, me: Owner, created: Incarnation, has_met_peers: bool) {
        self.me = me;
        self.created = created;
        self.has_met_peers = has_met_peers;
    }

    /// Becomes an owner that the first configuration names, and allocates nothing until `hold_until`
    pub(crate) fn begin_by_seed(&mut self, hold_until: Instant) {
        self.me.incarnation = Incarnation::SEED;
        self.hold_until = hold_until;
    }

    pub(crate) const fn config(&self) -> &Config {
        &self.config
    }

    pub(crate) const fn range(&self) -> Span {
        self.range
    }

    pub(crate) const fn rng(&mut self) -> &mut StdRng {
        &mut self.rng
    }

    pub(crate) const fn me(&self) -> Owner {
        self.me
    }

    pub(crate) const fn created(&self) -> Incarnation {
        self.created
    }

    /// Returns the last owner of this peer that has signed a record which this peer does not know
    pub(crate) const fn lost_state(&self) -> Option<Owner> {
        self.lost_state
    }

    pub(crate) const fn has_left(&self) -> bool {
        self.has_left
    }

    pub(crate) const fn is_passive(&self) -> bool {
        self.is_passive
    }

    pub(crate) const fn set_passive(&mut self) {
        self.is_passive = true;
    }

    pub(crate) const fn hold_until(&self) -> Instant {
        self.hold_until
    }

    pub(crate) const fn has_met_peers(&self) -> bool {
        self.has_met_peers
    }

    pub(crate) fn key(&self) -> IdentityKey {
        self.config.identity.key()
    }

    /// Returns true if this peer may vote
    pub(crate) const fn is_elector(&self) -> bool {
        !matches!(self.config.init, Init::Observer)
    }

    pub(crate) const fn is_strict(&self) -> bool {
        self.is_strict
    }

    pub(crate) const fn set_strict(&mut self, is_strict: bool) {
        self.is_strict = is_strict;
    }

    pub(crate) const fn default_subnet(&self) -> Span {
        self.default_subnet
    }

    pub(crate) const fn set_default_subnet(&mut self, subnet: Span) {
        self.default_subnet = subnet;
    }

    /// Returns the time until which running voters may still tell that the stored state is outdated
    pub(crate) fn answered_by(&self) -> Instant {
        later(
            self.started_at,
            self.config.timers.settle.saturating_mul(ANSWER_TIME),
        )
    }

    /// Returns the time of day, whoever sets the clock since the start
    pub(crate) fn unix_ms(&self, now: Instant) -> u64 {
        let since = now.saturating_duration_since(self.started_at).as_millis();
        self.started_unix_ms
            .saturating_add(u64::try_from(since).unwrap_or(u64::MAX))
    }

    /// Allocates nothing until then
    pub(crate) fn hold(&mut self, until: Instant) {
        self.hold_until = self.hold_until.max(until);
    }

    pub(crate) const fn leave(&mut self) {
        self.has_left = true;
    }

    /// Notes that another peer knows a later record of this owner
    pub(crate) fn lose_state(&mut self, owner: Owner) {
        self.lost_state = self.lost_state.max(Some(owner));
    }

    /// Notes a record of another peer; returns true if it is the first one
    pub(crate) const fn meet_peer(&mut self) -> bool {
        !std::mem::replace(&mut self.has_met_peers, true)
    }

    /// Becomes an owner that comes after `last`
    ///
    /// Neighbors that were removed as well have the time to report the addresses of their containers before this peer
    /// allocates any.
    pub(crate) fn renew(&mut self, last: Incarnation, now: Instant) {
        self.hold_until = later(now, self.config.timers.settle);
        let unix_ms = self.unix_ms(now);
        self.me.incarnation = Incarnation::draw(unix_ms, Some(last), &mut self.rng);
        self.created = self.me.incarnation;
        self.lost_state = None;
    }
}
