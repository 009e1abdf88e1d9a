//! Search for the path MTU, similar to RFC 8899.
//!
//! ```text
//!            up                      found
//!   ┌──────┐ ───► ┌────────────┐ ───────────► ┌──────────┐
//!   │ Idle │      │ Searching  │              │ Complete │
//!   └──────┘ ◄─── └────────────┘ ◄─────────── └──────────┘
//!            down   ▲    │        upward: time, network change
//!                   │    │ found, loss only suspected
//!   full-size ping  │    ▼
//!   missed ─────────┘  ┌─────────┐  full-size ping answered → Complete, old MTU
//!                      │ Suspect │  missed three times      → Complete, new MTU
//!                      └─────────┘
//! ```

use std::time::{Duration, Instant};

use model::later;

use super::fraction;

/// Search for the largest size that passes
pub(super) struct MtuSearch {
    floor: u16,
    ceiling: u16,
    interval: Duration,
    mtu: Option<u16>,
    /// Set if the last search found that even the floor does not pass; the next one starts with the floor
    too_small: bool,
    phase: Phase,
}

enum Phase {
    /// The path is down
    Idle,
    Searching(Search),
    /// A search found a smaller MTU (or none), but the loss of full-size pings is not confirmed
    Suspect {
        found: Option<u16>,
    },
    /// No action until `again`
    Complete {
        again: Instant,
    },
}

/// Bisection
struct Search {
    /// Largest size known to pass; `floor - 1` if none
    passes: u16,
    /// Smallest size that was given up; `ceiling + 1` if none
    fails: u16,
    /// Set after `fails`, one above `passes`, was tried a second time
    confirmed: bool,
    below: Below,
    probe: Option<Probe>,
    tries: u32,
}

/// Reason to search below a size that passed earlier
#[derive(Clone, Copy, PartialEq, Eq)]
enum Below {
    No,
    Suspected(u16),
    Certain(u16),
}

impl Below {
    fn is_refuted_by(self, size: u16) -> bool {
        match self {
            Self::No => false,
            Self::Suspected(suspect) | Self::Certain(suspect) => size >= suspect,
        }
    }
}

struct Probe {
    size: u16,
    expires: Instant,
}

impl MtuSearch {
    pub(super) fn new(floor: u16, ceiling: u16, interval: Duration) -> Self {
        Self {
            floor: floor.max(1),
            ceiling: ceiling.max(floor).max(1),
            interval,
            mtu: None,
            too_small: false,
            phase: Phase::Idle,
        }
    }

    pub(super) fn mtu(&self) -> Option<u16> {
        self.mtu
    }

    /// Returns true if even the floor does not pass
    pub(super) fn is_too_small(&self) -> bool {
        self.too_small
    }

    pub(super) fn poll_timeout(&self) -> Option<(Instant, &'static str)> {
        match &self.phase {
            Phase::Idle | Phase::Suspect { .. } => None,
            Phase::Searching(search) => search
                .probe
                .as_ref()
                .map(|probe| (probe.expires, "MTU probe reply due")),
            Phase::Complete { again } => Some((*again, "MTU search")),
        }
    }

    /// Searches above the size that is known to pass, because the path came up or the network changed
    pub(super) fn start(&mut self) {
        let passes = self.mtu.unwrap_or_else(|| self.floor.saturating_sub(1));
        self.phase = Phase::Searching(Search::new(passes, self.ceiling.saturating_add(1), Below::No));
    }

    /// Stops the search while the path is down, when every size would fail
    pub(super) fn pause(&mut self) {
        self.phase = Phase::Idle;
    }

    /// Resets the current probe after the process did not run, because its reply may be waiting
    pub(super) fn starved(&mut self) {
        if let Phase::Searching(search) = &mut self.phase {
            search.probe = None;
        }
    }

    pub(super) fn set_ceiling(&mut self, ceiling: u16) {
        self.ceiling = ceiling.max(self.floor);
        self.mtu = self.mtu.map(|mtu| mtu.min(self.ceiling));
    }

    /// Gives up an overdue probe, and returns the size to probe next
    pub(super) fn handle_timeout(&mut self, now: Instant, timeout: Duration) -> Option<u16> {
        if matches!(self.phase, Phase::Complete { again } if now >= again) {
            self.start();
        }
        let ceiling = self.ceiling;
        let Phase::Searching(search) = &mut self.phase else {
            return None;
        };
        if let Some(probe) = &search.probe {
            if now < probe.expires {
                return None;
            }
            let size = probe.size;
            search.missed(size);
        }
        let Some(size) = search.next(ceiling) else {
            self.finish(now);
            return None;
        };
        // Traffic is being lost meanwhile, and a wrong result takes effect only if full-size pings confirm
        // it.
        let hurry = if search.below == Below::No { 1 } else { 2 };
        search.probe = Some(Probe {
            size,
            expires: later(now, fraction(timeout, hurry)),
        });
        Some(size)
    }

    /// Records that a packet of this size passed
    pub(super) fn answered(&mut self, size: u16, now: Instant) {
        let refuted = match &mut self.phase {
            Phase::Searching(search) if search.below.is_refuted_by(size) => true,
            Phase::Searching(search) => {
                search.answered(size, self.ceiling);
                false
            }
            Phase::Suspect { .. } => self.mtu.is_some_and(|mtu| size >= mtu),
            Phase::Complete { .. } | Phase::Idle => false,
        };
        if refuted {
            // The suspected size passes after all.
            self.complete(self.mtu.max(Some(size)), now);
        }
    }

    /// Records that the kernel rejected this size
    pub(super) fn refused(&mut self, size: u16) {
        match &mut self.phase {
            Phase::Searching(search) if search.probe.as_ref().is_some_and(|probe| probe.size == size) => {
                search.tries = MAX_TRIES;
                search.missed(size);
            }
            Phase::Searching(Search { below: Below::No, .. })
            | Phase::Suspect { .. }
            | Phase::Complete { .. }
                if self.mtu.is_some_and(|mtu| size <= mtu) =>
            {
                self.phase = Phase::Searching(Search::new(
                    self.floor.saturating_sub(1),
                    size,
                    Below::Certain(size),
                ));
            }
            Phase::Searching(_) | Phase::Suspect { .. } | Phase::Complete { .. } | Phase::Idle => {}
        }
    }

    /// Processes the number of consecutive rounds with a reply, but not at full size; `limit` of them are
    /// proof
    pub(super) fn full_size_missed(&mut self, rounds: u32, limit: u32, now: Instant) {
        let Some(mtu) = self.mtu else { return };
        if rounds == 0 {
            return;
        }
        let certain = rounds >= limit;
        match &mut self.phase {
            Phase::Idle => {}
            Phase::Searching(search) if search.below != Below::No => {
                if let Below::Suspected(size) = search.below
                    && certain
                {
                    search.below = Below::Certain(size);
                    // An advanced search is good enough to stop the losses.
                    if search.passes >= ENOUGH && search.passes < mtu {
                        self.mtu = Some(search.passes);
                    }
                }
            }
            Phase::Searching(_) | Phase::Complete { .. } => {
                let below = if certain {
                    Below::Certain(mtu)
                } else {
                    Below::Suspected(mtu)
                };
                self.phase = Phase::Searching(Search::new(self.floor.saturating_sub(1), mtu, below));
            }
            Phase::Suspect { found } if certain => {
                let found = *found;
                self.complete(found, now);
            }
            Phase::Suspect { .. } => {}
        }
    }

    fn finish(&mut self, now: Instant) {
        let Phase::Searching(search) = &self.phase else {
            return;
        };
        let found = (search.passes >= self.floor).then_some(search.passes);
        match search.below {
            Below::Suspected(_) => self.phase = Phase::Suspect { found },
            Below::No | Below::Certain(_) => self.complete(found, now),
        }
    }

    fn complete(&mut self, mtu: Option<u16>, now: Instant) {
        self.mtu = mtu;
        self.too_small = mtu.is_none();
        let wait = match mtu {
            Some(_) => self.interval,
            None => self.interval.min(RETRY),
        };
        self.phase = Phase::Complete {
            again: later(now, wait),
        };
    }
}

impl Search {
    fn new(passes: u16, fails: u16, below: Below) -> Self {
        Self {
            passes,
            fails,
            confirmed: below != Below::No,
            below,
            probe: None,
            tries: 0,
        }
    }

    /// Returns the size to try next; `None` if the search is complete
    fn next(&mut self, ceiling: u16) -> Option<u16> {
        if self.passes >= ceiling {
            return None;
        }
        if self.fails > ceiling {
            return Some(ceiling);
        }
        let between = self.fails.saturating_sub(self.passes);
        if between > 1 {
            return Some(self.passes.saturating_add(between / 2));
        }
        // Three consecutive losses happen by chance; do not rely on a single occurrence.
        if self.confirmed {
            return None;
        }
        Some(self.fails)
    }

    fn answered(&mut self, size: u16, ceiling: u16) {
        if size <= self.passes {
            return;
        }
        self.passes = size;
        if self.passes >= self.fails {
            self.fails = ceiling.saturating_add(1);
            self.confirmed = false;
        }
        if self.probe.as_ref().is_some_and(|probe| probe.size <= size) {
            self.probe = None;
            self.tries = 0;
        }
    }

    fn missed(&mut self, size: u16) {
        self.probe = None;
        self.tries = self.tries.saturating_add(1);
        if self.tries >= MAX_TRIES {
            self.tries = 0;
            self.confirmed |= size == self.fails;
            self.fails = self.fails.min(size);
        }
    }
}

/// Maximum number of tries of each size
const MAX_TRIES: u32 = 3;
/// Delay before another search after one without a result
const RETRY: Duration = Duration::from_secs(5);
/// Size at which a search may end early: the minimum MTU of IPv6 links
const ENOUGH: u16 = 1280;
