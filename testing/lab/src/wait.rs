//! Waiting for a state, with a deadline, instead of fixed delays.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

const POLL: Duration = Duration::from_millis(25);

/// Limit of that interval, which grows with the wait: most checks start a program, and a measured time stays within 5 %
const LONGEST_POLL: Duration = Duration::from_millis(150);

/// Factor of all deadlines, for emulated CPUs, on which everything takes several times as long
static SLOWNESS: LazyLock<u32> = LazyLock::new(|| {
    let value = std::env::var("WEAVE_LAB_SLOWNESS");
    value.ok().and_then(|value| value.parse().ok()).unwrap_or(1)
});

/// Returns this deadline, prolonged on a slow machine (environment variable `WEAVE_LAB_SLOWNESS`, a factor)
pub fn scaled(deadline: Duration) -> Duration {
    deadline.saturating_mul(*SLOWNESS)
}

/// Returns true on emulated CPUs, where the ratio of two times is another one as well
pub fn is_emulated() -> bool {
    *SLOWNESS > 1
}

/// Variable that is set while a scenario has the machine for itself
pub const ALONE: &str = "WEAVE_LAB_ALONE";

/// Variable that is set while a scenario is repeated for its promises about time, and another run has all its steps
pub const ONLY_PROMISES: &str = "WEAVE_LAB_ONLY_PROMISES";

/// Time limit for a state about whose time nothing is promised; enough for a machine that is busy with other work
pub const PATIENCE: Duration = Duration::from_secs(60);

/// Returns true if this scenario has the machine for itself, so that it can check promises about time
pub fn is_alone() -> bool {
    std::env::var_os(ALONE).is_some()
}

/// Returns true if this scenario may leave out each step that checks no promise about time, and prepares none
pub fn only_promises() -> bool {
    std::env::var_os(ONLY_PROMISES).is_some()
}

/// Returns the limit for something that the product promises within this time: the promise itself if the scenario
/// [runs alone](is_alone), and otherwise a generous one
pub fn promised(limit: Duration) -> Duration {
    promised_or(limit, PATIENCE.max(2 * limit))
}

/// [`promised`] with its own generous limit, for a state that a slower mechanism, such as a periodic check, reaches too
pub fn promised_or(limit: Duration, when_busy: Duration) -> Duration {
    if is_alone() { limit } else { when_busy }
}

/// Result of a check
#[derive(Debug)]
pub enum Look<T> {
    /// The state is as expected
    Done(T),
    /// The state is not as expected; has a description
    NotYet(String),
}

/// Repeats a check until the state is as expected, and returns the elapsed time; at the deadline, fails with the
/// result of the last check
///
/// An error of the check counts as "not yet", because a starting daemon does not respond.
pub fn wait_for<T>(
    what: &str,
    deadline: Duration,
    mut look: impl FnMut() -> Result<Look<T>>,
) -> Result<(T, Duration)> {
    let deadline = scaled(deadline);
    let begun = Instant::now();
    loop {
        // Taken before the look: a look that began in time counts.
        let late = begun.elapsed() >= deadline;
        let state = match look() {
            Ok(Look::Done(value)) => return Ok((value, begun.elapsed())),
            Ok(Look::NotYet(state)) => state,
            Err(error) => format!("{error:#}"),
        };
        if late {
            bail!("not within {deadline:?}: {what}; instead: {state}");
        }
        std::thread::sleep((begun.elapsed() / 20).clamp(scaled(POLL), scaled(LONGEST_POLL)));
    }
}

/// [`wait_for`] with a boolean check
pub fn wait_until(
    what: &str,
    deadline: Duration,
    mut look: impl FnMut() -> Result<bool>,
) -> Result<Duration> {
    let look = || {
        Ok(match look()? {
            true => Look::Done(()),
            false => Look::NotYet("no".to_owned()),
        })
    };
    wait_for(what, deadline, look).map(|((), took)| took)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_value_once_state_is_reached() {
        let mut looks = 0;
        let (value, _took) = wait_for("three checks", PATIENCE, || {
            looks += 1;
            Ok(if looks == 3 {
                Look::Done(looks)
            } else {
                Look::NotYet(looks.to_string())
            })
        })
        .unwrap();
        assert_eq!(value, 3);
    }

    #[test]
    fn error_has_result_of_last_check() {
        let error = wait_for::<()>("rain", Duration::ZERO, || Ok(Look::NotYet("sun".to_owned())));
        assert_eq!(
            error.unwrap_err().to_string(),
            "not within 0ns: rain; instead: sun"
        );
    }
}
