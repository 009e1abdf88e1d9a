//! A limit on the CPU time of a daemon.

use std::time::{Duration, Instant};

use super::World;

const PERIOD: Duration = Duration::from_secs(2);

/// Number of heartbeats that the sockets of a waiting daemon hold
const SOCKET_ROOM: u64 = 256;

/// Each input and each command is one step of work; a daemon without steps left waits for the next period
#[derive(Debug)]
pub(super) struct Quota {
    steps: u64,
    used: u64,
    period_end: Instant,
    waiting_heartbeats: u64,
}

impl World {
    /// Limits each daemon to a number of steps a second
    pub(crate) fn limit_cpu(&mut self, steps_per_second: u64) {
        let stagger = PERIOD / self.hosts.len() as u32;
        for (number, host) in (1..).zip(&mut self.hosts) {
            host.quota = Some(Quota {
                steps: steps_per_second * PERIOD.as_secs(),
                used: 0,
                period_end: self.now + stagger * number,
                waiting_heartbeats: 0,
            });
        }
    }

    pub(super) fn count_step(&mut self, host: usize) {
        let host = &mut self.hosts[host];
        host.steps += 1;
        let Some(quota) = &mut host.quota else { return };
        while quota.period_end <= self.now {
            quota.period_end += PERIOD;
            quota.used = quota.used.saturating_sub(quota.steps);
            quota.waiting_heartbeats = 0;
        }
        quota.used += 1;
        if let Some(further_periods) = (quota.used / quota.steps).checked_sub(1) {
            host.paused_until = Some(quota.period_end + PERIOD * further_periods as u32);
        }
    }

    /// Counts a heartbeat for a waiting daemon; returns true if it is lost
    pub(super) fn overflows_socket(&mut self, host: usize) -> bool {
        self.hosts[host].quota.as_mut().is_some_and(|quota| {
            quota.waiting_heartbeats += 1;
            quota.waiting_heartbeats > SOCKET_ROOM
        })
    }
}
