//! Reports overflows of the kernel's neighbor tables, in which each container needs an entry for each partner.

use std::time::{Duration, Instant};

use api::catalog;
use link::NeighborTable;

use service::repairs::Repairs;

/// Time for which an overflow is reported
const RECENT: Duration = Duration::from_secs(60);
/// Limit that the packages set
const PACKAGED: u32 = 131_072;

pub(super) struct NeighborTables([History; 2]);

impl NeighborTables {
    pub(super) const fn new() -> Self {
        Self([
            History::new("ARP table", "ipv4"),
            History::new("IPv6 neighbor table", "ipv6"),
        ])
    }

    /// Reads the tables; it blocks
    pub(super) fn report(&mut self, repairs: &Repairs) {
        for (history, table) in self.0.iter_mut().zip([true, false].map(NeighborTable::read)) {
            if let Ok(Some(table)) = table {
                let problem = history.problem(table, Instant::now());
                repairs.report(catalog::NEIGHBOR_TABLE_FULL, history.subject, problem);
            }
        }
    }
}

struct History {
    subject: &'static str,
    family: &'static str,
    last: Option<NeighborTable>,
    overflowed_at: Option<Instant>,
}

impl History {
    const fn new(subject: &'static str, family: &'static str) -> Self {
        Self {
            subject,
            family,
            last: None,
            overflowed_at: None,
        }
    }

    fn problem(&mut self, table: NeighborTable, now: Instant) -> Option<String> {
        let last = self.last.replace(table)?;
        if table.limit > last.limit {
            self.overflowed_at = None;
        } else if table.overflows > last.overflows {
            self.overflowed_at = Some(now);
        }
        self.overflowed_at.filter(|at| now < *at + RECENT)?;
        let prefix = format!("net.{}.neigh.default", self.family);
        let higher = table.limit.saturating_mul(2).max(PACKAGED);
        Some(format!(
            "is full with {} entries of all containers, so packets are lost: run `sysctl -w \
             {prefix}.gc_thresh2={} {prefix}.gc_thresh3={higher}`, and add both to /etc/sysctl.d",
            table.limit,
            higher / 2
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_only_recent_overflows_of_the_present_limit() {
        let (mut history, start) = (History::new("ARP table", "ipv4"), Instant::now());
        for (seconds, limit, overflows, is_reported) in [
            (0, 1024, 7, false),
            (4, 1024, 7, false),
            (8, 1024, 9, true),
            (60, 1024, 9, true),
            (70, 1024, 9, false),
            (74, 1024, 10, true),
            (78, 8192, 11, false),
        ] {
            let problem = history.problem(
                NeighborTable { limit, overflows },
                start + Duration::from_secs(seconds),
            );
            assert_eq!(problem.is_some(), is_reported, "after {seconds} s");
        }
    }
}
