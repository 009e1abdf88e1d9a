//! Stages with headings, and a summary of their durations.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

/// The stages of a task, in the order of execution
#[derive(Debug, Default)]
pub(crate) struct Stages {
    done: Vec<Done>,
    /// Errors of the stages that did not end the task
    failures: Vec<String>,
}

/// A stage that has ended
#[derive(Debug)]
struct Done {
    name: String,
    seconds: f32,
    /// Time in which the CPUs of this machine were busy, also with other work
    cpu_seconds: u64,
}

impl Stages {
    /// Runs a stage below its heading; adds the stage's name to an error
    pub(crate) fn run<T>(&mut self, name: &str, act: impl FnOnce() -> Result<T>) -> Result<T> {
        println!("\n=== {name}");
        let begun = Instant::now();
        let busy_before = busy_seconds();
        let result = act().with_context(|| format!("stage \"{name}\" failed"));
        self.done.push(Done {
            name: name.to_owned(),
            seconds: begun.elapsed().as_secs_f32(),
            cpu_seconds: busy_seconds().saturating_sub(busy_before),
        });
        result
    }

    /// Runs a stage that the later ones do not need; [`Self::conclude`] reports its failure
    pub(crate) fn attempt(&mut self, name: &str, act: impl FnOnce() -> Result<()>) {
        if let Err(error) = self.run(name, act) {
            self.failures.push(format!("{error:#}"));
        }
    }

    /// Prints the summary; fails with all errors of the attempted stages
    pub(crate) fn conclude(self) -> Result<()> {
        self.summary();
        ensure!(self.failures.is_empty(), "{}", self.failures.join("\n"));
        Ok(())
    }

    /// Prints the duration of each stage
    pub(crate) fn summary(&self) {
        println!("\n=== summary");
        let total = Done {
            name: "in all".to_owned(),
            seconds: self.done.iter().map(|stage| stage.seconds).sum(),
            cpu_seconds: self.done.iter().map(|stage| stage.cpu_seconds).sum(),
        };
        for stage in self.done.iter().chain([&total]) {
            println!(
                "{:>7.1} s {:>5} CPU s  {}",
                stage.seconds, stage.cpu_seconds, stage.name
            );
        }
    }
}

/// Only warns, since a busy machine is no fault of the product
pub(crate) fn warn_beyond(budget: Duration, begun: Instant, subject: &str) {
    if begun.elapsed() > budget {
        let minutes = budget.as_secs() / 60;
        println!("warning: {subject} took more than {minutes} minutes; merge or move some tests");
    }
}

/// Returns the CPU time of the whole machine; that of child processes would miss the daemons of scenarios
fn busy_seconds() -> u64 {
    busy_ticks(&std::fs::read_to_string("/proc/stat").unwrap_or_default()) / TICKS_PER_SECOND
}

/// Adds the columns user, nice, system, irq and softirq in the first line of /proc/stat
fn busy_ticks(stat: &str) -> u64 {
    let columns = Vec::from_iter(stat.split_whitespace().take(8));
    let busy = [1, 2, 3, 6, 7].map(|index| columns.get(index)?.parse::<u64>().ok());
    busy.into_iter().flatten().sum()
}

/// Unit of /proc/stat, `USER_HZ`
const TICKS_PER_SECOND: u64 = 100;

#[cfg(test)]
mod tests {
    use anyhow::bail;

    use super::*;

    #[test]
    fn idle_and_stolen_time_is_not_busy() {
        assert_eq!(busy_ticks("cpu  1 2 4 800 1600 8 16 3200 0 0\ncpu0 1 2 4"), 31);
        assert_eq!(busy_ticks(""), 0);
    }

    #[test]
    fn later_success_does_not_hide_a_failure() {
        let mut stages = Stages::default();
        stages.attempt("first", || bail!("no network"));
        stages.attempt("second", || Ok(()));
        let error = stages.conclude().unwrap_err();
        assert_eq!(error.to_string(), "stage \"first\" failed: no network");
    }
}
