//! The MTU of the route that VXLAN packets take, less the overhead of IPsec.

use std::net::SocketAddr;

use control::OutgoingHeartbeat;

/// Returns the size of the longest packet that the kernel sends to the neighbor, if the heartbeat measures the path
pub(crate) fn read(heartbeat: &OutgoingHeartbeat) -> Option<u16> {
    let remote = SocketAddr::new(heartbeat.remote, heartbeat.udp_port);
    heartbeat
        .measures_path()
        .then(|| link::kernel_mtu(heartbeat.local, remote).ok())
        .flatten()
}
