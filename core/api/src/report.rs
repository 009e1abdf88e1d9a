//! The complete state of weaved.

use model::{Mac, Target};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    Attachment, Connection, Flow, NameEntry, OwnershipChange, Peer, PeerRef, RelayCause, StatusReport,
};

/// The complete state of weaved, for bug reports and monitoring
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Report {
    /// weaved is ready
    pub ready: bool,
    /// See [`routes::STATUS`](crate::routes::STATUS)
    pub status: StatusReport,
    /// See [`routes::CONNECTIONS`](crate::routes::CONNECTIONS)
    pub connections: Vec<Connection>,
    /// See [`routes::PEERS`](crate::routes::PEERS)
    pub peers: Vec<Peer>,
    /// See [`routes::TARGETS`](crate::routes::TARGETS)
    pub targets: Vec<Target>,
    /// See [`routes::CONTAINERS`](crate::routes::CONTAINERS)
    pub containers: Vec<Attachment>,
    /// See [`routes::FLOW_TABLE`](crate::routes::FLOW_TABLE)
    pub flows: Vec<Flow>,
    /// Next hop to each peer
    #[serde(default)]
    pub unicast_routes: Vec<UnicastRoute>,
    /// Next hops of the flooded frames of each peer
    #[serde(default)]
    pub broadcast_routes: Vec<BroadcastRoute>,
    /// MAC addresses with their peers
    #[serde(default)]
    pub macs: Vec<MacEntry>,
    /// See [`routes::NAMES`](crate::routes::NAMES)
    #[serde(default)]
    pub names: Vec<NameEntry>,
    /// Latest changes of address ownership, newest last
    #[serde(default)]
    pub ownership: Vec<OwnershipChange>,
}

/// Next hop to a peer
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnicastRoute {
    /// The peer
    pub destination: PeerRef,
    /// The neighbor
    pub via: PeerRef,
    /// The route is a direct path on demand
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub on_demand: bool,
    /// Reason for a relay; absent if the route is direct
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<RelayCause>,
}

/// Next hops of the flooded frames of a peer
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BroadcastRoute {
    /// The peer
    pub source: PeerRef,
    /// The neighbors
    pub via: Vec<PeerRef>,
}

/// A station and its peer
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MacEntry {
    /// The station
    pub mac: Mac,
    /// The peer
    pub peer: PeerRef,
    /// Time since the last frame of the station, in milliseconds; absent if not recorded
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen_ms_ago: Option<u64>,
}
