//! State of the persistent store.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The state file, and the progress of writes to it
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoreStatus {
    /// State of the writes to disk
    pub state: StoreState,
    /// The state file
    pub path: String,
    /// Kind of failure; absent while there is none
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<StoreReason>,
    /// Duration of the failure, or age of the oldest unwritten change, in milliseconds
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since_ms: Option<u64>,
    /// Cause and remedy, for people
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// State of the writes to disk
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StoreState {
    /// All changes are on disk, or will be shortly
    #[default]
    Ok,
    /// A write has taken more than a second; requests that depend on it wait
    Slow,
    /// Writes fail; changes are in memory, and no new addresses are allocated
    Failed,
    /// State unknown to this version
    #[serde(other)]
    Unknown,
}

/// Kind of a disk failure
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StoreReason {
    /// No free space, or quota exceeded
    Full,
    /// The file system is read-only
    ReadOnly,
    /// The write has not completed yet
    NoAnswer,
    /// The disk reports errors
    Failing,
    /// Another weaved uses the file
    InUse,
    /// The file is damaged, foreign, or of another version
    Unusable,
    /// Reason unknown to this version
    #[serde(other)]
    Unknown,
}

impl StoreState {
    /// Returns the id in JSON and metrics
    pub const fn id(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Slow => "slow",
            Self::Failed => "failed",
            Self::Unknown => "unknown",
        }
    }
}

impl fmt::Display for StoreState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.id())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_uses_stable_ids() {
        let status = StoreStatus {
            state: StoreState::Failed,
            path: "/var/lib/weave/weaved.redb".to_owned(),
            reason: Some(StoreReason::ReadOnly),
            since_ms: Some(1200),
            message: Some("why".to_owned()),
        };
        let json = serde_json::to_value(&status).unwrap();
        assert_eq!(json["state"], "failed");
        assert_eq!(json["reason"], "read_only");
        assert_eq!(serde_json::from_value::<StoreStatus>(json).unwrap(), status);
        let later: StoreState = serde_json::from_str("\"on_fire\"").unwrap();
        assert_eq!(later, StoreState::Unknown);
    }
}
