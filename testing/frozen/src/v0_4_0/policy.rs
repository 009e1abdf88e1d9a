//! Uses every public item of `policy` 0.4.0. Generated; do not edit.

use api::{
    ApiError, Attempt, ClusterObject, Ipv6Ends, Labels, NamedPort, PolicyChange, PolicyName, PolicyOrigin,
    PolicyOutcome, PolicyVerdict, PortProtocol,
};
use ipnetwork::Ipv6Network;
use model::{Ipv6Prefix, Mac, PeerName};
use policy::file::{Contents, Entry, Options};
use policy::flow::FlowVerdict;
use policy::{
    Allow, Circumstances, Claim, Cluster, Compiler, Details, Direction, Endpoint, FrameFault, FullReport, Given, Guard,
    Holders, HostReport, Ipv6Attempt, Ipv6Compiler, Ipv6Rules, Ipv6World, Kind, Members, NAMESPACE_LABEL as _, Notice,
    OpenWay, Opening, Outside, Peers, Plan, Policies, Policy, PortRange, Record, Rulebook, Shared, Snapshot, Sources,
    Spec, Subject, Twins, Workload, World, discovery as _, file as _, flow as _,
};
use replica::Replica;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::iter::{IntoIterator, Iterator};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4};
use std::ops::FnMut;
use std::result::Result;
use std::sync::Arc;
use std::time::Instant;

use crate::any;
const _: u8 = policy::ICMPV6;
const _: (Ipv4Addr, Ipv4Addr) = policy::MULTICAST;
fn policy_policies(value: Policies) -> BTreeMap<PolicyName, Arc<Policy>> { value }
const _: &str = policy::SCOPE_KEY;
fn policy_check_name(policy: &PolicyName) -> Result<(), String> { policy::check_name(policy) }
fn policy_check_namespace(name: &str) -> Result<(), String> { policy::check_namespace(name) }
fn policy_merge_ranges<T: Ord + Copy>(ranges: &mut Vec<(T, T)>) { policy::merge_ranges::<T>(ranges) }
fn policy_selectable(labels: Labels) -> Labels { policy::selectable(labels) }
const _: [u8; 5] = policy::discovery::HARMLESS;
const _: u8 = policy::discovery::NEIGHBOR_ADVERTISEMENT;
const _: u8 = policy::discovery::NEIGHBOR_SOLICITATION;
const _: [u8; 2] = policy::discovery::OF_ROUTERS;
const _: u8 = policy::discovery::ROUTER_ADVERTISEMENT;
const _: usize = policy::file::LIMIT;
fn policy_file_parse(text: &str) -> Result<Vec<(PolicyName, Spec)>, String> { policy::file::parse(text) }
fn policy_file_read(text: &str, options: &Options) -> Result<Contents, String> { policy::file::read(text, options) }
const _: u16 = policy::flow::FIRST_EPHEMERAL_PORT;
fn policy_flow_judge(client: Option<&Guard>, server: Option<&Guard>, attempt: Attempt) -> FlowVerdict {
    policy::flow::judge(client, server, attempt)
}

struct Frozen<T>(T);

impl Frozen<Allow> {
    fn _literal() -> Allow { Allow { peers: any::<Option<Vec<Peers>>>(), ports: any::<Option<Vec<PortRange>>>() } }
    fn concerns_groups(this: &Allow) -> bool { Allow::concerns_groups(this) }
    fn has_peer(this: &Allow, address: Ipv4Addr) -> bool { Allow::has_peer(this, address) }
    fn has_blocks(this: &Allow) -> bool { Allow::has_blocks(this) }
}
impl Frozen<Circumstances> {
    fn _fields(value: Circumstances) {
        let _: bool = value.audits;
        let _: bool = value.passes_multicast;
        let _: BTreeSet<String> = value.exempt;
        let _: Vec<SocketAddrV4> = value.name_servers;
        let _: BTreeMap<Ipv4Addr, BTreeSet<Ipv4Addr>> = value.outdated;
    }
}
impl Frozen<Claim> {
    fn _literal() -> Claim { Claim { addresses: any::<Vec<Ipv4Addr>>(), identity: any::<policy::Identity>() } }
}
impl Frozen<Cluster> {
    fn set(this: &mut Cluster, key: &str, object: Option<ClusterObject>) -> bool { Cluster::set(this, key, object) }
    fn keys(this: &Cluster) -> impl Iterator<Item = String> { Cluster::keys(this) }
    fn has_policies(this: &Cluster) -> bool { Cluster::has_policies(this) }
    fn awaits(this: &Cluster, identity: &policy::Identity) -> bool { Cluster::awaits(this, identity) }
    fn workload(this: &Cluster, identity: &policy::Identity) -> Arc<Workload> { Cluster::workload(this, identity) }
    fn world<'a>(
        this: &Cluster, of_network: Arc<Policies>, reports: impl IntoIterator<Item = &'a HostReport>,
    ) -> World {
        Cluster::world(this, of_network, reports)
    }
}
impl Frozen<Compiler> {
    fn compile(this: &mut Compiler, world: Arc<World>, endpoints: &[Endpoint], audits: bool) -> Plan {
        Compiler::compile(this, world, endpoints, audits)
    }
    fn rulebook(this: &mut Compiler, world: Arc<World>, endpoints: &[Endpoint], host: &Circumstances) -> Rulebook {
        Compiler::rulebook(this, world, endpoints, host)
    }
}
impl Frozen<Details> {
    fn _fields(value: Details) {
        let _: Vec<Mac> = value.macs;
        let _: Vec<Ipv4Addr> = value.isolated;
        let _: bool = value.has_foreign_sources;
        let _: Vec<Ipv4Addr> = value.exposed;
        let _: Vec<Ipv4Addr> = value.underlay;
        let _: Vec<SocketAddrV4> = value.name_servers;
        let _: bool = value.passes_multicast;
        let _: bool = value.audits;
        let _: Vec<OpenWay> = value.open_ways;
        let _: Option<Ipv6Prefix> = value.ipv6_prefix;
    }
}
impl Frozen<Direction> {
    fn _variants(value: Direction) {
        match value {
            Direction::Ingress | Direction::Egress => {}
        }
    }
}
impl Frozen<Endpoint> {
    fn _literal() -> Endpoint {
        Endpoint {
            device: any::<String>(),
            mac: any::<Mac>(),
            addresses: any::<Vec<Ipv4Addr>>(),
            workload: any::<Arc<Workload>>(),
        }
    }
}
impl Frozen<FrameFault> {
    fn _variants(value: FrameFault) {
        match value {
            FrameFault::SourceMac { .. }
            | FrameFault::SourceAddress { .. }
            | FrameFault::Tagged
            | FrameFault::SentOther
            | FrameFault::ReceivedOther
            | FrameFault::Destination
            | FrameFault::Group { .. }
            | FrameFault::Ipv6Source { .. }
            | FrameFault::Ipv6Group { .. }
            | FrameFault::RouterMessage
            | FrameFault::HiddenProtocol
            | _ => {}
        }
        FrameFault::SourceMac(any::<Mac>());
        FrameFault::SourceAddress(any::<Ipv4Addr>(), any::<Option<Ipv4Addr>>());
        FrameFault::Group(any::<Attempt>());
        FrameFault::Ipv6Source(any::<Ipv6Addr>(), any::<Option<Ipv6Addr>>());
        FrameFault::Ipv6Group(any::<Ipv6Attempt>());
    }
    const fn is_forgery(this: FrameFault) -> bool { FrameFault::is_forgery(this) }
}
impl Frozen<FullReport> {
    fn _fields(value: FullReport) {
        let _: HostReport = value.summary;
        let _: Option<Details> = value.details;
    }
    const fn new(summary: HostReport, details: Details) -> FullReport { FullReport::new(summary, details) }
    fn addresses(this: &FullReport) -> impl Iterator<Item = Ipv4Addr> { FullReport::addresses(this) }
    fn isolated(this: &FullReport) -> Vec<Ipv4Addr> { FullReport::isolated(this) }
}
impl Frozen<Given> {
    fn _fields(value: Given) {
        let _: Arc<BTreeSet<Ipv4Addr>> = value.addresses;
        let _: Arc<BTreeSet<Ipv4Addr>> = value.isolated;
        let _: Option<BTreeSet<Mac>> = value.macs;
    }
    fn collect<'a>(world: &World, reports: impl IntoIterator<Item = &'a FullReport>, before: &Given) -> Given {
        Given::collect(world, reports, before)
    }
    fn spares_mac(this: &Given, mac: Mac) -> bool { Given::spares_mac(this, mac) }
    fn spares_packet(this: &Given, from: Ipv4Addr, to: Ipv4Addr) -> bool { Given::spares_packet(this, from, to) }
}
impl Frozen<Guard> {
    fn _literal() -> Guard {
        Guard {
            mac: any::<Mac>(),
            addresses: any::<Vec<Ipv4Addr>>(),
            ingress: any::<Option<Vec<Allow>>>(),
            egress: any::<Option<Vec<Allow>>>(),
        }
    }
    fn sends_to_group(this: &Guard, packet: Attempt) -> bool { Guard::sends_to_group(this, packet) }
    fn hears_group(this: &Guard, packet: Attempt, given: &Given) -> bool { Guard::hears_group(this, packet, given) }
    const fn closed() -> Guard { Guard::closed() }
    fn rules<'this>(this: &'this Guard, direction: Direction) -> Option<&'this [Allow]> {
        Guard::rules(this, direction)
    }
    const fn is_isolated(this: &Guard) -> bool { Guard::is_isolated(this) }
    const fn may_send(this: &Guard, kind: Kind, to: Mac) -> bool { Guard::may_send(this, kind, to) }
    fn may_receive(this: &Guard, kind: Kind, to: Mac) -> bool { Guard::may_receive(this, kind, to) }
}
impl Frozen<Holders> {
    fn get<'this>(this: &'this Holders, address: &Ipv4Addr) -> Option<&'this Arc<Workload>> {
        Holders::get(this, address)
    }
    fn iter<'this>(this: &'this Holders) -> impl Iterator<Item = (&'this Ipv4Addr, &'this Arc<Workload>)> {
        Holders::iter(this)
    }
}
impl Frozen<HostReport> {
    fn _literal() -> HostReport {
        HostReport {
            fault: any::<Option<String>>(),
            isolates: any::<bool>(),
            keys: any::<Option<BTreeSet<String>>>(),
            claims: any::<Vec<Claim>>(),
        }
    }
    fn new(claims: Vec<Claim>, policies: &Policies) -> HostReport { HostReport::new(claims, policies) }
    fn keys_of(policies: &Policies) -> BTreeSet<String> { HostReport::keys_of(policies) }
    fn with_keys(claims: Vec<Claim>, keys: BTreeSet<String>) -> HostReport { HostReport::with_keys(claims, keys) }
}
impl Frozen<policy::Identity> {
    fn _variants(value: policy::Identity) {
        match value {
            policy::Identity::Pod { .. } | policy::Identity::Container { .. } => {}
        }
        policy::Identity::Pod { pod: any::<String>(), uid: any::<Option<String>>() };
        policy::Identity::Container { container: any::<String>(), labels: any::<Option<Labels>>() };
    }
    fn name<'this>(this: &'this policy::Identity) -> &'this str { policy::Identity::name(this) }
}
impl Frozen<Ipv6Attempt> {
    fn _literal() -> Ipv6Attempt {
        Ipv6Attempt { from: any::<Ipv6Addr>(), to: any::<Ipv6Addr>(), protocol: any::<u8>(), port: any::<u16>() }
    }
    const fn like(service: Attempt, from: Ipv6Addr, to: Ipv6Addr) -> Ipv6Attempt {
        Ipv6Attempt::like(service, from, to)
    }
}
impl Frozen<Ipv6Compiler> {
    fn world(this: &mut Ipv6Compiler, world: &Arc<World>, prefix: Ipv6Prefix) -> Ipv6World {
        Ipv6Compiler::world(this, world, prefix)
    }
    fn add_to(this: &mut Ipv6Compiler, rulebook: &mut Rulebook, endpoints: &[Endpoint], host: &Circumstances) {
        Ipv6Compiler::add_to(this, rulebook, endpoints, host)
    }
}
impl Frozen<Ipv6Rules> {
    fn _fields(value: Ipv6Rules) {
        let _: Arc<Twins> = value.twins;
        let _: Arc<Plan> = value.plan;
        let _: Option<Arc<BTreeSet<Mac>>> = value.checked_senders;
    }
    fn distrust_other_hosts<'a>(this: &mut Ipv6Rules, reports: impl Iterator<Item = &'a FullReport> + Clone) {
        Ipv6Rules::distrust_other_hosts(this, reports)
    }
}
impl Frozen<Ipv6World> {
    fn _fields(value: Ipv6World) {
        let _: Arc<Twins> = value.twins;
        let _: Arc<World> = value.world;
    }
    fn of(world: &World, prefix: Ipv6Prefix) -> Ipv6World { Ipv6World::of(world, prefix) }
    fn judge(this: &Ipv6World, attempt: Ipv6Attempt) -> PolicyVerdict { Ipv6World::judge(this, attempt) }
}
impl Frozen<Kind> {
    fn _variants(value: Kind) {
        match value {
            Kind::Arp | Kind::Ipv4 | Kind::Tagged | Kind::Other => {}
        }
    }
}
impl Frozen<Members> {
    fn _literal() -> Members { Members { name: any::<String>(), addresses: any::<Arc<BTreeSet<Ipv4Addr>>>() } }
}
impl Frozen<Notice> {
    fn _variants(value: Notice) {
        match value {
            Notice::Frame { .. } | Notice::Unseen { .. } | Notice::DeniedIpv6 { .. } | _ => {}
        }
        Notice::Frame { device: any::<String>(), fault: any::<FrameFault>() };
        Notice::Unseen { source: any::<SocketAddr>(), destination: any::<SocketAddr>() };
        Notice::DeniedIpv6(any::<Ipv6Attempt>());
    }
}
impl Frozen<OpenWay> {
    fn _fields(value: OpenWay) {
        let _: Ipv4Addr = value.container;
        let _: String = value.interface;
        let _: bool = value.ingress;
        let _: bool = value.egress;
    }
    const fn new(container: Ipv4Addr, interface: String, argument2: [bool; 2]) -> OpenWay {
        OpenWay::new(container, interface, argument2)
    }
}
impl Frozen<Opening> {
    fn _variants(value: Opening) {
        match value {
            Opening::Ipv4 { .. } | Opening::Ipv6 { .. } => {}
        }
        Opening::Ipv4(any::<Attempt>());
        Opening::Ipv6(any::<Ipv6Attempt>());
    }
    const fn service(this: Opening) -> (u8, u16) { Opening::service(this) }
    const fn ipv6_ends(this: Opening) -> Option<Ipv6Ends> { Opening::ipv6_ends(this) }
    const fn new(client: IpAddr, server: SocketAddr, protocol: u8) -> Option<Opening> {
        Opening::new(client, server, protocol)
    }
}
impl Frozen<Outside> {
    fn _fields(value: Outside) {
        let _: Option<Vec<Allow>> = value.ingress;
        let _: Option<Vec<Allow>> = value.egress;
        let _: Option<(Arc<Twins>, Box<Outside>)> = value.ipv6;
    }
}
impl Frozen<Peers> {
    fn _variants(value: Peers) {
        match value {
            Peers::Ranges { .. } | Peers::Set { .. } => {}
        }
        Peers::Ranges(any::<Vec<(Ipv4Addr, Ipv4Addr)>>());
        Peers::Set(any::<Members>());
    }
}
impl Frozen<Plan> {
    fn _literal() -> Plan { Plan { guards: any::<BTreeMap<String, Arc<Guard>>>(), audits: any::<bool>() } }
    fn isolated(this: &Plan) -> usize { Plan::isolated(this) }
}
impl Frozen<Policy> {
    fn _literal() -> Policy { Policy { spec: any::<Spec>(), fault: any::<Option<String>>() } }
    fn new(value: &Value) -> Policy { Policy::new(value) }
}
impl Frozen<PortRange> {
    fn _literal() -> PortRange {
        PortRange { protocol: any::<PortProtocol>(), first: any::<u16>(), last: any::<u16>() }
    }
}
impl Frozen<Record> {
    fn _fields(value: Record) {
        let _: Subject = value.subject;
        let _: u64 = value.version;
        let _: String = value.body;
    }
    fn has_author_of(this: &Record, other: &Record) -> bool { Record::has_author_of(this, other) }
}
impl Frozen<Rulebook> {
    fn _fields(value: Rulebook) {
        let _: Arc<Plan> = value.plan;
        let _: BTreeMap<String, Sources> = value.sources;
        let _: Arc<Given> = value.given;
        let _: bool = value.passes_multicast;
        let _: BTreeMap<String, Outside> = value.outside;
        let _: Option<Ipv6Rules> = value.ipv6;
    }
    fn of(plan: Arc<Plan>) -> Rulebook { Rulebook::of(plan) }
    fn sources_of(this: &Rulebook, device: &str) -> Sources { Rulebook::sources_of(this, device) }
    fn leaves_outside_open(this: &Rulebook, device: &str, direction: Direction) -> bool {
        Rulebook::leaves_outside_open(this, device, direction)
    }
    fn has_foreign_sources(this: &Rulebook) -> bool { Rulebook::has_foreign_sources(this) }
    fn needs_given(this: &Rulebook) -> bool { Rulebook::needs_given(this) }
}
impl Frozen<Shared> {
    fn new(name: PeerName, identity: replica::Identity) -> Shared { Shared::new(name, identity) }
    fn restore(this: &mut Shared, records: Vec<Record>, now: Instant) { Shared::restore(this, records, now) }
    fn is_empty(this: &Shared) -> bool { Shared::is_empty(this) }
    fn change(
        this: &mut Shared, changes: &[PolicyChange], unix_ms: u64,
    ) -> Result<Vec<(PolicyOutcome, Arc<Record>)>, ApiError> {
        Shared::change(this, changes, unix_ms)
    }
    fn report(this: &mut Shared, report: Option<&HostReport>, unix_ms: u64) -> Result<Option<Arc<Record>>, ApiError> {
        Shared::report(this, report, unix_ms)
    }
    fn report_fully(
        this: &mut Shared, report: Option<&FullReport>, unix_ms: u64,
    ) -> Result<Option<Arc<Record>>, ApiError> {
        Shared::report_fully(this, report, unix_ms)
    }
    fn set_reachable(this: &mut Shared, peers: &BTreeSet<PeerName>, now: Instant) {
        Shared::set_reachable(this, peers, now)
    }
    fn handle_timeout(this: &mut Shared, now: Instant) { Shared::handle_timeout(this, now) }
    fn poll_timeout(this: &Shared) -> Option<Instant> { Shared::poll_timeout(this) }
    fn take_snapshot(this: &mut Shared) -> Option<Snapshot> { Shared::take_snapshot(this) }
    fn take_sync_request(this: &mut Shared) -> bool { Shared::take_sync_request(this) }
}
impl Frozen<Snapshot> {
    fn _literal() -> Snapshot {
        Snapshot {
            records: any::<BTreeMap<Subject, Arc<Record>>>(),
            reachable: any::<BTreeSet<PeerName>>(),
            is_full: any::<bool>(),
        }
    }
}
impl Frozen<Sources> {
    fn _variants(value: Sources) {
        match value {
            Sources::Own | Sources::Foreign | Sources::Any | _ => {}
        }
    }
}
impl Frozen<Spec> {
    fn pitfalls(this: &Spec, has_ipv6: bool) -> Vec<String> { Spec::pitfalls(this, has_ipv6) }
    fn serialize<__S>(__self: &Spec, __serializer: __S) -> Result<__S::Ok, __S::Error>
    where __S: Serializer {
        Spec::serialize::<__S>(__self, __serializer)
    }
    fn parse(value: &Value) -> Result<Spec, String> { Spec::parse(value) }
    fn to_json(this: &Spec) -> Value { Spec::to_json(this) }
    fn selector(this: &Spec) -> String { Spec::selector(this) }
    fn covers_whole_container(this: &Spec) -> bool { Spec::covers_whole_container(this) }
    fn for_whole_container(this: Spec) -> Spec { Spec::for_whole_container(this) }
    fn isolates(this: &Spec, direction: Direction) -> bool { Spec::isolates(this, direction) }
}
impl<'de> Frozen<Spec> {
    fn deserialize<__D>(__deserializer: __D) -> Result<Spec, __D::Error>
    where __D: Deserializer<'de> {
        Spec::deserialize::<__D>(__deserializer)
    }
}
impl Frozen<Subject> {
    fn _variants(value: Subject) {
        match value {
            Subject::Policy { .. } | Subject::Host { .. } => {}
        }
        Subject::Policy(any::<PolicyName>());
        Subject::Host(any::<PeerName>());
    }
}
impl Frozen<Twins> {
    fn new(prefix: Ipv6Prefix, blocks: impl IntoIterator<Item = Ipv6Network>) -> Twins { Twins::new(prefix, blocks) }
    const fn prefix(this: &Twins) -> Ipv6Prefix { Twins::prefix(this) }
    fn of(this: &Twins, address: Ipv6Addr) -> Ipv4Addr { Twins::of(this, address) }
    fn of_attempt(this: &Twins, attempt: Ipv6Attempt) -> Attempt { Twins::of_attempt(this, attempt) }
    fn mask_around(this: &Twins, address: Ipv6Addr, twin_mask: u32) -> u128 {
        Twins::mask_around(this, address, twin_mask)
    }
    fn addresses_of(this: &Twins, twins: &[(Ipv4Addr, Ipv4Addr)]) -> Vec<(Ipv6Addr, Ipv6Addr)> {
        Twins::addresses_of(this, twins)
    }
}
impl Frozen<Workload> {
    fn _literal() -> Workload {
        Workload {
            origin: any::<PolicyOrigin>(),
            namespace: any::<String>(),
            name: any::<String>(),
            labels: any::<Option<Labels>>(),
            known_keys: any::<Option<Arc<BTreeSet<String>>>>(),
            ports: any::<Vec<NamedPort>>(),
        }
    }
}
impl Frozen<World> {
    fn _literal() -> World {
        World {
            of_cluster: any::<Arc<Policies>>(),
            of_network: any::<Arc<Policies>>(),
            namespaces: any::<Arc<BTreeMap<String, Labels>>>(),
            workloads: any::<Holders>(),
        }
    }
    fn policies<'this>(this: &'this World, origin: PolicyOrigin) -> &'this Policies { World::policies(this, origin) }
    fn policy_count(this: &World) -> usize { World::policy_count(this) }
    fn count_selected(this: &World, origin: PolicyOrigin) -> Vec<usize> { World::count_selected(this, origin) }
    fn judge(this: &World, attempt: Attempt) -> PolicyVerdict { World::judge(this, attempt) }
    fn isolates(this: &World, workload: &Workload, direction: Direction) -> bool {
        World::isolates(this, workload, direction)
    }
    fn covers_whole(this: &World, workload: &Workload, direction: Direction) -> bool {
        World::covers_whole(this, workload, direction)
    }
    fn refusals(this: &World) -> impl FnMut(Attempt) -> bool { World::refusals(this) }
}
impl Frozen<Contents> {
    fn _fields(value: Contents) {
        let _: Vec<Entry> = value.policies;
        let _: BTreeMap<String, usize> = value.other_kinds;
        let _: usize = value.of_kubernetes;
    }
}
impl Frozen<Entry> {
    fn _fields(value: Entry) {
        let _: PolicyName = value.name;
        let _: Spec = value.spec;
        let _: usize = value.line;
    }
}
impl Frozen<Options> {
    fn _fields(value: Options) {
        let _: Option<String> = value.namespace;
        let _: bool = value.any_labels;
    }
}
impl Frozen<FlowVerdict> {
    fn _literal() -> FlowVerdict { FlowVerdict { allows: any::<bool>(), port_bits: any::<u8>() } }
}

fn traits0<T>()
where T: for<'de> Deserialize<'de> {
}
const _: &[fn()] = &[traits0::<Details>, traits0::<HostReport>];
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
const _: &[fn()] = &[traits1::<Direction>];
fn traits2<T>()
where T: for<'de> Deserialize<'de> + Serialize + Clone + Eq + Ord + PartialEq + PartialOrd + Debug + Send + Sync {
}
const _: &[fn()] = &[traits2::<Subject>];
fn traits3<T>()
where T: for<'de> Deserialize<'de> + Serialize + Clone + Eq + PartialEq + Default + Debug + Send + Sync {
}
const _: &[fn()] = &[traits3::<FullReport>, traits3::<Spec>];
fn traits4<T>()
where T: for<'de> Deserialize<'de> + Serialize + Clone + Eq + PartialEq + Debug + Send + Sync {
}
const _: &[fn()] = &[traits4::<Claim>, traits4::<policy::Identity>, traits4::<OpenWay>, traits4::<Record>];
fn traits5<T>()
where T: Replica + Debug + Send + Sync {
}
const _: &[fn()] = &[traits5::<Shared>];
fn traits6<T>()
where T: Serialize + Clone + Eq + PartialEq + Default + Debug + Send + Sync {
}
const _: &[fn()] = &[traits6::<Details>, traits6::<HostReport>];
fn traits7<T>()
where T: Clone + Eq + Ord + PartialEq + PartialOrd + Debug + Display + Copy + Send + Sync {
}
const _: &[fn()] = &[traits7::<FrameFault>];
fn traits8<T>()
where T: Clone + Eq + Ord + PartialEq + PartialOrd + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits8::<Ipv6Attempt>, traits8::<Opening>, traits8::<PortRange>];
fn traits9<T>()
where T: Clone + Eq + PartialEq + Default + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits9::<Sources>];
fn traits10<T>()
where T: Clone + Eq + PartialEq + Default + Debug + Send + Sync {
}
const _: &[fn()] =
    &[traits10::<Given>, traits10::<Outside>, traits10::<Plan>, traits10::<Rulebook>, traits10::<Contents>];
fn traits11<T>()
where T: Clone + Eq + PartialEq + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits11::<Kind>, traits11::<FlowVerdict>];
fn traits12<T>()
where T: Clone + Eq + PartialEq + Debug + Send + Sync {
}
const _: &[fn()] = &[
    traits12::<Allow>, traits12::<Guard>, traits12::<Ipv6Rules>, traits12::<Members>, traits12::<Notice>,
    traits12::<Peers>, traits12::<Policy>, traits12::<Twins>, traits12::<Workload>, traits12::<Entry>,
];
fn traits13<T>()
where T: Clone + Default + Debug + Send + Sync {
}
const _: &[fn()] =
    &[traits13::<Circumstances>, traits13::<Holders>, traits13::<Snapshot>, traits13::<World>, traits13::<Options>];
fn traits14<T>()
where T: Clone + Debug + Send + Sync {
}
const _: &[fn()] = &[traits14::<Endpoint>, traits14::<Ipv6World>];
fn traits15<T>()
where T: Default + Debug + Send + Sync {
}
const _: &[fn()] = &[traits15::<Cluster>, traits15::<Compiler>, traits15::<Ipv6Compiler>];
