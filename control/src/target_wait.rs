//! The wait of a host without an allocation for the peers of its launch.
//!
//! A connection alone does not end it: other newcomers could found an allocation before the peer's own has arrived.

use std::time::{Duration, Instant};

/// Time after which a peer that is reached, and has told nothing, counts as one that allocates no addresses
const PATIENCE: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct TargetWait {
    reached_since: Option<Instant>,
}

impl TargetWait {
    /// Returns true while the host has to wait; the heartbeats of a neighbor lead to further calls
    pub(crate) fn goes_on(&mut self, is_reached: bool, has_told: bool, now: Instant) -> bool {
        self.reached_since = is_reached.then(|| self.reached_since.unwrap_or(now));
        !has_told && self.reached_since.is_none_or(|since| now < since + PATIENCE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_alone_does_not_end_the_wait() {
        let start = Instant::now();
        let mut wait = TargetWait::default();
        assert!(wait.goes_on(false, false, start));
        assert!(wait.goes_on(true, false, start + PATIENCE));
        assert!(!wait.goes_on(true, true, start + PATIENCE));
        assert!(!wait.goes_on(true, false, start + 2 * PATIENCE));
    }
}
