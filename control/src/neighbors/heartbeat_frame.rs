//! Frames that carry heartbeats through the kernel's datapath.

use model::Mac;

use crate::OutgoingHeartbeat;

/// Ethertype of heartbeat frames: IEEE 802 local experimental
pub const HEARTBEAT_ETHERTYPE: u16 = 0x88b5;

impl OutgoingHeartbeat {
    /// Returns true if the frame is padded, to measure or to check the path MTU
    pub const fn measures_path(&self) -> bool {
        self.frame.len() > MIN_FRAME
    }
}

/// Returns an Ethernet frame with zero addresses, which no flow of a host matches
pub(super) fn heartbeat_frame(body: &[u8], len: usize) -> Vec<u8> {
    frame(Mac::ZERO, body, len)
}

/// Returns an Ethernet frame that a flow of the receiver returns
pub(super) fn echo_frame(body: &[u8]) -> Vec<u8> {
    frame(overlay::ECHO, body, 0)
}

fn frame(destination: Mac, body: &[u8], len: usize) -> Vec<u8> {
    let mut frame = Vec::with_capacity(len.max(MIN_FRAME));
    frame.extend_from_slice(&destination.octets());
    frame.extend_from_slice(&Mac::ZERO.octets());
    frame.extend_from_slice(&HEARTBEAT_ETHERTYPE.to_be_bytes());
    frame.extend_from_slice(body);
    frame.resize(len.max(frame.len()).max(MIN_FRAME), 0);
    frame
}

/// Minimum size of an Ethernet frame without its checksum
const MIN_FRAME: usize = 60;
