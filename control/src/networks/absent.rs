//! The subnets that only the replicated table can tell: those of hosts that are away.
//!
//! For a reachable host, its list counts instead. It may have gone back to a release without the table, or be behind
//! one, and its entries there are then out of date.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use ipnetwork::Ipv4Network;
use model::PeerName;
use replica::table::Table;

use crate::topics::HostSubnets;

/// Time in which the list of a host that has become reachable arrives
const ARRIVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct AbsentHosts {
    reachable: BTreeSet<PeerName>,
    /// The reachable hosts whose lists have had time to arrive
    listed: BTreeSet<PeerName>,
    /// The hosts that will count as such at this time; later ones wait for the next batch
    arriving: Option<(Instant, BTreeSet<PeerName>)>,
    has_lost_a_host: bool,
    subnets: BTreeSet<Ipv4Network>,
}

impl AbsentHosts {
    pub(crate) fn set_reachable(&mut self, peers: &BTreeSet<PeerName>) {
        self.reachable.clone_from(peers);
        self.has_lost_a_host |= !self.listed.is_subset(peers);
        self.listed.retain(|host| peers.contains(host));
        if let Some((_end, hosts)) = &mut self.arriving {
            hosts.retain(|host| peers.contains(host));
        }
    }

    /// Returns true if the subnets have changed; it needs no timer, since the heartbeats of any neighbor lead here
    pub(super) fn update(&mut self, table: &mut Table, now: Instant) -> bool {
        let mut is_outdated = table.take_change::<HostSubnets>() | std::mem::take(&mut self.has_lost_a_host);
        if let Some((_end, hosts)) = self.arriving.take_if(|(end, _hosts)| *end <= now) {
            self.listed = hosts;
            is_outdated = true;
        }
        if self.arriving.is_none() && self.listed.len() < self.reachable.len() {
            self.arriving = Some((now + ARRIVAL, self.reachable.clone()));
        }
        if !is_outdated {
            return false;
        }
        let of_absent = table
            .entries::<HostSubnets>()
            .filter_map(|(host, subnet, _in_use)| {
                (!self.listed.contains(&host) && subnet.ip() == subnet.network()).then_some(subnet)
            });
        let subnets = of_absent.collect();
        std::mem::replace(&mut self.subnets, subnets) != self.subnets
    }

    pub(super) const fn subnets(&self) -> &BTreeSet<Ipv4Network> {
        &self.subnets
    }
}
