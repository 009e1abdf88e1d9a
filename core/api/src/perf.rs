//! The speed of the path between two hosts, beside that of the underlay.

use model::PathKind;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::PeerRef;

/// Measures the speed to another host with TCP streams, as fast as they go
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PerfRequest {
    /// Name or nickname of the host
    pub peer: String,
    /// Duration of each of the four streams
    #[schemars(range(min = 1, max = PerfRequest::MAX_SECONDS))]
    pub seconds: u8,
}

impl PerfRequest {
    /// Maximum duration of a stream
    pub const MAX_SECONDS: u8 = 10;
}

/// Result of a [`PerfRequest`]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Perf {
    /// The other host
    pub peer: PeerRef,
    /// Path to it after the measurement; absent if frames are relayed
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<PathKind>,
    /// Speed between containers
    pub overlay: Speed,
    /// Speed between the hosts themselves; absent if this host cannot connect to the other one
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub underlay: Option<Speed>,
    /// Reason why `underlay` is absent, for people
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub underlay_error: Option<String>,
    /// Causes that limit the speed between containers
    pub limits: Vec<PerfLimit>,
}

/// Speed of one TCP connection
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Speed {
    /// Median round trip of one byte, in microseconds
    pub rtt_us: u64,
    /// Stream to the other host, in bits per second
    pub sent_bits_per_s: u64,
    /// Stream from the other host, in bits per second
    pub received_bits_per_s: u64,
    /// Retransmitted segments among a million of the stream to the other host
    pub retransmitted_ppm: u32,
}

/// A cause that limits the speed
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PerfLimit {
    /// Its kind
    pub kind: PerfLimitKind,
    /// The cause and its remedy, for people
    pub message: String,
}

/// Kind of a [`PerfLimit`]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PerfLimitKind {
    /// Containers are nearly as fast as the hosts
    Underlay,
    /// Frames take the sleeve or a relay
    Path,
    /// Packets are smaller than they could be, or larger than the path allows
    Mtu,
    /// The CPU does work of a network card
    Offloads,
    /// Packets are lost
    Loss,
    /// No setting explains the difference
    Cpu,
}

impl PerfLimitKind {
    /// Returns the id in JSON
    pub const fn id(self) -> &'static str {
        match self {
            Self::Underlay => "underlay",
            Self::Path => "path",
            Self::Mtu => "mtu",
            Self::Offloads => "offloads",
            Self::Loss => "loss",
            Self::Cpu => "cpu",
        }
    }
}
