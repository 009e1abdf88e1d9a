//! The general queries of IGMPv3 (RFC 3376 section 4.1) and MLDv2 (RFC 3810 section 5.1).
//!
//! Both leave the robustness and the interval of queries at zero, so that receivers keep their own values.

use std::net::Ipv6Addr;

use model::Mac;

use super::ipv6::{self, ALL_NODES, ICMPV6, checksum};

/// Returns a query from 0.0.0.0, which no snooping bridge takes for that of a router (RFC 4541 section 2.1.1)
pub(super) fn igmp(mac: Mac) -> Vec<u8> {
    const TENTHS_OF_A_SECOND: u8 = 10;
    const ROUTER_ALERT: [u8; 4] = [0x94, 4, 0, 0];
    let mut message = [0x11, TENTHS_OF_A_SECOND, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    let sum = checksum(&message);
    message[2..4].copy_from_slice(&sum);

    let mut header = vec![0x46, 0xc0, 0, 36, 0, 0, 0, 0, 1, libc::IPPROTO_IGMP as u8, 0, 0];
    header.extend([0, 0, 0, 0, 224, 0, 0, 1]);
    header.extend(ROUTER_ALERT);
    let sum = checksum(&header);
    header[10..12].copy_from_slice(&sum);

    [
        &[0x01, 0x00, 0x5e, 0, 0, 1][..],
        &mac.octets(),
        &[0x08, 0x00],
        &header,
        &message,
    ]
    .concat()
}

/// Returns a query from the highest link-local address, which loses each election of a querier
pub(super) fn mld(mac: Mac) -> Vec<u8> {
    const SOURCE: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0xffff, 0xffff, 0xffff, 0xffff);
    const MILLISECONDS: u16 = 1000;
    const HOP_BY_HOP: u8 = 0;
    const ROUTER_ALERT: [u8; 8] = [ICMPV6, 0, 5, 2, 0, 0, 1, 0];
    let mut message = vec![0; 28];
    message[0] = 130;
    message[4..6].copy_from_slice(&MILLISECONDS.to_be_bytes());
    ipv6::frame(mac, [SOURCE, ALL_NODES], [HOP_BY_HOP, 1], &ROUTER_ALERT, message)
}
