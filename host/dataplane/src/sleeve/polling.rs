//! When a packet thread looks for the next frame for a moment before it sleeps.
//!
//! In a virtual machine, waking a thread on an idle CPU can take longer than all work for a frame. A thread that polls
//! needs no wake-up. It yields its CPU between looks, so it takes only time that others leave.

use std::time::{Duration, Instant};

/// Time for which a thread polls: about that of two wake-ups
const LIMIT: Duration = Duration::from_micros(60);

/// Maximum number of waits without polling after polling was in vain
const MAX_SKIPPED: u32 = 63;

/// Length of a yield that shows a CPU in demand; a sleeping thread would have preempted the other one
const CONTENDED: Duration = Duration::from_micros(500);

/// Ratio of the pause after such a yield to its length, and the longest pause
const PAUSE_FACTOR: u32 = 200;
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// Recent success of one thread
#[derive(Debug)]
pub(super) struct Polling {
    /// False with a single CPU, which is awake for the thread that has the frame
    is_useful: bool,
    paused_until: Option<Instant>,
    /// Waits to skip after the latest failure, and those of them that are left
    penalty: u32,
    skipped: u32,
}

impl Polling {
    pub(super) fn new() -> Self {
        Self::for_cpus(std::thread::available_parallelism().map_or(1, usize::from))
    }

    const fn for_cpus(count: usize) -> Self {
        Self {
            is_useful: count > 1,
            paused_until: None,
            penalty: 0,
            skipped: 0,
        }
    }

    /// Returns true as soon as `look` does, or false if the thread has to sleep; `look` yields the CPU first
    pub(super) fn poll(
        &mut self,
        mut clock: impl FnMut() -> Instant,
        mut look: impl FnMut() -> bool,
    ) -> bool {
        if !self.is_useful || self.skipped > 0 {
            self.skipped = self.skipped.saturating_sub(1);
            return false;
        }
        let begun = clock();
        if self.paused_until.is_some_and(|until| begun < until) {
            return false;
        }
        let mut now = begun;
        while now - begun < LIMIT {
            let (before, is_ready) = (now, look());
            now = clock();
            if now - before > CONTENDED {
                self.paused_until = Some(now + MAX_PAUSE.min(PAUSE_FACTOR * (now - before)));
            }
            if is_ready {
                self.penalty /= 2;
                return true;
            }
        }
        self.skipped = self.penalty;
        self.penalty = MAX_SKIPPED.min(2 * self.penalty + 1);
        false
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Returns the share of time in looks, and the share of frames that polling found; a look takes `each`
    fn shares(cpus: usize, gap: Duration, each: Duration) -> (f64, f64) {
        const FRAMES: u32 = 100_000;
        let (mut polling, begun) = (Polling::for_cpus(cpus), Instant::now());
        let (now, mut looking, mut found) = (Cell::new(begun), Duration::ZERO, 0);
        for _ in 0..FRAMES {
            let arrival = now.get() + gap;
            let look = || {
                now.set(now.get() + each);
                looking += each;
                now.get() >= arrival
            };
            found += u32::from(polling.poll(|| now.get(), look));
            now.set(now.get().max(arrival));
        }
        (
            looking.div_duration_f64(now.get() - begun),
            f64::from(found) / f64::from(FRAMES),
        )
    }

    const LOOK: Duration = Duration::from_micros(1);

    #[test]
    fn finds_frames_that_follow_closely_but_not_on_a_single_cpu() {
        assert_eq!(shares(2, LIMIT, LOOK).1, 1.0);
        assert_eq!(shares(1, LIMIT, LOOK), (0.0, 0.0));
    }

    #[test]
    fn costs_little_for_frames_that_come_just_too_late() {
        let (time, found) = shares(2, LIMIT + LOOK, LOOK);
        assert!(time < 0.02 && found == 0.0, "{time} {found}");
    }

    #[test]
    fn rarely_yields_to_a_thread_that_keeps_the_cpu() {
        let (time, _found) = shares(2, LIMIT / 2, Duration::from_millis(3));
        assert!(time < 0.01, "{time}");
    }
}
