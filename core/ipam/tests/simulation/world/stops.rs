//! Programs that stop cleanly, and hosts that lose their power.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{MAX_DELAY, World};

/// The time for which weaved waits for the other voters
const PATIENCE: Duration = Duration::from_secs(2);

impl World {
    /// The programs of these hosts begin to stop together; returns how many of them waited in vain
    pub fn stop(&mut self, hosts: &[usize]) -> usize {
        let mut tickets = BTreeMap::new();
        for n in hosts {
            let ticket = self.next_ticket();
            self.note(|| format!("{n} stops"));
            self.with(*n, |ipam, now| ipam.prepare_stop(ticket, now));
            tickets.insert(*n, ticket);
        }
        let deadline = self.now + PATIENCE;
        let mut in_vain = 0;
        while !tickets.is_empty() {
            for (n, ticket) in tickets.clone() {
                let is_answered = self.answered(n, ticket);
                if is_answered || self.now >= deadline || !self.hosts[n].runs() {
                    in_vain += usize::from(!is_answered);
                    tickets.remove(&n);
                    self.close(n);
                }
            }
            self.advance(Duration::from_millis(5));
        }
        in_vain
    }

    /// The program ends, and all that it has sent arrives
    fn close(&mut self, n: usize) {
        self.crash(n);
        for other in 0..self.hosts.len() {
            if let Some(wire) = self.network.0.get_mut(&sim::link(n, other)) {
                wire.drained_at = self.now + MAX_DELAY;
            }
        }
    }

    /// The host ends at once with all its containers
    pub fn cut_power(&mut self, n: usize) {
        self.crash(n);
        self.hosts[n].containers.clear();
    }
}
