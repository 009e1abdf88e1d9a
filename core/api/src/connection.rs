//! Connections of this host.

use std::collections::BTreeMap;
use std::fmt;

use model::{PathKind, Target};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{PathReason, PeerRef};

/// A connection to a neighbor, or an attempt to connect
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Connection {
    /// This host initiated the connection
    pub outbound: bool,
    /// Address of the peer; the configured target while its name is not resolved
    pub address: Target,
    /// State of the connection
    pub state: ConnectionState,
    /// The peer; absent until it is known
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<PeerRef>,
    /// Kind of the path that carries frames; absent while no path is up
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<PathKind>,
    /// Time since the last change of `path`, in milliseconds
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path_since_ms: Option<u64>,
    /// Reason for not using a better path
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Identifier of the reason for not using fastdp
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason_id: Option<PathReason>,
    /// Largest IP packet that the path carries
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mtu: Option<u16>,
    /// True if frames are encrypted; absent if this host has no password
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encrypted: Option<bool>,
    /// Round-trip time of the path's heartbeats, in microseconds
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rtt_us: Option<u64>,
    /// Loss of heartbeats on each path that is up, in use or not; a path is absent until it has carried 10
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub loss: BTreeMap<PathKind, Loss>,
    /// Last error
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Time until the next attempt, in milliseconds; absent if there is none. In the state `reconnecting`: time for
    /// which routes are kept; absent while the peer's kernel forwards without its weaved
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_in_ms: Option<u64>,
    /// Number of control connections after the first one, as long as this host kept the state of the neighbor
    #[serde(default)]
    pub reconnects: u64,
    /// The connection is a direct path on demand: it carries no gossip, and ends when it is idle
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub on_demand: bool,
    /// Relayed frames and broadcasts may take the sleeve although the path is fastdp, for a bridge at one end
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub relays_by_sleeve: bool,
    /// Traffic on the paths to this neighbor
    #[serde(default)]
    pub traffic: Traffic,
}

impl Connection {
    /// Returns true for a target that is this host, as when all hosts have the same list of peers
    ///
    /// No other target is ever given up.
    pub const fn is_to_itself(&self) -> bool {
        self.outbound && matches!(self.state, ConnectionState::Failed)
    }

    /// Returns true for a recent attempt of another host that this one has refused
    pub const fn is_refused(&self) -> bool {
        !self.outbound && matches!(self.state, ConnectionState::Failed)
    }

    /// Returns the loss on the path that carries frames
    pub fn loss_in_use(&self) -> Option<Loss> {
        self.loss.get(&self.path?).copied()
    }
}

/// Heartbeats that were lost on the way to a neighbor or back, among the latest 100
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Loss {
    /// Number of heartbeats
    pub sent: u32,
    /// Number of those without a reply
    pub lost: u32,
    /// At least 5 were lost, and one of the latest 30
    pub high: bool,
}

impl Loss {
    /// Returns the share of lost heartbeats, from 0 to 1
    pub fn ratio(self) -> f64 {
        f64::from(self.lost) / f64::from(self.sent.max(1))
    }
}

/// State of a connection
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ConnectionState {
    /// Control connection and at least one path are up
    Established,
    /// The control connection ended and the peer is expected back; its routes and flows are kept
    Reconnecting,
    /// The control connection is up, but no path
    Pending,
    /// An attempt failed; the next one is scheduled
    Retrying,
    /// This host makes no further attempt
    Failed,
    /// First attempt in progress
    Connecting,
}

impl ConnectionState {
    /// Every state, in display order
    pub const ALL: [Self; 6] = [
        Self::Established,
        Self::Reconnecting,
        Self::Pending,
        Self::Retrying,
        Self::Failed,
        Self::Connecting,
    ];

    /// Returns true if the peer is a neighbor; all other states belong to attempts and refusals
    pub const fn is_neighbor(self) -> bool {
        matches!(self, Self::Established | Self::Reconnecting | Self::Pending)
    }

    /// Returns the id in JSON and metrics
    pub const fn id(self) -> &'static str {
        match self {
            Self::Established => "established",
            Self::Reconnecting => "reconnecting",
            Self::Pending => "pending",
            Self::Retrying => "retrying",
            Self::Failed => "failed",
            Self::Connecting => "connecting",
        }
    }
}

impl fmt::Display for ConnectionState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.id())
    }
}

/// Frames and bytes, as counted by this process or the kernel
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Traffic {
    /// Frames sent to the neighbor
    pub sent_packets: u64,
    /// Bytes in these frames
    pub sent_bytes: u64,
    /// Frames received from the neighbor
    pub received_packets: u64,
    /// Bytes in these frames
    pub received_bytes: u64,
}

impl Traffic {
    /// Returns the bytes in both directions
    pub const fn bytes(&self) -> u64 {
        self.sent_bytes.saturating_add(self.received_bytes)
    }

    /// Adds other counts to these
    pub const fn add(&mut self, other: Self) {
        self.sent_packets = self.sent_packets.saturating_add(other.sent_packets);
        self.sent_bytes = self.sent_bytes.saturating_add(other.sent_bytes);
        self.received_packets = self.received_packets.saturating_add(other.received_packets);
        self.received_bytes = self.received_bytes.saturating_add(other.received_bytes);
    }
}
