//! Stages with headings, and a summary of their durations.

use std::time::Instant;

use anyhow::{Context as _, Result};

/// The stages of a task, in the order of execution
#[derive(Debug, Default)]
pub(crate) struct Stages {
    done: Vec<(&'static str, f32)>,
}

impl Stages {
    /// Runs a stage below its heading; adds the stage's name to an error
    pub(crate) fn run<T>(&mut self, name: &'static str, act: impl FnOnce() -> Result<T>) -> Result<T> {
        println!("\n=== {name}");
        let begun = Instant::now();
        let done = act().with_context(|| format!("stage \"{name}\" failed"))?;
        self.done.push((name, begun.elapsed().as_secs_f32()));
        Ok(done)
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
