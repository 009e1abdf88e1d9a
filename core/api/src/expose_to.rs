//! Sources that reach containers through an exposed host.

use std::fmt;
use std::str::FromStr;

use ipnetwork::IpNetwork;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::bounded::bounded;
use crate::schema::text_schema;

/// Maximum number of scopes in one request
const SCOPES_LIMIT: usize = 64;

/// A set of sources outside the network
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ExposeScope {
    /// `host`: this host, which is always included
    Host,
    /// `underlay`: every source with a route to this host, except through Docker's bridges
    Underlay,
    /// `docker`: containers on Docker's bridges of this host
    Docker,
    /// `published`: connections that a rule of this host translates to a container, which keep their source address
    Published,
    /// `192.168.1.0/24`: sources in this network
    Network(IpNetwork),
}

text_schema!(ExposeScope "`host`, `underlay`, `docker`, `published`, or a network" "192.168.1.0/24");

impl fmt::Display for ExposeScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Host => f.pad("host"),
            Self::Underlay => f.pad("underlay"),
            Self::Docker => f.pad("docker"),
            Self::Published => f.pad("published"),
            Self::Network(network) => network.fmt(f),
        }
    }
}

impl FromStr for ExposeScope {
    type Err = ExposeScopeError;

    fn from_str(text: &str) -> Result<Self, ExposeScopeError> {
        match text {
            "host" => return Ok(Self::Host),
            "underlay" => return Ok(Self::Underlay),
            "docker" => return Ok(Self::Docker),
            "published" => return Ok(Self::Published),
            _ => {}
        }
        let network: IpNetwork = text
            .parse()
            .map_err(|_no_network| ExposeScopeError::Unknown(text.to_owned()))?;
        if network.ip() != network.network() {
            return Err(ExposeScopeError::HostBits(network));
        }
        Ok(Self::Network(network))
    }
}

impl Serialize for ExposeScope {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for ExposeScope {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

/// Sources that reach containers through this host, beside the host itself; none by default
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ExposeTo(Vec<ExposeScope>);

impl ExposeTo {
    /// Returns the scopes without duplicates
    pub fn scopes(&self) -> &[ExposeScope] {
        &self.0
    }

    /// Returns whether the set contains this scope
    pub fn has(&self, scope: ExposeScope) -> bool {
        self.0.contains(&scope)
    }
}

impl FromIterator<ExposeScope> for ExposeTo {
    fn from_iter<I: IntoIterator<Item = ExposeScope>>(scopes: I) -> Self {
        // The host is always included.
        let mut scopes: Vec<ExposeScope> = scopes
            .into_iter()
            .filter(|scope| *scope != ExposeScope::Host)
            .collect();
        scopes.sort_unstable();
        scopes.dedup();
        Self(scopes)
    }
}

impl fmt::Display for ExposeTo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        ExposeScope::Host.fmt(f)?;
        self.0.iter().try_for_each(|scope| write!(f, ", {scope}"))
    }
}

impl<'de> Deserialize<'de> for ExposeTo {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let scopes: Vec<ExposeScope> = bounded::<_, _, SCOPES_LIMIT>(deserializer)?;
        Ok(scopes.into_iter().collect())
    }
}

/// Invalid scope
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ExposeScopeError {
    /// Neither a keyword nor a network
    #[error(
        "invalid scope {0:?}: give host, underlay, docker, published, or a network such as 192.168.1.0/24"
    )]
    Unknown(String),
    /// Network with host bits
    #[error("invalid network - bits after network prefix are not all zero: {0}")]
    HostBits(IpNetwork),
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn parses_keywords_and_networks() {
        for text in [
            "host",
            "underlay",
            "docker",
            "192.168.1.0/24",
            "10.0.0.7/32",
            "fd00::/64",
        ] {
            let scope: ExposeScope = text.parse().unwrap();
            assert_eq!(scope.to_string(), text);
            let json = serde_json::to_string(&scope).unwrap();
            assert_eq!(serde_json::from_str::<ExposeScope>(&json).unwrap(), scope);
        }
        for (text, error) in [
            ("", "invalid scope \"\": give host, "),
            ("all", "invalid scope \"all\": give host, "),
            ("Host", "invalid scope \"Host\": give host, "),
            ("10.0.0.0/33", "invalid scope \"10.0.0.0/33\": give host, "),
            (
                "10.0.0.1/24",
                "invalid network - bits after network prefix are not all zero: 10.0.0.1/24",
            ),
        ] {
            let actual = text.parse::<ExposeScope>().unwrap_err().to_string();
            assert!(actual.starts_with(error), "{actual}");
        }
    }

    #[test]
    fn omits_host_and_duplicates() {
        let parse = |json: &str| serde_json::from_str::<ExposeTo>(json).unwrap();
        assert_eq!(parse("[]"), ExposeTo::default());
        assert_eq!(parse("[\"host\"]"), ExposeTo::default());
        assert_eq!(ExposeTo::default().to_string(), "host");
        let all = parse("[\"docker\",\"host\",\"10.0.0.0/8\",\"underlay\",\"docker\"]");
        assert_eq!(all.to_string(), "host, underlay, docker, 10.0.0.0/8");
        let json = serde_json::to_string(&all).unwrap();
        assert_eq!(parse(&json), all);
        let many = vec!["docker"; SCOPES_LIMIT + 1];
        assert!(serde_json::from_value::<ExposeTo>(serde_json::json!(many)).is_err());
    }

    proptest! {
        #[test]
        fn accepts_arbitrary_text(text in ".{0,40}") {
            let _either = text.parse::<ExposeScope>();
        }
    }
}
