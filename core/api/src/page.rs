//! Parts of long lists.

use model::PeerName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Part of the list of all peers, which has the order of their names
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PeersPage {
    /// Last peer of the page before; absent for the first page
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<PeerName>,
    /// Maximum number of peers; absent: all peers
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<usize>,
}
