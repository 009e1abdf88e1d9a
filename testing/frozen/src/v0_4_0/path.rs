//! Uses every public item of `path` 0.4.0. Generated; do not edit.

use model::{PathKind, ShortId};
use path::headers::{Network, Version, ipv4 as _, ipv6 as _, tcp as _, udp as _};
use path::heartbeat::{
    Heartbeat, HeartbeatError, HeartbeatFields, HeartbeatOpenError, HeartbeatOpener, HeartbeatSealer,
};
use path::probe::{Loss, Output, PathProbe as _, PathUse, ProbeConfig, ProbeReason, ProbeStatus, Roam, Transmit};
use path::too_big::TooBig;
use path::vlan::{PeerTags, Tags};
use path::{PathProbe, checksum as _, headers as _, heartbeat as _, mtu as _, probe as _, too_big as _, vlan as _};
use std::error::Error;
use std::fmt::{Debug, Display};
use std::net::IpAddr;
use std::ops::FnOnce;
use std::result::Result;
use std::time::{Duration, Instant};
use zeroize::Zeroizing;

use crate::any;
const fn path_checksum_complement(total: u64) -> u16 { path::checksum::complement(total) }
const fn path_checksum_complement_nonzero(total: u64) -> u16 { path::checksum::complement_nonzero(total) }
const fn path_checksum_fold(total: u64) -> u16 { path::checksum::fold(total) }
fn path_checksum_sum(data: &[u8]) -> u16 { path::checksum::sum(data) }
const _: usize = path::headers::ADDRESSES;
const _: usize = path::headers::ETHERNET;
const _: u16 = path::headers::ETH_P_IP;
const _: u16 = path::headers::ETH_P_IPV6;
const _: u8 = path::headers::IPPROTO_ICMP;
const _: u8 = path::headers::IPPROTO_ICMPV6;
const _: u8 = path::headers::IPPROTO_TCP;
const _: u8 = path::headers::IPPROTO_UDP;
const _: usize = path::headers::IPV4;
const _: usize = path::headers::IPV6;
const _: usize = path::headers::TCP;
const _: usize = path::headers::UDP;
fn path_headers_long(bytes: &[u8], at: usize) -> Option<u32> { path::headers::long(bytes, at) }
fn path_headers_put_long(bytes: &mut [u8], at: usize, value: u32) { path::headers::put_long(bytes, at, value) }
fn path_headers_put_word(bytes: &mut [u8], at: usize, value: u16) { path::headers::put_word(bytes, at, value) }
fn path_headers_word(bytes: &[u8], at: usize) -> Option<u16> { path::headers::word(bytes, at) }
const fn path_mtu_fastdp_frame_len(size: u16, outer: Version) -> usize { path::mtu::fastdp_frame_len(size, outer) }
fn path_mtu_fastdp_packet_size(len: usize, outer: Version) -> u16 { path::mtu::fastdp_packet_size(len, outer) }
const fn path_mtu_inner_mtu(path_mtu: u16, kind: PathKind, outer: Version, tag_len: usize) -> u16 {
    path::mtu::inner_mtu(path_mtu, kind, outer, tag_len)
}
const fn path_mtu_overhead(kind: PathKind, outer: Version, tag_len: usize) -> u16 {
    path::mtu::overhead(kind, outer, tag_len)
}
const fn path_mtu_sleeve_datagram_len(size: u16, outer: Version) -> usize {
    path::mtu::sleeve_datagram_len(size, outer)
}
fn path_mtu_sleeve_packet_size(len: usize, outer: Version) -> u16 { path::mtu::sleeve_packet_size(len, outer) }
fn path_too_big_mtu_notice(frame: &[u8], mtu: u16) -> Option<Vec<u8>> { path::too_big::mtu_notice(frame, mtu) }
fn path_too_big_too_big(frame: &[u8], mtu: u16) -> TooBig { path::too_big::too_big(frame, mtu) }
const _: u16 = path::vlan::ETH_P_8021AD;
const _: u16 = path::vlan::ETH_P_8021Q;
const _: usize = path::vlan::TAG;
const fn path_vlan_is_tag(ethertype: u16) -> bool { path::vlan::is_tag(ethertype) }
const _: usize = path::headers::ipv4::CHECKSUM;
const _: usize = path::headers::ipv4::DESTINATION;
const _: u16 = path::headers::ipv4::DF;
const _: usize = path::headers::ipv4::FRAGMENT;
const _: u16 = path::headers::ipv4::FRAGMENTED;
const _: usize = path::headers::ipv4::IDENTIFICATION;
const _: u16 = path::headers::ipv4::OFFSET;
const _: usize = path::headers::ipv4::PROTOCOL;
const _: usize = path::headers::ipv4::SOURCE;
const _: usize = path::headers::ipv4::TOTAL_LENGTH;
const _: usize = path::headers::ipv6::DESTINATION;
const _: usize = path::headers::ipv6::NEXT_HEADER;
const _: usize = path::headers::ipv6::PAYLOAD_LENGTH;
const _: usize = path::headers::ipv6::SOURCE;
const _: u16 = path::headers::tcp::ACK;
const _: usize = path::headers::tcp::ACKNOWLEDGMENT;
const _: usize = path::headers::tcp::CHECKSUM;
const _: u16 = path::headers::tcp::CWR;
const _: u16 = path::headers::tcp::FIN;
const _: usize = path::headers::tcp::OFFSET_FLAGS;
const _: u16 = path::headers::tcp::PSH;
const _: u16 = path::headers::tcp::RST;
const _: usize = path::headers::tcp::SEQUENCE;
const _: u16 = path::headers::tcp::SYN;
const _: u16 = path::headers::tcp::URG;
const _: usize = path::headers::tcp::URGENT;
const _: usize = path::headers::tcp::WINDOW;
const _: usize = path::headers::udp::CHECKSUM;
const _: usize = path::headers::udp::LENGTH;

struct Frozen<T>(T);

impl Frozen<PathProbe> {
    fn new(config: ProbeConfig, id: u64, now: Instant) -> PathProbe { PathProbe::new(config, id, now) }
    fn handle_heartbeat(
        this: &mut PathProbe, heartbeat: Heartbeat, packet_size: u16, now: Instant,
    ) -> Result<Option<Heartbeat>, HeartbeatError> {
        PathProbe::handle_heartbeat(this, heartbeat, packet_size, now)
    }
    fn handle_timeout(this: &mut PathProbe, now: Instant) { PathProbe::handle_timeout(this, now) }
    fn poll_timeout(this: &PathProbe) -> Option<(Instant, &'static str)> { PathProbe::poll_timeout(this) }
    const fn id(this: &PathProbe) -> u64 { PathProbe::id(this) }
    fn poll_output(this: &mut PathProbe) -> Option<Output> { PathProbe::poll_output(this) }
    fn status(this: &PathProbe) -> ProbeStatus { PathProbe::status(this) }
    fn loss(this: &PathProbe) -> Option<Loss> { PathProbe::loss(this) }
    fn ping_in_series(this: &mut PathProbe, series: u32, now: Instant) { PathProbe::ping_in_series(this, series, now) }
    fn round_trips(this: &PathProbe, series: u32) -> Vec<Option<Duration>> { PathProbe::round_trips(this, series) }
    fn set_use(this: &mut PathProbe, path_use: PathUse, now: Instant) { PathProbe::set_use(this, path_use, now) }
    fn set_idle_interval(this: &mut PathProbe, interval: Option<Duration>, now: Instant) {
        PathProbe::set_idle_interval(this, interval, now)
    }
    fn ping_now(this: &mut PathProbe, now: Instant) { PathProbe::ping_now(this, now) }
    fn neighbor_checks_other(this: &mut PathProbe, is_repeated: bool, now: Instant) {
        PathProbe::neighbor_checks_other(this, is_repeated, now)
    }
    fn is_in_doubt(this: &PathProbe) -> bool { PathProbe::is_in_doubt(this) }
    fn is_silent(this: &PathProbe, now: Instant) -> bool { PathProbe::is_silent(this, now) }
    fn refused(this: &mut PathProbe, size: u16, now: Instant) { PathProbe::refused(this, size, now) }
    fn network_changed(this: &mut PathProbe, ceiling: u16, now: Instant) {
        PathProbe::network_changed(this, ceiling, now)
    }
    fn freeze(this: &mut PathProbe) { PathProbe::freeze(this) }
    fn thaw(this: &mut PathProbe, now: Instant) { PathProbe::thaw(this, now) }
}
impl Frozen<Network> {
    fn _literal() -> Network { Network { l3: any::<usize>(), version: any::<Version>() } }
    fn find(frame: &[u8]) -> Option<Network> { Network::find(frame) }
    fn protocol(this: Network, frame: &[u8]) -> Option<u8> { Network::protocol(this, frame) }
    fn header_end(this: Network, frame: &[u8]) -> Option<usize> { Network::header_end(this, frame) }
    fn packet_end(this: Network, frame: &[u8]) -> Option<usize> { Network::packet_end(this, frame) }
    fn addresses(this: Network, frame: &[u8]) -> Option<&[u8]> { Network::addresses(this, frame) }
    fn pseudo_sum(this: Network, frame: &[u8], protocol: u8) -> Option<u64> {
        Network::pseudo_sum(this, frame, protocol)
    }
}
impl Frozen<Version> {
    fn _variants(value: Version) {
        match value {
            Version::V4 | Version::V6 => {}
        }
    }
}
impl Frozen<HeartbeatError> {
    fn _variants(value: HeartbeatError) {
        match value {
            HeartbeatError::Reflected | HeartbeatError::Unsolicited { .. } => {}
        }
        HeartbeatError::Unsolicited(any::<u32>());
    }
}
impl Frozen<HeartbeatFields> {
    fn _literal() -> HeartbeatFields {
        HeartbeatFields { id: any::<u64>(), sequence: any::<u32>(), size: any::<u16>() }
    }
}
impl Frozen<HeartbeatOpenError> {
    fn _variants(value: HeartbeatOpenError) {
        match value {
            HeartbeatOpenError::Malformed | HeartbeatOpenError::Forged | HeartbeatOpenError::Replayed => {}
        }
    }
}
impl Frozen<HeartbeatOpener> {
    const fn new(key: Zeroizing<[u8; 32]>, path: PathKind) -> HeartbeatOpener { HeartbeatOpener::new(key, path) }
    fn open(this: &mut HeartbeatOpener, body: &[u8]) -> Result<Heartbeat, HeartbeatOpenError> {
        HeartbeatOpener::open(this, body)
    }
}
impl Frozen<HeartbeatSealer> {
    const fn new(key: Zeroizing<[u8; 32]>, path: PathKind) -> HeartbeatSealer { HeartbeatSealer::new(key, path) }
    fn seal(this: &mut HeartbeatSealer, heartbeat: Heartbeat) -> Option<[u8; 40]> {
        HeartbeatSealer::seal(this, heartbeat)
    }
}
impl Frozen<Heartbeat> {
    fn _variants(value: Heartbeat) {
        match value {
            Heartbeat::Ping { .. } | Heartbeat::Pong { .. } => {}
        }
        Heartbeat::Ping(any::<HeartbeatFields>());
        Heartbeat::Pong(any::<HeartbeatFields>());
    }
    const LEN: usize = Heartbeat::LEN;
    const fn is_reply(this: Heartbeat) -> bool { Heartbeat::is_reply(this) }
    const fn fields(this: Heartbeat) -> HeartbeatFields { Heartbeat::fields(this) }
}
impl Frozen<Loss> {
    fn _literal() -> Loss { Loss { sent: any::<u32>(), lost: any::<u32>(), is_high: any::<bool>() } }
}
impl Frozen<Output> {
    fn _variants(value: Output) {
        match value {
            Output::Transmit { .. } | Output::Changed { .. } => {}
        }
        Output::Transmit(any::<Transmit>());
        Output::Changed(any::<ProbeStatus>());
    }
}
impl Frozen<PathUse> {
    fn _variants(value: PathUse) {
        match value {
            PathUse::Standby | PathUse::Idle | PathUse::Busy => {}
        }
    }
}
impl Frozen<ProbeConfig> {
    fn _literal() -> ProbeConfig {
        ProbeConfig {
            interval: any::<Duration>(),
            standby_interval: any::<Duration>(),
            grid: any::<Option<Instant>>(),
            missed: any::<u32>(),
            recovery: any::<u32>(),
            floor: any::<u16>(),
            ceiling: any::<u16>(),
            search_interval: any::<Duration>(),
        }
    }
}
impl Frozen<ProbeReason> {
    fn _variants(value: ProbeReason) {
        match value {
            ProbeReason::Unanswered
            | ProbeReason::Silent
            | ProbeReason::OneWay
            | ProbeReason::Recovering
            | ProbeReason::Searching
            | ProbeReason::TooSmall => {}
        }
    }
}
impl Frozen<ProbeStatus> {
    fn _literal() -> ProbeStatus {
        ProbeStatus {
            up: any::<bool>(),
            rtt: any::<Option<Duration>>(),
            mtu: any::<Option<u16>>(),
            last_heard: any::<Option<Instant>>(),
            reason: any::<Option<ProbeReason>>(),
        }
    }
}
impl<A: Copy + Eq> Frozen<Roam<A>> {
    const fn new(remote: A) -> Roam<A> { <Roam<A>>::new(remote) }
    const fn remote(this: &Roam<A>) -> A { <Roam<A>>::remote(this) }
    fn handle_ping(this: &mut Roam<A>, from: A, id: impl FnOnce() -> u64, now: Instant) -> Option<Heartbeat> {
        <Roam<A>>::handle_ping(this, from, id, now)
    }
    fn handle_pong(this: &mut Roam<A>, pong: HeartbeatFields, from: A, now: Instant) -> bool {
        <Roam<A>>::handle_pong(this, pong, from, now)
    }
}
impl Frozen<Transmit> {
    fn _literal() -> Transmit { Transmit { heartbeat: any::<Heartbeat>(), pad_to: any::<u16>() } }
}
impl Frozen<TooBig> {
    fn _variants(value: TooBig) {
        match value {
            TooBig::Reply { .. } | TooBig::MayFragment | TooBig::Nothing => {}
        }
        TooBig::Reply(any::<Vec<u8>>());
    }
}
impl Frozen<PeerTags> {
    fn _variants(value: PeerTags) {
        match value {
            PeerTags::One { .. } | PeerTags::Two { .. } => {}
        }
        PeerTags::One(any::<ShortId>());
        PeerTags::Two { destination: any::<ShortId>(), source: any::<ShortId>() };
    }
    fn parse(frame: &[u8]) -> Option<PeerTags> { PeerTags::parse(frame) }
    const fn count(this: PeerTags) -> usize { PeerTags::count(this) }
}
impl Frozen<Tags> {
    const NONE: Tags = Tags::NONE;
    fn as_bytes<'this>(this: &'this Tags) -> &'this [u8] { Tags::as_bytes(this) }
}

fn traits0<A: Clone>(value: Roam<A>) -> impl Clone { value }
fn traits1<A: Debug>(value: Roam<A>) -> impl Debug { value }
fn traits2<T>()
where T: Clone + Eq + PartialEq + From<PeerTags> + Default + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits2::<Tags>];
fn traits3<T>()
where T: Clone + Eq + PartialEq + From<IpAddr> + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits3::<Version>];
fn traits4<T>()
where T: Clone + Eq + PartialEq + Default + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits4::<PathUse>];
fn traits5<T>()
where T: Clone + Eq + PartialEq + Default + Debug + Send + Sync {
}
const _: &[fn()] = &[traits5::<ProbeConfig>];
fn traits6<T>()
where T: Clone + Eq + PartialEq + Error + Debug + Display + Copy + Send + Sync {
}
const _: &[fn()] = &[traits6::<HeartbeatError>, traits6::<HeartbeatOpenError>];
fn traits7<T>()
where T: Clone + Eq + PartialEq + Debug + Display + Copy + Send + Sync {
}
const _: &[fn()] = &[traits7::<ProbeReason>];
fn traits8<T>()
where T: Clone + Eq + PartialEq + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[
    traits8::<Network>, traits8::<HeartbeatFields>, traits8::<Heartbeat>, traits8::<Loss>, traits8::<Transmit>,
    traits8::<PeerTags>,
];
fn traits9<T>()
where T: Clone + Eq + PartialEq + Debug + Send + Sync {
}
const _: &[fn()] = &[traits9::<Output>, traits9::<ProbeStatus>, traits9::<TooBig>];
fn traits10<T>()
where T: Debug + Send + Sync {
}
const _: &[fn()] = &[traits10::<HeartbeatOpener>, traits10::<HeartbeatSealer>];
fn traits11<T>()
where T: Send + Sync {
}
const _: &[fn()] = &[traits11::<PathProbe>];
