//! Uses every public item of `policy` 0.3.0. Generated; do not edit.

use api::{
    ApiError, Attempt, ClusterObject, Labels, NamedPort, PolicyChange, PolicyName, PolicyOrigin, PolicyOutcome,
    PolicyVerdict, PortProtocol,
};
use model::{Mac, PeerName};
use policy::flow::FlowVerdict;
use policy::{
    Allow, Claim, Cluster, Compiler, Direction, Endpoint, Guard, Holders, HostReport, Kind, Members, Peers, Plan,
    Policies, Policy, PortRange, Record, Shared, Snapshot, Spec, Subject, Workload, World, file as _, flow as _,
};
use replica::Replica;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::hash::Hash;
use std::iter::{IntoIterator, Iterator};
use std::net::Ipv4Addr;
use std::ops::FnMut;
use std::result::Result;
use std::sync::Arc;
use std::time::Instant;

use crate::any;
const _: &str = policy::NAMESPACE_LABEL;
fn policy_policies(value: Policies) -> BTreeMap<PolicyName, Arc<Policy>> { value }
fn policy_check_name(policy: &PolicyName) -> Result<(), String> { policy::check_name(policy) }
fn policy_merge_ranges<T: Ord + Copy>(ranges: &mut Vec<(T, T)>) { policy::merge_ranges::<T>(ranges) }
fn policy_selectable(labels: Labels) -> Labels { policy::selectable(labels) }
const _: usize = policy::file::LIMIT;
fn policy_file_parse(text: &str) -> Result<Vec<(PolicyName, Spec)>, String> { policy::file::parse(text) }
const _: u16 = policy::flow::FIRST_EPHEMERAL_PORT;
fn policy_flow_judge(client: Option<&Guard>, server: Option<&Guard>, attempt: Attempt) -> FlowVerdict {
    policy::flow::judge(client, server, attempt)
}

struct Frozen<T>(T);

impl Frozen<Allow> {
    fn _literal() -> Allow { Allow { peers: any::<Option<Vec<Peers>>>(), ports: any::<Option<Vec<PortRange>>>() } }
    fn has_peer(this: &Allow, address: Ipv4Addr) -> bool { Allow::has_peer(this, address) }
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
impl Frozen<Guard> {
    fn _literal() -> Guard {
        Guard {
            mac: any::<Mac>(),
            addresses: any::<Vec<Ipv4Addr>>(),
            ingress: any::<Option<Vec<Allow>>>(),
            egress: any::<Option<Vec<Allow>>>(),
        }
    }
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
}
impl Frozen<policy::Identity> {
    fn _variants(value: policy::Identity) {
        match value {
            policy::Identity::Pod { .. } | policy::Identity::Container { .. } => {}
        }
        policy::Identity::Pod { pod: any::<String>(), uid: any::<Option<String>>() };
        policy::Identity::Container { container: any::<String>(), labels: any::<Option<Labels>>() };
    }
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
impl Frozen<Spec> {
    fn serialize<__S>(__self: &Spec, __serializer: __S) -> Result<__S::Ok, __S::Error>
    where __S: Serializer {
        Spec::serialize::<__S>(__self, __serializer)
    }
    fn parse(value: &Value) -> Result<Spec, String> { Spec::parse(value) }
    fn to_json(this: &Spec) -> Value { Spec::to_json(this) }
    fn selector(this: &Spec) -> String { Spec::selector(this) }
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
    fn refusals(this: &World) -> impl FnMut(Attempt) -> bool { World::refusals(this) }
}
impl Frozen<FlowVerdict> {
    fn _literal() -> FlowVerdict { FlowVerdict { allows: any::<bool>(), port_bits: any::<u8>() } }
}

fn traits0<T>()
where T: for<'de> Deserialize<'de> {
}
const _: &[fn()] = &[traits0::<HostReport>];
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
const _: &[fn()] = &[traits3::<Spec>];
fn traits4<T>()
where T: for<'de> Deserialize<'de> + Serialize + Clone + Eq + PartialEq + Debug + Send + Sync {
}
const _: &[fn()] = &[traits4::<Claim>, traits4::<policy::Identity>, traits4::<Record>];
fn traits5<T>()
where T: Replica + Debug + Send + Sync {
}
const _: &[fn()] = &[traits5::<Shared>];
fn traits6<T>()
where T: Serialize + Clone + Eq + PartialEq + Default + Debug + Send + Sync {
}
const _: &[fn()] = &[traits6::<HostReport>];
fn traits7<T>()
where T: Clone + Eq + Ord + PartialEq + PartialOrd + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits7::<PortRange>];
fn traits8<T>()
where T: Clone + Eq + PartialEq + Default + Debug + Send + Sync {
}
const _: &[fn()] = &[traits8::<Plan>];
fn traits9<T>()
where T: Clone + Eq + PartialEq + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits9::<Kind>, traits9::<FlowVerdict>];
fn traits10<T>()
where T: Clone + Eq + PartialEq + Debug + Send + Sync {
}
const _: &[fn()] = &[
    traits10::<Allow>, traits10::<Guard>, traits10::<Members>, traits10::<Peers>, traits10::<Policy>,
    traits10::<Workload>,
];
fn traits11<T>()
where T: Clone + Default + Debug + Send + Sync {
}
const _: &[fn()] = &[traits11::<Holders>, traits11::<Snapshot>, traits11::<World>];
fn traits12<T>()
where T: Clone + Debug + Send + Sync {
}
const _: &[fn()] = &[traits12::<Endpoint>];
fn traits13<T>()
where T: Default + Debug + Send + Sync {
}
const _: &[fn()] = &[traits13::<Cluster>, traits13::<Compiler>];
