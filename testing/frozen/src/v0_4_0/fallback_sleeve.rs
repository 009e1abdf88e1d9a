//! Uses every public item of `fallback-sleeve` 0.4.0. Generated; do not edit.

use fallback_sleeve::coalesce::{Coalescer, Received};
use fallback_sleeve::datagram::{Header, HeaderError, InnerHeader, Kind, Room, SessionId};
use fallback_sleeve::fit::{Fit, Fitter};
use fallback_sleeve::fragment::{FragmentError, FragmentHeader};
use fallback_sleeve::rekey::{KeyMessage, KeyMessageError, Keys, KeysConfig, KeysError, Output, SessionKey};
use fallback_sleeve::segment::{NoRoom, SegmentError, Segmenter, Segments};
use fallback_sleeve::{
    OpenCounters, OpenError, Opened, Opener, PathProbe as _, ReassembleError, Reassembler, Reassemblers,
    ReassemblyCounters, SealError, Sealer, Suite, VnetHeader, checksum as _, coalesce as _, datagram as _, fit as _,
    fragment as _, ip_fragment as _, mtu as _, probe as _, rekey as _, segment as _, too_big as _, vlan as _,
};
use model::{PathKind, Vni};
use path::vlan::Tags;
use rand::CryptoRng;
use std::error::Error;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::io::IoSlice;
use std::iter::Iterator;
use std::ops::{FnMut, Range};
use std::result::Result;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};
use zeroize::Zeroizing;

use crate::any;
fn fallback_sleeve_coalesce_partial_checksum(frame: &[u8]) -> VnetHeader {
    fallback_sleeve::coalesce::partial_checksum(frame)
}
const _: usize = fallback_sleeve::datagram::HEADER_LEN;
const _: usize = fallback_sleeve::datagram::INNER_LEN;
const _: usize = fallback_sleeve::datagram::MAX_LEN;
const _: usize = fallback_sleeve::datagram::TAG_LEN;
const _: usize = fallback_sleeve::fit::FRAGMENTS;
const _: usize = fallback_sleeve::fit::SEGMENTS;
fn fallback_sleeve_fragment_fragment(
    frame: &[u8], id: u32, mtu: u16, room: Room, out: &mut [u8],
) -> Result<Segments, FragmentError> {
    fallback_sleeve::fragment::fragment(frame, id, mtu, room, out)
}
fn fallback_sleeve_ip_fragment_fragment_ipv4(frame: &[u8], mtu: u16, room: Room, out: &mut [u8]) -> Option<Segments> {
    fallback_sleeve::ip_fragment::fragment_ipv4(frame, mtu, room, out)
}
const _: u16 = fallback_sleeve::mtu::FASTDP_OVERHEAD;
const _: u16 = fallback_sleeve::mtu::IP_UDP;
const _: u16 = fallback_sleeve::mtu::SLEEVE_OVERHEAD;
const fn fallback_sleeve_mtu_fastdp_frame_len(size: u16) -> usize { fallback_sleeve::mtu::fastdp_frame_len(size) }
fn fallback_sleeve_mtu_fastdp_packet_size(len: usize) -> u16 { fallback_sleeve::mtu::fastdp_packet_size(len) }
const fn fallback_sleeve_mtu_inner_mtu(path_mtu: u16, kind: PathKind, suite: Suite) -> u16 {
    fallback_sleeve::mtu::inner_mtu(path_mtu, kind, suite)
}
const fn fallback_sleeve_mtu_overhead(kind: PathKind, suite: Suite) -> u16 {
    fallback_sleeve::mtu::overhead(kind, suite)
}
const fn fallback_sleeve_mtu_sleeve_datagram_len(size: u16) -> usize { fallback_sleeve::mtu::sleeve_datagram_len(size) }
fn fallback_sleeve_mtu_sleeve_packet_size(len: usize) -> u16 { fallback_sleeve::mtu::sleeve_packet_size(len) }

struct Frozen<T>(T);

impl Frozen<OpenCounters> {
    fn _literal() -> OpenCounters {
        OpenCounters {
            opened: any::<AtomicU64>(),
            too_short: any::<AtomicU64>(),
            too_long: any::<AtomicU64>(),
            malformed: any::<AtomicU64>(),
            wrong_session: any::<AtomicU64>(),
            wrong_seal: any::<AtomicU64>(),
            forged: any::<AtomicU64>(),
            replayed: any::<AtomicU64>(),
            too_old: any::<AtomicU64>(),
            highest: any::<AtomicU64>(),
        }
    }
}
impl Frozen<OpenError> {
    fn _variants(value: OpenError) {
        match value {
            OpenError::TooShort { .. }
            | OpenError::TooLong { .. }
            | OpenError::Header { .. }
            | OpenError::Session { .. }
            | OpenError::NotSealed
            | OpenError::Sealed
            | OpenError::Forged
            | OpenError::Replayed { .. }
            | OpenError::TooOld { .. } => {}
        }
        OpenError::TooShort(any::<usize>());
        OpenError::TooLong(any::<usize>());
        OpenError::Header(any::<HeaderError>());
        OpenError::Session(any::<SessionId>());
        OpenError::Replayed(any::<u64>());
        OpenError::TooOld(any::<u64>());
    }
}
impl Frozen<Opened> {
    fn _literal() -> Opened {
        Opened { kind: any::<Kind>(), flags: any::<u8>(), vni: any::<Vni>(), body: any::<Range<usize>>() }
    }
}
impl Frozen<Opener> {
    fn new(session: SessionId, suite: Suite, key: &[u8; 32]) -> Opener { Opener::new(session, suite, key) }
    fn session(this: &Opener) -> SessionId { Opener::session(this) }
    fn suite(this: &Opener) -> Suite { Opener::suite(this) }
    fn counters<'this>(this: &'this Opener) -> &'this Arc<OpenCounters> { Opener::counters(this) }
    fn open_in_place(this: &mut Opener, datagram: &mut [u8]) -> Result<Opened, OpenError> {
        Opener::open_in_place(this, datagram)
    }
}
impl Frozen<ReassembleError> {
    fn _variants(value: ReassembleError) {
        match value {
            ReassembleError::TooShort { .. }
            | ReassembleError::Outside { .. }
            | ReassembleError::Length { .. }
            | ReassembleError::Overlap { .. }
            | ReassembleError::TooMany { .. } => {}
        }
        ReassembleError::TooShort(any::<usize>());
        ReassembleError::Outside(any::<FragmentHeader>());
        ReassembleError::Length { header: any::<FragmentHeader>(), expected: any::<u16>() };
        ReassembleError::Overlap(any::<FragmentHeader>());
        ReassembleError::TooMany(any::<FragmentHeader>());
    }
}
impl Frozen<Reassemblers> {
    const fn new(limit: usize) -> Reassemblers { Reassemblers::new(limit) }
    fn is_empty(this: &Reassemblers) -> bool { Reassemblers::is_empty(this) }
    fn insert(
        this: &mut Reassemblers, slot: u16, vni: Vni, body: &[u8], now: Instant,
    ) -> Result<Option<Vec<u8>>, ReassembleError> {
        Reassemblers::insert(this, slot, vni, body, now)
    }
    fn expire(this: &mut Reassemblers, now: Instant) { Reassemblers::expire(this, now) }
    fn remove(this: &mut Reassemblers, slot: u16) { Reassemblers::remove(this, slot) }
    fn take_dropped(this: &mut Reassemblers) -> u64 { Reassemblers::take_dropped(this) }
}
impl Frozen<Reassembler> {
    const TIMEOUT: Duration = Reassembler::TIMEOUT;
    const MAX_FRAMES: usize = Reassembler::MAX_FRAMES;
    const MAX_BYTES: usize = Reassembler::MAX_BYTES;
    fn new() -> Reassembler { Reassembler::new() }
    fn counters(this: &Reassembler) -> ReassemblyCounters { Reassembler::counters(this) }
    fn insert(this: &mut Reassembler, vni: Vni, body: &[u8], now: Instant) -> Result<Option<Vec<u8>>, ReassembleError> {
        Reassembler::insert(this, vni, body, now)
    }
    fn expire(this: &mut Reassembler, now: Instant) { Reassembler::expire(this, now) }
}
impl Frozen<ReassemblyCounters> {
    fn _literal() -> ReassemblyCounters {
        ReassemblyCounters {
            completed: any::<u64>(),
            timed_out: any::<u64>(),
            evicted: any::<u64>(),
            refused: any::<u64>(),
        }
    }
}
impl Frozen<SealError> {
    fn _variants(value: SealError) {
        match value {
            SealError::Exhausted | SealError::TooShort { .. } | SealError::TooLong { .. } => {}
        }
        SealError::TooShort { len: any::<usize>(), least: any::<usize>() };
        SealError::TooLong(any::<usize>());
    }
}
impl Frozen<Sealer> {
    fn new(session: SessionId, suite: Suite, key: &[u8; 32]) -> Sealer { Sealer::new(session, suite, key) }
    fn session(this: &Sealer) -> SessionId { Sealer::session(this) }
    fn suite(this: &Sealer) -> Suite { Sealer::suite(this) }
    fn room(this: &Sealer) -> Room { Sealer::room(this) }
    fn used(this: &Sealer) -> u64 { Sealer::used(this) }
    fn seal_in_place(this: &Sealer, kind: Kind, inner: InnerHeader, datagram: &mut [u8]) -> Result<usize, SealError> {
        Sealer::seal_in_place(this, kind, inner, datagram)
    }
    fn seal_batch(
        this: &Sealer, kind: Kind, inner: InnerHeader, buffer: &mut [u8], stride: usize,
    ) -> Result<usize, SealError> {
        Sealer::seal_batch(this, kind, inner, buffer, stride)
    }
}
impl Frozen<Suite> {
    fn _variants(value: Suite) {
        match value {
            Suite::Clear | Suite::Aes256Gcm | Suite::ChaCha20Poly1305 => {}
        }
    }
    fn fastest_sealed(now: impl FnMut() -> Instant) -> Suite { Suite::fastest_sealed(now) }
    const fn is_sealed(this: Suite) -> bool { Suite::is_sealed(this) }
    const fn tag_len(this: Suite) -> usize { Suite::tag_len(this) }
    const fn room(this: Suite) -> Room { Suite::room(this) }
    const fn counter_limit(this: Suite) -> Option<u64> { Suite::counter_limit(this) }
}
impl Frozen<VnetHeader> {
    fn _literal() -> VnetHeader {
        VnetHeader {
            flags: any::<u8>(),
            gso_type: any::<u8>(),
            hdr_len: any::<u16>(),
            gso_size: any::<u16>(),
            csum_start: any::<u16>(),
            csum_offset: any::<u16>(),
        }
    }
    const LEN: usize = VnetHeader::LEN;
    const NEEDS_CSUM: u8 = VnetHeader::NEEDS_CSUM;
    const DATA_VALID: u8 = VnetHeader::DATA_VALID;
    const GSO_NONE: u8 = VnetHeader::GSO_NONE;
    const GSO_TCPV4: u8 = VnetHeader::GSO_TCPV4;
    const GSO_TCPV6: u8 = VnetHeader::GSO_TCPV6;
    const GSO_UDP_L4: u8 = VnetHeader::GSO_UDP_L4;
    const GSO_ECN: u8 = VnetHeader::GSO_ECN;
    fn split(read: &[u8]) -> Option<(VnetHeader, &[u8])> { VnetHeader::split(read) }
    const fn emit(this: VnetHeader) -> [u8; 10] { VnetHeader::emit(this) }
    const fn needs_csum(this: VnetHeader) -> bool { VnetHeader::needs_csum(this) }
}
impl Frozen<Coalescer> {
    const FLOWS: usize = Coalescer::FLOWS;
    fn new(udp: bool) -> Coalescer { Coalescer::new(udp) }
    fn coalesce(this: &mut Coalescer, arena: &[u8], frames: &[Received], write: impl FnMut(&[IoSlice<'_>])) {
        Coalescer::coalesce(this, arena, frames, write)
    }
    fn coalesce_partial<'a>(
        this: &mut Coalescer, arena: &[u8], frames: impl Iterator<Item = (&'a Received, bool)>,
        write: impl FnMut(&[IoSlice<'_>]),
    ) {
        Coalescer::coalesce_partial(this, arena, frames, write)
    }
}
impl Frozen<Received> {
    fn _literal() -> Received { Received { frame: any::<Range<usize>>(), tags: any::<Tags>() } }
}
impl Frozen<HeaderError> {
    fn _variants(value: HeaderError) {
        match value {
            HeaderError::TooShort { .. } | HeaderError::Kind { .. } | HeaderError::Reserved => {}
        }
        HeaderError::TooShort(any::<usize>());
        HeaderError::Kind(any::<u8>());
    }
}
impl Frozen<Header> {
    fn _literal() -> Header {
        Header { kind: any::<Kind>(), sealed: any::<bool>(), session: any::<SessionId>(), counter: any::<u64>() }
    }
    fn parse(datagram: &[u8]) -> Result<Header, HeaderError> { Header::parse(datagram) }
    const fn emit(this: Header) -> [u8; 16] { Header::emit(this) }
}
impl Frozen<InnerHeader> {
    fn _literal() -> InnerHeader { InnerHeader { flags: any::<u8>(), vni: any::<Vni>() } }
    const PARTIAL_CHECKSUM: u8 = InnerHeader::PARTIAL_CHECKSUM;
}
impl Frozen<Kind> {
    fn _variants(value: Kind) {
        match value {
            Kind::Data | Kind::Fragment | Kind::Control => {}
        }
    }
}
impl Frozen<Room> {
    fn _literal() -> Room { Room { head: any::<usize>(), tail: any::<usize>() } }
    const CLEAR: Room = Room::CLEAR;
    const SEALED: Room = Room::SEALED;
    const fn total(this: Room) -> usize { Room::total(this) }
}
impl Frozen<SessionId> {
    const SLOTS: u16 = SessionId::SLOTS;
    const fn new(slot: u16, random: u64) -> SessionId { SessionId::new(slot, random) }
    const fn slot(this: SessionId) -> u16 { SessionId::slot(this) }
    fn matches(this: SessionId, other: SessionId) -> bool { SessionId::matches(this, other) }
}
impl Frozen<Fitter> {
    fn new() -> Fitter { Fitter::new() }
    fn fit(
        this: &mut Fitter, vnet: VnetHeader, frame: &[u8], mtu: u16, room: Room, send: impl FnMut(&mut [u8], Segments),
    ) -> Fit {
        Fitter::fit(this, vnet, frame, mtu, room, send)
    }
}
impl Frozen<Fit> {
    fn _variants(value: Fit) {
        match value {
            Fit::Whole | Fit::Split | Fit::Malformed => {}
        }
    }
}
impl Frozen<FragmentError> {
    fn _variants(value: FragmentError) {
        match value {
            FragmentError::TooLong { .. } | FragmentError::PathTooSmall { .. } | FragmentError::NoRoom { .. } => {}
        }
        FragmentError::TooLong(any::<usize>());
        FragmentError::PathTooSmall(any::<u16>());
        FragmentError::NoRoom(any::<NoRoom>());
    }
}
impl Frozen<FragmentHeader> {
    fn _literal() -> FragmentHeader { FragmentHeader { id: any::<u32>(), offset: any::<u16>(), length: any::<u16>() } }
    const LEN: usize = FragmentHeader::LEN;
    fn split(body: &[u8]) -> Option<(FragmentHeader, &[u8])> { FragmentHeader::split(body) }
    const fn emit(this: FragmentHeader) -> [u8; 8] { FragmentHeader::emit(this) }
}
impl Frozen<KeyMessageError> {
    fn _variants(value: KeyMessageError) {
        match value {
            KeyMessageError::Length { .. }
            | KeyMessageError::Version { .. }
            | KeyMessageError::Kind { .. }
            | KeyMessageError::Suite { .. }
            | KeyMessageError::Reserved => {}
        }
        KeyMessageError::Length(any::<usize>());
        KeyMessageError::Version(any::<u8>());
        KeyMessageError::Kind(any::<u8>());
        KeyMessageError::Suite(any::<u8>());
    }
}
impl Frozen<KeyMessage> {
    fn _variants(value: KeyMessage) {
        match value {
            KeyMessage::Offer { .. } | KeyMessage::Accept { .. } => {}
        }
        KeyMessage::Offer(any::<SessionKey>());
        KeyMessage::Accept(any::<SessionId>());
    }
    fn parse(message: &[u8]) -> Result<KeyMessage, KeyMessageError> { KeyMessage::parse(message) }
    fn emit(this: &KeyMessage) -> Zeroizing<Vec<u8>> { KeyMessage::emit(this) }
}
impl Frozen<KeysConfig> {
    fn _literal() -> KeysConfig {
        KeysConfig {
            suite: any::<Suite>(),
            require_sealed: any::<bool>(),
            slot: any::<u16>(),
            max_age: any::<Duration>(),
            max_datagrams: any::<u64>(),
            overlap: any::<Duration>(),
        }
    }
    fn new(suite: Suite, slot: u16) -> KeysConfig { KeysConfig::new(suite, slot) }
}
impl Frozen<KeysError> {
    fn _variants(value: KeysError) {
        match value {
            KeysError::Message { .. }
            | KeysError::ClearRefused
            | KeysError::Repeated { .. }
            | KeysError::NotOffered { .. } => {}
        }
        KeysError::Message(any::<KeyMessageError>());
        KeysError::Repeated(any::<SessionId>());
        KeysError::NotOffered(any::<SessionId>());
    }
}
impl Frozen<Keys> {
    fn new(config: KeysConfig, rng: &mut dyn CryptoRng, now: Instant) -> Keys { Keys::new(config, rng, now) }
    fn reconnected(this: &mut Keys, rng: &mut dyn CryptoRng, now: Instant) { Keys::reconnected(this, rng, now) }
    fn handle_message(this: &mut Keys, message: &[u8], now: Instant) -> Result<(), KeysError> {
        Keys::handle_message(this, message, now)
    }
    fn handle_timeout(this: &mut Keys, rng: &mut dyn CryptoRng, now: Instant) { Keys::handle_timeout(this, rng, now) }
    fn poll_timeout(this: &Keys) -> Option<(Instant, &'static str)> { Keys::poll_timeout(this) }
    fn poll_output(this: &mut Keys) -> Option<Output> { Keys::poll_output(this) }
    fn shut_down(this: &mut Keys) { Keys::shut_down(this) }
}
impl Frozen<Output> {
    fn _variants(value: Output) {
        match value {
            Output::Open { .. } | Output::Close { .. } | Output::Seal { .. } | Output::Send { .. } => {}
        }
        Output::Open(any::<Opener>());
        Output::Close(any::<SessionId>());
        Output::Seal(any::<Sealer>());
        Output::Send(any::<Zeroizing<Vec<u8>>>());
    }
}
impl Frozen<SessionKey> {
    fn _literal() -> SessionKey {
        SessionKey { session: any::<SessionId>(), suite: any::<Suite>(), key: any::<Zeroizing<[u8; 32]>>() }
    }
}
impl Frozen<NoRoom> {
    fn _literal() -> NoRoom { NoRoom { needed: any::<usize>() } }
}
impl Frozen<SegmentError> {
    fn _variants(value: SegmentError) {
        match value {
            SegmentError::TooShort { .. }
            | SegmentError::Untagged
            | SegmentError::Headers
            | SegmentError::GsoType { .. }
            | SegmentError::TooBig { .. } => {}
        }
        SegmentError::TooShort(any::<usize>());
        SegmentError::GsoType(any::<u8>());
        SegmentError::TooBig { len: any::<usize>(), limit: any::<usize>() };
    }
}
impl<'a> Frozen<Segmenter<'a>> {
    const MAX_SEGMENTS: usize = <Segmenter<'a>>::MAX_SEGMENTS;
    fn new(
        vnet: VnetHeader, frame: &'a [u8], strip: usize, mtu: u16, room: Room,
    ) -> Result<Segmenter<'a>, SegmentError> {
        <Segmenter<'a>>::new(vnet, frame, strip, mtu, room)
    }
    fn shrunk(this: &Segmenter<'a>) -> bool { <Segmenter<'a>>::shrunk(this) }
    fn leave_checksums_partial(this: &mut Segmenter<'a>) -> bool { <Segmenter<'a>>::leave_checksums_partial(this) }
    fn left(this: &Segmenter<'a>) -> usize { <Segmenter<'a>>::left(this) }
    fn stride(this: &Segmenter<'a>) -> usize { <Segmenter<'a>>::stride(this) }
    fn fill(this: &mut Segmenter<'a>, out: &mut [u8]) -> Result<Option<Segments>, NoRoom> {
        <Segmenter<'a>>::fill(this, out)
    }
}
impl Frozen<Segments> {
    fn _literal() -> Segments { Segments { count: any::<usize>(), stride: any::<usize>(), len: any::<usize>() } }
    fn sends(this: Segments) -> impl Iterator<Item = Range<usize>> { Segments::sends(this) }
}

fn traits0<'a>(value: Segmenter<'a>) -> impl Send + Sync { value }
fn traits1<T>()
where T: Clone + Eq + Ord + PartialEq + PartialOrd + Debug + Hash + Copy + Send + Sync {
}
const _: &[fn()] = &[traits1::<SessionId>];
fn traits2<T>()
where T: Clone + Eq + PartialEq + From<HeaderError> + Error + Debug + Display + Copy + Send + Sync {
}
const _: &[fn()] = &[traits2::<OpenError>];
fn traits3<T>()
where T: Clone + Eq + PartialEq + From<KeyMessageError> + Error + Debug + Display + Copy + Send + Sync {
}
const _: &[fn()] = &[traits3::<KeysError>];
fn traits4<T>()
where T: Clone + Eq + PartialEq + Default + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits4::<ReassemblyCounters>, traits4::<VnetHeader>];
fn traits5<T>()
where T: Clone + Eq + PartialEq + Error + Debug + Display + Copy + Send + Sync {
}
const _: &[fn()] = &[
    traits5::<ReassembleError>, traits5::<SealError>, traits5::<HeaderError>, traits5::<FragmentError>,
    traits5::<KeyMessageError>, traits5::<NoRoom>, traits5::<SegmentError>,
];
fn traits6<T>()
where T: Clone + Eq + PartialEq + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[
    traits6::<Suite>, traits6::<Header>, traits6::<InnerHeader>, traits6::<Kind>, traits6::<Room>, traits6::<Fit>,
    traits6::<FragmentHeader>, traits6::<Segments>,
];
fn traits7<T>()
where T: Clone + Eq + PartialEq + Debug + Send + Sync {
}
const _: &[fn()] = &[traits7::<Opened>, traits7::<Received>, traits7::<KeyMessage>, traits7::<KeysConfig>];
fn traits8<T>()
where T: Clone + Eq + PartialEq + Send + Sync {
}
const _: &[fn()] = &[traits8::<SessionKey>];
fn traits9<T>()
where T: Default + Debug + Send + Sync {
}
const _: &[fn()] = &[traits9::<OpenCounters>, traits9::<Fitter>];
fn traits10<T>()
where T: Default + Send + Sync {
}
const _: &[fn()] = &[traits10::<Reassembler>];
fn traits11<T>()
where T: Debug + Send + Sync {
}
const _: &[fn()] = &[traits11::<Opener>, traits11::<Sealer>, traits11::<Output>];
fn traits12<T>()
where T: Send + Sync {
}
const _: &[fn()] = &[traits12::<Reassemblers>, traits12::<Coalescer>, traits12::<Keys>];
