//! The messages of IGMP (RFC 3376) and MLD (RFC 3810), in all their versions.

use model::Mac;

const IGMP: u8 = 2;
const PIM: u8 = 103;
const HOP_BY_HOP: u8 = 0;
const ICMPV6: u8 = 58;

/// Types of the records of a report
const MODE_IS_INCLUDE: u8 = 1;
const CHANGE_TO_INCLUDE: u8 = 3;
const BLOCK_OLD_SOURCES: u8 = 6;

/// One thing that a frame tells about its sender
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sign {
    Joined(Mac),
    Left(Mac),
    /// It sends queries, or speaks PIM
    Router,
}

/// Returns the signs in an Ethernet frame, up to the place at which it is cut off
pub(super) fn signs(frame: &[u8]) -> Vec<Sign> {
    let mut signs = Vec::new();
    let _is_complete = read_frame(frame, &mut signs);
    signs
}

fn read_frame(frame: &[u8], signs: &mut Vec<Sign>) -> Option<()> {
    let (protocol, message) = payload_of(frame)?;
    signs.push(match (protocol, message.first()?) {
        (PIM, _) | (IGMP, 0x11) | (ICMPV6, 130) => Sign::Router,
        (IGMP, 0x12 | 0x16) => Sign::Joined(mac_of(message.get(4..8)?)?),
        (IGMP, 0x17) => Sign::Left(mac_of(message.get(4..8)?)?),
        (IGMP, 0x22) => return read_records(message, 4, signs),
        (ICMPV6, 131) => Sign::Joined(mac_of(message.get(8..24)?)?),
        (ICMPV6, 132) => Sign::Left(mac_of(message.get(8..24)?)?),
        (ICMPV6, 143) => return read_records(message, 16, signs),
        _ => return None,
    });
    Some(())
}

/// Returns the protocol above IP, and its message
fn payload_of(frame: &[u8]) -> Option<(u8, &[u8])> {
    let packet = frame.get(14..)?;
    let (protocol, start) = match frame.get(12..14)? {
        [0x08, 0x00] => (packet.get(9)?, usize::from(packet.first()? & 0xf) << 2),
        [0x86, 0xdd] if *packet.get(6)? == HOP_BY_HOP => (
            packet.get(40)?,
            (usize::from(*packet.get(41)?) << 3).checked_add(48)?,
        ),
        [0x86, 0xdd] => (packet.get(6)?, 40),
        _ => return None,
    };
    Some((*protocol, packet.get(start..)?))
}

fn read_records(message: &[u8], address_length: usize, signs: &mut Vec<Sign>) -> Option<()> {
    let (&[.., high, low], mut rest) = message.split_first_chunk::<8>()?;
    for _record in 0..u16::from_be_bytes([high, low]) {
        let (&[kind, auxiliary_words, high, low], record) = rest.split_first_chunk()?;
        let sources = usize::from(u16::from_be_bytes([high, low]));
        let (group, tail) = record.split_at_checked(address_length)?;
        match kind {
            MODE_IS_INCLUDE | CHANGE_TO_INCLUDE if sources == 0 => signs.push(Sign::Left(mac_of(group)?)),
            // Other sources may remain.
            BLOCK_OLD_SOURCES => {}
            _ => signs.push(Sign::Joined(mac_of(group)?)),
        }
        rest = tail
            .get(sources.checked_mul(address_length)?..)?
            .get(usize::from(auxiliary_words) << 2..)?;
    }
    Some(())
}

fn mac_of(group: &[u8]) -> Option<Mac> {
    let low_bits = u64::from(u32::from_be_bytes(*group.last_chunk()?));
    Some(Mac::from_bits(match group.len() {
        4 => 0x0100_5e00_0000 | low_bits & 0x7f_ffff,
        _ => 0x3333_0000_0000 | low_bits,
    }))
}
