//! Path MTU as the kernel knows it: that of a device, of a route, or one that a router has reported.
//!
//! A datapath leaves packets that are too large for a path to weaved. With a bridge, the kernel handles them itself,
//! by the MTU that it knows. So the path is usable if heartbeats of this size arrive: a narrower path loses packets
//! silently, as its routers report nothing.
//!
//! The kernel forgets the report of a router after ten minutes, and routes change. A larger MTU therefore counts only
//! after a while, in which heartbeats measure the path again, and routers repeat their reports.

use std::time::{Duration, Instant};

use overlay::Health;

use super::params::PathParams;
use super::settings::Settings;

/// Time for which heartbeats measure the path before a larger MTU counts
const MEASUREMENT: Duration = Duration::from_secs(2);

/// Size of the longest packet that the kernel sends to a neighbor
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct KernelMtu {
    size: Option<u16>,
    /// Size that counts from a later time
    larger: Option<(u16, Instant)>,
}

impl KernelMtu {
    /// Sets the current size; returns true if the path has to be measured again
    pub(super) fn set(&mut self, size: u16, now: Instant) -> bool {
        let is_known = self.larger.is_some_and(|(larger, _)| larger == size);
        match self.size {
            Some(before) if size > before => {
                if !is_known {
                    self.larger = Some((size, now + MEASUREMENT));
                }
                !is_known
            }
            Some(_) | None => {
                *self = Self {
                    size: Some(size),
                    larger: None,
                };
                false
            }
        }
    }

    /// Lowers the size to the new MTU of a device that has become narrower
    ///
    /// The size is read only with padded heartbeats. A path that is not in use and as wide as its device has none.
    pub(super) fn lower_to(&mut self, device_mtu: u16) {
        self.size = self.size.map(|size| size.min(device_mtu));
        self.larger.take_if(|(larger, _)| *larger > device_mtu);
    }

    /// Handles the time of [`Self::timeout`]
    pub(super) fn handle_timeout(&mut self, now: Instant) {
        if let Some((size, _)) = self.larger.take_if(|(_, at)| *at <= now) {
            self.size = Some(size);
        }
    }

    /// Returns the time from which a larger size counts
    pub(super) fn timeout(&self) -> Option<Instant> {
        self.larger.map(|(_, at)| at)
    }

    /// Returns the size that counts; none until it was read
    pub(super) const fn size(&self) -> Option<u16> {
        self.size
    }
}

/// Returns the MTU of the neighbor's containers if a bridge at one end sends packets that are too large for the
/// containers at the other
///
/// The kernel of the receiving host drops them, and no kernel answers.
pub(super) fn too_small_mtu(params: &PathParams, settings: &Settings, fastdp: Health) -> Option<u16> {
    let path_mtu = match fastdp {
        Health::Up { mtu: Some(mtu), .. } => mtu,
        Health::Up { mtu: None, .. } | Health::Unproven | Health::OneWay | Health::Down { .. } => {
            settings.underlay_mtu
        }
    };
    let here = (settings.fastdp.capabilities().kernel_pmtu, settings.overlay_mtu);
    let there = (params.remote.kernel_pmtu, params.overlay_mtu);
    let exceeds = |(by_kernel, mtu): (bool, u16), other: u16| by_kernel && mtu.min(path_mtu) > other;
    (exceeds(here, there.1) || exceeds(there, here.1)).then_some(params.overlay_mtu)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_larger_mtu_counts_after_a_measurement() {
        let start = Instant::now();
        let mut mtu = KernelMtu::default();
        assert!(!mtu.set(1500, start));
        assert!(!mtu.set(1400, start), "a router has reported it");
        assert_eq!((mtu.size(), mtu.timeout()), (Some(1400), None));

        assert!(mtu.set(1500, start), "the kernel has forgotten it");
        assert!(!mtu.set(1500, start + MEASUREMENT / 2), "measured only once");
        assert_eq!(
            (mtu.size(), mtu.timeout()),
            (Some(1400), Some(start + MEASUREMENT))
        );
        assert!(
            !mtu.set(1400, start + MEASUREMENT / 2),
            "the router has repeated it"
        );
        assert_eq!((mtu.size(), mtu.timeout()), (Some(1400), None));

        assert!(mtu.set(1500, start));
        mtu.handle_timeout(start + MEASUREMENT);
        assert_eq!((mtu.size(), mtu.timeout()), (Some(1500), None));
    }
}
