//! Removes the entries of conntrack that attempts leave on the host of their client, if the server's host drops them.
//!
//! Nothing answers such an attempt, so a port scan would keep an entry for each port for up to two minutes.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use api::Attempt;
use netlink::netfilter::{ConntrackSample, Entries, FirstPacket, tracked_connections};
use policy::World;

use super::{InForce, Policies};

/// Interval at which the entries are counted
const INTERVAL: Duration = Duration::from_millis(100);

/// Number of additional entries that are worth a look at the table; with many entries, an eighth of them
const GROWTH: u32 = 500;

/// Number of entries that are read first; if a ninth of all are leftovers, 99.6 % of such samples have one
const SAMPLE: usize = 48;

/// Pause after a pass that has removed little, as a multiple of its duration
const REST: u32 = 20;

impl Policies {
    /// Follows the size of the table while policies are enforced; never returns
    pub(super) async fn remove_leftovers(&self) {
        let mut lowest = u32::MAX;
        loop {
            tokio::time::sleep(INTERVAL).await;
            let is_enforced = |it: &InForce| it.plan.as_ref().is_some_and(|plan| !plan.audits);
            let in_force = self.wait(is_enforced).await;
            let count = tracked_connections();
            lowest = lowest.min(count);
            if count - lowest < GROWTH.max(lowest / 8) {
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
    let sample = ConntrackSample::read(SAMPLE)?;
    let forget = |entries: Entries, world: &World| {
        let mut refuses = world.refusals();
        let mut is_leftover = |packet: FirstPacket| {
            let FirstPacket {
                from,
                to,
                protocol,
                port,
            } = packet;
            !own.contains(&to)
                && !from.is_unspecified()
                && refuses(Attempt {
                    from,
                    to,
                    protocol,
                    port,
                })
        };
        // Mostly the growth is allowed traffic, such as DNS, for which a pass would cost more than the policies.
        match sample.unanswered(entries).any(&mut is_leftover) {
            true => entries.forget_unanswered(is_leftover),
            false => Ok(0),
        }
    };
    let of_ipv6 = in_force.ipv6.as_ref().map_or(Ok(0), |ipv6| {
        forget(Entries::Ipv6(ipv6.twins.prefix().whole().ip()), &ipv6.world)
    });
    Ok(forget(Entries::Ipv4, &in_force.world)? + of_ipv6?)
}
