//! Forged UDP datagrams and VXLAN frames, with any source address.

use std::net::Ipv4Addr;

/// Addresses of a forged packet
#[derive(Debug, Clone, Copy)]
pub struct Ends {
    /// Source MAC address
    pub station: [u8; 6],
    /// Destination MAC address
    pub towards: [u8; 6],
    /// Source IP address, which may belong to another host
    pub source: Ipv4Addr,
    /// Destination IP address
    pub destination: Ipv4Addr,
}

/// Returns an Ethernet frame with a UDP datagram from `port` to `port`
pub fn datagram(ends: Ends, port: u16, payload: &[u8]) -> Vec<u8> {
    let mut frame = [ends.towards, ends.station].concat();
    frame.extend([8, 0]);
    frame.extend(packet(ends.source, ends.destination, port, payload));
    frame
}

/// Returns a VXLAN frame that carries a UDP datagram for the MAC address `to` of a container, with this VNI
pub fn vxlan(
    ends: Ends,
    port: u16,
    vni: u32,
    to: [u8; 6],
    inner: (Ipv4Addr, Ipv4Addr, u16, &[u8]),
) -> Vec<u8> {
    let [_, a, b, c] = vni.to_be_bytes();
    let mut body = vec![8, 0, 0, 0, a, b, c, 0];
    body.extend(inner_frame(to, inner));
    datagram(ends, port, &body)
}

/// Returns an Ethernet frame with a UDP datagram for the MAC address `to`, from an unused one
pub fn inner_frame(to: [u8; 6], inner: (Ipv4Addr, Ipv4Addr, u16, &[u8])) -> Vec<u8> {
    let (source, destination, port, payload) = inner;
    let mut frame = to.to_vec();
    frame.extend([0x02, 0, 0, 0, 0x66, 0x66]);
    frame.extend([8, 0]);
    frame.extend(packet(source, destination, port, payload));
    frame
}

/// Returns an IPv4 packet with a UDP datagram without a checksum
fn packet(source: Ipv4Addr, destination: Ipv4Addr, port: u16, payload: &[u8]) -> Vec<u8> {
    let udp = u16::try_from(payload.len() + 8).unwrap_or(u16::MAX);
    let mut packet = vec![0x45, 0];
    packet.extend(udp.saturating_add(20).to_be_bytes());
    packet.extend([0, 0, 0x40, 0, 64, 17, 0, 0]);
    packet.extend(source.octets());
    packet.extend(destination.octets());
    let sum = super::frames::internet_checksum(&packet);
    for (place, byte) in packet.iter_mut().skip(10).zip(sum.to_be_bytes()) {
        *place = byte;
    }
    for word in [port, port, udp, 0] {
        packet.extend(word.to_be_bytes());
    }
    packet.extend(payload);
    packet
}
