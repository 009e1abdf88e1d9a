//! Random runs, repeatable by their seeds.

use std::num::NonZero;
use std::ops::Range;
use std::panic::{RefUnwindSafe, catch_unwind};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Environment variable with a seed, `n`, or a range of seeds, `n-m`
const VARIABLE: &str = "WEAVE_SEED";

/// Environment variable that selects all seeds and the full sizes
const FULL_VARIABLE: &str = "WEAVE_FULL";

/// Number of seeds in a quick run
const QUICK_SEEDS: u64 = 2;

/// Number of failures after which no further runs start
const MAX_FAILURES: usize = 20;

/// Calls `run` with a few seeds, on all processors
///
/// With `WEAVE_FULL=1`, these are all seeds below `count`, and the `regressions`, which once failed. `WEAVE_SEED`
/// replaces them.
///
/// # Panics
///
/// If a run panics; the output has the seeds of all failed runs.
pub fn for_each_seed(count: u64, regressions: &[u64], run: impl Fn(u64) + Sync + RefUnwindSafe) {
    run_all(&seeds(count, regressions, selected(), is_full()), run);
}

/// Returns the size of a simulation, such as its number of hosts: `full` with `WEAVE_FULL=1`, and otherwise `quick`
pub fn size<T>(quick: T, full: T) -> T {
    if is_full() { full } else { quick }
}

fn is_full() -> bool {
    std::env::var_os(FULL_VARIABLE).is_some_and(|value| value == "1")
}

fn seeds(count: u64, regressions: &[u64], selected: Option<Range<u64>>, is_full: bool) -> Vec<u64> {
    match selected {
        Some(seeds) => seeds.collect(),
        None if is_full => {
            let others = regressions.iter().copied().filter(|seed| *seed >= count);
            others.chain(0..count).collect()
        }
        None => (0..count.min(QUICK_SEEDS)).collect(),
    }
}

fn run_all(seeds: &[u64], run: impl Fn(u64) + Sync + RefUnwindSafe) {
    let (next, failures) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let work = || {
        let mut failed = Vec::new();
        while failures.load(Ordering::Relaxed) < MAX_FAILURES {
            let Some(seed) = seeds.get(next.fetch_add(1, Ordering::Relaxed)).copied() else {
                break;
            };
            if catch_unwind(|| run(seed)).is_err() {
                println!("{VARIABLE}={seed} repeats this");
                failures.fetch_add(1, Ordering::Relaxed);
                failed.push(seed);
            }
        }
        failed
    };
    let threads = std::thread::available_parallelism().map_or(1, NonZero::get);
    let failed: Vec<u64> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads.min(seeds.len())).map(|_| scope.spawn(work)).collect();
        workers
            .into_iter()
            .flat_map(|worker| worker.join().unwrap())
            .collect()
    });
    assert!(failed.is_empty(), "failed: {failed:?}");
}

/// Returns true if a single seed is selected: the simulation then prints its events
pub fn is_traced() -> bool {
    selected().is_some_and(|seeds| seeds.end - seeds.start == 1)
}

/// Returns the seeds of `WEAVE_SEED`; simulations ask at every event, so the variable is read once
///
/// # Panics
///
/// If the variable has neither a seed nor a range.
pub fn selected() -> Option<Range<u64>> {
    static SELECTED: LazyLock<Option<Range<u64>>> = LazyLock::new(|| {
        let text = std::env::var(VARIABLE).ok()?;
        let seeds = parse(&text);
        Some(seeds.unwrap_or_else(|| panic!("{VARIABLE}={text} is neither a seed nor a range like 0-99")))
    });
    SELECTED.clone()
}

fn parse(text: &str) -> Option<Range<u64>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last): (u64, u64) = (first.parse().ok()?, last.parse().ok()?);
    (first <= last).then_some(first..last.checked_add(1)?)
}

#[cfg(test)]
#[expect(clippy::disallowed_types, reason = "a run gets a shared reference")]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Mutex;

    use super::*;

    /// `.cargo/config.toml` sets the variables that proptest reads.
    #[test]
    fn property_tests_have_a_seed_and_keep_no_failures() {
        let config = proptest::test_runner::Config::default();
        assert_ne!(config.rng_seed, proptest::test_runner::RngSeed::Random);
        assert!(config.failure_persistence.is_none());
    }

    #[test]
    fn parses_seed_and_range() {
        assert_eq!(parse("17"), Some(17..18));
        assert_eq!(parse("0-9"), Some(0..10));
        for wrong in ["", "a", "9-0", "1-", "18446744073709551615"] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn full_run_has_every_seed_and_each_regression_once() {
        assert_eq!(seeds(5, &[3, 100], None, true), [100, 0, 1, 2, 3, 4]);
        assert_eq!(seeds(5, &[3, 100], None, false), [0, 1]);
    }

    #[test]
    fn selected_seeds_replace_all_others() {
        for is_full in [false, true] {
            assert_eq!(seeds(5, &[100], Some(7..10), is_full), [7, 8, 9]);
        }
    }

    #[test]
    fn runs_each_seed_once_and_reports_failures() {
        let seen = Mutex::new(BTreeSet::new());
        run_all(&[100, 0, 1, 2, 3, 4], |seed| {
            assert!(seen.lock().unwrap().insert(seed))
        });
        assert_eq!(seen.into_inner().unwrap(), BTreeSet::from([0, 1, 2, 3, 4, 100]));
        let failed = catch_unwind(|| run_all(&[1, 2, 3], |seed| assert_ne!(seed, 2)));
        let text = failed.unwrap_err();
        assert_eq!(text.downcast_ref::<String>().unwrap(), "failed: [2]");
    }
}
