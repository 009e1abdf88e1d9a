//! Uses every public item of `ipam` 0.4.0. Generated; do not edit.

use ipam::{
    Budget, Change, Config, Conflict, Contest, Dormant, Entry, Event, Held, Holders, Incarnation, Inheriting, Init,
    Ipam, Output, Owner, OwnerStatus, Pending, Phase, Refusal, Rejection, Relay, State, Status, Subnets, Supply,
    Ticket, Timers, Use, Waits, Wanted, Why,
};
use ipnetwork::Ipv4Network;
use model::{ContainerId, PeerName};
use rand::rngs::StdRng;
use replica::{Identity, Replica};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::iter::Iterator;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::Fn;
use std::time::{Duration, Instant};

use crate::any;
const _: usize = ipam::MAX_OWNERS;
const _: usize = ipam::MAX_VOTERS;
fn ipam_subnets(value: Subnets) -> BTreeSet<(Ipv4Network, Use)> { value }
fn ipam_choose_subnet(
    name: &str, range: Ipv4Network, in_use: &Subnets, addresses: &BTreeSet<Ipv4Addr>,
) -> Option<Ipv4Network> {
    ipam::choose_subnet(name, range, in_use, addresses)
}
fn ipam_choose_subnet_where(
    name: &str, range: Ipv4Network, in_use: &Subnets, addresses: &BTreeSet<Ipv4Addr>,
    is_suitable: &dyn Fn(Ipv4Network) -> bool,
) -> Option<Ipv4Network> {
    ipam::choose_subnet_where(name, range, in_use, addresses, is_suitable)
}
fn ipam_network_prefix(range: Ipv4Network) -> u8 { ipam::network_prefix(range) }

struct Frozen<T>(T);

impl Frozen<Budget> {
    fn _literal() -> Budget { Budget { name: any::<&'static str>(), used: any::<usize>(), most: any::<usize>() } }
}
impl Frozen<Change> {
    fn _literal() -> Change {
        Change {
            space: any::<Option<Vec<u8>>>(),
            ledger: any::<Option<Vec<u8>>>(),
            record: any::<Option<Vec<u8>>>(),
            heard: any::<Option<Vec<u8>>>(),
            addresses: any::<Vec<(Ipv4Addr, Option<Held>)>>(),
        }
    }
    fn is_empty(this: &Change) -> bool { Change::is_empty(this) }
}
impl Frozen<Config> {
    fn _literal() -> Config {
        Config {
            name: any::<PeerName>(),
            identity: any::<Identity>(),
            range: any::<Ipv4Network>(),
            init: any::<Init>(),
            expected_peers: any::<usize>(),
            lease: any::<Option<Duration>>(),
            voters: any::<usize>(),
            timers: any::<Timers>(),
        }
    }
}
impl Frozen<Conflict> {
    fn _literal() -> Conflict {
        Conflict { address: any::<Ipv4Addr>(), container: any::<ContainerId>(), peer: any::<PeerName>() }
    }
}
impl Frozen<Contest> {
    fn _variants(value: Contest) {
        match value {
            Contest::AbsentOwner { .. } | Contest::AbsentVoters { .. } | _ => {}
        }
        Contest::AbsentOwner(any::<PeerName>());
        Contest::AbsentVoters(any::<Vec<PeerName>>());
    }
}
impl Frozen<Dormant> {
    fn _literal() -> Dormant { Dormant { until: any::<Instant>(), is_fixed: any::<bool>() } }
}
impl Frozen<Entry> {
    fn _literal() -> Entry {
        Entry {
            first: any::<Ipv4Addr>(),
            last: any::<Ipv4Addr>(),
            owner: any::<Owner>(),
            epoch: any::<u64>(),
            version: any::<u64>(),
        }
    }
}
impl Frozen<Event> {
    fn _variants(value: Event) {
        match value {
            Event::Moved { .. }
            | Event::Conflict { .. }
            | Event::OtherRange { .. }
            | Event::Fenced
            | Event::Unfenced
            | Event::Ready { .. }
            | Event::Joined
            | Event::Renewed { .. }
            | Event::Gone { .. }
            | Event::Unreadable
            | Event::Left { .. } => {}
        }
        Event::Moved {
            first: any::<Ipv4Addr>(),
            last: any::<Ipv4Addr>(),
            from: any::<Option<Owner>>(),
            to: any::<Owner>(),
            why: any::<Why>(),
            epoch: any::<u64>(),
        };
        Event::Conflict { address: any::<Ipv4Addr>(), container: any::<ContainerId>(), peer: any::<PeerName>() };
        Event::OtherRange { peer: any::<PeerName>(), range: any::<Ipv4Network>() };
        Event::Ready { voters: any::<Vec<Owner>>() };
        Event::Renewed { before: any::<Owner>(), now: any::<Owner>() };
        Event::Gone { owner: any::<Owner>(), heir: any::<Owner>() };
        Event::Left { heir: any::<Option<Owner>>() };
    }
}
impl Frozen<Held> {
    fn _literal() -> Held { Held { container: any::<ContainerId>(), network: any::<Ipv4Network>() } }
}
impl Frozen<Holders> {
    const fn new(name: PeerName, identity: Identity, epoch: u64, range: Option<Ipv4Network>) -> Holders {
        Holders::new(name, identity, epoch, range)
    }
    fn is_empty(this: &Holders) -> bool { Holders::is_empty(this) }
    fn container<'this>(this: &'this Holders, address: IpAddr) -> Option<&'this ContainerId> {
        Holders::container(this, address)
    }
    fn conflicts(this: &Holders) -> impl Iterator<Item = (IpAddr, PeerName)> { Holders::conflicts(this) }
    fn set_own(this: &mut Holders, own: BTreeMap<IpAddr, ContainerId>) { Holders::set_own(this, own) }
    fn set_allocated(this: &mut Holders, subnets: BTreeSet<Ipv4Network>) { Holders::set_allocated(this, subnets) }
    fn set_networks(this: &mut Holders, networks: Subnets) { Holders::set_networks(this, networks) }
    fn subnets(this: &Holders) -> Subnets { Holders::subnets(this) }
    fn take_subnets(this: &mut Holders) -> Option<Subnets> { Holders::take_subnets(this) }
    fn reachable(this: &mut Holders, peers: &BTreeSet<PeerName>) { Holders::reachable(this, peers) }
    const fn take_sync_request(this: &mut Holders) -> bool { Holders::take_sync_request(this) }
}
impl Frozen<Incarnation> {
    fn _literal() -> Incarnation { Incarnation(any::<u64>()) }
    const SEED: Incarnation = Incarnation::SEED;
}
impl Frozen<Inheriting> {
    fn _literal() -> Inheriting {
        Inheriting { owner: any::<Owner>(), heir: any::<Owner>(), unheard: any::<Vec<PeerName>>() }
    }
}
impl Frozen<Init> {
    fn _variants(value: Init) {
        match value {
            Init::Consensus { .. } | Init::Seed { .. } | Init::Observer => {}
        }
        Init::Consensus { peers: any::<Option<usize>>() };
        Init::Seed(any::<BTreeSet<PeerName>>());
    }
}
impl Frozen<Ipam> {
    fn rebooted(
        config: Config, state: Option<State>, stored_unix_ms: u64, unix_ms: u64, rng: StdRng, now: Instant,
    ) -> Ipam {
        Ipam::rebooted(config, state, stored_unix_ms, unix_ms, rng, now)
    }
    fn set_time_of_day(this: &mut Ipam, unix_ms: u64, now: Instant) { Ipam::set_time_of_day(this, unix_ms, now) }
    fn rejections(this: &Ipam) -> impl Iterator<Item = (Rejection, u64)> { Ipam::rejections(this) }
    fn lineage(this: &Ipam) -> Option<u64> { Ipam::lineage(this) }
    fn status(this: &Ipam, now: Instant) -> Status { Ipam::status(this, now) }
    fn missing_voters(this: &Ipam) -> Vec<PeerName> { Ipam::missing_voters(this) }
    fn supply(this: &Ipam) -> Option<Supply> { Ipam::supply(this) }
    fn contest(this: &Ipam, address: Ipv4Addr, now: Instant) -> Option<Contest> { Ipam::contest(this, address, now) }
    fn contested(this: &Ipam) -> Vec<(PeerName, u64)> { Ipam::contested(this) }
    fn other_leases(this: &Ipam) -> Vec<(PeerName, Option<Duration>)> { Ipam::other_leases(this) }
    fn disagreements(this: &Ipam) -> impl Iterator<Item = (PeerName, Rejection)> { Ipam::disagreements(this) }
    fn conflicts(this: &Ipam) -> Vec<Conflict> { Ipam::conflicts(this) }
    const fn range(this: &Ipam) -> Ipv4Network { Ipam::range(this) }
    fn other_ranges(this: &Ipam) -> impl Iterator<Item = (PeerName, Ipv4Network)> { Ipam::other_ranges(this) }
    fn new(
        config: Config, state: Option<State>, away: Option<Duration>, unix_ms: u64, rng: StdRng, now: Instant,
    ) -> Ipam {
        Ipam::new(config, state, away, unix_ms, rng, now)
    }
    fn set_strict(this: &mut Ipam, is_strict: bool, now: Instant) { Ipam::set_strict(this, is_strict, now) }
    fn set_default_subnet(this: &mut Ipam, subnet: Ipv4Network, now: Instant) {
        Ipam::set_default_subnet(this, subnet, now)
    }
    fn allocate(this: &mut Ipam, ticket: Ticket, container: ContainerId, subnet: Ipv4Network, now: Instant) {
        Ipam::allocate(this, ticket, container, subnet, now)
    }
    fn claim(this: &mut Ipam, ticket: Ticket, container: ContainerId, address: Ipv4Network, now: Instant) {
        Ipam::claim(this, ticket, container, address, now)
    }
    fn reclaim(this: &mut Ipam, container: ContainerId, address: Ipv4Network, now: Instant) {
        Ipam::reclaim(this, container, address, now)
    }
    fn doubt(this: &mut Ipam, now: Instant) { Ipam::doubt(this, now) }
    fn cancel(this: &mut Ipam, ticket: Ticket, now: Instant) { Ipam::cancel(this, ticket, now) }
    fn release(this: &mut Ipam, container: &ContainerId, address: Option<Ipv4Addr>, now: Instant) -> Vec<Ipv4Network> {
        Ipam::release(this, container, address, now)
    }
    fn keep(this: &mut Ipam, container: &ContainerId, address: Ipv4Addr, terms: Dormant, now: Instant) {
        Ipam::keep(this, container, address, terms, now)
    }
    fn release_kept(this: &mut Ipam, container: &ContainerId, now: Instant) { Ipam::release_kept(this, container, now) }
    fn prepare_stop(this: &mut Ipam, ticket: Ticket, now: Instant) { Ipam::prepare_stop(this, ticket, now) }
    fn reachable(this: &mut Ipam, peers: &BTreeSet<PeerName>, now: Instant) { Ipam::reachable(this, peers, now) }
    fn take_own_subnets(this: &mut Ipam) -> Option<BTreeSet<Ipv4Network>> { Ipam::take_own_subnets(this) }
    fn set_subnets(this: &mut Ipam, subnets: BTreeSet<Ipv4Network>, now: Instant) {
        Ipam::set_subnets(this, subnets, now)
    }
    fn set_networks(this: &mut Ipam, subnets: Option<BTreeSet<Ipv4Network>>, now: Instant) {
        Ipam::set_networks(this, subnets, now)
    }
    fn reaches_owners_of(this: &Ipam, subnet: Ipv4Network) -> bool { Ipam::reaches_owners_of(this, subnet) }
    fn overlaps<'this>(this: &'this Ipam) -> impl Iterator<Item = (&'this Held, Ipv4Network)> { Ipam::overlaps(this) }
    fn active<'this>(this: &'this Ipam) -> impl Iterator<Item = &'this Held> { Ipam::active(this) }
    fn knows(this: &Ipam, name: PeerName) -> bool { Ipam::knows(this, name) }
    fn has_member(this: &Ipam, name: PeerName) -> bool { Ipam::has_member(this, name) }
    fn remove_peer(this: &mut Ipam, ticket: Ticket, name: PeerName, now: Instant) {
        Ipam::remove_peer(this, ticket, name, now)
    }
    fn leave(this: &mut Ipam, now: Instant) { Ipam::leave(this, now) }
    fn prime(this: &mut Ipam, ticket: Ticket, now: Instant) { Ipam::prime(this, ticket, now) }
    fn handle_timeout(this: &mut Ipam, now: Instant) { Ipam::handle_timeout(this, now) }
    fn poll_timeout(this: &Ipam) -> Option<Instant> { Ipam::poll_timeout(this) }
    fn poll_output(this: &mut Ipam) -> Option<Output> { Ipam::poll_output(this) }
}
impl Frozen<Output> {
    fn _variants(value: Output) {
        match value {
            Output::Keep { .. }
            | Output::Granted { .. }
            | Output::Refused { .. }
            | Output::Removed { .. }
            | Output::Primed { .. }
            | Output::MayStop { .. }
            | Output::Flood
            | Output::Compare
            | Output::Event { .. } => {}
        }
        Output::Keep(any::<Change>());
        Output::Granted { ticket: any::<Ticket>(), address: any::<Ipv4Network>() };
        Output::Refused { ticket: any::<Ticket>(), why: any::<Refusal>() };
        Output::Removed { ticket: any::<Ticket>(), addresses: any::<u64>() };
        Output::Primed { ticket: any::<Ticket>() };
        Output::MayStop { ticket: any::<Ticket>() };
        Output::Event(any::<Event>());
    }
}
impl Frozen<OwnerStatus> {
    fn _literal() -> OwnerStatus {
        OwnerStatus { owner: any::<Owner>(), addresses: any::<u64>(), reachable: any::<bool>() }
    }
}
impl Frozen<Owner> {
    fn _literal() -> Owner { Owner { name: any::<PeerName>(), incarnation: any::<Incarnation>() } }
}
impl Frozen<Pending> {
    fn _literal() -> Pending {
        Pending {
            ticket: any::<Ticket>(),
            container: any::<Option<ContainerId>>(),
            wanted: any::<Wanted>(),
            waits: any::<Waits>(),
        }
    }
}
impl Frozen<Phase> {
    fn _variants(value: Phase) {
        match value {
            Phase::Idle
            | Phase::AwaitingConsensus { .. }
            | Phase::Priming
            | Phase::Ready
            | Phase::Waiting
            | Phase::AllUnreachable
            | Phase::Fenced { .. }
            | Phase::Left => {}
        }
        Phase::AwaitingConsensus { quorum: any::<usize>(), known: any::<usize>() };
        Phase::Fenced { since: any::<Duration>() };
    }
}
impl Frozen<Refusal> {
    fn _variants(value: Refusal) {
        match value {
            Refusal::OwnedByPeer { .. }
            | Refusal::OwnedByContainer { .. }
            | Refusal::HostBits { .. }
            | Refusal::TooSmall { .. }
            | Refusal::OutOfBounds { .. }
            | Refusal::TooMany { .. }
            | Refusal::Left
            | Refusal::Reachable { .. }
            | Refusal::Itself { .. } => {}
        }
        Refusal::OwnedByPeer { address: any::<Ipv4Network>(), peer: any::<PeerName>() };
        Refusal::OwnedByContainer { address: any::<Ipv4Addr>(), container: any::<ContainerId>() };
        Refusal::HostBits(any::<Ipv4Network>());
        Refusal::TooSmall(any::<Ipv4Network>());
        Refusal::OutOfBounds { subnet: any::<Ipv4Network>(), range: any::<Ipv4Network>() };
        Refusal::TooMany(any::<usize>());
        Refusal::Reachable(any::<PeerName>());
        Refusal::Itself(any::<PeerName>());
    }
}
impl Frozen<Rejection> {
    fn _variants(value: Rejection) {
        match value {
            Rejection::ForeignKey
            | Rejection::BadSignature
            | Rejection::NoTitle
            | Rejection::OtherLineage
            | Rejection::NoQuorum
            | Rejection::NoSupport
            | Rejection::Leap
            | Rejection::OverBudget => {}
        }
    }
}
impl Frozen<Relay> {
    const fn new(name: PeerName, identity: Identity, unix_ms: u64, rng: StdRng) -> Relay {
        Relay::new(name, identity, unix_ms, rng)
    }
    fn range(this: &Relay) -> Option<Ipv4Network> { Relay::range(this) }
    const fn listen_to(this: &mut Relay, neighbor: PeerName) { Relay::listen_to(this, neighbor) }
    fn follow(this: &mut Relay, now: Instant) -> bool { Relay::follow(this, now) }
    fn down(this: &mut Relay, neighbor: PeerName) { Relay::down(this, neighbor) }
    fn reachable(this: &mut Relay, peers: &BTreeSet<PeerName>, now: Instant) { Relay::reachable(this, peers, now) }
    fn take_sync_request(this: &mut Relay) -> bool { Relay::take_sync_request(this) }
    fn handle_timeout(this: &mut Relay, now: Instant) { Relay::handle_timeout(this, now) }
    fn poll_timeout(this: &Relay) -> Option<Instant> { Relay::poll_timeout(this) }
}
impl Frozen<State> {
    fn _literal() -> State {
        State {
            space: any::<Option<Vec<u8>>>(),
            ledger: any::<Option<Vec<u8>>>(),
            record: any::<Option<Vec<u8>>>(),
            heard: any::<Option<Vec<u8>>>(),
            addresses: any::<BTreeMap<Ipv4Addr, Held>>(),
        }
    }
    fn range_and_peer(this: &State) -> Option<(Ipv4Network, PeerName)> { State::range_and_peer(this) }
    fn has_earlier_format(this: &State) -> bool { State::has_earlier_format(this) }
    fn apply(this: &mut State, change: Change) { State::apply(this, change) }
}
impl Frozen<Status> {
    fn _literal() -> Status {
        Status {
            range: any::<Ipv4Network>(),
            owner: any::<Owner>(),
            phase: any::<Phase>(),
            owners: any::<Vec<OwnerStatus>>(),
            active: any::<usize>(),
            pending: any::<Vec<Pending>>(),
            lineage: any::<Option<u64>>(),
            index: any::<u64>(),
            voters: any::<Vec<Owner>>(),
            inheriting: any::<Vec<Inheriting>>(),
            entries: any::<Vec<Entry>>(),
            conflicts: any::<Vec<Conflict>>(),
            budgets: any::<Vec<Budget>>(),
            other_ranges: any::<Vec<(PeerName, Ipv4Network)>>(),
        }
    }
}
impl Frozen<Supply> {
    fn _fields(value: Supply) {
        let _: u64 = value.size;
        let _: u64 = value.free;
        let _: u64 = value.own;
        let _: Option<Waits> = value.shortage;
    }
}
impl Frozen<Ticket> {
    fn _literal() -> Ticket { Ticket(any::<u64>()) }
}
impl Frozen<Timers> {
    fn _literal() -> Timers {
        Timers {
            retry: any::<Duration>(),
            settle: any::<Duration>(),
            tick: any::<Duration>(),
            replace: any::<Duration>(),
        }
    }
}
impl Frozen<Use> {
    fn _variants(value: Use) {
        match value {
            Use::Addresses | Use::Network | Use::Named { .. } => {}
        }
        Use::Named(any::<[u8; 16]>());
    }
    fn named(name: &str) -> Use { Use::named(name) }
}
impl Frozen<Waits> {
    fn _variants(value: Waits) {
        match value {
            Waits::Consensus
            | Waits::Fence
            | Waits::Answer { .. }
            | Waits::Full
            | Waits::Inheritance
            | Waits::Unreachable { .. }
            | Waits::Vote => {}
        }
        Waits::Answer(any::<PeerName>());
        Waits::Unreachable(any::<Vec<PeerName>>());
    }
}
impl Frozen<Wanted> {
    fn _variants(value: Wanted) {
        match value {
            Wanted::Subnet { .. } | Wanted::Address { .. } | Wanted::First | Wanted::Removal { .. } => {}
        }
        Wanted::Subnet(any::<Ipv4Network>());
        Wanted::Address(any::<Ipv4Network>());
        Wanted::Removal(any::<PeerName>());
    }
}
impl Frozen<Why> {
    fn _variants(value: Why) {
        match value {
            Why::First | Why::Given | Why::Inherited | Why::Joined => {}
        }
    }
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
const _: &[fn()] = &[traits0::<Incarnation>, traits0::<Owner>];
fn traits1<T>()
where T: for<'de> Deserialize<'de> + Serialize + Clone + Eq + Ord + PartialEq + PartialOrd + Debug + Copy + Send + Sync
{
}
const _: &[fn()] = &[traits1::<Use>];
fn traits2<T>()
where T: for<'de> Deserialize<'de> + Serialize + Clone + Eq + PartialEq + Default + Debug + Send + Sync {
}
const _: &[fn()] = &[traits2::<Change>, traits2::<State>];
fn traits3<T>()
where T: for<'de> Deserialize<'de> + Serialize + Clone + Eq + PartialEq + Debug + Send + Sync {
}
const _: &[fn()] = &[traits3::<Held>];
fn traits4<T>()
where T: Replica + Debug + Send {
}
const _: &[fn()] = &[traits4::<Ipam>, traits4::<Relay>];
fn traits5<T>()
where T: Replica + Debug + Send + Sync {
}
const _: &[fn()] = &[traits5::<Holders>];
fn traits6<T>()
where T: Clone + Eq + Ord + PartialEq + PartialOrd + Debug + Hash + Copy + Send + Sync {
}
const _: &[fn()] = &[traits6::<Rejection>, traits6::<Ticket>];
fn traits7<T>()
where T: Clone + Eq + Ord + PartialEq + PartialOrd + Debug + Send + Sync {
}
const _: &[fn()] = &[traits7::<Conflict>];
fn traits8<T>()
where T: Clone + Eq + PartialEq + Default + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits8::<Timers>];
fn traits9<T>()
where T: Clone + Eq + PartialEq + Error + Debug + Display + Send + Sync {
}
const _: &[fn()] = &[traits9::<Refusal>, traits9::<Waits>];
fn traits10<T>()
where T: Clone + Eq + PartialEq + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[
    traits10::<Budget>, traits10::<Dormant>, traits10::<Entry>, traits10::<Phase>, traits10::<Wanted>, traits10::<Why>,
];
fn traits11<T>()
where T: Clone + Eq + PartialEq + Debug + Send + Sync {
}
const _: &[fn()] = &[
    traits11::<Contest>, traits11::<Event>, traits11::<Inheriting>, traits11::<Init>, traits11::<Output>,
    traits11::<OwnerStatus>, traits11::<Pending>, traits11::<Status>, traits11::<Supply>,
];
fn traits12<T>()
where T: Clone + Debug + Send + Sync {
}
const _: &[fn()] = &[traits12::<Config>];
