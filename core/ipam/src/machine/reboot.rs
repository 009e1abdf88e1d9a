//! The start after a reboot, when no clock that nobody sets tells for how long this peer was away.

use std::time::{Duration, Instant};

use rand::rngs::StdRng;

use super::Ipam;
use crate::config::Config;
use crate::configuration::EARLIEST_MS;
use crate::state::State;

impl Ipam {
    /// Creates the machine of a peer whose host has booted since the last [`Output::Keep`](crate::Output::Keep)
    ///
    /// `stored_unix_ms` is the time of day of that output, and `unix_ms` the present one. If they show that the lease
    /// still runs, the addresses of the peer are not contested.
    pub fn rebooted(
        config: Config,
        state: Option<State>,
        stored_unix_ms: u64,
        unix_ms: u64,
        rng: StdRng,
        now: Instant,
    ) -> Self {
        let away = time_away(stored_unix_ms, unix_ms, config.tick());
        let mut ipam = Self::new(config, state, away, unix_ms, rng, now);
        ipam.cluster.doubt_contacts();
        ipam
    }

    /// Updates the time of day: if it is set forward after a reboot, this peer was away for longer than it seemed
    pub fn set_time_of_day(&mut self, unix_ms: u64, now: Instant) {
        if self.cluster.correct_estimates(unix_ms, now) {
            self.react_soon(now);
        }
    }
}

/// Returns the time between two readings of the time of day; none if a clock was not set, or went back
///
/// The last run may have lasted for a `tick` after it stored its state. So each boot counts for that at least, and
/// reboots use up the lease even if the clock stands still.
fn time_away(stored_unix_ms: u64, unix_ms: u64, tick: Duration) -> Option<Duration> {
    let away = unix_ms.checked_sub(stored_unix_ms)?;
    (stored_unix_ms >= EARLIEST_MS).then(|| Duration::from_millis(away).max(tick))
}
