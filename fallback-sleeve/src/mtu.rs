//! The conversions of [`path::mtu`] for an underlay with IPv4, with the signatures that release 0.1.0 had here.

use model::PathKind;
use path::headers::{IPV4, UDP, Version::V4};

use crate::Suite;

/// Overhead of fastdp around an inner IP packet
pub const FASTDP_OVERHEAD: u16 = path::mtu::overhead(PathKind::Fastdp, V4, 0);
/// Overhead of an unencrypted sleeve around an inner IP packet
pub const SLEEVE_OVERHEAD: u16 = path::mtu::overhead(PathKind::Sleeve, V4, 0);
/// Length of the outer IP and UDP headers
pub const IP_UDP: u16 = IPV4.saturating_add(UDP) as u16;

/// Returns the overhead of a path
pub const fn overhead(kind: PathKind, suite: Suite) -> u16 {
    path::mtu::overhead(kind, V4, suite.tag_len())
}

/// Returns the largest inner IP packet on a path with this outer MTU
pub const fn inner_mtu(path_mtu: u16, kind: PathKind, suite: Suite) -> u16 {
    path::mtu::inner_mtu(path_mtu, kind, V4, suite.tag_len())
}

/// Returns the length of the UDP payload in an outer IP packet of this size
pub const fn sleeve_datagram_len(size: u16) -> usize {
    path::mtu::sleeve_datagram_len(size, V4)
}

/// Returns the length of the inner frame in an outer IP packet of this size
pub const fn fastdp_frame_len(size: u16) -> usize {
    path::mtu::fastdp_frame_len(size, V4)
}

/// Returns the size of the outer IP packet around a UDP payload of this length
pub fn sleeve_packet_size(len: usize) -> u16 {
    path::mtu::sleeve_packet_size(len, V4)
}

/// Returns the size of the outer IP packet around an inner frame of this length
pub fn fastdp_packet_size(len: usize) -> u16 {
    path::mtu::fastdp_packet_size(len, V4)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn has_the_values_of_the_first_release() {
        assert_eq!([FASTDP_OVERHEAD, SLEEVE_OVERHEAD, IP_UDP], [50, 62, 28]);
        assert_eq!(inner_mtu(1500, PathKind::Sleeve, Suite::Clear), 1438);
        assert_eq!([sleeve_datagram_len(1500), fastdp_frame_len(1500)], [1472, 1464]);
        assert_eq!([sleeve_packet_size(1472), fastdp_packet_size(1464)], [1500; 2]);
    }
}
