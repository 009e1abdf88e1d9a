//! Pings between two hosts, on each path.

use model::PathKind;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::PeerRef;

/// Sends pings to a neighbor, ten per second on each path
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PingRequest {
    /// Name or nickname of the neighbor
    pub peer: String,
    /// Number of pings on each path
    #[schemars(range(min = 1, max = PingRequest::MAX_COUNT))]
    pub count: u16,
}

impl PingRequest {
    /// Maximum number of pings on each path
    pub const MAX_COUNT: u16 = 100;
}

/// Result of a [`PingRequest`]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Ping {
    /// The neighbor
    pub peer: PeerRef,
    /// Paths that the settings of both hosts allow
    pub paths: Vec<PathPing>,
}

/// Pings on one path
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PathPing {
    /// Kind of the path
    pub path: PathKind,
    /// Frames take this path
    pub in_use: bool,
    /// Number of pings; less than requested if the neighbor reconnected, or if many requests run at once
    pub sent: usize,
    /// Round-trip time of each ping with a reply, in microseconds
    pub rtts_us: Vec<u64>,
}

impl PathPing {
    /// Returns the number of pings without a reply
    pub const fn lost(&self) -> usize {
        self.sent.saturating_sub(self.rtts_us.len())
    }
}
