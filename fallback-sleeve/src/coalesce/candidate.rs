//! Selection of the frames that can be joined.

use path::checksum;
use path::headers::{IPPROTO_TCP, IPPROTO_UDP, IPV4, Network, TCP, UDP, Version, ipv4, long, tcp, udp, word};

use crate::vnet::VnetHeader;

/// Classification of a received frame
pub(super) enum Class {
    /// Segment with payload and valid checksums, which can be joined
    Segment(Candidate),
    /// Segment of a known flow that cannot be joined: empty, SYN, or with an invalid checksum
    Alone(Candidate),
    /// Any other frame
    Other,
}

/// Offsets of the headers of a TCP or UDP frame, and the fields that decide about joining
#[derive(Debug, Clone, Copy)]
pub(super) struct Candidate {
    pub(super) network: Network,
    pub(super) l4: usize,
    pub(super) payload: usize,
    pub(super) protocol: u8,
    /// Bytes of payload
    pub(super) len: usize,
    /// IPv4 identification
    pub(super) identification: u16,
    /// TCP sequence number
    pub(super) sequence: u32,
    /// Set if the segment must be the last of a frame, because of PSH or FIN
    pub(super) ends: bool,
    /// The transport checksum covers only the pseudo header
    pub(super) is_partial: bool,
}

impl Candidate {
    /// Placeholder for unused slots
    pub(super) const NONE: Self = Self {
        network: Network {
            l3: 0,
            version: Version::V4,
        },
        l4: 0,
        payload: 0,
        protocol: 0,
        len: 0,
        identification: 0,
        sequence: 0,
        ends: false,
        is_partial: false,
    };

    pub(super) fn classify(frame: &[u8], is_partial: bool) -> Class {
        let Some((mut candidate, joinable)) = Self::read(frame) else {
            return Class::Other;
        };
        candidate.is_partial = is_partial;
        if joinable && candidate.checksums_are_valid(frame) {
            Class::Segment(candidate)
        } else {
            Class::Alone(candidate)
        }
    }

    /// Returns the header with which the frame passes alone, after this number of bytes were inserted
    pub(super) fn vnet(&self, inserted: usize) -> VnetHeader {
        if !self.is_partial {
            return VnetHeader::default();
        }
        VnetHeader {
            flags: VnetHeader::NEEDS_CSUM,
            csum_start: self.l4.wrapping_add(inserted) as u16,
            csum_offset: if self.protocol == IPPROTO_TCP {
                tcp::CHECKSUM
            } else {
                udp::CHECKSUM
            } as u16,
            ..VnetHeader::default()
        }
    }

    /// Parses a frame without IP options, extension headers or padding that is not an IP fragment; also
    /// returns whether its transport header allows joining
    fn read(frame: &[u8]) -> Option<(Self, bool)> {
        let network = Network::find(frame)?;
        let l3 = network.l3;
        let l4 = network.header_end(frame)?;
        let protocol = network.protocol(frame)?;
        if network.packet_end(frame)? != frame.len() {
            return None;
        }
        let mut identification = 0;
        if network.version == Version::V4 {
            if l4 != l3.wrapping_add(IPV4)
                || word(frame, l3.wrapping_add(ipv4::FRAGMENT))? & ipv4::FRAGMENTED != 0
            {
                return None;
            }
            identification = word(frame, l3.wrapping_add(ipv4::IDENTIFICATION))?;
        }
        let (payload, sequence, ends, joinable) = match protocol {
            IPPROTO_TCP => {
                let flags = word(frame, l4.wrapping_add(tcp::OFFSET_FLAGS))?;
                let payload = l4.wrapping_add(usize::from(flags >> 12).wrapping_mul(4));
                if payload < l4.wrapping_add(TCP) {
                    return None;
                }
                let odd = tcp::SYN | tcp::RST | tcp::URG | tcp::CWR;
                let ends = flags & (tcp::PSH | tcp::FIN) != 0;
                let plain = flags & (odd | tcp::ACK) == tcp::ACK;
                let joinable = plain && word(frame, l4.wrapping_add(tcp::CHECKSUM))? != NEGATIVE_ZERO;
                (
                    payload,
                    long(frame, l4.wrapping_add(tcp::SEQUENCE))?,
                    ends,
                    joinable,
                )
            }
            IPPROTO_UDP => {
                let whole =
                    usize::from(word(frame, l4.wrapping_add(udp::LENGTH))?) == frame.len().wrapping_sub(l4);
                let summed = word(frame, l4.wrapping_add(udp::CHECKSUM))? != 0;
                (l4.wrapping_add(UDP), 0, false, whole && summed)
            }
            _ => return None,
        };
        let len = frame.len().checked_sub(payload)?;
        let candidate = Self {
            network,
            l4,
            payload,
            protocol,
            len,
            identification,
            sequence,
            ends,
            is_partial: false,
        };
        Some((candidate, joinable && len != 0))
    }

    fn checksums_are_valid(&self, frame: &[u8]) -> bool {
        let Self { network, l4, .. } = *self;
        let (Some(ip), Some(transport), Some(pseudo)) = (
            frame.get(network.l3..l4),
            frame.get(l4..),
            network.pseudo_sum(frame, self.protocol),
        ) else {
            return false;
        };
        let total = || {
            pseudo
                .wrapping_add(checksum::sum(transport).into())
                .wrapping_add(transport.len() as u64)
        };
        let ip_is_valid = match network.version {
            Version::V4 => checksum::sum(ip) == 0xffff && word(ip, ipv4::CHECKSUM) != Some(NEGATIVE_ZERO),
            Version::V6 => true,
        };
        ip_is_valid && (self.is_partial || checksum::fold(total()) == 0xffff)
    }
}

/// Negative zero in one's complement. Checksums of zero are written as 0x0000, so segmentation would not
/// restore a received 0xffff
const NEGATIVE_ZERO: u16 = 0xffff;
