//! Frames of ICMPv6, and the messages of neighbor discovery (RFC 4861) among them.

use std::net::Ipv6Addr;

use model::Mac;

pub(super) const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);

pub(super) const ICMPV6: u8 = 58;
const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;

/// The fields before the addresses that tell a message of neighbor discovery: its protocol, and its hop limit
const OF_NEIGHBORS: [u8; 2] = [ICMPV6, 255];

/// Returns an unsolicited advertisement
pub(super) fn advertisement(mac: Mac, ip: Ipv6Addr) -> Vec<u8> {
    const OVERRIDE: u8 = 0x20;
    const TARGET_LINK_LAYER_ADDRESS: [u8; 2] = [2, 1];
    let mut message = vec![ADVERTISEMENT, 0, 0, 0, OVERRIDE, 0, 0, 0];
    message.extend(ip.octets());
    message.extend(TARGET_LINK_LAYER_ADDRESS);
    message.extend(mac.octets());
    frame(mac, [ip, ALL_NODES], OF_NEIGHBORS, &[], message)
}

/// Returns a probe for a duplicate address (RFC 4862 section 5.4.2)
pub(super) fn probe(mac: Mac, target: Ipv6Addr) -> Vec<u8> {
    let solicited_nodes = Ipv6Addr::from_bits(0xff02 << 112 | 0x1_ff00_0000 | target.to_bits() & 0xff_ffff);
    let mut message = vec![SOLICITATION, 0, 0, 0, 0, 0, 0, 0];
    message.extend(target.octets());
    frame(
        mac,
        [Ipv6Addr::UNSPECIFIED, solicited_nodes],
        OF_NEIGHBORS,
        &[],
        message,
    )
}

/// Returns the sender's MAC address of an advertisement for `target`
pub(super) fn advertiser(frame: &[u8], target: Ipv6Addr) -> Option<Mac> {
    let is_advertisement = frame.get(20..22)? == OF_NEIGHBORS && *frame.get(54)? == ADVERTISEMENT;
    let mac = <[u8; 6]>::try_from(frame.get(6..12)?).ok()?;
    (is_advertisement && frame.get(62..78)? == target.octets()).then(|| Mac::new(mac))
}

/// Returns the frame of a message to a group, and fills in its checksum (RFC 4443 section 2.3)
pub(super) fn frame(
    mac: Mac,
    [source, group]: [Ipv6Addr; 2],
    next_header_and_hop_limit: [u8; 2],
    extension: &[u8],
    mut message: Vec<u8>,
) -> Vec<u8> {
    let addresses = [source.octets(), group.octets()].concat();
    let length_and_protocol = [0, message.len() as u8, 0, ICMPV6];
    let sum = checksum(&[&addresses[..], &length_and_protocol, &message].concat());
    message[2..4].copy_from_slice(&sum);

    let mut frame = vec![0x33, 0x33];
    frame.extend(&group.octets()[12..]);
    frame.extend(mac.octets());
    frame.extend([0x86, 0xdd]);
    frame.extend([0x60, 0, 0, 0, 0, (extension.len() + message.len()) as u8]);
    frame.extend(next_header_and_hop_limit);
    frame.extend(addresses);
    frame.extend(extension);
    frame.extend(message);
    frame
}

/// Returns the checksum of RFC 1071 over an even number of bytes
pub(super) fn checksum(bytes: &[u8]) -> [u8; 2] {
    let words = bytes.as_chunks().0.iter().map(|word| u16::from_be_bytes(*word));
    let mut sum: u32 = words.map(u32::from).sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    (!(sum as u16)).to_be_bytes()
}
