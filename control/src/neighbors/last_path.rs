//! The path that stays in use when heartbeats rule out all of them.
//!
//! Heartbeats give a path up quickly, so that frames move to another one. On an overloaded link they fail on both
//! paths, while some frames still pass. Without a relay, to withdraw the last path would only lose these as well.

use std::time::{Duration, Instant};

use model::PathKind;
use overlay::{Choice, Reason};

use super::probes::Probes;

/// Time without a reply on any path from which each sign of life is a sign of an overload
const UNANSWERED: Duration = Duration::from_secs(1);

/// Time without a reply to any of about eighty pings, after which a path is blocked and not overloaded
const PATIENCE: Duration = Duration::from_secs(10);

/// The same for a link that has shown its overload by a late reply
const LONG_PATIENCE: Duration = Duration::from_secs(30);

/// Time without a missed reply after which an overload is over
const RECOVERY: Duration = Duration::from_secs(3);

/// The knowledge about relays to a neighbor
#[derive(Debug, Clone, Copy)]
pub(super) struct Detour {
    /// The records of other hosts have a way to the neighbor
    pub(super) is_in_topology: bool,
    /// This host has a sound path to another neighbor
    pub(super) has_first_hop: bool,
    /// The neighbor is a router whose standby takes over when no host has a path to it
    pub(super) has_standby: bool,
}

impl Detour {
    pub(super) const fn exists(self) -> bool {
        self.is_in_topology && self.has_first_hop
    }
}

/// The latest choice with a path, and the signs that its link is overloaded
#[derive(Debug, Default)]
pub(super) struct LastPath {
    working: Option<(Choice, Instant)>,
    standing: Standing,
    /// Time since which pings have been in vain on all paths
    unanswered_since: Option<Instant>,
    /// Last heartbeat or frame that has arrived although pings were in vain
    heard_at: Option<Instant>,
    /// Last reply that has ended such a time
    answered_at: Option<Instant>,
    /// Last time at which a reply was missing
    failed_at: Option<Instant>,
    received_frames: u64,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Standing {
    #[default]
    Chosen,
    /// Heartbeats rule it out, and frames take it nevertheless
    Kept,
    /// Frames take a relay for now
    Withdrawn,
}

impl LastPath {
    /// Looks for signs of an overload; `received_frames` is the counter of the sleeve
    pub(super) fn observe(&mut self, probes: &Probes, received_frames: u64, now: Instant) {
        let has_frames = std::mem::replace(&mut self.received_frames, received_frames) != received_frames;
        let last_reply = probes.last_reply();
        if probes.is_overdue(now) {
            // Replies that this host has not read say nothing about the link.
            self.unanswered_since = None;
        }
        if let Some(since) = self.unanswered_since
            && now >= since + UNANSWERED
        {
            if has_frames || probes.last_heard() == Some(now) {
                self.heard_at = Some(now);
            }
            if last_reply > since && probes.last_heard().is_some() {
                self.answered_at = Some(last_reply);
            }
        }
        let probe = self.kind().and_then(|kind| probes.of(kind));
        let is_failing = probe.is_some_and(|probe| probe.is_in_doubt() || !probe.status().up);
        if is_failing {
            self.failed_at = Some(now);
        } else if self.failed_at.is_some_and(|at| last_reply >= at + RECOVERY) {
            self.forget_overload();
        }
        let since = self.unanswered_since.filter(|since| last_reply <= *since);
        self.unanswered_since = is_failing.then(|| since.unwrap_or(now));
    }

    /// Takes the present choice; `is_needed` is set if no relay leads to a neighbor that is still there
    pub(super) fn update(&mut self, choice: Choice, probes: &Probes, is_needed: bool, now: Instant) {
        if choice.path.is_some() {
            self.working = Some((choice, now));
            self.standing = Standing::Chosen;
        } else if !self.may_recover(choice.reason, probes, now) {
            *self = Self::default();
        } else {
            // The relays of an overloaded host fail next. Those of a dead one would only take turns.
            // A bridge that has to relay needs the sleeve, which only an overload lets return.
            let is_ruled_out =
                self.standing == Standing::Withdrawn || matches!(choice.reason, Some(Reason::Relays(_)));
            let may_return = !is_ruled_out || self.is_overloaded(now);
            self.standing = if is_needed && may_return {
                Standing::Kept
            } else {
                Standing::Withdrawn
            };
        }
    }

    /// Returns the choice that stands in for one without a path
    pub(super) fn kept(&self) -> Option<Choice> {
        let (choice, _worked_at) = self.working?;
        (self.standing == Standing::Kept).then_some(choice)
    }

    /// Returns the kind of the path, for as long as it may recover
    pub(super) fn kind(&self) -> Option<PathKind> {
        self.working?.0.path
    }

    /// Returns true if the link has recently lost most packets, but not all
    pub(super) fn is_overloaded(&self, now: Instant) -> bool {
        self.heard_at.is_some_and(|at| now < at + self.patience(now))
    }

    /// Discards the signs of an overload, because it is over or the neighbor is known to be away
    pub(super) const fn forget_overload(&mut self) {
        self.unanswered_since = None;
        self.heard_at = None;
        self.answered_at = None;
    }

    fn may_recover(&self, reason: Option<Reason>, probes: &Probes, now: Instant) -> bool {
        let kind = self
            .kind()
            .filter(|kind| *kind == PathKind::Sleeve || may_come_from_loss(reason));
        let Some((probe, (_choice, worked_at))) = kind.and_then(|kind| probes.of(kind)).zip(self.working)
        else {
            return false;
        };
        // A path that is up was ruled out for its MTU, about which further replies say nothing.
        let evidence = if probe.status().up {
            worked_at
        } else {
            probe.last_reply()
        };
        now < evidence + self.patience(now)
    }

    fn patience(&self, now: Instant) -> Duration {
        match self.answered_at.is_some_and(|at| now < at + LONG_PATIENCE) {
            true => LONG_PATIENCE,
            false => PATIENCE,
        }
    }
}

const fn may_come_from_loss(reason: Option<Reason>) -> bool {
    matches!(
        reason,
        Some(
            Reason::Silent { .. }
                | Reason::OneWay { .. }
                | Reason::SmallMtu { .. }
                | Reason::NoHeartbeatYet { .. }
                | Reason::Relays(_)
        )
    )
}
