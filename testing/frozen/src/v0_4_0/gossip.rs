//! Uses every public item of `gossip` 0.4.0. Generated; do not edit.

use gossip::{
    Ban, BanError, BeatKey, COMPARE as _, Channel, CloseReason, Config, ConnId, ConnectionState, ConnectionStatus,
    Counters, Decline, Departure, DialId, Disconnect, Dispute, DownReason, Entropy, Event, Exchange as _, Held, Hello,
    KernelPath, Link, Links, MAX_PART_BYTES as _, Malformed as _, Mesh, MeshMode, Obstacle, Offer, Output, Passwords,
    PeerRecord, Pin, Prologue, PrologueError, Psk, PublicKey, Refusal, Reject, Replica as _, SendError, Stamp,
    StaticKeypair, Timers, Topology, Versions,
};
use ipnetwork::IpNetwork;
use model::{NetworkName, NickName, PeerName, ShortId, Target, Uid};
use rand::CryptoRng;
use rand::rngs::StdRng;
use replica::{Identity, IdentityKey, Keys, Signature};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::iter::{DoubleEndedIterator, ExactSizeIterator, FromIterator, Iterator};
use std::net::SocketAddr;
use std::ops::Fn;
use std::result::Result;
use std::sync::Arc;
use std::time::{Duration, Instant};
use zeroize::Zeroizing;

use crate::any;
const _: Duration = gossip::CALM_INTERVAL;
const _: u64 = gossip::COUNTER_LIMIT;
const _: usize = gossip::DEGREE;
const _: usize = gossip::MAX_ADDRESSES;
const _: usize = gossip::MAX_CHANNEL_BYTES;
const _: usize = gossip::MAX_DEGREE;
const _: usize = gossip::MAX_DIRECT_PATHS;
const _: usize = gossip::MAX_DISPUTES;
const _: usize = gossip::MAX_PEERS;
const _: usize = gossip::MAX_PER_SIGNER;
fn gossip_publickey(value: PublicKey) -> [u8; 32] { value }

struct Frozen<T>(T);

impl Frozen<BanError> {
    fn _variants(value: BanError) {
        match value {
            BanError::Ourselves | BanError::TooMany => {}
        }
    }
}
impl Frozen<Ban> {
    fn _literal() -> Ban {
        Ban {
            key: any::<IdentityKey>(),
            name: any::<PeerName>(),
            refused: any::<bool>(),
            at_ms: any::<u64>(),
            by: any::<IdentityKey>(),
            signature: any::<Signature>(),
        }
    }
}
impl Frozen<BeatKey> {
    fn generate<R: CryptoRng + ?Sized>(rng: &mut R) -> BeatKey { BeatKey::generate::<R>(rng) }
    const fn new(bytes: Zeroizing<[u8; 32]>) -> BeatKey { BeatKey::new(bytes) }
    fn bytes<'this>(this: &'this BeatKey) -> &'this [u8; 32] { BeatKey::bytes(this) }
}
impl Frozen<Channel> {
    fn _literal() -> Channel { Channel(any::<u8>()) }
}
impl Frozen<CloseReason> {
    fn _variants(value: CloseReason) {
        match value {
            CloseReason::Disconnected { .. }
            | CloseReason::DuringHandshake { .. }
            | CloseReason::HandshakeTimeout
            | CloseReason::Silence
            | CloseReason::Foreign
            | CloseReason::Malformed
            | CloseReason::Oversized
            | CloseReason::NotUnderstood
            | CloseReason::Unfinished
            | CloseReason::Forged
            | CloseReason::Rejected { .. }
            | CloseReason::Refused { .. }
            | CloseReason::RefusedInClear { .. }
            | CloseReason::Ourselves
            | CloseReason::OutOfBounds
            | CloseReason::Unsigned
            | CloseReason::Banned
            | CloseReason::Crowded
            | CloseReason::Busy
            | CloseReason::Renewed
            | CloseReason::Surplus
            | CloseReason::Duplicate
            | CloseReason::Left
            | CloseReason::Restarting
            | CloseReason::Removed
            | CloseReason::Declined { .. }
            | CloseReason::NoDirectPaths
            | CloseReason::OtherPeer => {}
        }
        CloseReason::Disconnected(any::<Disconnect>());
        CloseReason::DuringHandshake(any::<Disconnect>());
        CloseReason::Rejected(any::<Reject>());
        CloseReason::Refused(any::<Reject>());
        CloseReason::RefusedInClear(any::<Reject>());
        CloseReason::Declined { why: any::<Decline>(), by_us: any::<bool>() };
    }
    const fn is_final(this: CloseReason) -> bool { CloseReason::is_final(this) }
}
impl Frozen<Config> {
    fn _literal() -> Config {
        Config {
            name: any::<PeerName>(),
            nickname: any::<NickName>(),
            identity: any::<Identity>(),
            network: any::<NetworkName>(),
            passwords: any::<Passwords>(),
            entropy: any::<Entropy>(),
            pins: any::<Vec<Pin>>(),
            bans: any::<Vec<Ban>>(),
            unix_ms: any::<u64>(),
            short_id: any::<Option<ShortId>>(),
            epoch: any::<u64>(),
            uid: any::<Uid>(),
            control_port: any::<u16>(),
            version: any::<String>(),
            discovery: any::<bool>(),
            mesh: any::<MeshMode>(),
            conn_limit: any::<Option<usize>>(),
            trusted_subnets: any::<Vec<IpNetwork>>(),
            offer: any::<Offer>(),
            held: any::<Vec<Held>>(),
            timers: any::<Timers>(),
        }
    }
}
impl Frozen<ConnectionState> {
    fn _variants(value: ConnectionState) {
        match value {
            ConnectionState::Connecting
            | ConnectionState::Retrying { .. }
            | ConnectionState::Failed { .. }
            | ConnectionState::Pending
            | ConnectionState::Established
            | ConnectionState::Held { .. } => {}
        }
        ConnectionState::Retrying { error: any::<String>() };
        ConnectionState::Failed { error: any::<String>(), retry_in: any::<Option<Duration>>() };
        ConnectionState::Held { left: any::<Option<Duration>>() };
    }
}
impl Frozen<ConnectionStatus> {
    fn _literal() -> ConnectionStatus {
        ConnectionStatus {
            outbound: any::<bool>(),
            address: any::<Target>(),
            state: any::<ConnectionState>(),
            peer: any::<Option<PeerName>>(),
            nickname: any::<Option<NickName>>(),
            encrypted: any::<bool>(),
        }
    }
}
impl Frozen<Counters> {
    fn _literal() -> Counters {
        Counters {
            handshakes: any::<u64>(),
            handshake_timeouts: any::<u64>(),
            foreign: any::<u64>(),
            broken_handshakes: any::<u64>(),
            wrong_passwords: any::<u64>(),
            one_password: any::<u64>(),
            versions: any::<u64>(),
            other_networks: any::<u64>(),
            name_collisions: any::<u64>(),
            connection_limits: any::<u64>(),
            banned_keys: any::<u64>(),
            not_accepted: any::<u64>(),
            terminations: any::<u64>(),
            forged: any::<u64>(),
            malformed: any::<u64>(),
            out_of_bounds: any::<u64>(),
            not_understood: any::<u64>(),
            unread: any::<u64>(),
            unfinished: any::<u64>(),
            unsigned: any::<u64>(),
            banned: any::<u64>(),
            guesses_refused: any::<u64>(),
            records_refused: any::<u64>(),
            requests_dropped: any::<u64>(),
            bans_dropped: any::<u64>(),
            oversized: any::<u64>(),
            silent: any::<u64>(),
            duplicates: any::<u64>(),
            unknown_messages: any::<u64>(),
            records_merged: any::<u64>(),
            records_known: any::<u64>(),
            records_dropped: any::<u64>(),
            refutations: any::<u64>(),
            records_sent: any::<u64>(),
            messages_dropped: any::<u64>(),
            starved: any::<u64>(),
        }
    }
}
impl Frozen<Decline> {
    fn _variants(value: Decline) {
        match value {
            Decline::Idle | Decline::Limit | Decline::NoDiscovery | Decline::Later | Decline::NoPath => {}
        }
    }
}
impl Frozen<Departure> {
    fn _variants(value: Departure) {
        match value {
            Departure::Restart | Departure::Leave => {}
        }
    }
}
impl Frozen<Disconnect> {
    fn _variants(value: Disconnect) {
        match value {
            Disconnect::Eof | Disconnect::Reset | Disconnect::TimedOut | Disconnect::Unread => {}
        }
    }
}
impl Frozen<Dispute> {
    fn _literal() -> Dispute { Dispute { name: any::<PeerName>(), claimant: any::<IdentityKey>() } }
}
impl Frozen<DownReason> {
    fn _variants(value: DownReason) {
        match value {
            DownReason::Left
            | DownReason::GraceOver
            | DownReason::Closed { .. }
            | DownReason::Silent
            | DownReason::Removed => {}
        }
        DownReason::Closed(any::<CloseReason>());
    }
    const fn is_final(this: &DownReason) -> bool { DownReason::is_final(this) }
}
impl Frozen<Entropy> {
    fn new(rng: impl CryptoRng + Send + 'static) -> Entropy { Entropy::new(rng) }
    fn rng<'this>(this: &'this mut Entropy) -> &'this mut (dyn CryptoRng + Send) { Entropy::rng(this) }
}
impl Frozen<Event> {
    fn _variants(value: Event) {
        match value {
            Event::NeighborUp { .. }
            | Event::NeighborHeld { .. }
            | Event::NeighborDown { .. }
            | Event::Message { .. }
            | Event::TopologyChanged { .. }
            | Event::PeerGone { .. }
            | Event::ShortIdChanged { .. }
            | Event::TargetFailed { .. }
            | Event::TargetsChanged { .. }
            | Event::PinsChanged { .. }
            | Event::BansChanged { .. }
            | Event::DirectPathChanged { .. } => {}
        }
        Event::NeighborUp {
            peer: any::<PeerName>(),
            hello: any::<Box<Hello>>(),
            beat_key: any::<BeatKey>(),
            local: any::<SocketAddr>(),
            remote: any::<SocketAddr>(),
            outbound: any::<bool>(),
            encrypted: any::<bool>(),
            resumed: any::<bool>(),
        };
        Event::NeighborHeld { peer: any::<PeerName>(), restarts: any::<bool>() };
        Event::NeighborDown { peer: any::<PeerName>(), reason: any::<DownReason>() };
        Event::Message { peer: any::<PeerName>(), channel: any::<Channel>(), bytes: any::<Vec<u8>>() };
        Event::TopologyChanged(any::<Arc<Topology>>());
        Event::PeerGone(any::<PeerName>());
        Event::ShortIdChanged(any::<ShortId>());
        Event::TargetFailed { target: any::<Target>(), error: any::<String>() };
        Event::TargetsChanged(any::<Vec<Target>>());
        Event::PinsChanged(any::<Vec<Pin>>());
        Event::BansChanged(any::<Vec<Ban>>());
        Event::DirectPathChanged(any::<PeerName>());
    }
}
impl Frozen<Held> {
    fn _literal() -> Held { Held { peer: any::<PeerName>(), address: any::<SocketAddr>() } }
}
impl Frozen<Hello> {
    fn _literal() -> Hello {
        Hello {
            name: any::<PeerName>(),
            nickname: any::<NickName>(),
            identity: any::<IdentityKey>(),
            proof: any::<Signature>(),
            uid: any::<Uid>(),
            epoch: any::<u64>(),
            short_id: any::<ShortId>(),
            conn_id: any::<u64>(),
            beat_key: any::<BeatKey>(),
            trusts_you: any::<bool>(),
            offer: any::<Offer>(),
            control_port: any::<u16>(),
            you: any::<SocketAddr>(),
            version: any::<String>(),
        }
    }
}
impl Frozen<KernelPath> {
    fn _variants(value: KernelPath) {
        match value {
            KernelPath::None | KernelPath::Datapath | KernelPath::Bridge => {}
        }
    }
}
impl Frozen<Links> {
    const fn len(this: &Links) -> usize { Links::len(this) }
    const fn is_empty(this: &Links) -> bool { Links::is_empty(this) }
    fn get(this: &Links, name: PeerName) -> Option<Link> { Links::get(this, name) }
    fn contains(this: &Links, name: PeerName) -> bool { Links::contains(this, name) }
    fn names(this: &Links) -> impl DoubleEndedIterator<Item = PeerName> + ExactSizeIterator { Links::names(this) }
    fn are_within(this: &Links, others: &Links) -> bool { Links::are_within(this, others) }
    fn iter(this: &Links) -> impl DoubleEndedIterator<Item = (PeerName, Link)> + ExactSizeIterator { Links::iter(this) }
}
impl Frozen<Link> {
    fn _literal() -> Link {
        Link {
            address: any::<SocketAddr>(),
            outbound: any::<bool>(),
            established: any::<bool>(),
            stopped: any::<bool>(),
        }
    }
}
impl Frozen<MeshMode> {
    fn _variants(value: MeshMode) {
        match value {
            MeshMode::Auto | MeshMode::Full | MeshMode::Sparse | MeshMode::Ring => {}
        }
    }
}
impl Frozen<Mesh> {
    fn want_direct_path(this: &mut Mesh, peer: PeerName, now: Instant) { Mesh::want_direct_path(this, peer, now) }
    fn ban(this: &mut Mesh, key: IdentityKey, name: PeerName, refused: bool, now: Instant) -> Result<(), BanError> {
        Mesh::ban(this, key, name, refused, now)
    }
    fn is_carried(this: &Mesh, peer: PeerName) -> bool { Mesh::is_carried(this, peer) }
    fn sleeve_moved(this: &mut Mesh, peer: PeerName, address: SocketAddr) { Mesh::sleeve_moved(this, peer, address) }
    fn still_forwards(this: &mut Mesh, peer: PeerName, now: Instant) { Mesh::still_forwards(this, peer, now) }
    fn handle_heartbeat(this: &mut Mesh, peer: PeerName, is_reply: bool, now: Instant) {
        Mesh::handle_heartbeat(this, peer, is_reply, now)
    }
    fn is_calm(this: &Mesh, peer: PeerName) -> bool { Mesh::is_calm(this, peer) }
    fn hold_direct_paths(this: &mut Mesh, before: &[Held], now: Instant) { Mesh::hold_direct_paths(this, before, now) }
    fn direct_paths_to_hold(this: &Mesh) -> Vec<Held> { Mesh::direct_paths_to_hold(this) }
    fn shortcuts(this: &Mesh) -> BTreeSet<PeerName> { Mesh::shortcuts(this) }
    fn is_on_demand(this: &Mesh, peer: PeerName) -> bool { Mesh::is_on_demand(this, peer) }
    fn direct_limit(this: &Mesh) -> usize { Mesh::direct_limit(this) }
    fn set_capacity(this: &mut Mesh, connections: usize, now: Instant) { Mesh::set_capacity(this, connections, now) }
    fn measure_direct_paths(this: &mut Mesh, total: impl Fn(PeerName) -> u64, now: Instant) {
        Mesh::measure_direct_paths(this, total, now)
    }
    fn obstacle(this: &Mesh, peer: PeerName, now: Instant) -> Option<Obstacle> { Mesh::obstacle(this, peer, now) }
    fn neighbors_to_hold(this: &Mesh) -> Vec<Held> { Mesh::neighbors_to_hold(this) }
    fn held(this: &Mesh) -> Vec<PeerName> { Mesh::held(this) }
    fn restart_deadline(this: &Mesh) -> Option<Instant> { Mesh::restart_deadline(this) }
    fn is_held_in_silence(this: &Mesh, peer: PeerName) -> bool { Mesh::is_held_in_silence(this, peer) }
    fn await_held(this: &mut Mesh) { Mesh::await_held(this) }
    fn set_internal_networks(this: &mut Mesh, networks: Vec<IpNetwork>, now: Instant) {
        Mesh::set_internal_networks(this, networks, now)
    }
    fn spread(
        this: &mut Mesh, peer: PeerName, channel: Channel, bytes: Vec<u8>, now: Instant,
    ) -> Result<(), SendError> {
        Mesh::spread(this, peer, channel, bytes, now)
    }
    fn send(this: &mut Mesh, peer: PeerName, channel: Channel, bytes: Vec<u8>, _now: Instant) -> Result<(), SendError> {
        Mesh::send(this, peer, channel, bytes, _now)
    }
    fn refuse_message(this: &mut Mesh, peer: PeerName, now: Instant) { Mesh::refuse_message(this, peer, now) }
    const fn is_sparse(this: &Mesh) -> bool { Mesh::is_sparse(this) }
    fn connections(this: &Mesh, now: Instant) -> Vec<ConnectionStatus> { Mesh::connections(this, now) }
    const fn timeout_took(this: &mut Mesh, duration: Duration) { Mesh::timeout_took(this, duration) }
    const fn is_duplicate(this: &Mesh) -> bool { Mesh::is_duplicate(this) }
    fn new(config: Config, rng: StdRng, now: Instant) -> Mesh { Mesh::new(config, rng, now) }
    fn set_targets(this: &mut Mesh, targets: Vec<Target>, replace: bool, now: Instant) {
        Mesh::set_targets(this, targets, replace, now)
    }
    fn insist(this: &mut Mesh, targets: &[Target], now: Instant) { Mesh::insist(this, targets, now) }
    fn forget(this: &mut Mesh, targets: &[Target], _now: Instant) { Mesh::forget(this, targets, _now) }
    fn dialed(
        this: &mut Mesh, dial: DialId, result: Result<(SocketAddr, SocketAddr), String>, now: Instant,
    ) -> Option<ConnId> {
        Mesh::dialed(this, dial, result, now)
    }
    fn accepted(this: &mut Mesh, local: SocketAddr, remote: SocketAddr, now: Instant) -> Result<ConnId, Refusal> {
        Mesh::accepted(this, local, remote, now)
    }
    fn handle_input(this: &mut Mesh, conn: ConnId, bytes: &[u8], now: Instant) {
        Mesh::handle_input(this, conn, bytes, now)
    }
    fn disconnected(this: &mut Mesh, conn: ConnId, how: Disconnect, now: Instant) {
        Mesh::disconnected(this, conn, how, now)
    }
    fn takes_partial_checksums(this: &Mesh, peer: PeerName) -> bool { Mesh::takes_partial_checksums(this, peer) }
    fn path_established(this: &mut Mesh, peer: PeerName, established: bool, now: Instant) {
        Mesh::path_established(this, peer, established, now)
    }
    fn network_changed(this: &mut Mesh, now: Instant) { Mesh::network_changed(this, now) }
    fn set_passwords(this: &mut Mesh, passwords: Passwords, now: Instant) { Mesh::set_passwords(this, passwords, now) }
    fn remove_peer(this: &mut Mesh, peer: PeerName, now: Instant) -> bool { Mesh::remove_peer(this, peer, now) }
    fn shut_down(this: &mut Mesh, departure: Departure, _now: Instant) { Mesh::shut_down(this, departure, _now) }
    fn handle_timeout(this: &mut Mesh, now: Instant) { Mesh::handle_timeout(this, now) }
    fn poll_output(this: &mut Mesh) -> Option<Output> { Mesh::poll_output(this) }
    fn poll_timeout(this: &Mesh) -> Option<(Instant, &'static str)> { Mesh::poll_timeout(this) }
    const fn name(this: &Mesh) -> PeerName { Mesh::name(this) }
    const fn short_id(this: &Mesh) -> ShortId { Mesh::short_id(this) }
    const fn epoch(this: &Mesh) -> u64 { Mesh::epoch(this) }
    fn topology<'this>(this: &'this Mesh) -> &'this Arc<Topology> { Mesh::topology(this) }
    fn keys(this: &Mesh) -> impl Keys { Mesh::keys(this) }
    fn pins<'this>(this: &'this Mesh) -> impl Iterator<Item = &'this Pin> { Mesh::pins(this) }
    fn bans<'this>(this: &'this Mesh) -> impl Iterator<Item = &'this Ban> { Mesh::bans(this) }
    fn targets(this: &Mesh) -> Vec<Target> { Mesh::targets(this) }
    const fn counters<'this>(this: &'this Mesh) -> &'this Counters { Mesh::counters(this) }
    fn set_time_of_day(this: &mut Mesh, unix_ms: u64, now: Instant) { Mesh::set_time_of_day(this, unix_ms, now) }
}
impl Frozen<Obstacle> {
    fn _variants(value: Obstacle) {
        match value {
            Obstacle::Connecting
            | Obstacle::NoDiscovery
            | Obstacle::PeerNoDiscovery
            | Obstacle::Limit
            | Obstacle::PeerLimit
            | Obstacle::OldVersion
            | Obstacle::Refused
            | Obstacle::Unreachable
            | Obstacle::NoPath
            | Obstacle::SymmetricNat => {}
        }
    }
}
impl Frozen<Offer> {
    fn _literal() -> Offer {
        Offer {
            kernel_path: any::<KernelPath>(),
            vxlan_port: any::<u16>(),
            sleeve_port: any::<u16>(),
            overlay_mtu: any::<u16>(),
        }
    }
}
impl Frozen<Output> {
    fn _variants(value: Output) {
        match value {
            Output::Dial { .. } | Output::Send { .. } | Output::Close { .. } | Output::Event { .. } => {}
        }
        Output::Dial { dial: any::<DialId>(), target: any::<Target>() };
        Output::Send { conn: any::<ConnId>(), bytes: any::<Vec<u8>>() };
        Output::Close { conn: any::<ConnId>() };
        Output::Event(any::<Event>());
    }
}
impl Frozen<Passwords> {
    fn _literal() -> Passwords { Passwords { current: any::<Option<Psk>>(), other: any::<Option<Psk>>() } }
    const fn of(current: Option<Psk>) -> Passwords { Passwords::of(current) }
    const fn is_some(this: &Passwords) -> bool { Passwords::is_some(this) }
}
impl Frozen<PeerRecord> {
    fn _literal() -> PeerRecord {
        PeerRecord {
            name: any::<PeerName>(),
            key: any::<IdentityKey>(),
            nickname: any::<NickName>(),
            uid: any::<Uid>(),
            epoch: any::<u64>(),
            version: any::<u64>(),
            short_id: any::<ShortId>(),
            addresses: any::<Vec<SocketAddr>>(),
            connections: any::<Links>(),
            disputes: any::<Vec<Dispute>>(),
            signature: any::<Signature>(),
        }
    }
    const fn stamp(this: &PeerRecord) -> Stamp { PeerRecord::stamp(this) }
}
impl Frozen<Pin> {
    fn _literal() -> Pin {
        Pin { name: any::<PeerName>(), key: any::<IdentityKey>(), since_ms: any::<u64>(), seen_s: any::<u64>() }
    }
}
impl Frozen<PrologueError> {
    fn _variants(value: PrologueError) {
        match value {
            PrologueError::Magic | PrologueError::Malformed => {}
        }
    }
}
impl Frozen<Prologue> {
    fn _fields(value: Prologue) {
        let _: Versions = value.versions;
        let _: bool = value.password;
        let _: NetworkName = value.network;
    }
    fn parse(bytes: &[u8]) -> Result<Option<(Prologue, usize)>, PrologueError> { Prologue::parse(bytes) }
    fn check(this: &Prologue, theirs: &Prologue) -> Result<(), Reject> { Prologue::check(this, theirs) }
}
impl Frozen<Psk> {
    const fn new(bytes: Zeroizing<[u8; 32]>) -> Psk { Psk::new(bytes) }
}
impl Frozen<Refusal> {
    fn _variants(value: Refusal) {
        match value {
            Refusal::Handshakes { .. } | Refusal::Guessing | Refusal::ShutDown => {}
        }
        Refusal::Handshakes(any::<usize>());
    }
}
impl Frozen<Reject> {
    fn _variants(value: Reject) {
        match value {
            Reject::Versions { .. }
            | Reject::PasswordMissing
            | Reject::PasswordUnexpected
            | Reject::PasswordWrong
            | Reject::ConnectionLimit { .. }
            | Reject::Ourselves
            | Reject::NameCollision { .. }
            | Reject::OtherNetwork { .. }
            | Reject::Banned => {}
        }
        Reject::Versions { ours: any::<Versions>(), theirs: any::<Versions>() };
        Reject::ConnectionLimit(any::<u32>());
        Reject::NameCollision(any::<PeerName>());
        Reject::OtherNetwork { ours: any::<NetworkName>(), theirs: any::<NetworkName>() };
    }
    const fn is_final(this: Reject) -> bool { Reject::is_final(this) }
    fn text(this: Reject, by_us: bool) -> String { Reject::text(this, by_us) }
}
impl Frozen<SendError> {
    fn _variants(value: SendError) {
        match value {
            SendError::NotConnected { .. } | SendError::TooLong { .. } => {}
        }
        SendError::NotConnected(any::<PeerName>());
        SendError::TooLong(any::<usize>());
    }
}
impl Frozen<Stamp> {
    fn _literal() -> Stamp { Stamp { epoch: any::<u64>(), version: any::<u64>(), uid: any::<Uid>() } }
}
impl Frozen<StaticKeypair> {
    fn generate<R: CryptoRng + ?Sized>(rng: &mut R) -> StaticKeypair { StaticKeypair::generate::<R>(rng) }
    fn from_private(private: Zeroizing<[u8; 32]>) -> StaticKeypair { StaticKeypair::from_private(private) }
    fn private<'this>(this: &'this StaticKeypair) -> &'this [u8; 32] { StaticKeypair::private(this) }
    const fn public(this: &StaticKeypair) -> PublicKey { StaticKeypair::public(this) }
}
impl Frozen<Timers> {
    fn _literal() -> Timers {
        Timers {
            handshake: any::<Duration>(),
            dial: any::<Duration>(),
            keepalive: any::<Duration>(),
            silence: any::<Duration>(),
            heartbeat_delay: any::<Duration>(),
            answered: any::<Duration>(),
            idle_keepalive: any::<Duration>(),
            idle_silence: any::<Duration>(),
            frame: any::<Duration>(),
            starvation: any::<Duration>(),
            restart_grace: any::<Duration>(),
            held_retry: any::<Duration>(),
            flood: any::<Duration>(),
            digest: any::<Duration>(),
            routes: any::<Duration>(),
            collect: any::<Duration>(),
            refute: any::<Duration>(),
            retry_first: any::<Duration>(),
            retry_cap: any::<Duration>(),
            stable: any::<Duration>(),
            courtesy: any::<Duration>(),
            remember: any::<Duration>(),
        }
    }
}
impl Frozen<Topology> {
    fn _fields(value: Topology) { let _: BTreeMap<PeerName, Arc<PeerRecord>> = value.peers; }
    fn new(name: PeerName, peers: BTreeMap<PeerName, Arc<PeerRecord>>, before: Option<&Topology>) -> Topology {
        Topology::new(name, peers, before)
    }
    const fn name(this: &Topology) -> PeerName { Topology::name(this) }
    fn unicast(this: &Topology, destination: PeerName) -> Option<PeerName> { Topology::unicast(this, destination) }
    fn broadcast<'this>(this: &'this Topology, source: PeerName) -> &'this [PeerName] {
        Topology::broadcast(this, source)
    }
    fn has_relays(this: &Topology) -> bool { Topology::has_relays(this) }
    fn relayed_over(this: &Topology, neighbor: PeerName) -> Option<PeerName> { Topology::relayed_over(this, neighbor) }
    fn by_short_id(this: &Topology, id: ShortId) -> Option<PeerName> { Topology::by_short_id(this, id) }
}
impl Frozen<Versions> {
    fn _literal() -> Versions { Versions { min: any::<u8>(), max: any::<u8>() } }
    const OURS: Versions = Versions::OURS;
}

fn traits0<T>()
where T: for<'de> Deserialize<'de>
        + Serialize
        + Clone
        + Eq
        + Ord
        + PartialEq
        + PartialOrd
        + Debug
        + Display
        + Hash
        + Copy
        + Send
        + Sync {
}
const _: &[fn()] = &[traits0::<Versions>];
fn traits1<T>()
where T: for<'de> Deserialize<'de>
        + Serialize
        + Clone
        + Eq
        + Ord
        + PartialEq
        + PartialOrd
        + Debug
        + Hash
        + Copy
        + Send
        + Sync {
}
const _: &[fn()] = &[traits1::<Reject>, traits1::<Stamp>];
fn traits2<T>()
where T: for<'de> Deserialize<'de>
        + Serialize
        + Clone
        + Eq
        + PartialEq
        + Default
        + Debug
        + FromIterator<(PeerName, Link)>
        + Send
        + Sync {
}
const _: &[fn()] = &[traits2::<Links>];
fn traits3<T>()
where T: for<'de> Deserialize<'de> + Serialize + Clone + Eq + PartialEq + Error + Debug + Display + Copy + Send + Sync {
}
const _: &[fn()] = &[traits3::<Decline>];
fn traits4<T>()
where T: for<'de> Deserialize<'de> + Serialize + Clone + Eq + PartialEq + Debug + Hash + Copy + Send + Sync {
}
const _: &[fn()] = &[traits4::<KernelPath>, traits4::<Offer>];
fn traits5<T>()
where T: for<'de> Deserialize<'de> + Serialize + Clone + Eq + PartialEq + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits5::<Ban>, traits5::<Dispute>, traits5::<Link>, traits5::<Pin>];
fn traits6<T>()
where T: for<'de> Deserialize<'de> + Serialize + Clone + Eq + PartialEq + Debug + Send + Sync {
}
const _: &[fn()] = &[traits6::<BeatKey>, traits6::<Hello>, traits6::<PeerRecord>];
fn traits7<T>()
where T: Clone + Eq + Ord + PartialEq + PartialOrd + Debug + Hash + Copy + Send + Sync {
}
const _: &[fn()] = &[traits7::<Channel>, traits7::<ConnId>, traits7::<DialId>];
fn traits8<T>()
where T: Clone + Eq + PartialEq + Default + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits8::<Counters>, traits8::<MeshMode>, traits8::<Timers>];
fn traits9<T>()
where T: Clone + Eq + PartialEq + Error + Debug + Display + Copy + Send + Sync {
}
const _: &[fn()] = &[
    traits9::<BanError>, traits9::<CloseReason>, traits9::<Disconnect>, traits9::<PrologueError>, traits9::<Refusal>,
    traits9::<SendError>,
];
fn traits10<T>()
where T: Clone + Eq + PartialEq + Error + Debug + Display + Send + Sync {
}
const _: &[fn()] = &[traits10::<DownReason>];
fn traits11<T>()
where T: Clone + Eq + PartialEq + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits11::<Departure>, traits11::<Held>, traits11::<Obstacle>, traits11::<Prologue>];
fn traits12<T>()
where T: Clone + Eq + PartialEq + Debug + Send + Sync {
}
const _: &[fn()] = &[traits12::<ConnectionState>, traits12::<ConnectionStatus>];
fn traits13<T>()
where T: Clone + Default + Debug + Send + Sync {
}
const _: &[fn()] = &[traits13::<Passwords>];
fn traits14<T>()
where T: Clone + Debug + Send + Sync {
}
const _: &[fn()] = &[traits14::<Psk>, traits14::<StaticKeypair>];
fn traits15<T>()
where T: PartialEq + Debug + Send + Sync {
}
const _: &[fn()] = &[traits15::<Event>, traits15::<Output>, traits15::<Topology>];
fn traits16<T>()
where T: Debug + Send {
}
const _: &[fn()] = &[traits16::<Config>, traits16::<Entropy>];
fn traits17<T>()
where T: Send {
}
const _: &[fn()] = &[traits17::<Mesh>];
