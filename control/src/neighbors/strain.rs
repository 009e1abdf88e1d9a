//! The pace of heartbeats on a host that lacks CPU time.
//!
//! A late reply causes repeated pings, echoes, and at last a change of the topology, all of which delay further
//! replies. Hosts that share too few cores would never leave this circle, so a host that keeps running late sends
//! fewer heartbeats instead of more, and waits longer for their replies.

use std::time::{Duration, Instant};

use gossip::CALM_INTERVAL;

/// Delays of a timer that count. A single long one, as from the snapshot of a virtual machine, predicts nothing.
const MIN_DELAY: Duration = Duration::from_millis(100);
const MAX_DELAY: Duration = Duration::from_secs(2);

/// A host may be late for one part in so many of its time
const TOLERATED_PART: u32 = 4;

/// Further delays without an effect, as those of a busy start
const TOLERATED_DEBT: Duration = Duration::from_secs(3);

/// Number of waiting heartbeats from which a host is behind, although its timers come first and so are on time
const BACKLOG: usize = 16;

/// The recent delays of this host's timers
#[derive(Debug, Default)]
pub(super) struct Strain {
    debt: Duration,
    woken_at: Option<Instant>,
    /// Number of wake-ups in a row with a backlog
    wake_ups_behind: u32,
}

impl Strain {
    pub(super) const fn set_backlog(&mut self, heartbeats: usize) {
        self.wake_ups_behind = if heartbeats < BACKLOG {
            0
        } else {
            self.wake_ups_behind.saturating_add(1)
        };
    }

    /// Counts a wake-up that was planned for `due`
    pub(super) fn wake(&mut self, due: Instant, now: Instant) {
        let elapsed = now.saturating_duration_since(self.woken_at.replace(now).unwrap_or(now));
        let delay = now.saturating_duration_since(due).min(elapsed);
        let counted = if self.wake_ups_behind > 1 {
            elapsed.min(MAX_DELAY)
        } else if delay < MIN_DELAY {
            Duration::ZERO
        } else {
            delay.min(MAX_DELAY)
        };
        let repaid = (elapsed - delay.saturating_sub(MAX_DELAY)) / TOLERATED_PART;
        self.debt = (self.debt + counted)
            .saturating_sub(repaid)
            .min(TOLERATED_DEBT + CALM_INTERVAL);
    }

    /// Returns the minimum time between heartbeats, in whole seconds so that all paths still share their wake-ups
    pub(super) fn pace(&self) -> Duration {
        Duration::from_secs(self.debt.saturating_sub(TOLERATED_DEBT).as_secs_f64().round() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lasting_backlog_slows_heartbeats_down_and_single_delays_or_bursts_do_not() {
        let mut strain = Strain::default();
        let mut now = Instant::now();
        let mut pace_after = |backlogs: &[usize], delay_s| {
            for backlog in backlogs {
                let due = now + Duration::from_millis(500);
                now = due + Duration::from_secs(delay_s);
                strain.set_backlog(*backlog);
                strain.wake(due, now);
            }
            strain.pace()
        };
        assert_eq!(pace_after(&[1000, 0].repeat(30), 0), Duration::ZERO);
        assert_eq!(pace_after(&[1000], 60), Duration::ZERO);
        assert_eq!(pace_after(&[1000; 24], 0), CALM_INTERVAL);
        assert_eq!(pace_after(&[0; 40], 0), Duration::ZERO);
    }
}
