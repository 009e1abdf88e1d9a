//! Work on several threads.

use anyhow::{Context as _, Result, bail, ensure};
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;

/// Calls a function on this number of threads at once, with their numbers from 1 on; returns all results
pub(crate) fn run<T: Send>(count: usize, work: impl Fn(usize) -> Result<T> + Sync) -> Vec<Result<T>> {
    let work = &work;
    std::thread::scope(|scope| {
        let threads: Vec<_> = (1..=count)
            .map(|number| scope.spawn(move || work(number)))
            .collect();
        let results = threads.into_iter().map(|thread| {
            thread
                .join()
                .unwrap_or_else(|_panicked| bail!("a thread panicked"))
        });
        results.collect()
    })
}

/// Runs two jobs at once; fails with the errors of both
pub(crate) fn both(
    first: impl Fn() -> Result<()> + Sync,
    second: impl Fn() -> Result<()> + Sync,
) -> Result<()> {
    let results = run(2, |number| if number == 1 { first() } else { second() });
    let errors = results.into_iter().filter_map(Result::err);
    let errors = Vec::from_iter(errors.map(|error| format!("{error:#}")));
    ensure!(errors.is_empty(), "{}", errors.join("; "));
    Ok(())
}

/// Keeps the calling thread and its future children on one CPU, which differs by `number` as far as there are CPUs
pub(crate) fn pin(number: usize) -> Result<()> {
    let cpus = allowed_cpus()?;
    let mut one = CpuSet::new();
    one.set(cpus[number % cpus.len()])?;
    sched_setaffinity(Pid::from_raw(0), &one).context("cannot select a CPU")
}

fn allowed_cpus() -> Result<Vec<usize>> {
    let allowed = sched_getaffinity(Pid::from_raw(0)).context("cannot read the allowed CPUs")?;
    let cpus = (0..CpuSet::count()).filter(|cpu| allowed.is_set(*cpu) == Ok(true));
    Ok(cpus.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pins_only_the_calling_thread() {
        let before = allowed_cpus().unwrap();
        let pinned = run(2, |number| pin(number).and_then(|()| allowed_cpus()));
        let pinned: Vec<_> = pinned.into_iter().flat_map(Result::unwrap).collect();
        assert_eq!(pinned, [before[1 % before.len()], before[2 % before.len()]]);
        assert_eq!(allowed_cpus().unwrap(), before);
    }

    #[test]
    fn returns_every_result() {
        let results = run(3, |number| match number {
            1 => Ok("one"),
            2 => bail!("no result"),
            _ => panic!("no number"),
        });
        let results: Vec<_> = results
            .into_iter()
            .map(|result| result.map_err(|error| error.to_string()))
            .collect();
        let (refused, panicked) = ("no result".to_owned(), "a thread panicked".to_owned());
        assert_eq!(results, [Ok("one"), Err(refused), Err(panicked)]);
    }
}
