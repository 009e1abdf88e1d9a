//! Removes the entries of conntrack that attempts leave on the host of their client, if the server's host drops them.
//!
//! Nothing answers such an attempt, so a port scan would keep an entry for each port for up to two minutes.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use api::Attempt;
use netlink::netfilter::{Entries, FirstPacket, tracked_connections};
use policy::World;

use super::{InForce, Policies};

/// Interval at which the entries are counted
const INTERVAL: Duration = Duration::from_millis(100);

/// Number of additional entries that are worth a pass over the table; with many entries, an eighth of them
const GROWTH: u32 = 500;

/// After a pass that has found nothing, the table may double, by at most this number: the growth is allowed traffic
const ALLOWED_GROWTH: u32 = 8000;

/// Pause after a pass that has removed little, as a multiple of its duration
const REST: u32 = 20;

impl Policies {
    /// Follows the size of the table while policies are enforced; never returns
    pub(super) async fn remove_leftovers(&self) {
        let mut lowest = u32::MAX;
        let mut has_found_nothing = false;
        loop {
            tokio::time::sleep(INTERVAL).await;
            let is_enforced = |it: &InForce| it.plan.as_ref().is_some_and(|plan| !plan.audits);
            let in_force = self.wait(is_enforced).await;
            let count = tracked_connections();
            lowest = lowest.min(count);
            let allowed = if has_found_nothing {
                lowest.min(ALLOWED_GROWTH)
            } else {
                0
            };
            if count - lowest < GROWTH.max(lowest / 8).max(allowed) {
                continue;
            }
            let begun = Instant::now();
            let pass = tokio::task::spawn_blocking(move || forget_refused(&in_force)).await;
            let removed = pass.map_err(Into::into).flatten().unwrap_or_else(|error| {
                log::debug!("cannot remove forbidden attempts from conntrack: {error}");
                0
            });
            // Those that have come during the pass count as growth.
            lowest = count.saturating_sub(removed);
            has_found_nothing = removed == 0;
            if removed < GROWTH / 2 {
                tokio::time::sleep(begun.elapsed() * REST).await;
            }
        }
    }
}

fn forget_refused(in_force: &InForce) -> std::io::Result<u32> {
    let guards = in_force.plan.iter().flat_map(|plan| plan.guards.values());
    // This host drops attempts at these before they get an entry, and may reach them itself.
    let own: BTreeSet<_> = guards.flat_map(|guard| &guard.addresses).collect();
    let forget = |entries: Entries, world: &World| {
        let mut refuses = world.refusals();
        entries.forget_unanswered(
            |FirstPacket {
                 from,
                 to,
                 protocol,
                 port,
             }| {
                !own.contains(&to)
                    && !from.is_unspecified()
                    && refuses(Attempt {
                        from,
                        to,
                        protocol,
                        port,
                    })
            },
        )
    };
    let of_ipv6 = in_force.ipv6.as_ref().map_or(Ok(0), |ipv6| {
        forget(Entries::Ipv6(ipv6.twins.prefix().whole().ip()), &ipv6.world)
    });
    Ok(forget(Entries::Ipv4, &in_force.world)? + of_ipv6?)
}
