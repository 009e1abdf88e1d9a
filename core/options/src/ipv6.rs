//! The prefix of the containers' IPv6 addresses.

use std::fmt;
use std::str::FromStr;

use model::{Ipv6Prefix, Ipv6PrefixError};
use serde::{Serialize, Serializer};

/// Value of `--ipv6-prefix`
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ipv6Choice {
    /// Containers get no IPv6 addresses
    Off,
    /// The prefix that this host or its network has, or else a new unique local one
    Auto,
    /// This prefix
    Prefix(Ipv6Prefix),
}

impl FromStr for Ipv6Choice {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match (text, text.parse()) {
            ("" | "none", _) => Ok(Self::Off),
            ("auto", _) => Ok(Self::Auto),
            (_, Ok(prefix)) => Ok(Self::Prefix(prefix)),
            (_, Err(error @ Ipv6PrefixError::Malformed)) => Err(format!("{error}, auto, or none")),
            (_, Err(error)) => Err(error.to_string()),
        }
    }
}

impl fmt::Display for Ipv6Choice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Off => f.write_str("none"),
            Self::Auto => f.write_str("auto"),
            Self::Prefix(prefix) => prefix.fmt(f),
        }
    }
}

impl Serialize for Ipv6Choice {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
