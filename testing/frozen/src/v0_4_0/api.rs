//! Uses every public item of `api` 0.4.0. Generated; do not edit.

use api::routes::Route as _;
use api::{
    AcceleratorState, AcceleratorStatus, AddedInterface, AddressOwner, AddressSpec, AddressSpecError, AddressSpecs,
    Addresses, AddressesError, Agent, AgentHealth, AgentRequest, ApiError, AttachRequest, Attached, Attachment,
    Attempt, BanRequest, Banned, BigTcp, BlockedPort, BroadcastRoute, ClusterObject, ClusterUpdate, ConnectRequest,
    Connection, ConnectionCounts, ConnectionState, Consensus, ContainerRequest, ContainerSpec, ContainerSpecError,
    CreateNetworkRequest, Datapath, DatapathStats, Denial, DetachRequest, Detached, DirectPaths, Dispatch, DnsStatus,
    DockerCalls, DockerHost, DockerHostError, DockerListener, DropReason, DualStackDenial, Echo, EndSettings,
    EndVerdict, Endpoint, EndpointRequest, ErrorKind, ExposeRequest, ExposeScope, ExposeScopeError, ExposeTo, Exposed,
    Flow, FlowAction, FlowConnection, FlowProtocol, ForgetRequest, HandshakeFailure, Health, Hidden, HideRequest,
    HostStatus, ImageLabels, Interface, InterfaceLabels, InterfaceNaming, InterfaceRef, InterfaceRequest,
    InterfaceRoute, IpamState, IpamStatus, Ipv6Ends, Ipv6Probe, Ipv6Status, IsolatedContainer, JoinRequest,
    LabelChange, LabelRequest, LabelWriter, Labels, ListedNetwork, ListedPolicy, LookupRequest, Loss, MacEntry,
    MakeRoomRequest, MeshKind, NameDispute, NameEntry, NameRequest, NamedPort, NamesFill, NetworkOnHost, NetworkRef,
    NetworkSpec, NetworksReport, NetworksRequest, OffloadTest, OwnershipChange, PacketFilter, PairsRequest,
    PasswordChanged, PasswordRequest, PasswordState, PathPing, PathReason, Peer, PeerConnection, PeerCounts, PeerKey,
    PeerQuery, PeerRef, PeerStatus, PeersPage, PendingAddress, Perf, PerfLimit, PerfLimitKind, PerfRequest, Ping,
    PingRequest, PoliciesChanged, PoliciesRequest, PolicyChange, PolicyEvent, PolicyExplanation, PolicyGap, PolicyMode,
    PolicyName, PolicyOrigin, PolicyOutcome, PolicyPreview, PolicyStatus, PolicyVerdict, PortFault, PortProtocol,
    PortState, Probe, Problem, ProblemKind, Protocol, RelayCause, RemovePeersRequest, RemovedPeer, RenameRequest,
    Repair, RepairKind, Report, ReserveRequest, Route, RouteFault, RouterStatus, Ruling, Runtime, RuntimeNetwork,
    Security, ShortPeer, Sighting, SmallDevice, Speed, StagedFlow, StationTable, StatusReport, Stopping, StoreReason,
    StoreState, StoreStatus, SubnetRequest, Tag, Trace, TraceAction, TraceCause, TraceCauseKind, TraceDecision,
    TraceDrop, TraceEnd, TraceHop, TraceHost, TraceNext, TraceRequest, TraceStation, Traffic, Tunnel, UnicastRoute,
    VerdictRequest, routes as _,
};
use http::{Method, StatusCode};
use ipnetwork::{IpNetwork, Ipv4Network};
use model::{ContainerId, IfName, Ipv6Prefix, Mac, NickName, PathKind, PeerName, ShortId, Target, Uid, Vni};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::iter::{FromIterator, Iterator};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4};
use std::ops::{Deref, FnMut};
use std::path::PathBuf;
use std::result::Result;
use std::str::FromStr;
use std::time::Duration;

use crate::any;
const _: usize = api::ADDRESSES_LIMIT;
const _: &str = api::DEFAULT_DOCKER_SOCKET;
const _: &str = api::DEFAULT_NETWORK;
const _: &str = api::DEFAULT_SOCKET;
const _: &str = api::DOCKER_HOSTS;
const _: u16 = api::DOCKER_PORT;
const _: u16 = api::DOCKER_PROXY_PORT;
const _: &str = api::HOLDER_PREFIX;
const _: &str = api::HOST_CONTAINER;
const _: usize = api::LABELS_LIMIT;
fn api_labels(value: Labels) -> BTreeMap<String, String> { value }
const _: u8 = api::MAX_DIVIDED_PREFIX;
const _: &str = api::NAMESPACE_FROM_LABEL;
const _: &str = api::NAMESPACE_LABEL;
const _: usize = api::NAMES_LIMIT;
const _: [&str; 2] = api::NETNS_DIRECTORIES;
const _: usize = api::NETWORKS_LIMIT;
const _: usize = api::NETWORK_LIST_LIMIT;
const _: usize = api::NETWORK_NAME_LIMIT;
const _: usize = api::PEERS_LIMIT;
const _: usize = api::POD_LIMIT;
const _: Duration = api::RECONNECT_TIME;
const _: usize = api::REQUEST_LIMIT;
const _: usize = api::ROUTES_LIMIT;
const _: usize = api::SHORT_ID;
fn api_ipv4_addresses(addresses: &[IpNetwork]) -> Vec<Ipv4Addr> { api::ipv4_addresses(addresses) }
fn api_ipv4_networks(addresses: &[IpNetwork]) -> Vec<Ipv4Network> { api::ipv4_networks(addresses) }
fn api_is_driver_id(id: &str) -> bool { api::is_driver_id(id) }
fn api_openapi() -> Value { api::openapi() }
fn api_parse_cidr(text: &str) -> Result<IpNetwork, AddressesError> { api::parse_cidr(text) }
fn api_reserved_for(address: Ipv4Addr) -> ContainerId { api::reserved_for(address) }
fn api_short_id(id: &str) -> &str { api::short_id(id) }
const _: fn() -> &'static Route<ContainerRequest, ()> = || &api::routes::ABANDON_ENDPOINT;
const _: fn() -> &'static Route<InterfaceRequest, AddedInterface> = || &api::routes::ADD_INTERFACE;
const _: fn() -> &'static Route<NameRequest, Vec<NameEntry>> = || &api::routes::ADD_NAMES;
const _: fn() -> &'static Route<AgentHealth, ()> = || &api::routes::AGENT_HEALTH;
const _: fn() -> &'static Route<AttachRequest, Attached> = || &api::routes::ATTACH;
const _: fn() -> &'static Route<BanRequest, Banned> = || &api::routes::BAN;
const _: fn() -> &'static Route<LabelChange, ()> = || &api::routes::CHANGE_LABELS;
const _: fn() -> &'static Route<PoliciesRequest, PoliciesChanged> = || &api::routes::CHANGE_POLICIES;
const _: fn() -> &'static Route<InterfaceRef, Interface> = || &api::routes::CHECK_INTERFACE;
const _: fn() -> &'static Route<SubnetRequest, IpNetwork> = || &api::routes::CLAIM_SUBNET;
const _: fn() -> &'static Route<ConnectRequest, Vec<Target>> = || &api::routes::CONNECT;
const _: fn() -> &'static Route<(), Vec<Connection>> = || &api::routes::CONNECTIONS;
const _: fn() -> &'static Route<(), Vec<Attachment>> = || &api::routes::CONTAINERS;
const _: fn() -> &'static Route<EndpointRequest, Endpoint> = || &api::routes::CREATE_ENDPOINT;
const _: fn() -> &'static Route<CreateNetworkRequest, NetworkSpec> = || &api::routes::CREATE_NETWORK;
const _: fn() -> &'static Route<ContainerRequest, ()> = || &api::routes::DELETE_ENDPOINT;
const _: fn() -> &'static Route<(), Vec<Denial>> = || &api::routes::DENIALS;
const _: fn() -> &'static Route<DetachRequest, Detached> = || &api::routes::DETACH;
const _: fn() -> &'static Route<AgentRequest, ()> = || &api::routes::DISMISS_AGENT;
const _: fn() -> &'static Route<DockerCalls, ()> = || &api::routes::DOCKER_CALLS;
const _: fn() -> &'static Route<(), Vec<DualStackDenial>> = || &api::routes::DUAL_STACK_DENIALS;
const _: fn() -> &'static Route<VerdictRequest, PolicyExplanation> = || &api::routes::EXPLAIN_POLICIES;
const _: fn() -> &'static Route<ExposeRequest, Exposed> = || &api::routes::EXPOSE;
const _: fn() -> &'static Route<(), Vec<Flow>> = || &api::routes::FLOWS;
const _: fn() -> &'static Route<ForgetRequest, Vec<Target>> = || &api::routes::FORGET;
const _: fn() -> &'static Route<ContainerRequest, ()> = || &api::routes::FORGET_CONTAINER;
const _: fn() -> &'static Route<NetworkRef, ()> = || &api::routes::FORGET_NETWORK;
const _: fn() -> &'static Route<(), Health> = || &api::routes::HEALTH;
const _: fn() -> &'static Route<HideRequest, Hidden> = || &api::routes::HIDE;
const _: fn() -> &'static Route<(), Vec<Interface>> = || &api::routes::INTERFACES;
const _: fn() -> &'static Route<(), IpamStatus> = || &api::routes::IPAM;
const _: fn() -> &'static Route<(), Ipv6Status> = || &api::routes::IPV6;
const _: fn() -> &'static Route<JoinRequest, Attached> = || &api::routes::JOIN_ENDPOINT;
const _: fn() -> &'static Route<(), Vec<PeerKey>> = || &api::routes::KEYS;
const _: fn() -> &'static Route<(), Vec<InterfaceLabels>> = || &api::routes::LABELS;
const _: fn() -> &'static Route<LookupRequest, Vec<Ipv4Addr>> = || &api::routes::LOOKUP;
const _: fn() -> &'static Route<(), Vec<MacEntry>> = || &api::routes::MACS;
const _: fn() -> &'static Route<MakeRoomRequest, ()> = || &api::routes::MAKE_ROOM;
const _: fn() -> &'static Route<(), Vec<NameEntry>> = || &api::routes::NAMES;
const _: fn() -> &'static Route<(), bool> = || &api::routes::NEEDS_LABELS;
const _: fn() -> &'static Route<(), Vec<ListedNetwork>> = || &api::routes::NETWORKS;
const _: fn() -> &'static Route<(), Value> = || &api::routes::OPENAPI;
const _: fn() -> &'static Route<PairsRequest, Vec<Flow>> = || &api::routes::PAIR_FLOWS;
const _: fn() -> &'static Route<PasswordRequest, PasswordChanged> = || &api::routes::PASSWORD;
const _: fn() -> &'static Route<PeersPage, Vec<Peer>> = || &api::routes::PEERS;
const _: fn() -> &'static Route<PeerQuery, Vec<Attachment>> = || &api::routes::PEER_CONTAINERS;
const _: fn() -> &'static Route<PeerQuery, PeerStatus> = || &api::routes::PEER_STATUS;
const _: fn() -> &'static Route<PerfRequest, Perf> = || &api::routes::PERF;
const _: fn() -> &'static Route<PingRequest, Ping> = || &api::routes::PING;
const _: fn() -> &'static Route<(), Vec<ListedPolicy>> = || &api::routes::POLICIES;
const _: fn() -> &'static Route<(), Vec<PolicyEvent>> = || &api::routes::POLICY_EVENTS;
const _: fn() -> &'static Route<(), Vec<PolicyGap>> = || &api::routes::POLICY_GAPS;
const _: fn() -> &'static Route<VerdictRequest, PolicyVerdict> = || &api::routes::POLICY_VERDICT;
const _: fn() -> &'static Route<EndpointRequest, ()> = || &api::routes::PREPARE_ENDPOINT;
const _: fn() -> &'static Route<PoliciesRequest, PolicyPreview> = || &api::routes::PREVIEW_POLICIES;
const _: fn() -> &'static Route<(), IpamStatus> = || &api::routes::PRIME;
const _: fn() -> &'static Route<TraceRequest, Ipv6Probe> = || &api::routes::PROBE_IPV6;
const _: fn() -> &'static Route<ContainerRequest, ()> = || &api::routes::RELEASE_ADDRESS;
const _: fn() -> &'static Route<InterfaceRef, ()> = || &api::routes::REMOVE_INTERFACE;
const _: fn() -> &'static Route<NameRequest, usize> = || &api::routes::REMOVE_NAMES;
const _: fn() -> &'static Route<RemovePeersRequest, Vec<RemovedPeer>> = || &api::routes::REMOVE_PEERS;
const _: fn() -> &'static Route<RenameRequest, ()> = || &api::routes::RENAME;
const _: fn() -> &'static Route<PeersPage, Report> = || &api::routes::REPORT;
const _: fn() -> &'static Route<NetworksReport, ()> = || &api::routes::REPORT_NETWORKS;
const _: fn() -> &'static Route<ReserveRequest, IpNetwork> = || &api::routes::RESERVE_ADDRESS;
const _: fn() -> &'static Route<(), Stopping> = || &api::routes::RESET;
const _: fn() -> &'static Route<(), Vec<UnicastRoute>> = || &api::routes::ROUTES;
const _: fn() -> &'static Route<(), Ipv6Status> = || &api::routes::SETTLE_IPV6;
const _: fn() -> &'static Route<LabelRequest, ()> = || &api::routes::SET_LABELS;
const _: fn() -> &'static Route<NetworksRequest, ()> = || &api::routes::SET_NETWORKS;
const _: fn() -> &'static Route<(), Vec<StagedFlow>> = || &api::routes::STAGED_FLOWS;
const _: fn() -> &'static Route<(), StatusReport> = || &api::routes::STATUS;
const _: fn() -> &'static Route<(), Stopping> = || &api::routes::STOP;
const _: fn() -> &'static Route<(), Vec<Target>> = || &api::routes::TARGETS;
const _: fn() -> &'static Route<PeerQuery, OffloadTest> = || &api::routes::TEST_OFFLOADS;
const _: fn() -> &'static Route<TraceRequest, Trace> = || &api::routes::TRACE;
const _: fn() -> &'static Route<ClusterUpdate, ()> = || &api::routes::UPDATE_CLUSTER;
const _: fn() -> &'static Route<ContainerRequest, ()> = || &api::routes::WITHDRAW_ENDPOINT;

struct Frozen<T>(T);

impl Frozen<AcceleratorState> {
    fn _variants(value: AcceleratorState) {
        match value {
            AcceleratorState::On | AcceleratorState::Off | AcceleratorState::Unavailable => {}
        }
    }
}
impl Frozen<AcceleratorStatus> {
    fn _literal() -> AcceleratorStatus {
        AcceleratorStatus {
            state: any::<AcceleratorState>(),
            reason: any::<Option<String>>(),
            ports: any::<usize>(),
            flows: any::<usize>(),
        }
    }
}
impl Frozen<AddedInterface> {
    fn _literal() -> AddedInterface {
        AddedInterface {
            interface: any::<Interface>(),
            gateway: any::<Option<Ipv4Addr>>(),
            dns_domain: any::<Option<String>>(),
            warnings: any::<Vec<String>>(),
        }
    }
    fn gateway_for(this: &AddedInterface, address: IpNetwork) -> Option<IpAddr> {
        AddedInterface::gateway_for(this, address)
    }
}
impl Frozen<AddressOwner> {
    fn _literal() -> AddressOwner {
        AddressOwner { peer: any::<PeerRef>(), addresses: any::<u32>(), reachable: any::<bool>(), own: any::<bool>() }
    }
}
impl Frozen<AddressSpecError> {
    fn _variants(value: AddressSpecError) {
        match value {
            AddressSpecError::Address { .. }
            | AddressSpecError::HostBits { .. }
            | AddressSpecError::TooSmall { .. }
            | AddressSpecError::NotIpv4 { .. }
            | AddressSpecError::Duplicate { .. } => {}
        }
        AddressSpecError::Address(any::<AddressesError>());
        AddressSpecError::HostBits(any::<Ipv4Network>());
        AddressSpecError::TooSmall(any::<Ipv4Network>());
        AddressSpecError::NotIpv4(any::<String>());
        AddressSpecError::Duplicate(any::<AddressSpec>());
    }
}
impl Frozen<AddressSpec> {
    fn _variants(value: AddressSpec) {
        match value {
            AddressSpec::DefaultSubnet | AddressSpec::Subnet { .. } | AddressSpec::Address { .. } => {}
        }
        AddressSpec::Subnet(any::<Ipv4Network>());
        AddressSpec::Address(any::<IpNetwork>());
    }
}
impl Frozen<AddressesError> {
    fn _variants(value: AddressesError) {
        match value {
            AddressesError::Malformed { .. }
            | AddressesError::NotAStation { .. }
            | AddressesError::Duplicate { .. }
            | AddressesError::Overlap { .. }
            | AddressesError::TooMany { .. } => {}
        }
        AddressesError::Malformed(any::<String>());
        AddressesError::NotAStation(any::<IpNetwork>());
        AddressesError::Duplicate(any::<IpAddr>());
        AddressesError::Overlap(any::<IpNetwork>(), any::<IpNetwork>());
        AddressesError::TooMany(any::<usize>());
    }
}
impl Frozen<AgentHealth> {
    fn _fields(value: AgentHealth) {
        let _: Agent = value.agent;
        let _: Option<String> = value.fault;
    }
    const INTERVAL: Duration = AgentHealth::INTERVAL;
    const fn new(agent: Agent, fault: Option<String>) -> AgentHealth { AgentHealth::new(agent, fault) }
}
impl Frozen<AgentRequest> {
    fn _fields(value: AgentRequest) { let _: Agent = value.agent; }
    const fn new(agent: Agent) -> AgentRequest { AgentRequest::new(agent) }
}
impl Frozen<Agent> {
    fn _variants(value: Agent) {
        match value {
            Agent::WeaveDocker | Agent::WeaveKube | _ => {}
        }
    }
}
impl Frozen<ApiError> {
    fn _literal() -> ApiError { ApiError { message: any::<String>(), kind: any::<ErrorKind>() } }
    fn new(kind: ErrorKind, message: impl Into<String>) -> ApiError { ApiError::new(kind, message) }
    fn status(this: &ApiError) -> StatusCode { ApiError::status(this) }
}
impl Frozen<AttachRequest> {
    fn _literal() -> AttachRequest {
        AttachRequest {
            container: any::<ContainerSpec>(),
            addresses: any::<AddressSpecs>(),
            multicast_route: any::<bool>(),
            dns: any::<bool>(),
            name: any::<Option<String>>(),
            id: any::<Option<ContainerId>>(),
            force: any::<bool>(),
        }
    }
}
impl Frozen<Attached> {
    fn _literal() -> Attached {
        Attached {
            container: any::<ContainerId>(),
            interface: any::<IfName>(),
            mac: any::<Mac>(),
            addresses: any::<Vec<IpNetwork>>(),
            granted: any::<Vec<IpNetwork>>(),
            warnings: any::<Vec<String>>(),
        }
    }
}
impl Frozen<Attachment> {
    fn _literal() -> Attachment {
        Attachment {
            container: any::<ContainerId>(),
            netns: any::<Option<String>>(),
            interface: any::<Option<IfName>>(),
            host_interface: any::<Option<IfName>>(),
            mac: any::<Mac>(),
            addresses: any::<Vec<IpNetwork>>(),
            names: any::<Vec<String>>(),
            pod: any::<Option<String>>(),
        }
    }
    fn title<'this>(this: &'this Attachment) -> &'this str { Attachment::title(this) }
    fn all_names(this: &Attachment) -> Vec<String> { Attachment::all_names(this) }
    fn is_called(this: &Attachment, name: &str) -> bool { Attachment::is_called(this, name) }
}
impl Frozen<Attempt> {
    fn _literal() -> Attempt {
        Attempt { from: any::<Ipv4Addr>(), to: any::<Ipv4Addr>(), protocol: any::<u8>(), port: any::<u16>() }
    }
    const ICMP: u8 = Attempt::ICMP;
    fn service(this: &Attempt) -> String { Attempt::service(this) }
    const fn tcp(client: Ipv4Addr, server: SocketAddrV4) -> Attempt { Attempt::tcp(client, server) }
}
impl Frozen<BanRequest> {
    fn _literal() -> BanRequest { BanRequest { peer: any::<String>(), refused: any::<bool>() } }
}
impl Frozen<Banned> {
    fn _literal() -> Banned { Banned { peer: any::<PeerName>(), key: any::<String>() } }
}
impl Frozen<BigTcp> {
    fn _literal() -> BigTcp { BigTcp { size: any::<Option<u32>>(), small: any::<Vec<SmallDevice>>() } }
}
impl Frozen<BlockedPort> {
    fn _literal() -> BlockedPort { BlockedPort { device: any::<String>(), fault: any::<PortFault>() } }
}
impl Frozen<BroadcastRoute> {
    fn _literal() -> BroadcastRoute { BroadcastRoute { source: any::<PeerRef>(), via: any::<Vec<PeerRef>>() } }
}
impl Frozen<ClusterObject> {
    fn _variants(value: ClusterObject) {
        match value {
            ClusterObject::Policy { .. } | ClusterObject::Namespace { .. } | ClusterObject::Pod { .. } => {}
        }
        ClusterObject::Policy { spec: any::<Value>(), fault: any::<Option<String>>() };
        ClusterObject::Namespace { labels: any::<Labels>() };
        ClusterObject::Pod {
            uid: any::<String>(),
            labels: any::<Labels>(),
            ports: any::<Vec<NamedPort>>(),
            address: any::<Option<Ipv4Addr>>(),
        };
    }
}
impl Frozen<ClusterUpdate> {
    fn _literal() -> ClusterUpdate {
        ClusterUpdate {
            replaces: any::<bool>(),
            objects: any::<BTreeMap<String, Option<ClusterObject>>>(),
            continues: any::<bool>(),
            is_away: any::<bool>(),
        }
    }
}
impl Frozen<ConnectRequest> {
    fn _literal() -> ConnectRequest { ConnectRequest { peers: any::<Vec<Target>>(), replace: any::<bool>() } }
}
impl Frozen<ConnectionCounts> {
    fn _literal() -> ConnectionCounts {
        ConnectionCounts {
            established: any::<usize>(),
            reconnecting: any::<usize>(),
            pending: any::<usize>(),
            retrying: any::<usize>(),
            failed: any::<usize>(),
            connecting: any::<usize>(),
        }
    }
    fn of(this: &ConnectionCounts, state: ConnectionState) -> usize { ConnectionCounts::of(this, state) }
    fn total(this: &ConnectionCounts) -> usize { ConnectionCounts::total(this) }
}
impl Frozen<ConnectionState> {
    fn _variants(value: ConnectionState) {
        match value {
            ConnectionState::Established
            | ConnectionState::Reconnecting
            | ConnectionState::Pending
            | ConnectionState::Retrying
            | ConnectionState::Failed
            | ConnectionState::Connecting => {}
        }
    }
    const ALL: [ConnectionState; 6] = ConnectionState::ALL;
    const fn is_neighbor(this: ConnectionState) -> bool { ConnectionState::is_neighbor(this) }
    const fn id(this: ConnectionState) -> &'static str { ConnectionState::id(this) }
}
impl Frozen<Connection> {
    fn _literal() -> Connection {
        Connection {
            outbound: any::<bool>(),
            address: any::<Target>(),
            state: any::<ConnectionState>(),
            peer: any::<Option<PeerRef>>(),
            path: any::<Option<PathKind>>(),
            path_since_ms: any::<Option<u64>>(),
            reason: any::<Option<String>>(),
            reason_id: any::<Option<PathReason>>(),
            mtu: any::<Option<u16>>(),
            encrypted: any::<Option<bool>>(),
            rtt_us: any::<Option<u64>>(),
            loss: any::<BTreeMap<PathKind, Loss>>(),
            error: any::<Option<String>>(),
            retry_in_ms: any::<Option<u64>>(),
            reconnects: any::<u64>(),
            on_demand: any::<bool>(),
            relays_by_sleeve: any::<bool>(),
            traffic: any::<Traffic>(),
        }
    }
    const fn is_to_itself(this: &Connection) -> bool { Connection::is_to_itself(this) }
    fn loss_in_use(this: &Connection) -> Option<Loss> { Connection::loss_in_use(this) }
}
impl Frozen<Consensus> {
    fn _literal() -> Consensus { Consensus { quorum: any::<usize>(), known: any::<usize>() } }
}
impl Frozen<ContainerRequest> {
    fn _literal() -> ContainerRequest { ContainerRequest { container: any::<ContainerId>() } }
}
impl Frozen<ContainerSpecError> {
    fn _literal() -> ContainerSpecError { ContainerSpecError(any::<String>()) }
}
impl Frozen<ContainerSpec> {
    fn _variants(value: ContainerSpec) {
        match value {
            ContainerSpec::Pid { .. } | ContainerSpec::Path { .. } | ContainerSpec::Name { .. } => {}
        }
        ContainerSpec::Pid(any::<u32>());
        ContainerSpec::Path(any::<String>());
        ContainerSpec::Name(any::<String>());
    }
    const MAX: usize = ContainerSpec::MAX;
}
impl Frozen<CreateNetworkRequest> {
    fn _fields(value: CreateNetworkRequest) {
        let _: Runtime = value.runtime;
        let _: NetworkSpec = value.network;
    }
    const fn new(runtime: Runtime, network: NetworkSpec) -> CreateNetworkRequest {
        CreateNetworkRequest::new(runtime, network)
    }
}
impl Frozen<DatapathStats> {
    fn _literal() -> DatapathStats {
        DatapathStats {
            hit: any::<u64>(),
            missed: any::<u64>(),
            lost: any::<u64>(),
            flows: any::<u64>(),
            masks: any::<u64>(),
        }
    }
}
impl Frozen<Datapath> {
    fn _variants(value: Datapath) {
        match value {
            Datapath::Fastdp { .. } | Datapath::Bridge { .. } => {}
        }
        Datapath::Fastdp { name: any::<IfName>(), dispatch: any::<Dispatch>(), stats: any::<DatapathStats>() };
        Datapath::Bridge { name: any::<IfName>(), fastdp: any::<bool>(), reason: any::<String>() };
    }
}
impl Frozen<Denial> {
    fn _literal() -> Denial {
        Denial { unix_ms: any::<u64>(), dropped: any::<bool>(), verdict: any::<PolicyVerdict>() }
    }
}
impl Frozen<DetachRequest> {
    fn _literal() -> DetachRequest {
        DetachRequest { container: any::<ContainerSpec>(), addresses: any::<AddressSpecs>() }
    }
}
impl Frozen<Detached> {
    fn _literal() -> Detached {
        Detached {
            container: any::<ContainerId>(),
            addresses: any::<Vec<IpNetwork>>(),
            interface_removed: any::<bool>(),
        }
    }
}
impl Frozen<DirectPaths> {
    fn _literal() -> DirectPaths {
        DirectPaths { on_demand: any::<usize>(), limit: any::<usize>(), relayed: any::<BTreeMap<RelayCause, usize>>() }
    }
}
impl Frozen<Dispatch> {
    fn _variants(value: Dispatch) {
        match value {
            Dispatch::PerCpu { .. } | Dispatch::PerPort { .. } => {}
        }
        Dispatch::PerCpu { sockets: any::<usize>() };
        Dispatch::PerPort { sockets: any::<usize>() };
    }
}
impl Frozen<DnsStatus> {
    fn _literal() -> DnsStatus {
        DnsStatus {
            domain: any::<String>(),
            listening: any::<Vec<String>>(),
            for_containers: any::<Option<Ipv4Addr>>(),
            upstream: any::<Vec<String>>(),
            ttl: any::<u32>(),
            entries: any::<usize>(),
        }
    }
}
impl Frozen<DockerCalls> {
    fn _literal() -> DockerCalls { DockerCalls { api_us: any::<Vec<u32>>(), driver_us: any::<Vec<u32>>() } }
}
impl Frozen<DockerHost> {
    fn _variants(value: DockerHost) {
        match value {
            DockerHost::Unix { .. } | DockerHost::Tcp { .. } => {}
        }
        DockerHost::Unix(any::<PathBuf>());
        DockerHost::Tcp { host: any::<String>(), port: any::<u16>() };
    }
    fn parse(text: &str, port: u16) -> Result<DockerHost, DockerHostError> { DockerHost::parse(text, port) }
    fn for_clients(this: &DockerHost) -> DockerHost { DockerHost::for_clients(this) }
}
impl Frozen<DockerListener> {
    fn _literal() -> DockerListener { DockerListener { host: any::<DockerHost>(), tls: any::<bool>() } }
    fn all_in(text: &str) -> Vec<DockerListener> { DockerListener::all_in(text) }
}
impl Frozen<DropReason> {
    fn _variants(value: DropReason) {
        match value {
            DropReason::SwitchUnknownPort
            | DropReason::SwitchBadSource
            | DropReason::SwitchBadDestination
            | DropReason::SwitchLinkLocal
            | DropReason::SwitchSamePort
            | DropReason::SwitchBadTunnel
            | DropReason::SwitchBadTag
            | DropReason::SwitchOwnSource
            | DropReason::SwitchUnknownSource
            | DropReason::SwitchUnprovedAddress
            | DropReason::SwitchWrongRelay
            | DropReason::SwitchUnknownDestination
            | DropReason::SwitchNoRoute
            | DropReason::SwitchNoPath
            | DropReason::SwitchHairpin
            | DropReason::SwitchNobody
            | DropReason::SwitchRateLimited
            | DropReason::UpcallLost
            | DropReason::UpcallOverrun
            | DropReason::UpcallMalformed
            | DropReason::FlowRefused
            | DropReason::FlowLimit
            | DropReason::PacketRefused
            | DropReason::FastdpTooBigAnswered
            | DropReason::FastdpTooBigBySleeve
            | DropReason::FastdpTooBig
            | DropReason::FastdpHeartbeatNotSent
            | DropReason::FastdpHeartbeatNotRead
            | DropReason::FastdpHeartbeatUnknownPeer
            | DropReason::FastdpHeartbeatForged
            | DropReason::FastdpHeartbeatReplayed
            | DropReason::FastdpHeartbeatMalformed
            | DropReason::FastdpHeartbeatTooMany
            | DropReason::SleeveHeartbeatUnknownPeer
            | DropReason::SleeveHeartbeatForged
            | DropReason::SleeveHeartbeatReplayed
            | DropReason::SleeveHeartbeatMalformed
            | DropReason::SleeveHeartbeatTooMany
            | DropReason::SleeveUnknownSession
            | DropReason::SleeveRefused
            | DropReason::SleeveUnprovedAddress
            | DropReason::SleeveNoPath
            | DropReason::SleeveNoKey
            | DropReason::SleeveMalformed
            | DropReason::SleeveSendFull
            | DropReason::SleeveReceiveFull
            | DropReason::SleeveSendFailed
            | DropReason::SleeveTapRefused
            | DropReason::SleeveControlFull
            | DropReason::SleeveTooBigAnswered
            | DropReason::SleeveTooBig
            | DropReason::SleeveFragment
            | DropReason::GossipForged
            | DropReason::GossipMalformed
            | DropReason::GossipMalformedAddresses
            | DropReason::GossipMalformedNames
            | DropReason::GossipOversized
            | DropReason::GossipOutOfBounds
            | DropReason::GossipUnfinished
            | DropReason::GossipUnread
            | DropReason::GossipNotUnderstood
            | DropReason::GossipBanned
            | DropReason::GossipUnsigned
            | DropReason::GossipRecordRefused
            | DropReason::GossipPeerLimit
            | DropReason::GossipRequestLimit
            | DropReason::GossipOrderLimit
            | DropReason::AddressesAwaitingDisk
            | DropReason::AddressesForeignKey
            | DropReason::AddressesBadSignature
            | DropReason::AddressesNoTitle
            | DropReason::AddressesOtherLineage
            | DropReason::AddressesNoQuorum
            | DropReason::AddressesNoSupport
            | DropReason::AddressesLeap
            | DropReason::AddressesOverBudget
            | DropReason::NamesOtherKey
            | DropReason::NamesBadSignature
            | DropReason::NamesWrongDigest
            | DropReason::NamesOriginFull
            | DropReason::NamesNoRoom
            | DropReason::NamesNoRoomToWait
            | DropReason::NamesEpoch
            | DropReason::DnsUnanswered
            | DropReason::DnsRefusedClient
            | DropReason::DnsConnectionLimit
            | DropReason::DnsDropped
            | DropReason::DnsReceiveFull
            | DropReason::NetlinkReceiveFull
            | DropReason::RefusedFromContainers
            | DropReason::Unknown => {}
        }
    }
    const ALL: &[DropReason] = DropReason::ALL;
    const fn id(this: DropReason) -> &'static str { DropReason::id(this) }
}
impl Frozen<DualStackDenial> {
    fn _fields(value: DualStackDenial) {
        let _: Denial = value.denial;
        let _: Option<Ipv6Ends> = value.ipv6;
    }
    const fn new(denial: Denial, ipv6: Option<Ipv6Ends>) -> DualStackDenial { DualStackDenial::new(denial, ipv6) }
}
impl Frozen<Echo> {
    fn _variants(value: Echo) {
        match value {
            Echo::Answered { .. } | Echo::Unanswered | Echo::NotSent { .. } => {}
        }
        Echo::Answered { rtt_us: any::<u64>() };
        Echo::NotSent { error: any::<String>() };
    }
    const fn is_answered(this: &Echo) -> bool { Echo::is_answered(this) }
}
impl Frozen<EndSettings> {
    fn _literal() -> EndSettings {
        EndSettings {
            route: any::<Option<RouteFault>>(),
            port: any::<Option<BlockedPort>>(),
            ignores_echoes: any::<bool>(),
        }
    }
}
impl Frozen<EndVerdict> {
    fn _literal() -> EndVerdict { EndVerdict { name: any::<String>(), ruling: any::<Ruling>() } }
}
impl Frozen<EndpointRequest> {
    fn _literal() -> EndpointRequest {
        EndpointRequest {
            container: any::<ContainerId>(),
            addresses: any::<AddressSpecs>(),
            name: any::<Option<String>>(),
        }
    }
}
impl Frozen<Endpoint> {
    fn _literal() -> Endpoint {
        Endpoint {
            container: any::<ContainerId>(),
            interface: any::<IfName>(),
            mac: any::<Mac>(),
            addresses: any::<Vec<IpNetwork>>(),
            mtu: any::<u16>(),
        }
    }
}
impl Frozen<ErrorKind> {
    fn _variants(value: ErrorKind) {
        match value {
            ErrorKind::BadInput
            | ErrorKind::Forbidden
            | ErrorKind::NotFound
            | ErrorKind::Conflict
            | ErrorKind::NotReady
            | ErrorKind::Internal => {}
        }
    }
    const fn status(this: ErrorKind) -> StatusCode { ErrorKind::status(this) }
}
impl Frozen<ExposeRequest> {
    fn _literal() -> ExposeRequest {
        ExposeRequest {
            addresses: any::<AddressSpecs>(),
            name: any::<Option<String>>(),
            masquerade: any::<bool>(),
            to: any::<Option<ExposeTo>>(),
            force: any::<bool>(),
        }
    }
}
impl Frozen<ExposeScopeError> {
    fn _variants(value: ExposeScopeError) {
        match value {
            ExposeScopeError::Unknown { .. } | ExposeScopeError::HostBits { .. } => {}
        }
        ExposeScopeError::Unknown(any::<String>());
        ExposeScopeError::HostBits(any::<IpNetwork>());
    }
}
impl Frozen<ExposeScope> {
    fn _variants(value: ExposeScope) {
        match value {
            ExposeScope::Host
            | ExposeScope::Underlay
            | ExposeScope::Docker
            | ExposeScope::Published
            | ExposeScope::Network { .. } => {}
        }
        ExposeScope::Network(any::<IpNetwork>());
    }
}
impl Frozen<ExposeTo> {
    fn scopes<'this>(this: &'this ExposeTo) -> &'this [ExposeScope] { ExposeTo::scopes(this) }
    fn has(this: &ExposeTo, scope: ExposeScope) -> bool { ExposeTo::has(this, scope) }
}
impl Frozen<Exposed> {
    fn _literal() -> Exposed { Exposed { addresses: any::<Vec<IpNetwork>>(), warnings: any::<Vec<String>>() } }
}
impl Frozen<FlowAction> {
    fn _variants(value: FlowAction) {
        match value {
            FlowAction::Output { .. }
            | FlowAction::Tunnel { .. }
            | FlowAction::PushTag { .. }
            | FlowAction::PopTag
            | FlowAction::Userspace { .. }
            | FlowAction::CheckPktLen { .. }
            | FlowAction::Conntrack
            | FlowAction::Commit
            | FlowAction::CheckPolicy
            | FlowAction::Recirculate { .. }
            | FlowAction::SetDestination { .. }
            | FlowAction::Other { .. } => {}
        }
        FlowAction::Output { port: any::<String>() };
        FlowAction::Tunnel(any::<Tunnel>());
        FlowAction::PushTag(any::<Tag>());
        FlowAction::Userspace { cookie: any::<String>() };
        FlowAction::CheckPktLen {
            max: any::<u16>(),
            greater: any::<Vec<FlowAction>>(),
            less_equal: any::<Vec<FlowAction>>(),
        };
        FlowAction::Recirculate { port: any::<String>() };
        FlowAction::SetDestination { mac: any::<Mac>() };
        FlowAction::Other { attribute: any::<u16>() };
    }
}
impl Frozen<FlowConnection> {
    fn _literal() -> FlowConnection {
        FlowConnection {
            protocol: any::<FlowProtocol>(),
            source: any::<SocketAddr>(),
            destination: any::<SocketAddr>(),
        }
    }
}
impl Frozen<FlowProtocol> {
    fn _variants(value: FlowProtocol) {
        match value {
            FlowProtocol::Tcp | FlowProtocol::Udp => {}
        }
    }
}
impl Frozen<Flow> {
    fn _literal() -> Flow {
        Flow {
            ufid: any::<String>(),
            in_port: any::<String>(),
            src: any::<Option<Mac>>(),
            dst: any::<Option<Mac>>(),
            tunnel: any::<Option<Tunnel>>(),
            tags: any::<Vec<Tag>>(),
            ethertype: any::<Option<u16>>(),
            is_reply: any::<Option<bool>>(),
            connection: any::<Option<FlowConnection>>(),
            checked: any::<Option<String>>(),
            actions: any::<Vec<FlowAction>>(),
            packets: any::<u64>(),
            bytes: any::<u64>(),
            used_ms_ago: any::<Option<u64>>(),
        }
    }
}
impl Frozen<ForgetRequest> {
    fn _literal() -> ForgetRequest { ForgetRequest { peers: any::<Vec<Target>>() } }
}
impl Frozen<HandshakeFailure> {
    fn _variants(value: HandshakeFailure) {
        match value {
            HandshakeFailure::Timeout
            | HandshakeFailure::Disconnected
            | HandshakeFailure::OtherProtocol
            | HandshakeFailure::Version
            | HandshakeFailure::WrongPassword
            | HandshakeFailure::OnePassword
            | HandshakeFailure::OtherNetwork
            | HandshakeFailure::NameCollision
            | HandshakeFailure::Banned
            | HandshakeFailure::ConnectionLimit
            | HandshakeFailure::TooManyHandshakes
            | HandshakeFailure::TooManyGuesses
            | HandshakeFailure::Unknown => {}
        }
    }
    const ALL: &[HandshakeFailure] = HandshakeFailure::ALL;
    const fn id(this: HandshakeFailure) -> &'static str { HandshakeFailure::id(this) }
}
impl Frozen<Health> {
    fn _literal() -> Health {
        Health { ready: any::<bool>(), why: any::<Option<String>>(), pid: any::<u32>(), version: any::<String>() }
    }
}
impl Frozen<Hidden> {
    fn _literal() -> Hidden { Hidden { addresses: any::<Vec<IpNetwork>>() } }
}
impl Frozen<HideRequest> {
    fn _literal() -> HideRequest { HideRequest { addresses: any::<AddressSpecs>() } }
}
impl Frozen<HostStatus> {
    fn _literal() -> HostStatus {
        HostStatus {
            filter: any::<PacketFilter>(),
            filter_error: any::<Option<String>>(),
            exposed: any::<Vec<IpNetwork>>(),
            exposed_to: any::<ExposeTo>(),
        }
    }
}
impl Frozen<ImageLabels> {
    fn _variants(value: ImageLabels) {
        match value {
            ImageLabels::Used | ImageLabels::Ignored | _ => {}
        }
    }
    const fn ignored_if(is_ignored: bool) -> ImageLabels { ImageLabels::ignored_if(is_ignored) }
    fn needs_image(this: ImageLabels, labels: &Labels) -> bool { ImageLabels::needs_image(this, labels) }
    fn apply(this: ImageLabels, labels: Labels, image: Option<&Labels>) -> Option<Labels> {
        ImageLabels::apply(this, labels, image)
    }
    fn override_label(labels: &mut Labels, key: &str, value: &str) { ImageLabels::override_label(labels, key, value) }
}
impl Frozen<InterfaceLabels> {
    fn _fields(value: InterfaceLabels) {
        let _: IfName = value.host_interface;
        let _: Option<Labels> = value.runtime;
        let _: Option<Labels> = value.administrator;
        let _: Option<ContainerId> = value.docker_id;
    }
    const fn new(host_interface: IfName, runtime: Option<Labels>, administrator: Option<Labels>) -> InterfaceLabels {
        InterfaceLabels::new(host_interface, runtime, administrator)
    }
    fn effective<'this>(this: &'this InterfaceLabels) -> Option<&'this Labels> { InterfaceLabels::effective(this) }
}
impl Frozen<InterfaceNaming> {
    fn _variants(value: InterfaceNaming) {
        match value {
            InterfaceNaming::Alternative | InterfaceNaming::Primary | InterfaceNaming::Unchanged => {}
        }
    }
}
impl Frozen<InterfaceRef> {
    fn _literal() -> InterfaceRef { InterfaceRef { container: any::<ContainerId>(), interface: any::<IfName>() } }
}
impl Frozen<InterfaceRequest> {
    fn _literal() -> InterfaceRequest {
        InterfaceRequest {
            container: any::<ContainerId>(),
            interface: any::<IfName>(),
            netns: any::<String>(),
            network: any::<ContainerId>(),
            addresses: any::<AddressSpecs>(),
            mac: any::<Option<Mac>>(),
            routes: any::<Vec<InterfaceRoute>>(),
            gateway: any::<bool>(),
            hairpin: any::<bool>(),
            multicast_route: any::<bool>(),
            names: any::<Vec<String>>(),
            pod: any::<Option<String>>(),
            pod_uid: any::<Option<String>>(),
            awaits_labels: any::<bool>(),
        }
    }
}
impl Frozen<InterfaceRoute> {
    fn _literal() -> InterfaceRoute {
        InterfaceRoute { destination: any::<IpNetwork>(), gateway: any::<Option<IpAddr>>(), metric: any::<u32>() }
    }
}
impl Frozen<Interface> {
    fn _literal() -> Interface {
        Interface {
            container: any::<ContainerId>(),
            interface: any::<IfName>(),
            network: any::<ContainerId>(),
            host_interface: any::<IfName>(),
            mac: any::<Mac>(),
            mtu: any::<u16>(),
            addresses: any::<Vec<IpNetwork>>(),
            routes: any::<Vec<InterfaceRoute>>(),
        }
    }
}
impl Frozen<IpamState> {
    fn _variants(value: IpamState) {
        match value {
            IpamState::Idle
            | IpamState::AwaitingConsensus
            | IpamState::Priming
            | IpamState::Ready
            | IpamState::Waiting
            | IpamState::Unreachable
            | IpamState::Fenced
            | IpamState::Left => {}
        }
    }
    const fn allocates(this: IpamState) -> bool { IpamState::allocates(this) }
}
impl Frozen<IpamStatus> {
    fn _literal() -> IpamStatus {
        IpamStatus {
            state: any::<IpamState>(),
            why: any::<Option<String>>(),
            range: any::<Ipv4Network>(),
            default_subnet: any::<Ipv4Network>(),
            active: any::<u32>(),
            owners: any::<Vec<AddressOwner>>(),
            pending: any::<Vec<PendingAddress>>(),
            conflicts: any::<Vec<String>>(),
            inheriting: any::<Vec<String>>(),
            limits: any::<Vec<String>>(),
            networks: any::<Vec<RuntimeNetwork>>(),
            overlaps: any::<Vec<String>>(),
            consensus: any::<Option<Consensus>>(),
        }
    }
    fn refusal(this: &IpamStatus) -> Option<String> { IpamStatus::refusal(this) }
    fn unreachable<'this>(this: &'this IpamStatus) -> impl Iterator<Item = &'this PeerRef> {
        IpamStatus::unreachable(this)
    }
}
impl Frozen<Ipv6Ends> {
    fn _literal() -> Ipv6Ends { Ipv6Ends { from: any::<Ipv6Addr>(), to: any::<Ipv6Addr>() } }
}
impl Frozen<Ipv6Probe> {
    fn _fields(value: Ipv6Probe) {
        let _: Option<Ipv6Ends> = value.ends;
        let _: Echo = value.echo;
        let _: Option<Echo> = value.large_echo;
        let _: Option<PortState> = value.tcp;
        let _: Option<PolicyVerdict> = value.policy;
        let _: bool = value.delivered;
        let _: Option<String> = value.cause;
    }
}
impl Frozen<Ipv6Status> {
    fn _fields(value: Ipv6Status) {
        let _: bool = value.enabled;
        let _: Option<Ipv6Prefix> = value.prefix;
        let _: usize = value.interfaces;
        let _: Vec<String> = value.containers_without;
        let _: Vec<PeerRef> = value.hosts_without;
    }
}
impl Frozen<IsolatedContainer> {
    fn _fields(value: IsolatedContainer) {
        let _: PeerRef = value.host;
        let _: String = value.container;
        let _: bool = value.ingress;
        let _: bool = value.egress;
    }
    const fn new(host: PeerRef, container: String, argument2: [bool; 2]) -> IsolatedContainer {
        IsolatedContainer::new(host, container, argument2)
    }
}
impl Frozen<JoinRequest> {
    fn _literal() -> JoinRequest {
        JoinRequest {
            container: any::<ContainerId>(),
            netns: any::<String>(),
            multicast_route: any::<bool>(),
            naming: any::<InterfaceNaming>(),
            dns_server: any::<Option<Ipv4Addr>>(),
        }
    }
}
impl Frozen<LabelChange> {
    fn _fields(value: LabelChange) {
        let _: ContainerSpec = value.container;
        let _: Option<ContainerId> = value.docker_id;
        let _: LabelWriter = value.writer;
        let _: Option<Labels> = value.labels;
        let _: bool = value.ahead;
    }
    const fn new(container: ContainerSpec, writer: LabelWriter, labels: Option<Labels>) -> LabelChange {
        LabelChange::new(container, writer, labels)
    }
}
impl Frozen<LabelRequest> {
    fn _literal() -> LabelRequest {
        LabelRequest { container: any::<ContainerSpec>(), labels: any::<Labels>(), ahead: any::<bool>() }
    }
}
impl Frozen<LabelWriter> {
    fn _variants(value: LabelWriter) {
        match value {
            LabelWriter::Runtime | LabelWriter::Administrator | _ => {}
        }
    }
}
impl Frozen<ListedNetwork> {
    fn _fields(value: ListedNetwork) {
        let _: String = value.name;
        let _: Vec<NetworkOnHost> = value.hosts;
        let _: Vec<String> = value.conflicts;
    }
}
impl Frozen<ListedPolicy> {
    fn _literal() -> ListedPolicy {
        ListedPolicy {
            origin: any::<PolicyOrigin>(),
            policy: any::<PolicyName>(),
            spec: any::<Value>(),
            selector: any::<String>(),
            ingress: any::<bool>(),
            egress: any::<bool>(),
            selected: any::<usize>(),
            fault: any::<Option<String>>(),
        }
    }
}
impl Frozen<LookupRequest> {
    fn _literal() -> LookupRequest { LookupRequest { name: any::<String>() } }
}
impl Frozen<Loss> {
    fn _literal() -> Loss { Loss { sent: any::<u32>(), lost: any::<u32>(), high: any::<bool>() } }
    fn ratio(this: Loss) -> f64 { Loss::ratio(this) }
}
impl Frozen<MacEntry> {
    fn _literal() -> MacEntry {
        MacEntry { mac: any::<Mac>(), peer: any::<PeerRef>(), seen_ms_ago: any::<Option<u64>>() }
    }
}
impl Frozen<MakeRoomRequest> {
    fn _fields(value: MakeRoomRequest) {
        let _: String = value.netns;
        let _: ContainerId = value.container;
    }
    const fn new(container: ContainerId, netns: String) -> MakeRoomRequest { MakeRoomRequest::new(container, netns) }
}
impl Frozen<MeshKind> {
    fn _variants(value: MeshKind) {
        match value {
            MeshKind::Full | MeshKind::Sparse => {}
        }
    }
}
impl Frozen<NameDispute> {
    fn _literal() -> NameDispute {
        NameDispute { name: any::<PeerName>(), claimant: any::<String>(), at: any::<PeerRef>() }
    }
}
impl Frozen<NameEntry> {
    fn _literal() -> NameEntry {
        NameEntry {
            name: any::<String>(),
            address: any::<Ipv4Addr>(),
            container: any::<ContainerId>(),
            peer: any::<PeerRef>(),
        }
    }
}
impl Frozen<NameRequest> {
    fn _literal() -> NameRequest {
        NameRequest {
            container: any::<Option<ContainerSpec>>(),
            addresses: any::<Vec<Ipv4Addr>>(),
            name: any::<Option<String>>(),
            force: any::<bool>(),
        }
    }
}
impl Frozen<NamedPort> {
    fn _literal() -> NamedPort {
        NamedPort { name: any::<String>(), protocol: any::<PortProtocol>(), port: any::<u16>() }
    }
}
impl Frozen<NamesFill> {
    fn _literal() -> NamesFill {
        NamesFill {
            origins: any::<usize>(),
            entries: any::<usize>(),
            bytes: any::<usize>(),
            max_bytes: any::<usize>(),
            waiting_bytes: any::<usize>(),
        }
    }
}
impl Frozen<NetworkOnHost> {
    fn _fields(value: NetworkOnHost) {
        let _: PeerRef = value.host;
        let _: bool = value.reachable;
        let _: Runtime = value.runtime;
        let _: bool = value.removed;
        let _: NetworkSpec = value.network;
    }
    const fn new(host: PeerRef, runtime: Runtime, network: NetworkSpec) -> NetworkOnHost {
        NetworkOnHost::new(host, runtime, network)
    }
}
impl Frozen<NetworkRef> {
    fn _fields(value: NetworkRef) { let _: String = value.name; }
    const fn new(name: String) -> NetworkRef { NetworkRef::new(name) }
}
impl Frozen<NetworkSpec> {
    fn _fields(value: NetworkSpec) {
        let _: String = value.name;
        let _: Vec<Ipv4Network> = value.subnets;
        let _: Vec<Ipv4Network> = value.ranges;
        let _: Vec<Ipv4Addr> = value.reserved;
        let _: Option<bool> = value.internal;
        let _: bool = value.closed;
    }
    fn new(name: impl Into<String>) -> NetworkSpec { NetworkSpec::new(name) }
    fn contains(this: &NetworkSpec, address: Ipv4Addr) -> bool { NetworkSpec::contains(this, address) }
}
impl Frozen<NetworksReport> {
    fn _fields(value: NetworksReport) {
        let _: Runtime = value.runtime;
        let _: Vec<NetworkSpec> = value.networks;
        let _: bool = value.complete;
    }
    const fn all(runtime: Runtime, networks: Vec<NetworkSpec>) -> NetworksReport {
        NetworksReport::all(runtime, networks)
    }
    fn one(runtime: Runtime, network: NetworkSpec) -> NetworksReport { NetworksReport::one(runtime, network) }
}
impl Frozen<NetworksRequest> {
    fn _literal() -> NetworksRequest { NetworksRequest { networks: any::<Vec<RuntimeNetwork>>() } }
}
impl Frozen<OffloadTest> {
    fn _literal() -> OffloadTest { OffloadTest { plain: any::<bool>(), sent: any::<bool>(), received: any::<bool>() } }
}
impl Frozen<OwnershipChange> {
    fn _literal() -> OwnershipChange {
        OwnershipChange {
            at_ms: any::<u64>(),
            first: any::<Ipv4Addr>(),
            last: any::<Ipv4Addr>(),
            from: any::<Option<PeerRef>>(),
            to: any::<PeerRef>(),
            why: any::<String>(),
            epoch: any::<u64>(),
        }
    }
}
impl Frozen<PacketFilter> {
    fn _variants(value: PacketFilter) {
        match value {
            PacketFilter::Nftables | PacketFilter::Iptables | PacketFilter::None => {}
        }
    }
}
impl Frozen<PairsRequest> {
    fn _fields(value: PairsRequest) { let _: u16 = value.keep_s; }
    const MAX_KEEP_S: u16 = PairsRequest::MAX_KEEP_S;
    const fn new(keep_s: u16) -> PairsRequest { PairsRequest::new(keep_s) }
}
impl Frozen<PasswordChanged> {
    fn _literal() -> PasswordChanged {
        PasswordChanged { password: any::<PasswordState>(), weak_password: any::<bool>() }
    }
}
impl Frozen<PasswordRequest> {
    fn _variants(value: PasswordRequest) {
        match value {
            PasswordRequest::Add { .. } | PasswordRequest::Promote | PasswordRequest::Drop => {}
        }
        PasswordRequest::Add { password: any::<String>() };
    }
}
impl Frozen<PasswordState> {
    fn _variants(value: PasswordState) {
        match value {
            PasswordState::Open | PasswordState::Set | PasswordState::Rotating => {}
        }
    }
}
impl Frozen<PathPing> {
    fn _literal() -> PathPing {
        PathPing { path: any::<PathKind>(), in_use: any::<bool>(), sent: any::<usize>(), rtts_us: any::<Vec<u64>>() }
    }
    const fn lost(this: &PathPing) -> usize { PathPing::lost(this) }
}
impl Frozen<PathReason> {
    fn _variants(value: PathReason) {
        match value {
            PathReason::NoOpenVSwitch
            | PathReason::NoVxlan
            | PathReason::NoNftables
            | PathReason::Disabled
            | PathReason::NotOffered
            | PathReason::Encrypted
            | PathReason::Relays
            | PathReason::PortInUse
            | PathReason::NeighborLimit
            | PathReason::NoFilter
            | PathReason::NoDevice
            | PathReason::NoHeartbeatYet
            | PathReason::Silent
            | PathReason::OneWay
            | PathReason::OtherMtu
            | PathReason::SmallMtu
            | PathReason::HoldOff
            | PathReason::Unknown => {}
        }
    }
    const ALL: &[PathReason] = PathReason::ALL;
    const fn id(this: PathReason) -> &'static str { PathReason::id(this) }
    const fn is_fallback(this: PathReason) -> bool { PathReason::is_fallback(this) }
}
impl Frozen<PeerConnection> {
    fn _literal() -> PeerConnection {
        PeerConnection {
            peer: any::<PeerRef>(),
            address: any::<SocketAddr>(),
            outbound: any::<bool>(),
            established: any::<bool>(),
        }
    }
}
impl Frozen<PeerCounts> {
    fn _literal() -> PeerCounts {
        PeerCounts { total: any::<usize>(), established: any::<usize>(), pending: any::<usize>() }
    }
}
impl Frozen<PeerKey> {
    fn _literal() -> PeerKey { PeerKey { peer: any::<PeerRef>(), key: any::<String>() } }
}
impl Frozen<PeerQuery> {
    fn _literal() -> PeerQuery { PeerQuery { peer: any::<Option<PeerName>>() } }
}
impl Frozen<PeerRef> {
    fn _literal() -> PeerRef { PeerRef { name: any::<PeerName>(), nickname: any::<NickName>() } }
}
impl Frozen<PeerStatus> {
    fn _literal() -> PeerStatus {
        PeerStatus {
            peer: any::<PeerRef>(),
            version: any::<Option<String>>(),
            unix_ms: any::<Option<u64>>(),
            containers: any::<Option<usize>>(),
            problems: any::<Vec<Problem>>(),
            connections: any::<Vec<Connection>>(),
            relayed: any::<BTreeMap<PeerName, RelayCause>>(),
        }
    }
}
impl Frozen<PeersPage> {
    fn _literal() -> PeersPage { PeersPage { after: any::<Option<PeerName>>(), limit: any::<Option<usize>>() } }
}
impl Frozen<Peer> {
    fn _literal() -> Peer {
        Peer {
            name: any::<PeerName>(),
            nickname: any::<NickName>(),
            uid: any::<Uid>(),
            short_id: any::<Option<ShortId>>(),
            version: any::<u64>(),
            software: any::<Option<String>>(),
            connections: any::<Vec<PeerConnection>>(),
        }
    }
    fn reference(this: &Peer) -> PeerRef { Peer::reference(this) }
}
impl Frozen<PendingAddress> {
    fn _literal() -> PendingAddress { PendingAddress { container: any::<String>(), wanted: any::<AddressSpec>() } }
}
impl Frozen<PerfLimitKind> {
    fn _variants(value: PerfLimitKind) {
        match value {
            PerfLimitKind::Underlay
            | PerfLimitKind::Path
            | PerfLimitKind::Mtu
            | PerfLimitKind::Offloads
            | PerfLimitKind::Loss
            | PerfLimitKind::Cpu => {}
        }
    }
    const fn id(this: PerfLimitKind) -> &'static str { PerfLimitKind::id(this) }
}
impl Frozen<PerfLimit> {
    fn _literal() -> PerfLimit { PerfLimit { kind: any::<PerfLimitKind>(), message: any::<String>() } }
}
impl Frozen<PerfRequest> {
    fn _literal() -> PerfRequest { PerfRequest { peer: any::<String>(), seconds: any::<u8>() } }
    const MAX_SECONDS: u8 = PerfRequest::MAX_SECONDS;
}
impl Frozen<Perf> {
    fn _literal() -> Perf {
        Perf {
            peer: any::<PeerRef>(),
            path: any::<Option<PathKind>>(),
            overlay: any::<Speed>(),
            underlay: any::<Option<Speed>>(),
            underlay_error: any::<Option<String>>(),
            limits: any::<Vec<PerfLimit>>(),
        }
    }
}
impl Frozen<PingRequest> {
    fn _literal() -> PingRequest { PingRequest { peer: any::<String>(), count: any::<u16>() } }
    const MAX_COUNT: u16 = PingRequest::MAX_COUNT;
}
impl Frozen<Ping> {
    fn _literal() -> Ping { Ping { peer: any::<PeerRef>(), paths: any::<Vec<PathPing>>() } }
}
impl Frozen<PoliciesChanged> {
    fn _literal() -> PoliciesChanged {
        PoliciesChanged { outcomes: any::<Vec<PolicyOutcome>>(), warnings: any::<Vec<String>>() }
    }
}
impl Frozen<PoliciesRequest> {
    fn _literal() -> PoliciesRequest { PoliciesRequest { changes: any::<Vec<PolicyChange>>() } }
}
impl Frozen<PolicyChange> {
    fn _literal() -> PolicyChange { PolicyChange { policy: any::<PolicyName>(), spec: any::<Option<Value>>() } }
}
impl Frozen<PolicyEvent> {
    fn _fields(value: PolicyEvent) {
        let _: u64 = value.unix_ms;
        let _: String = value.subject;
        let _: String = value.state;
        let _: Option<PeerRef> = value.author;
        let _: Option<String> = value.cause;
        let _: bool = value.is_forgery;
        let _: Option<Ipv4Addr> = value.source;
    }
    fn new(subject: String, state: &str) -> PolicyEvent { PolicyEvent::new(subject, state) }
}
impl Frozen<PolicyExplanation> {
    fn _fields(value: PolicyExplanation) {
        let _: PolicyVerdict = value.verdict;
        let _: bool = value.escapes;
        let _: Vec<String> = value.notes;
        let _: Option<Ipv6Ends> = value.ipv6;
    }
}
impl Frozen<PolicyGap> {
    fn _fields(value: PolicyGap) {
        let _: String = value.kind;
        let _: PeerRef = value.host;
        let _: String = value.container;
        let _: String = value.message;
    }
    fn new(kind: &str, host: PeerRef, container: String, message: String) -> PolicyGap {
        PolicyGap::new(kind, host, container, message)
    }
}
impl Frozen<PolicyMode> {
    fn _variants(value: PolicyMode) {
        match value {
            PolicyMode::Enforce | PolicyMode::Audit | PolicyMode::Off => {}
        }
    }
}
impl Frozen<PolicyName> {
    fn _literal() -> PolicyName { PolicyName { namespace: any::<String>(), name: any::<String>() } }
}
impl Frozen<PolicyOrigin> {
    fn _variants(value: PolicyOrigin) {
        match value {
            PolicyOrigin::Kubernetes | PolicyOrigin::Network => {}
        }
    }
}
impl Frozen<PolicyOutcome> {
    fn _variants(value: PolicyOutcome) {
        match value {
            PolicyOutcome::Created | PolicyOutcome::Replaced | PolicyOutcome::Unchanged | PolicyOutcome::Deleted => {}
        }
    }
}
impl Frozen<PolicyPreview> {
    fn _fields(value: PolicyPreview) {
        let _: Vec<IsolatedContainer> = value.isolated;
        let _: Vec<PolicyVerdict> = value.ending;
        let _: Vec<String> = value.warnings;
    }
}
impl Frozen<PolicyStatus> {
    fn _literal() -> PolicyStatus {
        PolicyStatus {
            mode: any::<PolicyMode>(),
            policies: any::<usize>(),
            isolated: any::<usize>(),
            denied: any::<u64>(),
            forged: any::<u64>(),
            current_unix_ms: any::<Option<u64>>(),
        }
    }
}
impl Frozen<PolicyVerdict> {
    fn _literal() -> PolicyVerdict {
        PolicyVerdict {
            attempt: any::<Attempt>(),
            allowed: any::<bool>(),
            egress: any::<EndVerdict>(),
            ingress: any::<EndVerdict>(),
        }
    }
    fn reasons(this: &PolicyVerdict) -> [(String, bool); 2] { PolicyVerdict::reasons(this) }
}
impl Frozen<PortFault> {
    fn _variants(value: PortFault) {
        match value {
            PortFault::NotForwarding | PortFault::Isolated => {}
        }
    }
    fn describe(this: PortFault, device: &str) -> String { PortFault::describe(this, device) }
}
impl Frozen<PortProtocol> {
    fn _variants(value: PortProtocol) {
        match value {
            PortProtocol::Tcp | PortProtocol::Udp | PortProtocol::Sctp => {}
        }
    }
    const ALL: [PortProtocol; 3] = PortProtocol::ALL;
    fn of(number: u8) -> Option<PortProtocol> { PortProtocol::of(number) }
    const fn id(this: PortProtocol) -> &'static str { PortProtocol::id(this) }
}
impl Frozen<PortState> {
    fn _variants(value: PortState) {
        match value {
            PortState::Open | PortState::Closed | PortState::Filtered => {}
        }
    }
}
impl Frozen<Probe> {
    fn _literal() -> Probe {
        Probe {
            echo: any::<Echo>(),
            large_echo: any::<Option<Echo>>(),
            direct_echo: any::<Option<Echo>>(),
            neighbor: any::<Option<Mac>>(),
            rivals: any::<Vec<Mac>>(),
            tcp: any::<Option<PortState>>(),
        }
    }
}
impl Frozen<ProblemKind> {
    fn _variants(value: ProblemKind) {
        match value {
            ProblemKind::Switch
            | ProblemKind::Tap
            | ProblemKind::Container
            | ProblemKind::Store
            | ProblemKind::AddressRange
            | ProblemKind::AddressVoters
            | ProblemKind::AddressConflict
            | ProblemKind::LocalNetwork
            | ProblemKind::DnsAddress
            | ProblemKind::Path
            | ProblemKind::Peers
            | ProblemKind::Firewall
            | ProblemKind::TableFull
            | ProblemKind::KernelPath
            | ProblemKind::WrongPath
            | ProblemKind::Loss
            | ProblemKind::DnsDomain
            | ProblemKind::Port
            | ProblemKind::Metrics
            | ProblemKind::Policy
            | ProblemKind::WeaveDocker
            | ProblemKind::Docker
            | ProblemKind::Unknown => {}
        }
    }
    const ALL: [ProblemKind; 20] = ProblemKind::ALL;
    const fn is_with_peers(this: ProblemKind) -> bool { ProblemKind::is_with_peers(this) }
    const fn fails_probe(this: ProblemKind) -> bool { ProblemKind::fails_probe(this) }
    const fn id(this: ProblemKind) -> &'static str { ProblemKind::id(this) }
}
impl Frozen<Problem> {
    fn _literal() -> Problem {
        Problem { kind: any::<ProblemKind>(), subject: any::<String>(), message: any::<String>() }
    }
}
impl Frozen<Protocol> {
    fn _literal() -> Protocol { Protocol { min: any::<u8>(), max: any::<u8>() } }
}
impl Frozen<RelayCause> {
    fn _variants(value: RelayCause) {
        match value {
            RelayCause::NoTraffic
            | RelayCause::Connecting
            | RelayCause::NoDiscovery
            | RelayCause::PeerNoDiscovery
            | RelayCause::Limit
            | RelayCause::PeerLimit
            | RelayCause::OldVersion
            | RelayCause::Refused
            | RelayCause::Unreachable
            | RelayCause::NoPath
            | RelayCause::SymmetricNat
            | RelayCause::Unknown => {}
        }
    }
    const ALL: &[RelayCause] = RelayCause::ALL;
    const fn id(this: RelayCause) -> &'static str { RelayCause::id(this) }
}
impl Frozen<RemovePeersRequest> {
    fn _literal() -> RemovePeersRequest { RemovePeersRequest { peers: any::<Vec<String>>() } }
}
impl Frozen<RemovedPeer> {
    fn _literal() -> RemovedPeer { RemovedPeer { peer: any::<String>(), addresses: any::<u64>() } }
}
impl Frozen<RenameRequest> {
    fn _literal() -> RenameRequest {
        RenameRequest { container: any::<ContainerId>(), former: any::<Option<String>>(), name: any::<String>() }
    }
}
impl Frozen<RepairKind> {
    fn _variants(value: RepairKind) {
        match value {
            RepairKind::Switch
            | RepairKind::Tap
            | RepairKind::Port
            | RepairKind::ContainerInterface
            | RepairKind::ContainerAddress
            | RepairKind::HostAddress
            | RepairKind::PacketFilter
            | RepairKind::Sysctl
            | RepairKind::Unknown => {}
        }
    }
    const ALL: [RepairKind; 8] = RepairKind::ALL;
    const fn id(this: RepairKind) -> &'static str { RepairKind::id(this) }
}
impl Frozen<Repair> {
    fn _literal() -> Repair { Repair { kind: any::<RepairKind>(), message: any::<String>(), age_s: any::<u64>() } }
}
impl Frozen<Report> {
    fn _literal() -> Report {
        Report {
            ready: any::<bool>(),
            status: any::<StatusReport>(),
            connections: any::<Vec<Connection>>(),
            peers: any::<Vec<Peer>>(),
            targets: any::<Vec<Target>>(),
            containers: any::<Vec<Attachment>>(),
            flows: any::<Vec<Flow>>(),
            unicast_routes: any::<Vec<UnicastRoute>>(),
            broadcast_routes: any::<Vec<BroadcastRoute>>(),
            macs: any::<Vec<MacEntry>>(),
            names: any::<Vec<NameEntry>>(),
            ownership: any::<Vec<OwnershipChange>>(),
        }
    }
}
impl Frozen<ReserveRequest> {
    fn _literal() -> ReserveRequest {
        ReserveRequest { address: any::<AddressSpec>(), container: any::<Option<ContainerId>>() }
    }
}
impl Frozen<RouteFault> {
    fn _variants(value: RouteFault) {
        match value {
            RouteFault::Missing | RouteFault::Elsewhere { .. } => {}
        }
        RouteFault::Elsewhere { device: any::<String>(), gateway: any::<Option<IpAddr>>() };
    }
}
impl Frozen<RouterStatus> {
    fn _literal() -> RouterStatus {
        RouterStatus {
            protocol: any::<Protocol>(),
            name: any::<PeerName>(),
            nickname: any::<NickName>(),
            uid: any::<Uid>(),
            short_id: any::<Option<ShortId>>(),
            port: any::<u16>(),
            encryption: any::<bool>(),
            peer_discovery: any::<bool>(),
            mesh: any::<MeshKind>(),
            targets: any::<usize>(),
            connections: any::<ConnectionCounts>(),
            fallbacks: any::<usize>(),
            direct_paths: any::<DirectPaths>(),
            terminations: any::<u64>(),
            handshake_failures: any::<BTreeMap<HandshakeFailure, u64>>(),
            peers: any::<PeerCounts>(),
            trusted_subnets: any::<Vec<IpNetwork>>(),
        }
    }
}
impl<Request, Response> Frozen<Route<Request, Response>> {
    fn _fields(value: Route<Request, Response>) {
        let _: Method = value.method;
        let _: &'static str = value.path;
    }
}
impl Frozen<Ruling> {
    fn _variants(value: Ruling) {
        match value {
            Ruling::Open | Ruling::Allowed { .. } | Ruling::Isolated { .. } | Ruling::Unlabeled => {}
        }
        Ruling::Allowed { policy: any::<PolicyName>(), rule: any::<usize>() };
        Ruling::Isolated { policies: any::<Vec<PolicyName>>() };
    }
    const fn allows(this: &Ruling) -> bool { Ruling::allows(this) }
}
impl Frozen<RuntimeNetwork> {
    fn _literal() -> RuntimeNetwork { RuntimeNetwork { subnet: any::<Ipv4Network>(), name: any::<Option<String>>() } }
}
impl Frozen<Runtime> {
    fn _variants(value: Runtime) {
        match value {
            Runtime::Docker | Runtime::Podman | Runtime::Unknown | _ => {}
        }
    }
}
impl Frozen<Security> {
    fn _literal() -> Security {
        Security {
            network: any::<String>(),
            password: any::<PasswordState>(),
            weak_password: any::<bool>(),
            banned: any::<Vec<Banned>>(),
            disputes: any::<Vec<NameDispute>>(),
        }
    }
}
impl Frozen<ShortPeer> {
    fn _literal() -> ShortPeer {
        ShortPeer { short_id: any::<ShortId>(), name: any::<Option<PeerName>>(), nickname: any::<Option<NickName>>() }
    }
}
impl Frozen<Sighting> {
    fn _literal() -> Sighting {
        Sighting { device: any::<String>(), sent: any::<bool>(), reply: any::<bool>(), after_us: any::<u64>() }
    }
}
impl Frozen<SmallDevice> {
    fn _literal() -> SmallDevice { SmallDevice { device: any::<IfName>(), possible: any::<u32>() } }
}
impl Frozen<Speed> {
    fn _literal() -> Speed {
        Speed {
            rtt_us: any::<u64>(),
            sent_bits_per_s: any::<u64>(),
            received_bits_per_s: any::<u64>(),
            retransmitted_ppm: any::<u32>(),
        }
    }
}
impl Frozen<StagedFlow> {
    fn _fields(value: StagedFlow) {
        let _: Flow = value.flow;
        let _: Option<String> = value.stage;
        let _: Vec<String> = value.next;
    }
    const STEP: u16 = StagedFlow::STEP;
    const PAIRS: &str = StagedFlow::PAIRS;
}
impl Frozen<StationTable> {
    fn _variants(value: StationTable) {
        match value {
            StationTable::Datapath | StationTable::Bridge | StationTable::Sleeve => {}
        }
    }
}
impl Frozen<StatusReport> {
    fn _literal() -> StatusReport {
        StatusReport {
            version: any::<String>(),
            pid: any::<Option<u32>>(),
            uptime_s: any::<Option<u64>>(),
            containers: any::<Option<usize>>(),
            router: any::<RouterStatus>(),
            security: any::<Security>(),
            datapath: any::<Datapath>(),
            overlay_mtu: any::<u16>(),
            sleeve_threads: any::<u16>(),
            drops: any::<BTreeMap<DropReason, u64>>(),
            ipam: any::<Option<IpamStatus>>(),
            dns: any::<Option<DnsStatus>>(),
            host: any::<Option<HostStatus>>(),
            store: any::<Option<StoreStatus>>(),
            repairs: any::<BTreeMap<RepairKind, u64>>(),
            latest_repairs: any::<Vec<Repair>>(),
            problems: any::<Vec<Problem>>(),
            names: any::<Option<NamesFill>>(),
            big_tcp: any::<BigTcp>(),
            accelerator: any::<Option<AcceleratorStatus>>(),
            policy: any::<Option<PolicyStatus>>(),
        }
    }
}
impl Frozen<Stopping> {
    fn _literal() -> Stopping { Stopping { pid: any::<u32>() } }
}
impl Frozen<StoreReason> {
    fn _variants(value: StoreReason) {
        match value {
            StoreReason::Full
            | StoreReason::ReadOnly
            | StoreReason::NoAnswer
            | StoreReason::Failing
            | StoreReason::InUse
            | StoreReason::Unusable
            | StoreReason::Unknown => {}
        }
    }
}
impl Frozen<StoreState> {
    fn _variants(value: StoreState) {
        match value {
            StoreState::Ok | StoreState::Slow | StoreState::Failed | StoreState::Unknown => {}
        }
    }
    const fn id(this: StoreState) -> &'static str { StoreState::id(this) }
}
impl Frozen<StoreStatus> {
    fn _literal() -> StoreStatus {
        StoreStatus {
            state: any::<StoreState>(),
            path: any::<String>(),
            reason: any::<Option<StoreReason>>(),
            since_ms: any::<Option<u64>>(),
            message: any::<Option<String>>(),
        }
    }
}
impl Frozen<SubnetRequest> {
    fn _literal() -> SubnetRequest { SubnetRequest { name: any::<String>() } }
}
impl Frozen<Tag> {
    fn _literal() -> Tag { Tag { tpid: any::<u16>(), vid: any::<u16>() } }
}
impl Frozen<TraceAction> {
    fn _variants(value: TraceAction) {
        match value {
            TraceAction::Deliver { .. }
            | TraceAction::Forward { .. }
            | TraceAction::Flood { .. }
            | TraceAction::Drop { .. } => {}
        }
        TraceAction::Deliver { port: any::<String>(), container: any::<Option<ContainerId>>() };
        TraceAction::Forward { hop: any::<TraceHop>() };
        TraceAction::Flood { hop: any::<Option<TraceHop>>() };
        TraceAction::Drop { reason: any::<DropReason>() };
    }
    const fn hop<'this>(this: &'this TraceAction) -> Option<&'this TraceHop> { TraceAction::hop(this) }
}
impl Frozen<TraceCauseKind> {
    fn _variants(value: TraceCauseKind) {
        match value {
            TraceCauseKind::HostSilent
            | TraceCauseKind::NoRoute
            | TraceCauseKind::NoPath
            | TraceCauseKind::HostProblem
            | TraceCauseKind::CannotSend
            | TraceCauseKind::StaleNeighbor
            | TraceCauseKind::DuplicateAddress
            | TraceCauseKind::Dropped
            | TraceCauseKind::DuplicateMac
            | TraceCauseKind::WrongFlow
            | TraceCauseKind::LostOnHost
            | TraceCauseKind::LostBetweenHosts
            | TraceCauseKind::NoReply
            | TraceCauseKind::ReplyLost
            | TraceCauseKind::LargePackets
            | TraceCauseKind::PortClosed
            | TraceCauseKind::PortFiltered
            | TraceCauseKind::WrongPath
            | TraceCauseKind::Loss
            | TraceCauseKind::WrongRoute
            | TraceCauseKind::PortBlocked
            | TraceCauseKind::EchoIgnored
            | TraceCauseKind::Policy
            | TraceCauseKind::Unknown => {}
        }
    }
}
impl Frozen<TraceCause> {
    fn _literal() -> TraceCause {
        TraceCause { kind: any::<TraceCauseKind>(), peer: any::<PeerRef>(), message: any::<String>() }
    }
}
impl Frozen<TraceDecision> {
    fn _literal() -> TraceDecision {
        TraceDecision {
            in_port: any::<Option<String>>(),
            station: any::<Option<TraceStation>>(),
            action: any::<TraceAction>(),
            flow: any::<Option<Flow>>(),
            flow_differs: any::<bool>(),
        }
    }
}
impl Frozen<TraceDrop> {
    fn _literal() -> TraceDrop { TraceDrop { place: any::<String>(), reason: any::<String>(), packets: any::<u64>() } }
}
impl Frozen<TraceEnd> {
    fn _literal() -> TraceEnd {
        TraceEnd {
            peer: any::<PeerRef>(),
            container: any::<ContainerId>(),
            name: any::<Option<String>>(),
            address: any::<Ipv4Addr>(),
            mac: any::<Mac>(),
        }
    }
}
impl Frozen<TraceHop> {
    fn _literal() -> TraceHop { TraceHop { peer: any::<PeerRef>(), path: any::<PathKind>(), vni: any::<u32>() } }
}
impl Frozen<TraceHost> {
    fn _literal() -> TraceHost {
        TraceHost {
            peer: any::<PeerRef>(),
            error: any::<Option<String>>(),
            problems: any::<Vec<Problem>>(),
            next: any::<Option<TraceNext>>(),
            decision: any::<Option<TraceDecision>>(),
            sightings: any::<Vec<Sighting>>(),
            drops: any::<Vec<TraceDrop>>(),
        }
    }
}
impl Frozen<TraceNext> {
    fn _literal() -> TraceNext {
        TraceNext {
            peer: any::<PeerRef>(),
            path: any::<Option<PathKind>>(),
            reason: any::<Option<String>>(),
            mtu: any::<Option<u16>>(),
            rtt_us: any::<Option<u64>>(),
            on_demand: any::<bool>(),
            cause: any::<Option<RelayCause>>(),
        }
    }
}
impl Frozen<TraceRequest> {
    fn _literal() -> TraceRequest {
        TraceRequest { from: any::<String>(), to: any::<String>(), tcp_port: any::<Option<u16>>() }
    }
}
impl Frozen<TraceStation> {
    fn _literal() -> TraceStation {
        TraceStation { peer: any::<PeerRef>(), table: any::<StationTable>(), seen_ms_ago: any::<Option<u64>>() }
    }
}
impl Frozen<Trace> {
    fn _literal() -> Trace {
        Trace {
            from: any::<TraceEnd>(),
            to: any::<TraceEnd>(),
            hosts: any::<Vec<TraceHost>>(),
            probe: any::<Probe>(),
            from_settings: any::<Option<EndSettings>>(),
            to_settings: any::<Option<EndSettings>>(),
            tcp_port: any::<Option<u16>>(),
            delivered: any::<Option<bool>>(),
            causes: any::<Vec<TraceCause>>(),
            policy: any::<Option<PolicyVerdict>>(),
        }
    }
}
impl Frozen<Traffic> {
    fn _literal() -> Traffic {
        Traffic {
            sent_packets: any::<u64>(),
            sent_bytes: any::<u64>(),
            received_packets: any::<u64>(),
            received_bytes: any::<u64>(),
        }
    }
    const fn bytes(this: &Traffic) -> u64 { Traffic::bytes(this) }
    const fn add(this: &mut Traffic, other: Traffic) { Traffic::add(this, other) }
}
impl Frozen<Tunnel> {
    fn _literal() -> Tunnel {
        Tunnel {
            vni: any::<u32>(),
            source: any::<ShortPeer>(),
            destination: any::<ShortPeer>(),
            outer_source: any::<IpAddr>(),
            outer_destination: any::<IpAddr>(),
        }
    }
    fn new(
        vni: Vni, outer_source: IpAddr, outer_destination: IpAddr,
        peer: impl FnMut(ShortId) -> Option<(PeerName, NickName)>,
    ) -> Tunnel {
        Tunnel::new(vni, outer_source, outer_destination, peer)
    }
}
impl Frozen<UnicastRoute> {
    fn _literal() -> UnicastRoute {
        UnicastRoute {
            destination: any::<PeerRef>(),
            via: any::<PeerRef>(),
            on_demand: any::<bool>(),
            cause: any::<Option<RelayCause>>(),
        }
    }
}
impl Frozen<VerdictRequest> {
    fn _literal() -> VerdictRequest {
        VerdictRequest { from: any::<String>(), to: any::<String>(), protocol: any::<u8>(), port: any::<u16>() }
    }
}

fn traits0<Request, Response>(value: Route<Request, Response>) -> impl Send + Sync { value }
fn traits1<Request: Debug, Response: Debug>(value: Route<Request, Response>) -> impl Debug { value }
fn traits2<T>()
where T: for<'de> Deserialize<'de> {
}
const _: &[fn()] = &[traits2::<ConnectionCounts>, traits2::<DatapathStats>, traits2::<EndSettings>, traits2::<Traffic>];
fn traits3<T>()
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
        + Copy
        + Send
        + Sync {
}
const _: &[fn()] = &[traits3::<PortProtocol>];
fn traits4<T>()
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
const _: &[fn()] = &[
    traits4::<ConnectionState>, traits4::<DropReason>, traits4::<HandshakeFailure>, traits4::<PathReason>,
    traits4::<RelayCause>, traits4::<RepairKind>,
];
fn traits5<T>()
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
        + FromStr<Err = AddressSpecError> {
}
const _: &[fn()] = &[traits5::<AddressSpec>];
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
        + Sync
        + FromStr<Err = ExposeScopeError> {
}
const _: &[fn()] = &[traits6::<ExposeScope>];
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
        + Send
        + Sync
        + FromStr<Err = ContainerSpecError> {
}
const _: &[fn()] = &[traits7::<ContainerSpec>];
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
        + Copy
        + Send
        + Sync {
}
const _: &[fn()] = &[traits8::<Runtime>];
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
        + Send
        + Sync {
}
const _: &[fn()] = &[traits9::<PeerRef>, traits9::<PolicyName>];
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
        + Hash
        + Copy
        + Send
        + Sync {
}
const _: &[fn()] = &[traits10::<ProblemKind>];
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
        + Copy
        + Send
        + Sync {
}
const _: &[fn()] = &[traits11::<Agent>, traits11::<Attempt>, traits11::<Ipv6Ends>, traits11::<PolicyOrigin>];
fn traits12<T>()
where T: for<'de> Deserialize<'de> + JsonSchema + Serialize + Clone + Eq + PartialEq + From<Flow> + Debug + Send + Sync
{
}
const _: &[fn()] = &[traits12::<StagedFlow>];
fn traits13<T>()
where T: for<'de> Deserialize<'de>
        + JsonSchema
        + Serialize
        + Clone
        + Eq
        + PartialEq
        + From<LabelChange>
        + Debug
        + Send
        + Sync {
}
const _: &[fn()] = &[traits13::<LabelRequest>];
fn traits14<T>()
where T: for<'de> Deserialize<'de>
        + JsonSchema
        + Serialize
        + Clone
        + Eq
        + PartialEq
        + From<PolicyVerdict>
        + Debug
        + Send
        + Sync {
}
const _: &[fn()] = &[traits14::<PolicyExplanation>];
fn traits15<T>()
where T: for<'de> Deserialize<'de>
        + JsonSchema
        + Serialize
        + Clone
        + Eq
        + PartialEq
        + TryFrom<Vec<AddressSpec>, Error = AddressSpecError>
        + Default
        + Debug
        + Send
        + Sync
        + Deref<Target = [AddressSpec]> {
}
const _: &[fn()] = &[traits15::<AddressSpecs>];
fn traits16<T>()
where T: for<'de> Deserialize<'de>
        + JsonSchema
        + Serialize
        + Clone
        + Eq
        + PartialEq
        + TryFrom<Vec<IpNetwork>, Error = AddressesError>
        + Default
        + Debug
        + Send
        + Sync
        + Deref<Target = [IpNetwork]> {
}
const _: &[fn()] = &[traits16::<Addresses>];
fn traits17<T>()
where T: for<'de> Deserialize<'de>
        + JsonSchema
        + Serialize
        + Clone
        + Eq
        + PartialEq
        + Default
        + Debug
        + Display
        + Hash
        + Copy
        + Send
        + Sync {
}
const _: &[fn()] = &[traits17::<StoreState>];
fn traits18<T>()
where T: for<'de> Deserialize<'de>
        + JsonSchema
        + Serialize
        + Clone
        + Eq
        + PartialEq
        + Default
        + Debug
        + Display
        + FromIterator<ExposeScope>
        + Send
        + Sync {
}
const _: &[fn()] = &[traits18::<ExposeTo>];
fn traits19<T>()
where T: for<'de> Deserialize<'de>
        + JsonSchema
        + Serialize
        + Clone
        + Eq
        + PartialEq
        + Default
        + Debug
        + Copy
        + Send
        + Sync {
}
const _: &[fn()] = &[
    traits19::<AcceleratorState>, traits19::<InterfaceNaming>, traits19::<MeshKind>, traits19::<PeerCounts>,
    traits19::<PeerQuery>, traits19::<PeersPage>, traits19::<PolicyMode>,
];
fn traits20<T>()
where T: for<'de> Deserialize<'de> + JsonSchema + Serialize + Clone + Eq + PartialEq + Default + Debug + Send + Sync {
}
const _: &[fn()] = &[
    traits20::<AcceleratorStatus>, traits20::<BigTcp>, traits20::<ClusterUpdate>, traits20::<DirectPaths>,
    traits20::<DockerCalls>, traits20::<Echo>, traits20::<Ipv6Probe>, traits20::<Ipv6Status>,
    traits20::<ListedNetwork>, traits20::<NetworkSpec>, traits20::<PolicyPreview>, traits20::<PolicyStatus>,
    traits20::<Probe>, traits20::<StoreStatus>,
];
fn traits21<T>()
where T: for<'de> Deserialize<'de>
        + JsonSchema
        + Serialize
        + Clone
        + Eq
        + PartialEq
        + Error
        + Debug
        + Display
        + Send
        + Sync {
}
const _: &[fn()] = &[traits21::<ApiError>];
fn traits22<T>()
where T: for<'de> Deserialize<'de>
        + JsonSchema
        + Serialize
        + Clone
        + Eq
        + PartialEq
        + Debug
        + Display
        + Hash
        + Copy
        + Send
        + Sync {
}
const _: &[fn()] = &[traits22::<IpamState>];
fn traits23<T>()
where T: for<'de> Deserialize<'de>
        + JsonSchema
        + Serialize
        + Clone
        + Eq
        + PartialEq
        + Debug
        + Display
        + Copy
        + Send
        + Sync {
}
const _: &[fn()] = &[traits23::<FlowConnection>, traits23::<PasswordState>];
fn traits24<T>()
where T: for<'de> Deserialize<'de> + JsonSchema + Serialize + Clone + Eq + PartialEq + Debug + Display + Send + Sync {
}
const _: &[fn()] = &[traits24::<ShortPeer>, traits24::<TraceEnd>];
fn traits25<T>()
where T: for<'de> Deserialize<'de> + JsonSchema + Serialize + Clone + Eq + PartialEq + Debug + Hash + Copy + Send + Sync
{
}
const _: &[fn()] = &[traits25::<ErrorKind>, traits25::<StoreReason>, traits25::<TraceCauseKind>];
fn traits26<T>()
where T: for<'de> Deserialize<'de> + JsonSchema + Serialize + Clone + Eq + PartialEq + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[
    traits26::<Consensus>, traits26::<Dispatch>, traits26::<FlowProtocol>, traits26::<InterfaceRoute>,
    traits26::<LabelWriter>, traits26::<Loss>, traits26::<OffloadTest>, traits26::<PacketFilter>,
    traits26::<PairsRequest>, traits26::<PasswordChanged>, traits26::<PerfLimitKind>, traits26::<PolicyOutcome>,
    traits26::<PortFault>, traits26::<PortState>, traits26::<Protocol>, traits26::<Speed>, traits26::<StationTable>,
    traits26::<Tag>,
];
fn traits27<T>()
where T: for<'de> Deserialize<'de> + JsonSchema + Serialize + Clone + Eq + PartialEq + Debug + Send + Sync {
}
const _: &[fn()] = &[
    traits27::<AddedInterface>, traits27::<AddressOwner>, traits27::<AgentHealth>, traits27::<AgentRequest>,
    traits27::<AttachRequest>, traits27::<Attached>, traits27::<Attachment>, traits27::<BanRequest>,
    traits27::<Banned>, traits27::<BlockedPort>, traits27::<BroadcastRoute>, traits27::<ClusterObject>,
    traits27::<ConnectRequest>, traits27::<Connection>, traits27::<ContainerRequest>, traits27::<CreateNetworkRequest>,
    traits27::<Datapath>, traits27::<Denial>, traits27::<DetachRequest>, traits27::<Detached>, traits27::<DnsStatus>,
    traits27::<DualStackDenial>, traits27::<EndVerdict>, traits27::<EndpointRequest>, traits27::<Endpoint>,
    traits27::<ExposeRequest>, traits27::<Exposed>, traits27::<FlowAction>, traits27::<Flow>,
    traits27::<ForgetRequest>, traits27::<Health>, traits27::<Hidden>, traits27::<HideRequest>, traits27::<HostStatus>,
    traits27::<InterfaceLabels>, traits27::<InterfaceRef>, traits27::<InterfaceRequest>, traits27::<Interface>,
    traits27::<IpamStatus>, traits27::<IsolatedContainer>, traits27::<JoinRequest>, traits27::<LabelChange>,
    traits27::<ListedPolicy>, traits27::<LookupRequest>, traits27::<MacEntry>, traits27::<MakeRoomRequest>,
    traits27::<NameDispute>, traits27::<NameEntry>, traits27::<NameRequest>, traits27::<NamedPort>,
    traits27::<NamesFill>, traits27::<NetworkOnHost>, traits27::<NetworkRef>, traits27::<NetworksReport>,
    traits27::<NetworksRequest>, traits27::<OwnershipChange>, traits27::<PasswordRequest>, traits27::<PathPing>,
    traits27::<PeerConnection>, traits27::<PeerKey>, traits27::<PeerStatus>, traits27::<Peer>,
    traits27::<PendingAddress>, traits27::<PerfLimit>, traits27::<PerfRequest>, traits27::<Perf>,
    traits27::<PingRequest>, traits27::<Ping>, traits27::<PoliciesChanged>, traits27::<PoliciesRequest>,
    traits27::<PolicyChange>, traits27::<PolicyEvent>, traits27::<PolicyGap>, traits27::<PolicyVerdict>,
    traits27::<Problem>, traits27::<RemovePeersRequest>, traits27::<RemovedPeer>, traits27::<RenameRequest>,
    traits27::<Repair>, traits27::<Report>, traits27::<ReserveRequest>, traits27::<RouteFault>,
    traits27::<RouterStatus>, traits27::<Ruling>, traits27::<RuntimeNetwork>, traits27::<Security>,
    traits27::<Sighting>, traits27::<SmallDevice>, traits27::<StatusReport>, traits27::<Stopping>,
    traits27::<SubnetRequest>, traits27::<TraceAction>, traits27::<TraceCause>, traits27::<TraceDecision>,
    traits27::<TraceDrop>, traits27::<TraceHop>, traits27::<TraceHost>, traits27::<TraceNext>,
    traits27::<TraceRequest>, traits27::<TraceStation>, traits27::<Trace>, traits27::<Tunnel>,
    traits27::<UnicastRoute>, traits27::<VerdictRequest>,
];
fn traits28<T>()
where T: JsonSchema
        + Serialize
        + Clone
        + Eq
        + PartialEq
        + Default
        + Debug
        + FromIterator<ConnectionState>
        + Copy
        + Send
        + Sync {
}
const _: &[fn()] = &[traits28::<ConnectionCounts>];
fn traits29<T>()
where T: JsonSchema + Serialize + Clone + Eq + PartialEq + Default + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits29::<DatapathStats>, traits29::<Traffic>];
fn traits30<T>()
where T: JsonSchema + Serialize + Clone + Eq + PartialEq + Default + Debug + Send + Sync {
}
const _: &[fn()] = &[traits30::<EndSettings>];
fn traits31<T>()
where T: Serialize + Clone + Eq + PartialEq + Debug + Display + Send + Sync {
}
const _: &[fn()] = &[traits31::<DockerHost>];
fn traits32<T>()
where T: Clone + Eq + PartialEq + From<AddressesError> + Error + Debug + Display + Send + Sync {
}
const _: &[fn()] = &[traits32::<AddressSpecError>];
fn traits33<T>()
where T: Clone + Eq + PartialEq + Default + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits33::<ImageLabels>];
fn traits34<T>()
where T: Clone + Eq + PartialEq + Error + Debug + Display + Send + Sync {
}
const _: &[fn()] = &[
    traits34::<AddressesError>, traits34::<ContainerSpecError>, traits34::<DockerHostError>,
    traits34::<ExposeScopeError>,
];
fn traits35<T>()
where T: Clone + Eq + PartialEq + Debug + Display + Send + Sync + FromStr<Err = DockerHostError> {
}
const _: &[fn()] = &[traits35::<DockerListener>];
