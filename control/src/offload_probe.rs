//! Test of a path with TCP segments that are left to the offloads of the network card.
//!
//! Some cards pass heartbeats and pings in VXLAN, but lose or corrupt what they segment themselves. Both hosts send a
//! plain ICMP packet in each round. Once some have arrived, so that stations are learned and flows installed, they add
//! a large TCP packet. All frames go between the hosts' own MAC addresses, and their IP addresses are zero, which no
//! host forwards or answers.

use fallback_sleeve::VnetHeader;
use model::Mac;
use path::checksum::{complement, fold, sum};
use path::headers::{
    ETH_P_IP, ETHERNET, IPPROTO_ICMP, IPPROTO_TCP, IPV4, TCP, ipv4, long, put_long, put_word, tcp,
};

/// One end of a test
#[derive(Debug)]
pub struct OffloadProbe {
    mark: u32,
    own: Mac,
    /// None until a frame of the other end arrives
    other: Option<Mac>,
    /// Number of rounds in which the other end was heard
    rounds: u8,
    is_heard: bool,
    /// Segments that arrived intact
    segments: [bool; SEGMENTS],
    /// The other end has all segments of this one
    is_confirmed: bool,
}

impl OffloadProbe {
    /// Offset of the mark in each frame
    pub const MARK_AT: usize = TRANSPORT + tcp::ACKNOWLEDGMENT;

    /// Returns an end with the address `own`; one of both has to know the other
    pub const fn new(mark: u32, own: Mac, other: Option<Mac>) -> Self {
        Self {
            mark,
            own,
            other,
            rounds: 0,
            is_heard: false,
            segments: [false; SEGMENTS],
            is_confirmed: false,
        }
    }

    /// Handles a frame with the mark, after its [`VnetHeader`]; returns none if it does not count
    pub fn receive(&mut self, read: &[u8]) -> Option<()> {
        let (vnet, frame) = VnetHeader::split(read)?;
        let source = frame.strip_prefix(&self.own.octets())?.first_chunk()?;
        self.other.get_or_insert_with(|| Mac::new(*source));
        let transport = frame.get(TRANSPORT..)?;
        let number = long(transport, tcp::SEQUENCE)?;
        if frame.get(ETHERNET + ipv4::PROTOCOL) == Some(&IPPROTO_ICMP) {
            self.is_heard = true;
            self.is_confirmed |= number != 0;
            return Some(());
        }
        // As the kernel of a container would judge it
        let is_intact = vnet.flags & (VnetHeader::NEEDS_CSUM | VnetHeader::DATA_VALID) != 0
            || complement(pseudo_sum(transport).wrapping_add(sum(transport).into())) == 0;
        let count = transport.get(TCP..).filter(|_data| is_intact)?.len() / SEGMENT;
        self.segments
            .get_mut(number as usize / SEGMENT..)?
            .get_mut(..count)?
            .fill(true);
        Some(())
    }

    /// Returns the frames of the next round, each after its [`VnetHeader`]
    pub fn round(&mut self) -> Vec<Vec<u8>> {
        let Some(other) = self.other else {
            return Vec::new();
        };
        self.rounds = self
            .rounds
            .saturating_add(std::mem::take(&mut self.is_heard).into());
        let mut frames = vec![self.plain(other)];
        if self.rounds >= WARM_UP && !self.is_confirmed {
            frames.push(self.offloaded(other));
        }
        frames
    }

    /// Returns true if more rounds would show nothing new
    pub fn is_over(&self) -> bool {
        (self.is_confirmed && self.has_all()) || self.rounds >= 2 * ENOUGH
    }

    /// Returns whether all segments of the other end arrived; none if too few of its plain packets did
    pub fn outcome(&self) -> Option<bool> {
        (self.has_all() || self.rounds >= ENOUGH).then(|| self.has_all())
    }

    fn has_all(&self) -> bool {
        self.segments == [true; SEGMENTS]
    }

    /// Returns an echo reply as long as a segment, whose sequence number confirms the segments
    fn plain(&self, to: Mac) -> Vec<u8> {
        let mut icmp = self.marked(SEGMENT + TCP);
        put_long(&mut icmp, tcp::SEQUENCE, self.has_all().into());
        let checksum = complement(sum(&icmp).into());
        put_word(&mut icmp, ICMP_CHECKSUM, checksum);
        self.frame(VnetHeader::default(), to, IPPROTO_ICMP, &icmp)
    }

    fn offloaded(&self, to: Mac) -> Vec<u8> {
        let mut packet = self.marked(SEGMENTS * SEGMENT + TCP);
        put_word(&mut packet, tcp::OFFSET_FLAGS, (TCP as u16 / 4) << 12 | tcp::ACK);
        let partial = fold(pseudo_sum(&packet));
        put_word(&mut packet, tcp::CHECKSUM, partial);
        let vnet = VnetHeader {
            flags: VnetHeader::NEEDS_CSUM,
            gso_type: VnetHeader::GSO_TCPV4,
            hdr_len: (TRANSPORT + TCP) as u16,
            gso_size: SEGMENT as u16,
            csum_start: TRANSPORT as u16,
            csum_offset: tcp::CHECKSUM as u16,
        };
        self.frame(vnet, to, IPPROTO_TCP, &packet)
    }

    fn marked(&self, len: usize) -> Vec<u8> {
        let mut transport = vec![0; len];
        put_long(&mut transport, tcp::ACKNOWLEDGMENT, self.mark);
        transport
    }

    fn frame(&self, vnet: VnetHeader, to: Mac, protocol: u8, transport: &[u8]) -> Vec<u8> {
        // Version and header length, "don't fragment", a TTL of 1
        let mut ip = vec![0x45, 0, 0, 0, 0, 0, 0x40, 0, 1, protocol];
        ip.resize(IPV4, 0);
        put_word(
            &mut ip,
            ipv4::TOTAL_LENGTH,
            IPV4.saturating_add(transport.len()) as u16,
        );
        let checksum = complement(sum(&ip).into());
        put_word(&mut ip, ipv4::CHECKSUM, checksum);
        [
            &vnet.emit()[..],
            &to.octets(),
            &self.own.octets(),
            &ETH_P_IP.to_be_bytes(),
            &ip,
            transport,
        ]
        .concat()
    }
}

/// Returns the sum of TCP's pseudo header, whose addresses are zero
fn pseudo_sum(packet: &[u8]) -> u64 {
    (packet.len() as u64).wrapping_add(IPPROTO_TCP.into())
}

const TRANSPORT: usize = ETHERNET + IPV4;
const ICMP_CHECKSUM: usize = 2;
/// Data of a segment, which fits every MTU
const SEGMENT: usize = 500;
const SEGMENTS: usize = 16;
/// Rounds before the first segments: Open vSwitch segments a packet without a flow in software
const WARM_UP: u8 = 3;
/// Rounds after which missing segments are no accident
const ENOUGH: u8 = 15;

#[cfg(test)]
mod tests {
    use fallback_sleeve::datagram::SessionId;
    use fallback_sleeve::segment::Segmenter;
    use fallback_sleeve::{Sealer, Suite};

    use super::*;

    #[test]
    fn tells_lost_and_corrupt_segments_from_a_dead_path() {
        let is_tcp = |frame: &[u8]| frame[ETHERNET + ipv4::PROTOCOL] == IPPROTO_TCP;
        assert_eq!(outcomes(Some), [Some(true); 2]);
        assert_eq!(
            outcomes(|frame| (!is_tcp(&frame)).then_some(frame)),
            [Some(true), Some(false)]
        );
        let corrupt = |mut frame: Vec<u8>| {
            frame[TRANSPORT + tcp::CHECKSUM] ^= 1;
            Some(frame)
        };
        assert_eq!(outcomes(corrupt), [Some(true), Some(false)]);
        assert_eq!(outcomes(|_frame| None)[1], None);
    }

    /// Runs a test in which the card of the first end segments, and then treats each frame this way
    fn outcomes(card: impl Fn(Vec<u8>) -> Option<Vec<u8>>) -> [Option<bool>; 2] {
        let [a, b] = [1, 2].map(|last| Mac::new([2, 0, 0, 0, 0, last]));
        let (mut first, mut second) = (OffloadProbe::new(7, a, None), OffloadProbe::new(7, b, Some(a)));
        let room = Sealer::new(SessionId::new(1, 1), Suite::Clear, &[0; 32]).room();
        for _round in 0..2 * ENOUGH {
            for read in second.round() {
                first.receive(&read);
            }
            for read in first.round() {
                let ((vnet, frame), mut out) = (VnetHeader::split(&read).unwrap(), vec![0; 1 << 16]);
                let made = Segmenter::new(vnet, frame, 0, 1400, room)
                    .unwrap()
                    .fill(&mut out)
                    .unwrap()
                    .unwrap();
                let frames = out[..made.len].chunks(made.stride);
                for frame in
                    frames.filter_map(|frame| card(frame[room.head..frame.len() - room.tail].to_vec()))
                {
                    second.receive(&[&[0; VnetHeader::LEN][..], &frame].concat());
                }
            }
        }
        [first.outcome(), second.outcome()]
    }
}
