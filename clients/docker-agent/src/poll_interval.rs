//! Polling interval while Docker starts a container.

use std::time::Duration;

/// Maximum duration of a start on a host with free CPU time
const USUAL_START: Duration = Duration::from_secs(2);
/// Maximum duration if many containers start at once on a slow host
pub(crate) const SLOW_START: Duration = Duration::from_secs(30);

/// Returns the time until the next check
pub(crate) fn poll_interval(elapsed: Duration) -> Duration {
    Duration::from_millis(match elapsed {
        elapsed if elapsed < USUAL_START => 3,
        elapsed if elapsed < SLOW_START => 100,
        _long => 1000,
    })
}
