//! Uses every public item of `model` 0.4.0. Generated; do not edit.

use ipnetwork::{IpNetwork, Ipv4Network, Ipv6Network};
use model::{
    Bucket, ContainerId, ContainerIdError, Deadlines, Domain, HostName, IfName, IfNameError, Ipv6Prefix,
    Ipv6PrefixError, Mac, MacError, NameError, NameProblem, NetnsId, NetworkName, NetworkNameError, NickName,
    NickNameError, PathKind, PeerName, PeerNameError, Rate, ShortId, ShortIdError, Target, TargetError, Uid, Underlay,
    Vni,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::error::Error;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::iter::{IntoIterator, Iterator};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::num::ParseIntError;
use std::result::Result;
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::any;
const _: &str = model::HOST_END_PREFIX;
const _: usize = model::MAX_LABEL_BYTES;
const _: usize = model::MAX_NAME_BYTES;
const _: &str = model::PENDING_END_PREFIX;
const _: &str = model::SLEEVE_DEVICE;
const _: &str = model::TUNNEL_PREFIX;
const fn model_bump(counter: &mut u64) { model::bump(counter) }
fn model_host_end(container: &ContainerId, container_if: &IfName) -> IfName { model::host_end(container, container_if) }
fn model_is_invisible(c: char) -> bool { model::is_invisible(c) }
fn model_later(from: Instant, wait: Duration) -> Instant { model::later(from, wait) }
fn model_pending_end(container: &ContainerId, container_if: &IfName) -> IfName {
    model::pending_end(container, container_if)
}
const fn model_unspecified_like(address: IpAddr) -> IpAddr { model::unspecified_like(address) }
fn model_until_next(interval: Duration, grid: Instant, now: Instant) -> Duration {
    model::until_next(interval, grid, now)
}

struct Frozen<T>(T);

impl Frozen<Bucket> {
    const fn full(rate: Rate, now: Instant) -> Bucket { Bucket::full(rate, now) }
    fn take(this: &mut Bucket, rate: Rate, now: Instant) -> bool { Bucket::take(this, rate, now) }
    fn take_many(this: &mut Bucket, count: f64, rate: Rate, now: Instant) -> bool {
        Bucket::take_many(this, count, rate, now)
    }
    fn charge(this: &mut Bucket, count: f64, rate: Rate, longest: Duration, now: Instant) {
        Bucket::charge(this, count, rate, longest, now)
    }
    fn ready_at(this: &Bucket, count: f64, rate: Rate) -> Instant { Bucket::ready_at(this, count, rate) }
    fn is_empty(this: &Bucket, rate: Rate, now: Instant) -> bool { Bucket::is_empty(this, rate, now) }
    fn is_full(this: &Bucket, rate: Rate, now: Instant) -> bool { Bucket::is_full(this, rate, now) }
    fn level(this: &Bucket, rate: Rate, now: Instant) -> f64 { Bucket::level(this, rate, now) }
}
impl Frozen<ContainerIdError> {
    fn _literal() -> ContainerIdError { ContainerIdError(any::<String>()) }
}
impl Frozen<ContainerId> {
    const MAX: usize = ContainerId::MAX;
    fn as_str<'this>(this: &'this ContainerId) -> &'this str { ContainerId::as_str(this) }
}
impl<K: Ord + Clone> Frozen<Deadlines<K>> {
    fn set(this: &mut Deadlines<K>, key: K, due: Option<Instant>) { <Deadlines<K>>::set(this, key, due) }
    fn first<'this>(this: &'this Deadlines<K>) -> Option<(Instant, &'this K)> { <Deadlines<K>>::first(this) }
    fn take_due(this: &mut Deadlines<K>, now: Instant) -> Vec<K> { <Deadlines<K>>::take_due(this, now) }
    fn get(this: &Deadlines<K>, key: &K) -> Option<Instant> { <Deadlines<K>>::get(this, key) }
    fn keys<'this>(this: &'this Deadlines<K>) -> impl Iterator<Item = &'this K> { <Deadlines<K>>::keys(this) }
    fn is_empty(this: &Deadlines<K>) -> bool { <Deadlines<K>>::is_empty(this) }
    fn len(this: &Deadlines<K>) -> usize { <Deadlines<K>>::len(this) }
}
impl Frozen<Domain> {
    fn as_str<'this>(this: &'this Domain) -> &'this str { Domain::as_str(this) }
    fn complete(this: &Domain, name: &str) -> Result<HostName, NameError> { Domain::complete(this, name) }
    fn host<'a>(this: &Domain, name: &'a str) -> Option<&'a str> { Domain::host(this, name) }
}
impl Frozen<HostName> {
    fn as_str<'this>(this: &'this HostName) -> &'this str { HostName::as_str(this) }
    fn key(this: &HostName) -> Arc<str> { HostName::key(this) }
}
impl Frozen<IfNameError> {
    fn _literal() -> IfNameError { IfNameError(any::<String>()) }
}
impl Frozen<IfName> {
    const MAX: usize = IfName::MAX;
    fn as_str<'this>(this: &'this IfName) -> &'this str { IfName::as_str(this) }
}
impl Frozen<Ipv6PrefixError> {
    fn _variants(value: Ipv6PrefixError) {
        match value {
            Ipv6PrefixError::Malformed
            | Ipv6PrefixError::TooLong { .. }
            | Ipv6PrefixError::HostBits { .. }
            | Ipv6PrefixError::Reserved
            | _ => {}
        }
        Ipv6PrefixError::TooLong(any::<u8>());
        Ipv6PrefixError::HostBits(any::<Ipv6Network>());
    }
}
impl Frozen<Ipv6Prefix> {
    const LENGTH: u8 = Ipv6Prefix::LENGTH;
    fn drawn_from(seed: u64) -> Ipv6Prefix { Ipv6Prefix::drawn_from(seed) }
    fn between(ipv4: Ipv4Addr, ipv6: Ipv6Addr) -> Option<Ipv6Prefix> { Ipv6Prefix::between(ipv4, ipv6) }
    const fn is_unique_local(this: Ipv6Prefix) -> bool { Ipv6Prefix::is_unique_local(this) }
    const fn whole(this: Ipv6Prefix) -> Ipv6Network { Ipv6Prefix::whole(this) }
    const fn address(this: Ipv6Prefix, ipv4: Ipv4Addr) -> Ipv6Addr { Ipv6Prefix::address(this, ipv4) }
    fn network(this: Ipv6Prefix, ipv4: Ipv4Network) -> Ipv6Network { Ipv6Prefix::network(this, ipv4) }
    fn derive<'a>(this: Ipv6Prefix, addresses: impl IntoIterator<Item = &'a IpNetwork>) -> Vec<IpNetwork> {
        Ipv6Prefix::derive(this, addresses)
    }
    fn ipv4_of(this: Ipv6Prefix, address: impl Into<IpAddr>) -> Option<Ipv4Addr> { Ipv6Prefix::ipv4_of(this, address) }
    fn contains(this: Ipv6Prefix, address: impl Into<IpAddr>) -> bool { Ipv6Prefix::contains(this, address) }
}
impl Frozen<MacError> {
    fn _literal() -> MacError { MacError(any::<String>()) }
}
impl Frozen<Mac> {
    const BROADCAST: Mac = Mac::BROADCAST;
    const ZERO: Mac = Mac::ZERO;
    const fn new(octets: [u8; 6]) -> Mac { Mac::new(octets) }
    const fn octets(this: Mac) -> [u8; 6] { Mac::octets(this) }
    const fn from_bits(bits: u64) -> Mac { Mac::from_bits(bits) }
    const fn to_bits(this: Mac) -> u64 { Mac::to_bits(this) }
    const fn is_group(this: Mac) -> bool { Mac::is_group(this) }
    const fn to_local_unicast(this: Mac) -> Mac { Mac::to_local_unicast(this) }
}
impl Frozen<NameError> {
    fn _literal() -> NameError { NameError { name: any::<String>(), problem: any::<NameProblem>() } }
}
impl Frozen<NameProblem> {
    fn _variants(value: NameProblem) {
        match value {
            NameProblem::Length | NameProblem::Label | NameProblem::Character | NameProblem::OutsideDomain { .. } => {}
        }
        NameProblem::OutsideDomain(any::<Domain>());
    }
}
impl Frozen<NetnsId> {
    const fn new(device: u64, inode: u64) -> NetnsId { NetnsId::new(device, inode) }
    const fn inode(this: NetnsId) -> u64 { NetnsId::inode(this) }
}
impl Frozen<NetworkNameError> {
    fn _literal() -> NetworkNameError { NetworkNameError }
}
impl Frozen<NetworkName> {
    const MAX: usize = NetworkName::MAX;
    const WEAVE: NetworkName = NetworkName::WEAVE;
    fn as_str<'this>(this: &'this NetworkName) -> &'this str { NetworkName::as_str(this) }
    fn as_bytes<'this>(this: &'this NetworkName) -> &'this [u8] { NetworkName::as_bytes(this) }
    fn from_bytes(name: &[u8]) -> Option<NetworkName> { NetworkName::from_bytes(name) }
}
impl Frozen<NickNameError> {
    fn _variants(value: NickNameError) {
        match value {
            NickNameError::Length { .. } | NickNameError::Character { .. } => {}
        }
        NickNameError::Length(any::<usize>());
        NickNameError::Character(any::<char>());
    }
}
impl Frozen<NickName> {
    const MAX: usize = NickName::MAX;
    fn as_str<'this>(this: &'this NickName) -> &'this str { NickName::as_str(this) }
}
impl Frozen<PathKind> {
    fn _variants(value: PathKind) {
        match value {
            PathKind::Fastdp | PathKind::Sleeve => {}
        }
    }
    const fn id(this: PathKind) -> &'static str { PathKind::id(this) }
}
impl Frozen<PeerNameError> {
    fn _variants(value: PeerNameError) {
        match value {
            PeerNameError::Form { .. } | PeerNameError::NotAStation { .. } => {}
        }
        PeerNameError::Form(any::<MacError>());
        PeerNameError::NotAStation(any::<Mac>());
    }
}
impl Frozen<PeerName> {
    fn from_public_key(key: &[u8; 32]) -> PeerName { PeerName::from_public_key(key) }
    const fn mac(this: PeerName) -> Mac { PeerName::mac(this) }
}
impl Frozen<Rate> {
    fn _literal() -> Rate { Rate { per_second: any::<f64>(), burst: any::<f64>() } }
}
impl Frozen<ShortIdError> {
    fn _literal() -> ShortIdError { ShortIdError(any::<u16>()) }
}
impl Frozen<ShortId> {
    const COUNT: u16 = ShortId::COUNT;
    const fn new(value: u16) -> Result<ShortId, ShortIdError> { ShortId::new(value) }
    const fn truncated(value: u16) -> ShortId { ShortId::truncated(value) }
    const fn value(this: ShortId) -> u16 { ShortId::value(this) }
}
impl Frozen<TargetError> {
    fn _literal() -> TargetError { TargetError(any::<String>()) }
}
impl Frozen<Target> {
    fn _literal() -> Target { Target { host: any::<String>(), port: any::<Option<u16>>() } }
    fn address(this: &Target, default_port: u16) -> Option<SocketAddr> { Target::address(this, default_port) }
}
impl Frozen<Uid> {
    fn _literal() -> Uid { Uid(any::<u64>()) }
}
impl Frozen<Underlay> {
    fn _literal() -> Underlay { Underlay { mtu: any::<u16>(), addresses: any::<BTreeSet<IpAddr>>() } }
}
impl Frozen<Vni> {
    const fn new(source: ShortId, destination: ShortId) -> Vni { Vni::new(source, destination) }
    const fn truncated(bits: u32) -> Vni { Vni::truncated(bits) }
    const fn source(this: Vni) -> ShortId { Vni::source(this) }
    const fn destination(this: Vni) -> ShortId { Vni::destination(this) }
}

fn traits0<K: Debug>(value: Deadlines<K>) -> impl Debug { value }
fn traits1<K>(value: Deadlines<K>) -> impl Default { value }
fn traits2<T>()
where T: for<'de> Deserialize<'de>
        + JsonSchema
        + Serialize
        + Clone
        + Eq
        + Ord
        + PartialEq
        + PartialOrd
        + From<Mac>
        + Debug
        + Display
        + Hash
        + Copy
        + Send
        + Sync
        + FromStr<Err = PeerNameError> {
}
const _: &[fn()] = &[traits2::<PeerName>];
fn traits3<T>()
where T: for<'de> Deserialize<'de>
        + JsonSchema
        + Serialize
        + Clone
        + Eq
        + Ord
        + PartialEq
        + PartialOrd
        + From<SocketAddr>
        + Debug
        + Display
        + Hash
        + Send
        + Sync
        + FromStr<Err = TargetError> {
}
const _: &[fn()] = &[traits3::<Target>];
fn traits4<T>()
where T: for<'de> Deserialize<'de>
        + JsonSchema
        + Serialize
        + Clone
        + Eq
        + Ord
        + PartialEq
        + PartialOrd
        + Default
        + Debug
        + Display
        + Hash
        + Copy
        + Send
        + Sync
        + FromStr<Err = MacError> {
}
const _: &[fn()] = &[traits4::<Mac>];
fn traits5<T>()
where T: for<'de> Deserialize<'de>
        + JsonSchema
        + Serialize
        + Clone
        + Eq
        + Ord
        + PartialEq
        + PartialOrd
        + Default
        + Debug
        + Display
        + Hash
        + Copy
        + Send
        + Sync
        + FromStr<Err = NetworkNameError> {
}
const _: &[fn()] = &[traits5::<NetworkName>];
fn traits6<T>()
where T: for<'de> Deserialize<'de>
        + JsonSchema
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
const _: &[fn()] = &[traits6::<PathKind>];
fn traits7<T>()
where T: for<'de> Deserialize<'de>
        + JsonSchema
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
        + Sync
        + FromStr<Err = ParseIntError> {
}
const _: &[fn()] = &[traits7::<Uid>];
fn traits8<T>()
where T: for<'de> Deserialize<'de>
        + JsonSchema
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
        + Sync
        + FromStr<Err = String> {
}
const _: &[fn()] = &[traits8::<ShortId>];
fn traits9<T>()
where T: for<'de> Deserialize<'de>
        + JsonSchema
        + Serialize
        + Clone
        + Eq
        + Ord
        + PartialEq
        + PartialOrd
        + Debug
        + Display
        + Hash
        + Send
        + Sync
        + FromStr<Err = ContainerIdError> {
}
const _: &[fn()] = &[traits9::<ContainerId>];
fn traits10<T>()
where T: for<'de> Deserialize<'de>
        + JsonSchema
        + Serialize
        + Clone
        + Eq
        + Ord
        + PartialEq
        + PartialOrd
        + Debug
        + Display
        + Hash
        + Send
        + Sync
        + FromStr<Err = IfNameError> {
}
const _: &[fn()] = &[traits10::<IfName>];
fn traits11<T>()
where T: for<'de> Deserialize<'de>
        + JsonSchema
        + Serialize
        + Clone
        + Eq
        + Ord
        + PartialEq
        + PartialOrd
        + Debug
        + Display
        + Hash
        + Send
        + Sync
        + FromStr<Err = NickNameError> {
}
const _: &[fn()] = &[traits11::<NickName>];
fn traits12<T>()
where T: for<'de> Deserialize<'de>
        + Serialize
        + Clone
        + Eq
        + Ord
        + PartialEq
        + PartialOrd
        + TryFrom<Ipv6Network, Error = Ipv6PrefixError>
        + TryFrom<String, Error = Ipv6PrefixError>
        + Debug
        + Display
        + Hash
        + Copy
        + Send
        + Sync
        + FromStr<Err = Ipv6PrefixError> {
}
const _: &[fn()] = &[traits12::<Ipv6Prefix>];
fn traits13<T>()
where T: JsonSchema
        + Serialize
        + Clone
        + Eq
        + PartialEq
        + Default
        + Debug
        + Display
        + Send
        + Sync
        + FromStr<Err = NameError> {
}
const _: &[fn()] = &[traits13::<Domain>];
fn traits14<T>()
where T: Clone + Eq + Ord + PartialEq + PartialOrd + Debug + Display + Hash + Copy + Send + Sync {
}
const _: &[fn()] = &[traits14::<Vni>];
fn traits15<T>()
where T: Clone + Eq + Ord + PartialEq + PartialOrd + Debug + Display + Hash + Send + Sync + FromStr<Err = NameError> {
}
const _: &[fn()] = &[traits15::<HostName>];
fn traits16<T>()
where T: Clone + Eq + Ord + PartialEq + PartialOrd + Debug + Hash + Copy + Send + Sync {
}
const _: &[fn()] = &[traits16::<NetnsId>];
fn traits17<T>()
where T: Clone + Eq + PartialEq + Error + Debug + Display + Copy + Send + Sync {
}
const _: &[fn()] = &[traits17::<NetworkNameError>, traits17::<ShortIdError>];
fn traits18<T>()
where T: Clone + Eq + PartialEq + Error + Debug + Display + Send + Sync {
}
const _: &[fn()] = &[
    traits18::<ContainerIdError>, traits18::<IfNameError>, traits18::<Ipv6PrefixError>, traits18::<MacError>,
    traits18::<NameError>, traits18::<NameProblem>, traits18::<NickNameError>, traits18::<PeerNameError>,
    traits18::<TargetError>,
];
fn traits19<T>()
where T: Clone + Eq + PartialEq + Debug + Send + Sync {
}
const _: &[fn()] = &[traits19::<Underlay>];
fn traits20<T>()
where T: Clone + PartialEq + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits20::<Bucket>, traits20::<Rate>];
fn traits21<T>()
where T: From<Ipv6Prefix> {
}
const _: &[fn()] = &[traits21::<String>];
fn traits22<T>()
where T: From<Vni> {
}
const _: &[fn()] = &[traits22::<u32>];
