//! Uses every public item of `replica` 0.4.0. Generated; do not edit.

use model::{PeerName, Rate};
use rand::CryptoRng;
use replica::{
    Binding, DerivedKeys, Exchange, HostLists, Identity, IdentityKey, Keys, ListContent, Malformed, Purpose,
    RateLimiter, Replica, Signature, encoding as _,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::error::Error;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::iter::Iterator;
use std::ops::Fn;
use std::result::Result;
use std::time::{Duration, Instant};
use zeroize::Zeroizing;

use crate::any;
const _: Duration = replica::COMPARE;

struct MinimalKeys<Model>(Model);
impl<Model: Keys> Keys for MinimalKeys<Model>
where Self:
{
    fn binding(self: &Self, name: PeerName, key: &IdentityKey) -> Binding { any() }
}

struct CompleteKeys<Model>(Model);
impl<Model: Keys> Keys for CompleteKeys<Model>
where Self:
{
    fn binding(self: &Self, name: PeerName, key: &IdentityKey) -> Binding { any() }
    fn has_record(self: &Self, _name: PeerName) -> bool { any() }
}
const _: Option<&dyn Keys> = None;

struct MinimalListContent<Model>(Model);
impl<Model: ListContent> ListContent for MinimalListContent<Model>
where Self: Serialize + DeserializeOwned + Default + Clone + PartialEq
{
    const LABEL: &'static str = Model::LABEL;
    fn is_valid(self: &Self) -> bool { any() }
}
const _: usize = replica::MAX_BUCKETS;
const _: usize = replica::MAX_MESSAGE_BYTES;
const _: usize = replica::MAX_PART_BYTES;
const _: Duration = replica::MAX_REPLY_DELAY;

struct MinimalReplica<Model>(Model);
impl<Model: Replica> Replica for MinimalReplica<Model>
where Self:
{
    fn take_changes(self: &mut Self) -> Vec<Vec<u8>> { any() }
    fn summary(self: &Self) -> Vec<u8> { any() }
    fn missing(self: &Self, summary: &[u8]) -> Result<Vec<Vec<u8>>, Malformed> { any() }
    fn merge(
        self: &mut Self, sender: PeerName, part: &[u8], keys: &dyn Keys, now: Instant,
    ) -> Result<Option<Vec<u8>>, Malformed> {
        any()
    }
}
const _: Option<&dyn Replica> = None;
fn replica_encoding_append<T: Serialize>(out: &mut Vec<u8>, value: &T) { replica::encoding::append::<T>(out, value) }
fn replica_encoding_encode<T: Serialize>(value: &T) -> Vec<u8> { replica::encoding::encode::<T>(value) }
fn replica_encoding_parse<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> { replica::encoding::parse::<T>(bytes) }
fn replica_encoding_parse_limited<T: DeserializeOwned, const MAX_BYTES: usize>(bytes: &[u8]) -> Option<T> {
    replica::encoding::parse_limited::<T, MAX_BYTES>(bytes)
}

struct Frozen<T>(T);

impl Frozen<Binding> {
    fn _variants(value: Binding) {
        match value {
            Binding::Bound | Binding::Unknown | Binding::Other => {}
        }
    }
}
impl Frozen<DerivedKeys> {
    fn _literal() -> DerivedKeys { DerivedKeys }
}
impl Frozen<Exchange> {
    const fn new(name: PeerName) -> Exchange { Exchange::new(name) }
    fn up(this: &mut Exchange, neighbor: PeerName, state: &impl Replica, now: Instant) {
        Exchange::up(this, neighbor, state, now)
    }
    fn down(this: &mut Exchange, neighbor: PeerName) { Exchange::down(this, neighbor) }
    fn compare_soon(this: &mut Exchange, neighbor: PeerName, now: Instant) {
        Exchange::compare_soon(this, neighbor, now)
    }
    fn compare_all_soon(this: &mut Exchange, now: Instant) { Exchange::compare_all_soon(this, now) }
    fn handle_message(
        this: &mut Exchange, from: PeerName, bytes: &[u8], state: &mut impl Replica, keys: &dyn Keys,
        reaches: impl Fn(PeerName, PeerName) -> bool, now: Instant,
    ) -> Result<(), Malformed> {
        Exchange::handle_message(this, from, bytes, state, keys, reaches, now)
    }
    fn flood(this: &mut Exchange, state: &mut impl Replica) { Exchange::flood(this, state) }
    fn handle_timeout(this: &mut Exchange, state: &impl Replica, now: Instant) {
        Exchange::handle_timeout(this, state, now)
    }
    fn poll_timeout(this: &Exchange) -> Option<Instant> { Exchange::poll_timeout(this) }
    fn poll_send(this: &mut Exchange) -> Option<(PeerName, Vec<u8>)> { Exchange::poll_send(this) }
    const fn malformed(this: &Exchange) -> u64 { Exchange::malformed(this) }
}
impl<T: ListContent> Frozen<HostLists<T>> {
    const fn new(name: PeerName, identity: Identity, epoch: u64) -> HostLists<T> {
        <HostLists<T>>::new(name, identity, epoch)
    }
    const fn name(this: &HostLists<T>) -> PeerName { <HostLists<T>>::name(this) }
    fn is_empty(this: &HostLists<T>) -> bool { <HostLists<T>>::is_empty(this) }
    fn get<'this>(this: &'this HostLists<T>, host: PeerName) -> Option<&'this T> { <HostLists<T>>::get(this, host) }
    fn iter<'this>(this: &'this HostLists<T>) -> impl Iterator<Item = (PeerName, &'this T)> {
        <HostLists<T>>::iter(this)
    }
    fn reaches(this: &HostLists<T>, host: PeerName) -> bool { <HostLists<T>>::reaches(this, host) }
    fn publish(this: &mut HostLists<T>, content: T) -> Option<T> { <HostLists<T>>::publish(this, content) }
    fn set_reachable(this: &mut HostLists<T>, peers: &BTreeSet<PeerName>) -> Vec<T> {
        <HostLists<T>>::set_reachable(this, peers)
    }
    const fn take_sync_request(this: &mut HostLists<T>) -> bool { <HostLists<T>>::take_sync_request(this) }
    fn take_changes(this: &mut HostLists<T>) -> Vec<Vec<u8>> { <HostLists<T>>::take_changes(this) }
    fn summary(this: &HostLists<T>) -> Vec<u8> { <HostLists<T>>::summary(this) }
    fn missing(this: &HostLists<T>, summary: &[u8]) -> Result<Vec<Vec<u8>>, Malformed> {
        <HostLists<T>>::missing(this, summary)
    }
    fn merge(this: &mut HostLists<T>, part: &[u8], keys: &dyn Keys) -> Result<Option<(PeerName, T)>, Malformed> {
        <HostLists<T>>::merge(this, part, keys)
    }
}
impl Frozen<IdentityKey> {
    fn _literal() -> IdentityKey { IdentityKey(any::<[u8; 32]>()) }
    fn peer_name(this: &IdentityKey) -> PeerName { IdentityKey::peer_name(this) }
    fn verify(this: &IdentityKey, purpose: Purpose, message: &[u8], signature: &Signature) -> bool {
        IdentityKey::verify(this, purpose, message, signature)
    }
}
impl Frozen<Identity> {
    fn generate<R: CryptoRng + ?Sized>(rng: &mut R) -> Identity { Identity::generate::<R>(rng) }
    fn from_seed(seed: Zeroizing<[u8; 32]>) -> Identity { Identity::from_seed(seed) }
    fn seed<'this>(this: &'this Identity) -> &'this [u8; 32] { Identity::seed(this) }
    fn key(this: &Identity) -> IdentityKey { Identity::key(this) }
    fn peer_name(this: &Identity) -> PeerName { Identity::peer_name(this) }
    fn sign(this: &Identity, purpose: Purpose, message: &[u8]) -> Signature { Identity::sign(this, purpose, message) }
}
impl Frozen<Malformed> {
    fn _literal() -> Malformed { Malformed(any::<&'static str>()) }
}
impl Frozen<Purpose> {
    fn _variants(value: Purpose) {
        match value {
            Purpose::Handshake
            | Purpose::Record
            | Purpose::Ban
            | Purpose::Addresses
            | Purpose::Names
            | Purpose::Policies => {}
        }
    }
}
impl<K: Ord + Copy> Frozen<RateLimiter<K>> {
    const fn new(rate: Rate, longest: Duration) -> RateLimiter<K> { <RateLimiter<K>>::new(rate, longest) }
    fn allows(this: &RateLimiter<K>, neighbor: K, now: Instant) -> bool {
        <RateLimiter<K>>::allows(this, neighbor, now)
    }
    fn take(this: &mut RateLimiter<K>, neighbor: K, bytes: usize, now: Instant) -> bool {
        <RateLimiter<K>>::take(this, neighbor, bytes, now)
    }
    fn charge(this: &mut RateLimiter<K>, neighbor: K, bytes: usize, now: Instant) {
        <RateLimiter<K>>::charge(this, neighbor, bytes, now)
    }
    fn ready_at(this: &RateLimiter<K>, neighbor: K, bytes: usize, now: Instant) -> Instant {
        <RateLimiter<K>>::ready_at(this, neighbor, bytes, now)
    }
    fn bucket_count(this: &RateLimiter<K>) -> usize { <RateLimiter<K>>::bucket_count(this) }
}
impl Frozen<Signature> {
    const LEN: usize = Signature::LEN;
}

fn traits0<T: Debug>(value: HostLists<T>) -> impl Debug { value }
fn traits1<K: Debug>(value: RateLimiter<K>) -> impl Debug { value }
fn traits2<T>()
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
const _: &[fn()] = &[traits2::<IdentityKey>];
fn traits3<T>()
where T: for<'de> Deserialize<'de> + Serialize + Clone + Eq + PartialEq + Default + Debug + Hash + Copy + Send + Sync {
}
const _: &[fn()] = &[traits3::<Signature>];
fn traits4<T>()
where T: Keys + Clone + Default + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits4::<DerivedKeys>];
fn traits5<T>()
where T: Clone + Eq + PartialEq + Error + Debug + Display + Send + Sync {
}
const _: &[fn()] = &[traits5::<Malformed>];
fn traits6<T>()
where T: Clone + Eq + PartialEq + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits6::<Binding>, traits6::<Purpose>];
fn traits7<T>()
where T: Clone + Debug + Send + Sync {
}
const _: &[fn()] = &[traits7::<Identity>];
fn traits8<T>()
where T: Debug + Send + Sync {
}
const _: &[fn()] = &[traits8::<Exchange>];
