//! The free addresses of this host: its reserve, and what it knows of those of all hosts.

use std::collections::BTreeSet;

use super::{Allocation, Wanted};
use crate::blocks::{Free, Tier, usable};
use crate::cluster::Cluster;
use crate::owner::Owner;
use crate::range::{Span, free_of};
use crate::record::{MAX_TRANSFER_REQUESTS, Need};
use crate::status::Supply;
use crate::subnets::network_prefix;

/// The number of further containers that a host can start alone, where the subnet is large enough
const RESERVE: u64 = 250;
/// The smallest reserve that is worth a request
const MIN_RESERVE: u64 = 12;
/// The sum of the rounded numbers of used addresses is too low by at most this part of the subnet
const PRECISION: u64 = 50;

/// Returns the number of free addresses that each host keeps in a subnet; all reserves take at most half of it
pub(crate) fn reserve_in(cluster: &Cluster, subnet: Span) -> u64 {
    let reserve = share_of(cluster, subnet, 2).min(RESERVE);
    if reserve < MIN_RESERVE { 0 } else { reserve }
}

/// Returns the size of the block that a host asks for, in which it can create networks while other hosts are away
///
/// It is a power of two, or zero if that is less than one network. All such blocks take about an eighth of the range.
pub(crate) fn reserve_for_networks(cluster: &Cluster) -> u64 {
    let range = cluster.range();
    let most = share_of(cluster, range, 8).min(range.len() / 64);
    let size: u64 = 1 << most.max(1).ilog2();
    let host_bits = 32_u8.saturating_sub(network_prefix(cluster.config().range));
    if size >> host_bits == 0 { 0 } else { size }
}

/// Divides a part of a subnet among all owners
fn share_of(cluster: &Cluster, subnet: Span, part: u64) -> u64 {
    let shares = part.saturating_mul(cluster.known().len() as u64);
    subnet.len().checked_div(shares).unwrap_or(0)
}

impl Allocation {
    /// Returns the addresses of an owner in a subnet that no container has, and no narrower subnet; they ascend
    pub(crate) fn free_in(&self, cluster: &Cluster, owner: Owner, subnet: Span) -> Vec<Free> {
        let mut free: Vec<Free> = Vec::new();
        let open = self.subnets.open(subnet, subnet);
        for piece in open
            .iter()
            .flat_map(|open| cluster.space().of_owner(owner, *open))
        {
            let uses = cluster.records().uses().within(piece.span);
            let elsewhere = uses.filter(|(_address, user)| *user != cluster.me());
            let elsewhere = elsewhere.map(|(address, _user)| address);
            let taken: BTreeSet<u32> = self.held_within(piece.span).chain(elsewhere).collect();
            let tier = Tier::of(&piece.register);
            for span in free_of(piece.span, taken) {
                match free.last_mut() {
                    Some(last) if last.tier == tier && last.span.touches(span) => last.span.last = span.last,
                    Some(_) | None => free.push(Free { span, tier }),
                }
            }
        }
        free
    }

    /// Returns the number of addresses in a subnet that this host could give to containers without another host
    fn own_supply(&self, cluster: &Cluster, subnet: Span) -> u64 {
        usable(&self.free_in(cluster, cluster.me(), subnet), subnet)
    }

    /// Returns the reserves that are too small: in the default subnet, in those of this host, and for new networks
    pub(super) fn lacking_reserves(&self, cluster: &Cluster) -> Vec<Wanted> {
        let range = cluster.range();
        let idle = self
            .networks
            .iter()
            .flat_map(|all| all.difference(self.subnets.own()));
        let in_use = self
            .subnets
            .own()
            .iter()
            .chain(idle)
            .map(|subnet| Span::of(*subnet));
        let in_use = in_use.filter(|subnet| range.covers(*subnet));
        let subnets = std::iter::once(cluster.local().default_subnet()).chain(in_use);
        let is_short = |subnet: &Span| self.own_supply(cluster, *subnet) < reserve_in(cluster, *subnet);
        let short = subnets.filter(is_short).take(MAX_TRANSFER_REQUESTS / 4);
        let wanted = |span| Wanted {
            need: Need::Reserve,
            span,
            exact: false,
        };
        let lacks_room =
            self.networks.is_some() && self.own_supply(cluster, range) < reserve_for_networks(cluster) / 2;
        let for_networks = lacks_room.then_some(Wanted {
            need: Need::Networks,
            ..wanted(range)
        });
        short.map(wanted).chain(for_networks).collect()
    }

    /// Returns true if another owner can get an address from this one
    pub(super) fn has_free(&self, cluster: &Cluster) -> bool {
        let range = cluster.range();
        let owners = std::iter::once(cluster.me()).chain(cluster.last_resort().iter().copied());
        let mut pieces = owners.flat_map(|owner| cluster.space().of_owner(owner, range));
        pieces.any(|piece| {
            let held = self.held_within(piece.span).count() as u64;
            held < crate::blocks::usable_in(piece.span, range)
        })
    }

    /// Returns the number of used addresses in the default subnet, so rounded that few containers change a record
    pub(crate) fn used_roughly(&self, cluster: &Cluster) -> u64 {
        let subnet = cluster.local().default_subnet();
        let step = 1 << share_of(cluster, subnet, PRECISION).max(1).ilog2();
        let used = self.active_within(subnet) as u64;
        used.saturating_sub(used.checked_rem(step).unwrap_or(0))
    }

    /// Returns the supply of addresses in the default subnet
    pub(crate) fn supply(&self, cluster: &Cluster) -> Supply {
        let subnet = cluster.local().default_subnet();
        let others = cluster
            .records()
            .iter()
            .filter(|record| record.owner != cluster.me());
        let used_elsewhere = others.map(|record| match (record.has_free, record.notes()) {
            (true, notes) => notes.map_or(0, |notes| notes.used),
            (false, _) => {
                let pieces = cluster.space().of_owner(record.owner, subnet);
                pieces
                    .map(|piece| crate::blocks::usable_in(piece.span, subnet))
                    .sum()
            }
        });
        let used = used_elsewhere.fold(self.active_within(subnet) as u64, u64::saturating_add);
        let size = subnet.len().saturating_sub(2);
        let own = self.own_supply(cluster, subnet);
        let may_donate = |owner: Owner| {
            let has_free = cluster.records().get(owner).is_some_and(|record| record.has_free);
            let is_another = owner != cluster.me() && cluster.reaches(owner);
            is_another && has_free
        };
        let has_source = cluster.space().within(subnet).any(|piece| {
            let owner = piece.register.owner;
            let is_open = cluster.last_resort().contains(&owner) && self.has_free(cluster);
            is_open || may_donate(cluster.removed().resolve(owner))
        });
        let has_kept = self.dormant.range(subnet.first..=subnet.last).next().is_some();
        let is_short = own == 0 && !has_source && !has_kept;
        Supply {
            size,
            free: size.saturating_sub(used).max(own),
            own,
            shortage: is_short.then(|| super::search::waits_without_donor(cluster, subnet)),
        }
    }
}
