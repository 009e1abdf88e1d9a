//! The MTU of the route that VXLAN packets take, less the overhead of IPsec.

use std::net::SocketAddr;

use control::OutgoingHeartbeat;

/// Length of a heartbeat frame that is not padded to the path MTU
const MIN_FRAME: usize = 60;

/// Returns the size of the longest packet that the kernel sends to the neighbor, if the heartbeat measures the path
pub(crate) fn read(heartbeat: &OutgoingHeartbeat) -> Option<u16> {
    let remote = SocketAddr::new(heartbeat.remote, heartbeat.udp_port);
    let measures = heartbeat.frame.len() > MIN_FRAME;
    measures
        .then(|| link::kernel_mtu(heartbeat.local, remote).ok())
        .flatten()
}
