//! The BPF program of another tool on the hook `tcx`: it counts packets, and hands them to the next program.

use std::fs;

use anyhow::{Context as _, Result};

use crate::command::{Background, run_here};
use crate::topology::Host;
use crate::wait::{PATIENCE, wait_until};

/// An attached program; it ends on drop
#[derive(Debug)]
pub struct TcxCounter(Background);

impl TcxCounter {
    /// Attaches it behind the other programs for the `"ingress"` or the `"egress"` of a device
    pub fn attach(host: &Host, device: &str, direction: &str) -> Result<Self> {
        let loader = host.files().join("tcx").display().to_string();
        if !fs::exists(&loader)? {
            let source = format!("{loader}.c");
            fs::write(&source, include_str!("tcx.c"))?;
            run_here(&["cc", "-Wall", "-o", &loader, &source])?.ok()?;
        }
        let counter = Self(host.namespace().start(&[&loader, device, direction])?);
        counter.packets()?;
        Ok(counter)
    }

    /// Returns the packets that it has seen
    pub fn packets(&self) -> Result<u64> {
        let lines = || self.0.printed().lines().count();
        // The next line may have a count from before this call.
        let wanted = lines() + 2;
        wait_until("the program counts", PATIENCE, || Ok(lines() >= wanted))
            .with_context(|| self.0.complained())?;
        Ok(self.0.printed().lines().last().context("no count")?.parse()?)
    }
}
