//! Uses every public item of `dns` 0.4.0. Generated; do not edit.

use dns::{
    AddError, Answer, Authority, Domain as _, Entry, Fill, Filter, Forward, Found, HostName as _, Listed,
    MAX_LABEL_BYTES as _, MAX_NAME_BYTES as _, NameError as _, Names, Networks, Problem as _, Refused, ServerReply,
    Silences, Transport, Zone,
};
use ipnetwork::Ipv4Network;
use model::{ContainerId, Domain, HostName, Ipv6Prefix, NameError, PeerName};
use rand::Rng;
use replica::{Identity, Replica};
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt::{Debug, Display};
use std::iter::{IntoIterator, Iterator};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::Fn;
use std::result::Result;
use std::time::{Duration, Instant};

use crate::any;
const _: Duration = dns::ANSWER_TIMEOUT;
const _: usize = dns::MAX_ENTRIES;
const _: usize = dns::MAX_SERVERS;
const _: usize = dns::MAX_TEXT_BYTES;
const _: usize = dns::MAX_WAITING_BYTES;
const _: usize = dns::MAX_WEIGHT;
const _: usize = dns::MAX_ZONES;
fn dns_networks(value: Networks) -> BTreeMap<Ipv4Network, bool> { value }
const _: &str = dns::OUTSIDE;
const _: Duration = dns::RETENTION;
fn dns_refused(query: &[u8]) -> Option<Vec<u8>> { dns::refused(query) }
fn dns_servers(text: &str, own: impl Fn(IpAddr) -> bool, interface: impl Fn(&str) -> Option<u32>) -> Vec<SocketAddr> {
    dns::servers(text, own, interface)
}
fn dns_servfail(query: &[u8]) -> Option<Vec<u8>> { dns::servfail(query) }

struct Frozen<T>(T);

impl Frozen<AddError> {
    fn _variants(value: AddError) {
        match value {
            AddError::Name { .. } | AddError::Full => {}
        }
        AddError::Name(any::<NameError>());
    }
}
impl Frozen<Answer> {
    fn _variants(value: Answer) {
        match value {
            Answer::Reply { .. } | Answer::Forward | Answer::NeedsSubnets | Answer::Drop => {}
        }
        Answer::Reply(any::<Vec<u8>>());
    }
}
impl Frozen<Authority> {
    fn _literal() -> Authority { Authority { ttl: any::<u32>(), networks: any::<Vec<Ipv4Network>>() } }
    const TTL: u32 = Authority::TTL;
    fn answer(
        this: &Authority, query: &[u8], transport: Transport, subnets: Option<&[Ipv4Network]>, zone: &Zone,
        rng: &mut impl Rng,
    ) -> Answer {
        Authority::answer(this, query, transport, subnets, zone, rng)
    }
    fn answer_container(
        this: &Authority, query: &[u8], transport: Transport, subnets: Option<&[Ipv4Network]>, zone: &Zone,
        rng: &mut impl Rng,
    ) -> Answer {
        Authority::answer_container(this, query, transport, subnets, zone, rng)
    }
}
impl Frozen<Entry> {
    fn _literal() -> Entry {
        Entry { name: any::<HostName>(), container: any::<ContainerId>(), address: any::<Ipv4Addr>() }
    }
}
impl Frozen<Fill> {
    fn _literal() -> Fill {
        Fill {
            origins: any::<usize>(),
            entries: any::<usize>(),
            weight: any::<usize>(),
            max_weight: any::<usize>(),
            waiting_bytes: any::<usize>(),
            refused: any::<BTreeMap<Refused, u64>>(),
        }
    }
}
impl Frozen<Filter> {
    fn _literal() -> Filter {
        Filter {
            name: any::<Option<String>>(),
            container: any::<Option<ContainerId>>(),
            address: any::<Option<Ipv4Addr>>(),
        }
    }
}
impl Frozen<Forward> {
    fn new(
        query: &[u8], servers: &[SocketAddr], may_get_lost: bool, rng: &mut impl Rng, now: Instant,
    ) -> Option<Forward> {
        Forward::new(query, servers, may_get_lost, rng, now)
    }
    fn poll_send(this: &mut Forward, now: Instant) -> Option<SocketAddr> { Forward::poll_send(this, now) }
    fn query<'this>(this: &'this Forward) -> &'this [u8] { Forward::query(this) }
    fn handle_reply(this: &mut Forward, from: SocketAddr, bytes: &[u8], now: Instant) -> ServerReply {
        Forward::handle_reply(this, from, bytes, now)
    }
    fn is_reply(this: &Forward, bytes: &[u8]) -> bool { Forward::is_reply(this, bytes) }
    fn failed(this: &mut Forward, address: SocketAddr, now: Instant) { Forward::failed(this, address, now) }
    fn is_over(this: &Forward, now: Instant) -> bool { Forward::is_over(this, now) }
    fn into_error_reply(this: Forward) -> Option<Vec<u8>> { Forward::into_error_reply(this) }
    fn poll_timeout(this: &Forward) -> Instant { Forward::poll_timeout(this) }
}
impl<'a> Frozen<Found<'a>> {
    fn _variants(value: Found<'a>) {
        match value {
            Found::Nothing | Found::Below | Found::Addresses { .. } => {}
        }
        Found::Addresses(any::<&'a [(Ipv4Addr, u32)]>());
    }
}
impl<'a> Frozen<Listed<'a>> {
    fn _literal() -> Listed<'a> {
        Listed { hostname: any::<&'a str>(), entry: any::<&'a Entry>(), origin: any::<PeerName>() }
    }
}
impl Frozen<Names> {
    fn new(name: PeerName, identity: Identity, epoch: u64, domain: Domain) -> Names {
        Names::new(name, identity, epoch, domain)
    }
    fn is_full(this: &Names) -> bool { Names::is_full(this) }
    fn add(this: &mut Names, name: &str, container: ContainerId, address: Ipv4Addr) -> Result<bool, AddError> {
        Names::add(this, name, container, address)
    }
    fn remove(this: &mut Names, filter: &Filter) -> Result<usize, NameError> { Names::remove(this, filter) }
    fn names_of<'this>(this: &'this Names, container: &ContainerId) -> impl Iterator<Item = &'this Entry> {
        Names::names_of(this, container)
    }
    fn set_reachable(this: &mut Names, peers: &BTreeSet<PeerName>, now: Instant) {
        Names::set_reachable(this, peers, now)
    }
    const fn take_sync_request(this: &mut Names) -> bool { Names::take_sync_request(this) }
    fn handle_timeout(this: &mut Names, now: Instant) { Names::handle_timeout(this, now) }
    fn poll_timeout(this: &Names) -> Option<Instant> { Names::poll_timeout(this) }
    fn set_networks(this: &mut Names, networks: Networks) { Names::set_networks(this, networks) }
    fn change_ipv6(this: &mut Names, prefix: Ipv6Prefix, changes: impl IntoIterator<Item = (Ipv4Addr, i32)>) {
        Names::change_ipv6(this, prefix, changes)
    }
    fn take_zone(this: &mut Names) -> Option<Zone> { Names::take_zone(this) }
    const fn zone<'this>(this: &'this Names) -> &'this Zone { Names::zone(this) }
    fn entries<'this>(this: &'this Names) -> impl Iterator<Item = Listed<'this>> { Names::entries(this) }
    fn outside_domain<'this>(this: &'this Names) -> impl Iterator<Item = (PeerName, &'this str)> {
        Names::outside_domain(this)
    }
    fn count(this: &Names) -> usize { Names::count(this) }
    fn fill(this: &Names) -> Fill { Names::fill(this) }
}
impl Frozen<Refused> {
    fn _variants(value: Refused) {
        match value {
            Refused::Unreachable
            | Refused::OtherKey
            | Refused::Signature
            | Refused::Digest
            | Refused::OriginFull
            | Refused::NoRoom
            | Refused::NoRoomToWait
            | Refused::Epoch => {}
        }
    }
}
impl Frozen<ServerReply> {
    fn _variants(value: ServerReply) {
        match value {
            ServerReply::Answer { .. } | ServerReply::Ignored => {}
        }
        ServerReply::Answer(any::<Vec<u8>>());
    }
}
impl Frozen<Silences> {
    fn asked(this: &mut Silences, server: SocketAddr, now: Instant) { Silences::asked(this, server, now) }
    fn heard(this: &mut Silences, server: SocketAddr) { Silences::heard(this, server) }
    fn rank(this: &mut Silences, servers: &mut [SocketAddr], now: Instant) -> Option<SocketAddr> {
        Silences::rank(this, servers, now)
    }
}
impl Frozen<Transport> {
    fn _variants(value: Transport) {
        match value {
            Transport::Udp | Transport::Tcp => {}
        }
    }
}
impl Frozen<Zone> {
    const fn ipv6_prefix(this: &Zone) -> Option<Ipv6Prefix> { Zone::ipv6_prefix(this) }
    fn has_ipv6(this: &Zone, address: Ipv4Addr) -> bool { Zone::has_ipv6(this, address) }
    fn new(domain: Domain) -> Zone { Zone::new(domain) }
    const fn domain<'this>(this: &'this Zone) -> &'this Domain { Zone::domain(this) }
    fn networks<'this>(this: &'this Zone) -> &'this Networks { Zone::networks(this) }
    const fn version(this: &Zone) -> u32 { Zone::version(this) }
    fn find<'this>(this: &'this Zone, name: &str) -> Found<'this> { Zone::find(this, name) }
    fn addresses(this: &Zone, name: &str) -> impl Iterator<Item = Ipv4Addr> { Zone::addresses(this, name) }
    fn host<'this>(this: &'this Zone, address: Ipv4Addr) -> Option<&'this HostName> { Zone::host(this, address) }
}

fn traits0<'a>(value: Found<'a>) -> impl Clone + Eq + PartialEq + Debug + Copy + Send + Sync { value }
fn traits1<'a>(value: Listed<'a>) -> impl Clone + Eq + PartialEq + Debug + Copy + Send + Sync { value }
fn traits2<T>()
where T: Replica + Debug + Send + Sync {
}
const _: &[fn()] = &[traits2::<Names>];
fn traits3<T>()
where T: Clone + Eq + Ord + PartialEq + PartialOrd + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits3::<Refused>];
fn traits4<T>()
where T: Clone + Eq + PartialEq + From<NameError> + Error + Debug + Display + Send + Sync {
}
const _: &[fn()] = &[traits4::<AddError>];
fn traits5<T>()
where T: Clone + Eq + PartialEq + Default + Debug + Send + Sync {
}
const _: &[fn()] = &[traits5::<Authority>, traits5::<Filter>];
fn traits6<T>()
where T: Clone + Eq + PartialEq + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits6::<Transport>];
fn traits7<T>()
where T: Clone + Eq + PartialEq + Debug + Send + Sync {
}
const _: &[fn()] = &[traits7::<Answer>, traits7::<Entry>, traits7::<Fill>, traits7::<ServerReply>];
fn traits8<T>()
where T: Clone + Debug + Send + Sync {
}
const _: &[fn()] = &[traits8::<Zone>];
fn traits9<T>()
where T: Default + Debug + Send + Sync {
}
const _: &[fn()] = &[traits9::<Silences>];
fn traits10<T>()
where T: Debug + Send + Sync {
}
const _: &[fn()] = &[traits10::<Forward>];
