//! The admission of hops, and the frames of neighbors that the switch and the tunnels have not counted.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use control::KernelFrames;
use link::accelerator::{Hop, HopTable, Skipped, monotonic_now};
use link::{LinkState, RemoteEnd};
use model::PeerName;
use netlink::IpsecPolicies;

use super::limits::Limit;
use crate::backend::Bypassed;

/// The kernel's table; no method waits
#[derive(Debug)]
pub(super) struct Hops {
    table: HopTable,
    ipsec: IpsecPolicies,
    /// Frames that the back end has not been told of, by their neighbor, and by whether they were received
    untold: BTreeMap<(RemoteEnd, bool), Skipped>,
    /// By the index of the device
    tunnels: BTreeMap<u32, Tunnel>,
}

#[derive(Debug)]
struct Tunnel {
    /// None if all neighbors share it
    neighbor: Option<PeerName>,
    /// Frames that were sent past it
    missed: u64,
}

impl Hops {
    pub(super) fn new(table: HopTable) -> Self {
        Self {
            table,
            ipsec: IpsecPolicies::default(),
            untold: BTreeMap::new(),
            tunnels: BTreeMap::new(),
        }
    }

    /// Admits a hop, or returns the limit that it has met; `neighbor` is that of its device, if that serves only one
    pub(super) fn admit(&mut self, hop: &Hop, neighbor: Option<PeerName>) -> io::Result<Option<Limit>> {
        if is_covered(hop, &self.ipsec) {
            return Ok(Some(Limit::Ipsec));
        }
        if !hop.is_received() {
            self.tunnels
                .entry(hop.device())
                .or_insert(Tunnel { neighbor, missed: 0 });
        }
        Ok((!self.table.admit(hop)?).then_some(Limit::TooManyHops))
    }

    /// Removes the hops that these policies cover, and admits no such one
    pub(super) fn set_ipsec(&mut self, policies: IpsecPolicies) -> io::Result<()> {
        self.ipsec = policies;
        self.read_counters()?;
        self.table.remove(|hop, _judged_at| is_covered(hop, &self.ipsec))
    }

    /// Returns the likely reason why the packets of a tunnel reach no card as VXLAN
    pub(super) const fn cause_of_missing_hop(&self) -> Limit {
        if self.ipsec.is_empty() {
            Limit::NoCard
        } else {
            Limit::Ipsec
        }
    }

    /// Removes the hops that have got no lease for this time, and the counts of tunnels that are not among the devices
    pub(super) fn remove_idle(&mut self, idle_time: Duration, devices: &[LinkState]) -> io::Result<()> {
        self.read_counters()?;
        self.tunnels
            .retain(|index, _tunnel| devices.binary_search_by_key(index, |device| device.index).is_ok());
        let now = monotonic_now();
        self.table
            .remove(|_hop, judged_at| now.saturating_sub(judged_at) >= idle_time)
    }

    /// Returns the frames since the last call
    pub(super) fn take_bypassed(&mut self) -> io::Result<Vec<Bypassed>> {
        self.read_counters()?;
        let bypassed = |((remote, is_received), Skipped { switch, tunnel })| Bypassed {
            remote,
            is_received,
            switch,
            tunnel,
        };
        Ok(std::mem::take(&mut self.untold)
            .into_iter()
            .map(bypassed)
            .collect())
    }

    /// Completes the counters of the tunnels
    pub(super) fn add_sent(&mut self, frames: &mut KernelFrames) {
        let _counted_next_time = self.read_counters();
        for tunnel in self.tunnels.values() {
            let counted = match &tunnel.neighbor {
                Some(neighbor) => frames.by_neighbor.get_mut(neighbor),
                None => frames.shared.as_mut(),
            };
            if let Some(counted) = counted {
                *counted = counted.wrapping_add(tunnel.missed);
            }
        }
    }

    fn read_counters(&mut self) -> io::Result<()> {
        self.table.read_growth(|hop, growth| {
            let untold = self.untold.entry((hop.remote(), hop.is_received())).or_default();
            *untold = untold.plus(growth);
            if let Some(tunnel) = self.tunnels.get_mut(&hop.device()) {
                tunnel.missed += growth.tunnel.packets;
            }
        })
    }
}

/// A card that encrypts by itself shows plain VXLAN to the programs, and a policy may select some source ports only.
/// So a judged packet proves nothing here.
fn is_covered(hop: &Hop, policies: &IpsecPolicies) -> bool {
    policies.cover(hop.source(), hop.destination())
}
