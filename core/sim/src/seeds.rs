//! Random runs, repeatable by their seeds.

use std::num::NonZero;
use std::ops::Range;
use std::panic::{RefUnwindSafe, catch_unwind};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Environment variable with a seed, `n`, or a range of seeds, `n-m`
const VARIABLE: &str = "WEAVE_SEED";

/// Number of failures after which no further runs start
const MAX_FAILURES: usize = 20;

/// Calls `run` with each seed below `count`, and with seeds that once failed, on all processors
///
/// The environment variable `WEAVE_SEED` replaces these seeds.
///
/// # Panics
///
/// If a run panics; the output has the seeds of all failed runs.
pub fn for_each_seed(count: u64, regressions: &[u64], run: impl Fn(u64) + Sync + RefUnwindSafe) {
    let seeds = selected().map_or_else(
        || {
            let others = regressions.iter().copied().filter(|seed| *seed >= count);
            others.chain(0..count).collect()
        },
        Range::collect::<Vec<u64>>,
    );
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

    #[test]
    fn parses_seed_and_range() {
        assert_eq!(parse("17"), Some(17..18));
        assert_eq!(parse("0-9"), Some(0..10));
        for wrong in ["", "a", "9-0", "1-", "18446744073709551615"] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn runs_each_seed_once_and_reports_failures() {
        let seen = Mutex::new(BTreeSet::new());
        for_each_seed(5, &[3, 100], |seed| assert!(seen.lock().unwrap().insert(seed)));
        assert_eq!(seen.into_inner().unwrap(), BTreeSet::from([0, 1, 2, 3, 4, 100]));
        let failed = catch_unwind(|| for_each_seed(5, &[], |seed| assert_ne!(seed, 2)));
        let text = failed.unwrap_err();
        assert_eq!(text.downcast_ref::<String>().unwrap(), "failed: [2]");
    }
}
