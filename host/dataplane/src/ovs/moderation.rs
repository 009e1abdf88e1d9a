//! Upcall moderation, like the interrupt moderation of network cards.
//!
//! A thread that wakes for every upcall of a flood spends more time on waking than on handling, and on a busy
//! machine takes that time from traffic that needs no upcall. Single upcalls are therefore handled at once, and
//! many upcalls in batches, between which the thread pauses.

use std::time::{Duration, Instant};

/// Period over which upcalls are counted
const WINDOW: Duration = Duration::from_millis(10);
/// Number of upcalls in a window above which the thread pauses: new connections cause single upcalls, floods hundreds
const MANY: usize = 16;
/// Pause after a batch; the sockets hold the upcalls of a much longer time
const PAUSE: Duration = Duration::from_millis(4);
/// Pause after a batch of which most upcalls were refused: no connection waits for these
const LONG_PAUSE: Duration = Duration::from_millis(12);
/// Ratio of pause to handling time after refused upcalls, which thus take at most a quarter of the time
const REST: u32 = 3;

/// Counts upcalls and decides on pauses
#[derive(Debug)]
pub(super) struct Moderation {
    window_ends: Instant,
    count: usize,
    /// Number of upcalls in the previous window
    previous: usize,
    paused_until: Option<Instant>,
}

impl Moderation {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            window_ends: now,
            count: 0,
            previous: 0,
            paused_until: None,
        }
    }

    /// Records a batch of upcalls, some of them refused
    ///
    /// `took` is the handling time after the first read of each socket.
    pub(super) fn record(&mut self, upcalls: usize, refused: u64, took: Duration, now: Instant) {
        if now >= self.window_ends {
            let adjoining = now < self.window_ends + WINDOW;
            self.previous = if adjoining { self.count } else { 0 };
            self.window_ends = now + WINDOW;
            self.count = 0;
        }
        self.count = self.count.saturating_add(upcalls);
        let many = self.count.max(self.previous) > MANY;
        let pause = if refused.saturating_mul(2) > upcalls as u64 {
            LONG_PAUSE.max(took.saturating_mul(REST))
        } else {
            PAUSE
        };
        self.paused_until = (upcalls > 0 && many).then(|| now + pause);
    }

    /// Returns the end of the current pause
    pub(super) const fn paused_until(&self) -> Option<Instant> {
        self.paused_until
    }

    /// Returns whether the pause lasts longer than `now`
    pub(super) fn is_paused(&self, now: Instant) -> bool {
        self.paused_until.is_some_and(|until| now < until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_upcalls_cause_no_pause() {
        let mut now = Instant::now();
        let mut moderation = Moderation::new(now);
        for _upcall in 0..1000 {
            moderation.record(1, 0, Duration::ZERO, now);
            assert_eq!(moderation.paused_until(), None);
            now += Duration::from_millis(1);
        }
    }

    #[test]
    fn a_flood_is_read_in_batches_until_it_ends() {
        let mut now = Instant::now();
        let mut moderation = Moderation::new(now);
        moderation.record(MANY, 0, Duration::ZERO, now);
        assert_eq!(moderation.paused_until(), None);
        moderation.record(1, 0, Duration::ZERO, now);

        // Also in later windows, in which no batch alone exceeds the limit.
        for _batch in 0..20 {
            let until = moderation.paused_until();
            assert_eq!(until, Some(now + PAUSE));
            assert!(moderation.is_paused(now));
            now += PAUSE;
            assert!(!moderation.is_paused(now));
            moderation.record(MANY / 2, 0, Duration::ZERO, now);
        }

        // No upcall was waiting: the next one is handled at once.
        now += PAUSE;
        moderation.record(0, 0, Duration::ZERO, now);
        assert_eq!(moderation.paused_until(), None);
        now += WINDOW * 2;
        moderation.record(1, 0, Duration::ZERO, now);
        assert_eq!(moderation.paused_until(), None);
    }

    #[test]
    fn a_refused_flood_causes_longer_pauses() {
        let now = Instant::now();
        let mut moderation = Moderation::new(now);
        moderation.record(100, 50, Duration::ZERO, now);
        assert_eq!(moderation.paused_until(), Some(now + PAUSE));
        moderation.record(100, 51, Duration::ZERO, now);
        assert_eq!(moderation.paused_until(), Some(now + LONG_PAUSE));
    }

    #[test]
    fn pauses_last_longer_if_refusing_a_flood_takes_long() {
        let now = Instant::now();
        let took = Duration::from_millis(5);
        let mut moderation = Moderation::new(now);
        moderation.record(5000, 4900, took, now);
        assert_eq!(moderation.paused_until(), Some(now + took * REST));
        // New connections do not wait longer for it.
        moderation.record(5000, 100, took, now);
        assert_eq!(moderation.paused_until(), Some(now + PAUSE));
    }
}
