//! Counters.

/// Adds one to a counter, which saturates
pub const fn bump(counter: &mut u64) {
    *counter = counter.saturating_add(1);
}
