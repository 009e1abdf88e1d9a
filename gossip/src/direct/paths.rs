//! Direct paths of this host: their use, and their end.
//!
//! ```text
//!            both ends have heartbeats           idle, or least used at the limit
//!  Proving ◄───────────────────────────► In use ─────────────────────────────────► Retired
//!     │          heartbeats fail                                                      │ frames have moved to relays
//!     └───────────────────────────────────► closed ◄──────────────────────────────────┘
//!                 no heartbeats in time
//! ```

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use model::{Bucket, Deadlines, PeerName, Rate, later};

use super::obstacle::Decline;

/// Maximum number of direct paths on demand of one peer
pub const MAX_DIRECT_PATHS: usize = 1000;

/// Time without frames after which a path ends
pub(super) const IDLE: Duration = Duration::from_secs(300);

/// The same for a connection that gossip no longer needs, until its first frames; it spans two measurements
const UNUSED: Duration = Duration::from_secs(25);

/// Time between the ends of such connections, of which a host gives up many at once: the deletion of a device keeps the
/// kernel from making those of new paths
const UNUSED_APART: Duration = Duration::from_secs(5);

/// Maximum time until the end of such a connection
const MAX_UNUSED: Duration = Duration::from_secs(120);

/// Time for the first heartbeats, and for those of a path that has failed
const PROOF: Duration = Duration::from_secs(5);

/// Time in which routes move away from a connection that still accepts frames
const DRAIN: Duration = Duration::from_secs(2);

/// Rate at which new paths replace paths in use. A new path has no measured use yet; if it turns out to be the least
/// used, it is the next to go.
const REPLACEMENTS: Rate = Rate {
    per_second: 1.0,
    burst: 10.0,
};

/// All paths, from the Welcome to the end of their connections
#[derive(Debug)]
pub(crate) struct Paths {
    all: BTreeMap<PeerName, Path>,
    deadlines: Deadlines<PeerName>,
    replacements: Bucket,
    /// End of the latest connection that gossip gave up
    unused_until: Instant,
}

#[derive(Debug)]
struct Path {
    stage: Stage,
    /// End of the path without further frames
    idle_at: Instant,
    /// Bytes in both directions at the latest measurement
    bytes: Option<u64>,
    /// Recent bytes, which count half with each measurement; none before the second one
    weight: Option<u64>,
    /// Failed attempts to connect again since the connection was lost
    redials: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Proving {
        until: Instant,
    },
    InUse,
    /// The peer knows no direct paths: the connection lasts until its routes have moved
    Leaving,
    Retired {
        why: Decline,
        until: Instant,
    },
}

/// Step that is due for a path
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Due {
    /// Move its frames to relays
    Retire,
    /// Close its connection
    Close(Decline),
}

impl Paths {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            all: BTreeMap::new(),
            deadlines: Deadlines::default(),
            replacements: Bucket::full(REPLACEMENTS, now),
            unused_until: now,
        }
    }

    /// Adds a path that frames have asked for, or starts the proof of one anew
    pub(crate) fn open(&mut self, peer: PeerName, now: Instant) {
        let until = later(now, PROOF);
        self.insert(peer, Stage::Proving { until }, later(now, IDLE));
    }

    /// Adds a connection that the record of this host no longer lists; it stays if it has frames and `may_stay`
    pub(crate) fn inherit(&mut self, peer: PeerName, may_stay: bool, now: Instant) {
        if may_stay {
            let next = later(self.unused_until, UNUSED_APART);
            self.unused_until = next.clamp(later(now, UNUSED), later(now, MAX_UNUSED));
            self.insert(peer, Stage::InUse, self.unused_until);
        } else {
            self.insert(peer, Stage::Leaving, later(now, DRAIN));
        }
    }

    fn insert(&mut self, peer: PeerName, stage: Stage, idle_at: Instant) {
        let path = Path {
            stage,
            idle_at,
            bytes: None,
            weight: None,
            redials: 0,
        };
        self.deadlines.set(peer, Some(path.due()));
        self.all.insert(peer, path);
    }

    pub(crate) fn remove(&mut self, peer: PeerName) {
        self.all.remove(&peer);
        self.deadlines.set(peer, None);
    }

    /// Records whether both ends have heartbeats
    pub(crate) fn set_proved(&mut self, peer: PeerName, is_proved: bool, now: Instant) {
        self.change(peer, |path| match (path.stage, is_proved) {
            (Stage::Proving { .. }, true) => path.stage = Stage::InUse,
            (Stage::InUse, false) => {
                let until = later(now, PROOF);
                path.stage = Stage::Proving { until };
            }
            (Stage::Proving { .. } | Stage::InUse | Stage::Leaving | Stage::Retired { .. }, _) => {}
        });
    }

    /// Stops the use of a path, and sets the time of its end
    pub(crate) fn retire(&mut self, peer: PeerName, why: Decline, now: Instant) {
        let until = later(now, DRAIN);
        self.change(peer, |path| path.stage = Stage::Retired { why, until });
    }

    pub(crate) fn is_retired(&self, peer: PeerName) -> bool {
        self.all.get(&peer).is_some_and(Path::is_retired)
    }

    /// Counts a failed attempt to connect again; returns the number of those before it
    pub(crate) fn count_redial(&mut self, peer: PeerName) -> u32 {
        self.all.get_mut(&peer).map_or(0, |path| {
            let next = path.redials.saturating_add(1);
            std::mem::replace(&mut path.redials, next)
        })
    }

    /// Returns the number of paths that count against the limit
    pub(crate) fn len(&self) -> usize {
        self.all.values().filter(|path| !path.is_retired()).count()
    }

    /// Takes the bytes that each path has carried so far
    pub(crate) fn measure(&mut self, total: impl Fn(PeerName) -> u64, now: Instant) {
        for (peer, path) in &mut self.all {
            let bytes = total(*peer);
            let Some(before) = path.bytes.replace(bytes) else {
                continue;
            };
            let grown = bytes.saturating_sub(before);
            path.weight = Some((path.weight.unwrap_or(0) / 2).saturating_add(grown));
            if grown > 0 && path.stage != Stage::Leaving {
                path.idle_at = later(now, IDLE);
                self.deadlines.set(*peer, Some(path.due()));
            }
        }
    }

    /// Returns true if a new path may take the place of the least used one
    pub(crate) fn may_replace(&self, now: Instant) -> bool {
        let least = self.least_used().and_then(|peer| self.all.get(&peer)?.weight);
        least.is_some_and(|weight| weight == 0 || !self.replacements.is_empty(REPLACEMENTS, now))
    }

    /// Returns the path that has to go at the limit, and counts it against the rate
    pub(crate) fn take_surplus(&mut self, now: Instant) -> Option<PeerName> {
        let peer = self.least_used()?;
        if self.all.get(&peer)?.weight != Some(0) {
            self.replacements.take(REPLACEMENTS, now);
        }
        Some(peer)
    }

    fn least_used(&self) -> Option<PeerName> {
        let kept = self.all.iter().filter(|(_, path)| !path.is_retired());
        let least = kept.min_by_key(|(_, path)| (path.weight.unwrap_or(u64::MAX), path.idle_at));
        least.map(|(peer, _)| *peer)
    }

    /// Returns the steps that are due
    pub(crate) fn take_due(&mut self, now: Instant) -> Vec<(PeerName, Due)> {
        let step = |peer| {
            let due = match self.all.get(&peer)?.stage {
                Stage::Proving { .. } => Due::Close(Decline::NoPath),
                Stage::InUse | Stage::Leaving => Due::Retire,
                Stage::Retired { why, .. } => Due::Close(why),
            };
            Some((peer, due))
        };
        self.deadlines
            .take_due(now)
            .into_iter()
            .filter_map(step)
            .collect()
    }

    pub(crate) fn timeout(&self) -> Option<Instant> {
        self.deadlines.first().map(|(due, _)| due)
    }

    fn change(&mut self, peer: PeerName, change: impl FnOnce(&mut Path)) {
        if let Some(path) = self.all.get_mut(&peer) {
            change(path);
            self.deadlines.set(peer, Some(path.due()));
        }
    }
}

impl Path {
    const fn is_retired(&self) -> bool {
        matches!(self.stage, Stage::Retired { .. })
    }

    const fn due(&self) -> Instant {
        match self.stage {
            Stage::Proving { until } | Stage::Retired { until, .. } => until,
            Stage::InUse | Stage::Leaving => self.idle_at,
        }
    }
}
