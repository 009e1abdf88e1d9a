//! Membership of the network: password, bans and name conflicts.

use std::fmt;

use model::PeerName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::PeerRef;

/// Membership: state of the password, banned keys, refused claims
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Security {
    /// The network's name
    pub network: String,
    /// State of its password
    pub password: PasswordState,
    /// An accepted password is weak enough to be guessed
    pub weak_password: bool,
    /// Keys refused on every host
    pub banned: Vec<Banned>,
    /// Claims on names that belong to other keys, within the last minute
    pub disputes: Vec<NameDispute>,
}

/// State of the network's password
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PasswordState {
    /// No password: every host that reaches a control port can join
    Open,
    /// One password
    Set,
    /// Two accepted passwords, of which one replaces the other
    Rotating,
}

impl fmt::Display for PasswordState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Open => "none",
            Self::Set => "one",
            Self::Rotating => "two, while one replaces the other",
        })
    }
}

/// Reply to a step in the replacement of the password
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PasswordChanged {
    /// State of the password
    pub password: PasswordState,
    /// An accepted password is weak enough to be guessed
    pub weak_password: bool,
}

/// Key that speaks for the name of a peer
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PeerKey {
    /// The peer
    pub peer: PeerRef,
    /// The key in hexadecimal digits
    pub key: String,
}

/// A banned key
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Banned {
    /// Peer name of the key
    pub peer: PeerName,
    /// The key, in hexadecimal digits
    pub key: String,
}

/// A claim on a name that belongs to another key
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NameDispute {
    /// The name
    pub name: PeerName,
    /// The key that claims it, in hexadecimal digits
    pub claimant: String,
    /// The host that refused the claim
    pub at: PeerRef,
}

/// Refuses the key of a peer, or accepts it again
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BanRequest {
    /// Its name, its nickname, or its key in hexadecimal digits
    pub peer: String,
    /// True to refuse the key, false to accept it again
    pub refused: bool,
}

/// A step in the replacement of the network's password
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "action", rename_all = "snake_case", deny_unknown_fields)]
pub enum PasswordRequest {
    /// Accept an additional password
    Add {
        /// The new password
        password: String,
    },
    /// Use the new password for outgoing connections; accept both
    Promote,
    /// Stop accepting the old password
    Drop,
}

impl fmt::Debug for PasswordRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Add { .. } => "Add(..)",
            Self::Promote => "Promote",
            Self::Drop => "Drop",
        })
    }
}
