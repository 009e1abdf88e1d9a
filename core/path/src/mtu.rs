//! Conversion between the MTU of a path and the MTU of the overlay.
//!
//! | | outer IP | UDP | inside | Ethernet | overhead |
//! |---|---|---|---|---|---|
//! | fastdp | 20 or 40 | 8 | VXLAN 8 | 14 | 50 or 70 |
//! | sleeve, unencrypted | 20 or 40 | 8 | header 16, inner header 4 | 14 | 62 or 82 |

use model::PathKind;

use crate::headers::{self, Version};

/// Returns the encapsulation overhead of a path with this outer IP version; datagrams of the sleeve end with an
/// authentication tag of `tag_len` bytes
pub const fn overhead(kind: PathKind, outer: Version, tag_len: usize) -> u16 {
    let inside = match kind {
        PathKind::Fastdp => VXLAN,
        PathKind::Sleeve => SLEEVE.saturating_add(tag_len as u16),
    };
    ip_udp(outer).saturating_add(inside).saturating_add(ETHERNET)
}

/// Returns the largest inner IP packet on a path with the outer MTU `path_mtu`
pub const fn inner_mtu(path_mtu: u16, kind: PathKind, outer: Version, tag_len: usize) -> u16 {
    path_mtu.saturating_sub(overhead(kind, outer, tag_len))
}

/// Returns the UDP payload length of an outer IP packet of `size`, to which a sleeve heartbeat is padded
pub const fn sleeve_datagram_len(size: u16, outer: Version) -> usize {
    size.saturating_sub(ip_udp(outer)) as usize
}

/// Returns the inner Ethernet frame length of an outer IP packet of `size`, to which a fastdp heartbeat is
/// padded
pub const fn fastdp_frame_len(size: u16, outer: Version) -> usize {
    size.saturating_sub(ip_udp(outer).saturating_add(VXLAN)) as usize
}

/// Returns the size of the outer IP packet that carried a UDP payload of `len` bytes
pub fn sleeve_packet_size(len: usize, outer: Version) -> u16 {
    u16::try_from(len).map_or(u16::MAX, |len| len.saturating_add(ip_udp(outer)))
}

/// Returns the size of the outer IP packet that carried an inner Ethernet frame of `len` bytes over VXLAN
pub fn fastdp_packet_size(len: usize, outer: Version) -> u16 {
    sleeve_packet_size(len, outer).saturating_add(VXLAN)
}

/// Returns the length of the IP and UDP headers, which are not part of a socket's payload
const fn ip_udp(outer: Version) -> u16 {
    let ip = match outer {
        Version::V4 => headers::IPV4,
        Version::V6 => headers::IPV6,
    };
    (ip as u16).saturating_add(headers::UDP as u16)
}

/// Length of the VXLAN header
const VXLAN: u16 = 8;
/// Length of the sleeve's header and inner header
const SLEEVE: u16 = 20;
const ETHERNET: u16 = headers::ETHERNET as u16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_mtu_1500_gives_documented_inner_mtus() {
        for (kind, tag_len, by_ipv4, by_ipv6) in [
            (PathKind::Fastdp, 0, 1450, 1430),
            (PathKind::Sleeve, 0, 1438, 1418),
            (PathKind::Sleeve, 16, 1422, 1402),
        ] {
            assert_eq!(inner_mtu(1500, kind, Version::V4, tag_len), by_ipv4);
            assert_eq!(inner_mtu(1500, kind, Version::V6, tag_len), by_ipv6);
        }
        assert_eq!(inner_mtu(40, PathKind::Sleeve, Version::V4, 0), 0);
    }

    #[test]
    fn heartbeat_lengths_equal_full_size_traffic() {
        for (outer, payload) in [(Version::V4, 1472), (Version::V6, 1452)] {
            let frame = usize::from(inner_mtu(1500, PathKind::Fastdp, outer, 0)) + 14;
            assert_eq!(fastdp_frame_len(1500, outer), frame);
            assert_eq!(fastdp_packet_size(frame, outer), 1500);
            assert_eq!(sleeve_datagram_len(1500, outer), payload);
            assert_eq!(sleeve_packet_size(payload, outer), 1500);
            assert_eq!(sleeve_packet_size(usize::MAX, outer), u16::MAX);
        }
    }
}
