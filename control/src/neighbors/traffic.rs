//! Recent traffic on the paths to neighbors, which determines the rate and the size of heartbeats.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use model::{PathKind, PeerName};

use super::echoes::KEEPALIVE;
use crate::session::Traffic;

/// Time for which a path counts as busy after frames were sent
const RECENT: Duration = Duration::from_secs(5);
/// Smallest number of frames between two measurements that counts as traffic: heartbeats may be counted late
const MIN_FRAMES: f64 = 4.0;

/// Numbers of frames that the VXLAN devices of this host have sent so far, as far as they are known
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KernelFrames {
    /// By devices that all neighbors share
    pub shared: Option<u64>,
    /// By the device of each neighbor
    pub by_neighbor: BTreeMap<PeerName, u64>,
}

/// Recent frames of containers
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Load {
    None,
    /// Fewer than [`MIN_FRAMES`] at a time
    Light,
    Busy,
}

/// Frames that the kernel sent to one neighbor, or to all together
#[derive(Debug, Default)]
pub(super) struct KernelTraffic {
    /// Frames of all VXLAN devices at the last measurement, and its time
    total: Option<(u64, Instant)>,
    /// Heartbeats among them since then
    heartbeats: u64,
    /// Frames that were taken for echoes of neighbors, less the echoes that were due since
    echoes: f64,
    last_light: Option<Instant>,
    last_busy: Option<Instant>,
}

impl KernelTraffic {
    /// Counts a heartbeat that passes these devices
    pub(super) fn add_heartbeat(&mut self) {
        self.heartbeats = self.heartbeats.saturating_add(1);
    }

    /// Handles the number of frames that all VXLAN devices have sent so far
    ///
    /// These include the echoes that the kernel returns to each of the `neighbors`, which may all come at once.
    pub(super) fn measure(&mut self, total: Option<u64>, neighbors: usize, now: Instant) -> Load {
        let heartbeats = std::mem::take(&mut self.heartbeats);
        let last = std::mem::replace(&mut self.total, total.map(|total| (total, now)));
        if let (Some((last, at)), Some(total)) = (last, total) {
            let neighbors = neighbors as f64;
            let due = neighbors * now.saturating_duration_since(at).div_duration_f64(KEEPALIVE);
            let others = total.saturating_sub(last) as f64 - heartbeats as f64;
            let unexplained = (self.echoes - due).max(0.0) + others;
            self.echoes = unexplained.clamp(0.0, neighbors);
            let frames = unexplained - neighbors;
            if frames > 0.5 {
                self.last_light = Some(now);
            }
            if frames >= MIN_FRAMES {
                self.last_busy = Some(now);
            }
        }
        match [self.last_busy, self.last_light].map(|at| is_recent(at, now)) {
            [true, _] => Load::Busy,
            [false, true] => Load::Light,
            [false, false] => Load::None,
        }
    }
}

/// Frames that the sleeve sent to one neighbor
#[derive(Debug, Default)]
struct SleeveTraffic {
    packets: u64,
    last_sent: Option<Instant>,
}

impl SleeveTraffic {
    /// Returns true if there were frames recently
    fn measure(&mut self, traffic: &Traffic, now: Instant) -> bool {
        let packets = traffic.sent_packets();
        if packets != self.packets {
            self.packets = packets;
            self.last_sent = Some(now);
        }
        is_recent(self.last_sent, now)
    }
}

/// Paths to one neighbor on which frames were sent recently
#[derive(Debug, Default)]
pub(super) struct BusyPaths {
    sleeve_traffic: SleeveTraffic,
    tunnel_traffic: KernelTraffic,
    fastdp: bool,
    sleeve: bool,
    /// Neither path has frames, and the neighbor expects only rare heartbeats then
    pub(super) is_calm: bool,
}

impl BusyPaths {
    /// Measures the traffic of the sleeve and of the neighbor's own device; returns true if heartbeats have to change
    pub(super) fn measure(
        &mut self,
        (shared, own_frames): (Load, Option<u64>),
        may_be_calm: bool,
        sleeve: &Traffic,
        now: Instant,
    ) -> bool {
        let before = (self.fastdp, self.sleeve, self.is_calm);
        let kernel = shared.max(self.tunnel_traffic.measure(own_frames, 1, now));
        self.fastdp = kernel == Load::Busy;
        self.sleeve = self.sleeve_traffic.measure(sleeve, now);
        self.is_calm = may_be_calm && kernel == Load::None && !self.sleeve;
        before != (self.fastdp, self.sleeve, self.is_calm)
    }

    /// Returns true if frames were sent on this path recently
    pub(super) const fn contains(&self, kind: PathKind) -> bool {
        match kind {
            PathKind::Fastdp => self.fastdp,
            PathKind::Sleeve => self.sleeve,
        }
    }
}

fn is_recent(sent: Option<Instant>, now: Instant) -> bool {
    sent.is_some_and(|at| now.saturating_duration_since(at) < RECENT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_are_no_traffic() {
        let now = Instant::now();
        let mut kernel = KernelTraffic::default();
        let mut measure = |heartbeats, total: u64| {
            for _neighbor in 0..heartbeats {
                kernel.add_heartbeat();
            }
            kernel.measure(Some(total), 1, now)
        };
        assert_eq!(measure(0, 1000), Load::None);
        assert_eq!(measure(50, 1050), Load::None);
        assert_eq!(measure(0, 1051), Load::None);
        assert_eq!(measure(50, 1110), Load::Busy);
        assert_eq!(kernel.measure(None, 1, now + RECENT / 2), Load::Busy);
        assert_eq!(kernel.measure(None, 1, now + RECENT), Load::None);
    }

    #[test]
    fn echoes_of_all_neighbors_at_once_are_no_traffic_but_a_frame_a_second_is() {
        let (start, mut kernel) = (Instant::now(), KernelTraffic::default());
        let mut measure =
            |total, second| kernel.measure(Some(total), 25, start + Duration::from_secs(second));
        for second in 0..=180 {
            assert_eq!(measure(25 * (second / 60), second), Load::None, "{second}");
        }
        for frames in 1..60 {
            assert_eq!(measure(75 + frames, 180 + frames), Load::Light, "{frames}");
        }
    }

    #[test]
    fn sleeve_is_busy_for_a_while_after_a_frame() {
        let (traffic, now) = (Traffic::default(), Instant::now());
        let mut sleeve = SleeveTraffic::default();
        assert!(!sleeve.measure(&traffic, now));
        traffic.sent(1, 100);
        assert!(sleeve.measure(&traffic, now));
        assert!(sleeve.measure(&traffic, now + RECENT / 2));
        assert!(!sleeve.measure(&traffic, now + RECENT));
    }

    #[test]
    fn only_the_neighbor_whose_device_sends_is_busy() {
        let (start, sleeve) = (Instant::now(), Traffic::default());
        for (per_step, is_busy) in [(0, false), (50, true)] {
            let mut paths = BusyPaths::default();
            for step in 0..4_u32 {
                let frames = Some(1000 + u64::from(step) * per_step);
                paths.measure((Load::None, frames), true, &sleeve, start + RECENT / 10 * step);
            }
            // A missing count changes nothing.
            paths.measure((Load::None, None), true, &sleeve, start + RECENT / 2);
            assert_eq!(
                (paths.contains(PathKind::Fastdp), paths.is_calm),
                (is_busy, !is_busy)
            );
        }
    }
}
