//! Addresses that are kept for containers that may start again.
//!
//! The allocator has them all, on the same terms: its container gets a kept address without another host, and the
//! address yields to every real need of another container. Only the time differs.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use ipam::Dormant;
use model::ContainerId;

use crate::ControlPlane;

/// Time for which an address is kept after a reboot: no runtime takes as long to start its containers
const AFTER_REBOOT: Duration = Duration::from_secs(24 * 3600);

/// An address of a container that does not run
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeptAddress {
    /// The container
    pub container: ContainerId,
    /// The address
    pub address: Ipv4Addr,
    /// A user chose the address, so it is no answer to a request for any address
    pub is_fixed: bool,
    /// The reason for which the container is expected
    pub reason: KeepReason,
}

/// The reason for which a container is expected to start
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeepReason {
    /// It has ended, and may be restarted within this time
    Ended(Duration),
    /// Its runtime is about to start it, within this time
    Prepared(Duration),
    /// It ran before the host's boot
    Rebooted,
}

impl ControlPlane {
    /// Keeps an address; for those of the previous run, this precedes [`Self::restore_containers`]
    pub fn keep_address(&mut self, kept: &KeptAddress, now: Instant) {
        // A reserved address waits for its workload on any host.
        self.vacate_reserved(&kept.container, Some(kept.address));
        let Some(ipam) = &mut self.ipam else { return };
        let until = match kept.reason {
            KeepReason::Ended(time) => now + time,
            // The start may fail, and must not shorten the time that the container had.
            KeepReason::Prepared(time) => {
                let former = ipam.state.former_terms(kept.address);
                former.map_or(now, |terms| terms.until).max(now + time)
            }
            KeepReason::Rebooted => now + AFTER_REBOOT,
        };
        let is_fixed = kept.is_fixed;
        ipam.state
            .keep(&kept.container, kept.address, Dormant { until, is_fixed }, now);
        self.unconfirmed.remove(&kept.address);
    }
}
