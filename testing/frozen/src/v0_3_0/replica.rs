//! Uses every public item of `replica` 0.3.0. Generated; do not edit.

use model::{PeerName, Rate};
use rand::CryptoRng;
use replica::{
    Binding, DerivedKeys, Exchange, Identity, IdentityKey, Keys, Malformed, Purpose, RateLimiter, Replica, Signature,
    encoding as _,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::error::Error;
use std::fmt::{Debug, Display};
use std::hash::Hash;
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

fn traits0<K: Debug>(value: RateLimiter<K>) -> impl Debug { value }
fn traits1<T>()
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
const _: &[fn()] = &[traits1::<IdentityKey>];
fn traits2<T>()
where T: for<'de> Deserialize<'de> + Serialize + Clone + Eq + PartialEq + Default + Debug + Hash + Copy + Send + Sync {
}
const _: &[fn()] = &[traits2::<Signature>];
fn traits3<T>()
where T: Keys + Clone + Default + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits3::<DerivedKeys>];
fn traits4<T>()
where T: Clone + Eq + PartialEq + Error + Debug + Display + Send + Sync {
}
const _: &[fn()] = &[traits4::<Malformed>];
fn traits5<T>()
where T: Clone + Eq + PartialEq + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits5::<Binding>, traits5::<Purpose>];
fn traits6<T>()
where T: Clone + Debug + Send + Sync {
}
const _: &[fn()] = &[traits6::<Identity>];
fn traits7<T>()
where T: Debug + Send + Sync {
}
const _: &[fn()] = &[traits7::<Exchange>];
