//! Kinds of paths to a neighbor.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Kind of path to a neighbor
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub enum PathKind {
    /// VXLAN, encapsulated by the kernel's Open vSwitch datapath
    Fastdp,
    /// UDP, encapsulated by weaved
    Sleeve,
}

impl PathKind {
    /// Returns the id in JSON and metrics
    pub const fn id(self) -> &'static str {
        match self {
            Self::Fastdp => "fastdp",
            Self::Sleeve => "sleeve",
        }
    }
}

impl fmt::Display for PathKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.id())
    }
}
