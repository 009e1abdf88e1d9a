//! The time for which a reconnected neighbor keeps its old path, while probes measure both paths again.

use std::time::{Duration, Instant};

/// Time that two running hosts need for the measurement
const MEASUREMENT: Duration = Duration::from_secs(2);

/// End of the hold of an old path
#[derive(Debug, Clone, Copy)]
pub(super) struct Release {
    due: Instant,
    /// No pause delays the end beyond this
    latest: Instant,
}

impl Release {
    /// Returns the end for a neighbor that has just reconnected; pauses can delay it by the grace time
    pub(super) fn new(grace: Duration, now: Instant) -> Self {
        let due = now + MEASUREMENT;
        Self {
            due,
            latest: model::later(due, grace),
        }
    }

    /// Starts the time again, because one of the two hosts has not run
    pub(super) fn postpone(&mut self, now: Instant) {
        self.due = self.latest.min(now + MEASUREMENT);
    }

    pub(super) const fn due(self) -> Instant {
        self.due
    }
}
