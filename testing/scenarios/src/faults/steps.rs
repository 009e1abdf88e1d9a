//! Steps of a scenario that share their hosts.

use std::time::Instant;

use anyhow::{Context as _, Result};
use lab::site::Site;
use lab::topology::Lab;
use lab::weave::usual_path;

use super::reports::{PATIENCE, pair, well};

/// Runs a step, and names it in the output and in its error
pub(crate) fn step(name: &str, act: impl FnOnce() -> Result<()>) -> Result<()> {
    let begun = Instant::now();
    act().with_context(|| format!("step {name:?}"))?;
    println!("step {name:?} took {:.1?}", begun.elapsed());
    Ok(())
}

/// Two healthy hosts for one fault after the other
pub(super) struct Pair {
    pub(super) sites: [Site; 2],
}

impl Pair {
    pub(super) fn create(lab: &mut Lab) -> Result<Self> {
        Ok(Self { sites: pair(lab)? })
    }

    /// Runs a step that causes a fault and applies its remedy, and waits until the hosts are healthy again
    pub(super) fn survives(&self, name: &str, fault: impl FnOnce(&[Site; 2]) -> Result<()>) -> Result<()> {
        step(name, || {
            fault(&self.sites)?;
            let [from, to] = &self.sites;
            // The sleeve is no failure, but its reason could pass for the report of the next fault.
            from.host.wait_path(&to.host, usual_path(), PATIENCE)?;
            to.host.wait_path(&from.host, usual_path(), PATIENCE)?;
            well(from, to)
        })
    }
}
