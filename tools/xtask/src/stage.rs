//! Stages with headings, and a summary of their durations.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};

/// The stages of a task, in the order of execution
#[derive(Debug, Default)]
pub(crate) struct Stages {
    done: Vec<(String, f32)>,
    /// Errors of the stages that did not end the task
    failures: Vec<String>,
}

impl Stages {
    /// Runs a stage below its heading; adds the stage's name to an error
    pub(crate) fn run<T>(&mut self, name: &str, act: impl FnOnce() -> Result<T>) -> Result<T> {
        println!("\n=== {name}");
        let begun = Instant::now();
        let result = act().with_context(|| format!("stage \"{name}\" failed"));
        self.done.push((name.to_owned(), begun.elapsed().as_secs_f32()));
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
        for (name, seconds) in &self.done {
            println!("{seconds:>7.1} s  {name}");
        }
        let total: f32 = self.done.iter().map(|(_name, seconds)| seconds).sum();
        println!("{total:>7.1} s  in all");
    }
}

#[cfg(test)]
mod tests {
    use anyhow::bail;

    use super::*;

    #[test]
    fn later_success_does_not_hide_a_failure() {
        let mut stages = Stages::default();
        stages.attempt("first", || bail!("no network"));
        stages.attempt("second", || Ok(()));
        let error = stages.conclude().unwrap_err();
        assert_eq!(error.to_string(), "stage \"first\" failed: no network");
    }
}
