//! The admitted flows, and what conntrack has to know about them. All methods block.

use std::collections::BTreeMap;
use std::io;

use link::{Accelerator, Conntrack, FlowKey, FlowState};

/// Bytes after which conntrack's sequence numbers of a connection are discarded: half of what makes them wrong
const OUTDATED: u64 = 1 << 30;

/// The kernel's table, and its keys
#[derive(Debug)]
pub(super) struct Flows {
    pub(super) kernel: Accelerator,
    /// Bytes of each flow at the last sweep; none before the first
    admitted: BTreeMap<FlowKey, Option<u64>>,
}

impl Flows {
    pub(super) const fn new(kernel: Accelerator) -> Self {
        Self {
            kernel,
            admitted: BTreeMap::new(),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.admitted.len()
    }

    pub(super) fn list(&self) -> impl Iterator<Item = (FlowKey, FlowState)> {
        let keys = self.admitted.keys();
        keys.filter_map(|key| Some((*key, self.kernel.flow(key)?)))
    }

    /// Admits flows, each to a port, unless conntrack has to see all their packets
    pub(super) fn admit(&mut self, flows: &[(FlowKey, u32)]) -> io::Result<()> {
        let conntrack = Conntrack::open()?;
        for (key, port) in flows {
            let has_room = self.len() < Accelerator::FLOWS as usize || self.admitted.contains_key(key);
            if has_room && conntrack.allow_gaps(&key.connection)? {
                self.kernel.admit(key, *port)?;
                self.admitted.insert(*key, None);
            }
        }
        Ok(())
    }

    /// Removes the flows without frames since the last call; with `all`, the others too
    pub(super) fn sweep(&mut self, all: bool) -> io::Result<()> {
        let conntrack = Conntrack::open()?;
        let mut outcome = Ok(());
        self.admitted.retain(|key, before| {
            let Some(FlowState { bytes, .. }) = self.kernel.flow(key) else {
                return false;
            };
            let before = before.replace(bytes);
            let ends = all || before == Some(bytes);
            if ends {
                self.kernel.remove(key);
            }
            if (ends || before.unwrap_or_default() / OUTDATED != bytes / OUTDATED)
                && let Err(error) = conntrack.allow_gaps(&key.connection)
            {
                outcome = Err(error);
            }
            !ends
        });
        outcome
    }
}
