//! Arithmetic with times, without overflow.

use std::time::Duration;

/// The nth part of a time
pub(crate) fn part(of: Duration, n: u32) -> Duration {
    of.checked_div(n).unwrap_or(of)
}

/// Returns for how long a contact to a voter counts
pub(crate) fn sure_for(lease: Duration) -> Duration {
    part(lease, 5).saturating_mul(4)
}
