//! Uses the items of release 0.1.0 that moved to another crate by their first paths.

use std::time::Instant;

use dns::{Domain, HostName, NameError, Problem};
use fallback_sleeve::probe::{Output, PathProbe, ProbeConfig, ProbeReason, ProbeStatus, Transmit};
use fallback_sleeve::too_big::{TooBig, too_big};
use fallback_sleeve::vlan::{PeerTags, Tags};
use fallback_sleeve::{Suite, checksum, mtu, vlan};
use gossip::{COMPARE, Exchange, MAX_PART_BYTES, Malformed, Replica};
use model::PathKind;

const _: [usize; 2] = [dns::MAX_LABEL_BYTES, dns::MAX_NAME_BYTES];
const _: fn(String, Problem) -> NameError = |name, problem| NameError { name, problem };

const _: fn(&[u8]) -> u16 = checksum::sum;
const _: [fn(u64) -> u16; 3] = [checksum::fold, checksum::complement, checksum::complement_nonzero];

const _: [u16; 3] = [mtu::FASTDP_OVERHEAD, mtu::SLEEVE_OVERHEAD, mtu::IP_UDP];
const _: u16 = mtu::overhead(PathKind::Sleeve, Suite::Clear);
const _: u16 = mtu::inner_mtu(1500_u16, PathKind::Sleeve, Suite::Clear);
const _: [usize; 2] = [
    mtu::sleeve_datagram_len(1500_u16),
    mtu::fastdp_frame_len(1500_u16),
];
const _: [fn(usize) -> u16; 2] = [mtu::sleeve_packet_size, mtu::fastdp_packet_size];

const _: fn(ProbeConfig, u64, Instant) -> PathProbe = fallback_sleeve::PathProbe::new;
const _: fn(&mut PathProbe) -> Option<Output> = PathProbe::poll_output;
const _: fn(&PathProbe) -> ProbeStatus = PathProbe::status;

const _: fn(&[u8], u16) -> TooBig = too_big;

const _: ([u16; 2], usize) = ([vlan::ETH_P_8021Q, vlan::ETH_P_8021AD], vlan::TAG);
const _: fn(&[u8]) -> Option<PeerTags> = PeerTags::parse;
const _: fn(&Tags) -> &[u8] = Tags::as_bytes;

const _: (std::time::Duration, usize) = (COMPARE, MAX_PART_BYTES);
const _: fn(&'static str) -> Malformed = Malformed;
