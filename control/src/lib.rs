//! The control plane of weaved: membership, paths to neighbors, addresses, names, requests, status.
//!
//! [`ControlPlane`] composes the protocol machines of `gossip`, `fallback-sleeve`, `overlay`, `ipam` and `dns`. The
//! driver passes in events with the time, and carries out each [`Command`] in order:
//!
//! ```text
//!  bytes, heartbeats, timers ──► ┌──────────────┐ ──► Command: send, set routes, persist, reply
//!  requests of the API       ──► │ ControlPlane │
//!  durable writes            ──► └──────────────┘ ──► poll_timeout: time of the next handle_timeout
//! ```
//!
//! A [`Session`] and the heartbeat filters are shared with the packet threads, which read them without waiting for the
//! control plane.
//!
//! Not here: sockets, threads, files, the clock, the password's key derivation. The virtual network in `sim` runs whole
//! control planes on virtual time.
#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod auxiliary;
mod command;
mod config;
mod containers;
mod diagnosis;
mod direct;
mod directory;
mod durability;
mod floating;
mod hops;
mod ipv6;
mod kept;
mod labels;
mod mesh_events;
mod neighbors;
mod networks;
mod offer;
mod offload_probe;
mod outputs;
mod pending;
mod persisted;
mod plane;
mod queries;
mod reconnects;
mod replicated;
mod request;
mod requests;
mod restart;
mod resumption;
mod routes;
mod session;
#[cfg(test)]
mod sim;
mod status;
mod steering;
mod target_wait;
#[cfg(test)]
mod tests;
mod topics;
mod tunnels;
mod version;

pub use command::{Command, IncomingHeartbeat, OutgoingHeartbeat, SleeveHeartbeat};
pub use config::{ControlConfig, IpamConfig};
pub use containers::{AwaitedAddress, OUTSIDE, RestoredContainer};
pub use diagnosis::{is_delivered, trace_causes};
pub use directory::Directory;
pub use floating::{RouterReport, Uplink};
pub use ipv6::Ipv6Survey;
pub use kept::{KeepReason, KeptAddress};
pub use labels::PublishedLabels;
pub use neighbors::KernelFrames;
pub use neighbors::{Fastdp, HEARTBEAT_ETHERTYPE, Path};
pub use neighbors::{HeartbeatDrop, HeartbeatDrops, HeartbeatFilter};
pub use networks::{Admission, KnownNetworks};
pub use offload_probe::OffloadProbe;
pub use persisted::{Persist, Persisted};
pub use plane::{ControlPlane, PasswordStatus, Randomness};
pub use queries::{MAX_ANSWER, QueryId};
pub use request::{
    ControlStatus, IpamRequest, MeshRequest, NamesRequest, PolicyRequest, Request, RequestId, Response,
};
pub use routes::TopologyRoutes;
pub use session::{Ends, Session, Traffic};
pub use status::{
    AcceleratedFlow, Card, CounterSample, FlowDump, KernelShare, MacLocation, PathAudit, SpeedFacts,
    TrafficMeter, TunnelCounters, flow_entries, mac_entries, staged_flow_entries,
};
pub use steering::SteeringOffer;
pub use tunnels::{StoredTunnel, StoredTunnels};
