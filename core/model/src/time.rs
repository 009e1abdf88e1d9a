//! Deadlines.

use std::time::{Duration, Instant};

/// Returns the instant `wait` after `from`, or a hundred years after it if the clock cannot represent that
///
/// Durations in the configuration can have any length.
pub fn later(from: Instant, wait: Duration) -> Instant {
    from.checked_add(wait)
        .or_else(|| from.checked_add(CENTURY))
        .unwrap_or(from)
}

/// Returns the time from `now` until the next multiple of the interval after `grid`
///
/// Returns a whole interval at such an instant, and zero for an interval of zero.
pub fn until_next(interval: Duration, grid: Instant, now: Instant) -> Duration {
    let since = now.saturating_duration_since(grid).as_nanos();
    let into = since.checked_rem(interval.as_nanos()).unwrap_or(0);
    interval.saturating_sub(Duration::from_nanos(u64::try_from(into).unwrap_or(0)))
}

const CENTURY: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_instant_is_at_most_one_interval_away() {
        let grid = Instant::now();
        let second = Duration::from_secs(1);
        let wait = |ms| until_next(second, grid, grid + Duration::from_millis(ms));
        assert_eq!(wait(0), second);
        assert_eq!(wait(2300), Duration::from_millis(700));
        assert_eq!(wait(3000), second);
        assert_eq!(until_next(Duration::ZERO, grid, grid), Duration::ZERO);
    }

    #[test]
    fn unrepresentable_deadline_is_far_away() {
        let now = Instant::now();
        assert_eq!(later(now, Duration::from_secs(5)), now + Duration::from_secs(5));
        assert_eq!(later(now, Duration::MAX), now + CENTURY);
    }
}
