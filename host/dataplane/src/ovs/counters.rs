//! Counters of the switch thread.

use std::collections::BTreeMap;

use api::DropReason;
use model::PathKind;

use control::HeartbeatDrops;

#[derive(Default)]
pub(super) struct Counters {
    /// Overflows of an upcall socket's buffer
    pub(super) overruns: u64,
    /// Messages on upcall sockets that could not be decoded
    pub(super) malformed: u64,
    /// Heartbeats that failed authentication
    pub(super) heartbeats: HeartbeatDrops,
    /// Authentic heartbeats and echoes dropped because the control task's queue was full
    pub(super) heartbeats_unread: u64,
    pub(super) flows_failed: u64,
    pub(super) packets_failed: u64,
    pub(super) oversize_answered: u64,
    pub(super) oversize_fragmented: u64,
    pub(super) oversize_dropped: u64,
}

impl Counters {
    /// Returns the number of dropped upcalls, flows and packets by reason
    pub(super) fn by_reason(&self) -> BTreeMap<DropReason, u64> {
        let mut drops = self.heartbeats.by_reason(PathKind::Fastdp);
        drops.extend([
            (DropReason::UpcallOverrun, self.overruns),
            (DropReason::UpcallMalformed, self.malformed),
            (DropReason::FlowRefused, self.flows_failed),
            (DropReason::PacketRefused, self.packets_failed),
            (DropReason::FastdpTooBigAnswered, self.oversize_answered),
            (DropReason::FastdpTooBigBySleeve, self.oversize_fragmented),
            (DropReason::FastdpTooBig, self.oversize_dropped),
            (DropReason::FastdpHeartbeatNotRead, self.heartbeats_unread),
        ]);
        drops
    }
}
