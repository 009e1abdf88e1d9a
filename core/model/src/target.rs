//! Addresses to connect to.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use crate::text::serde_by_text;

/// Address of a peer to connect to: `host[:port]`
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Target {
    /// Host name or address, without brackets
    pub host: String,
    /// Control port; default is the local one
    pub port: Option<u16>,
}

impl Target {
    /// Returns the socket address, if the host is an address
    pub fn address(&self, default_port: u16) -> Option<SocketAddr> {
        let ip: IpAddr = self.host.parse().ok()?;
        Some(SocketAddr::new(ip, self.port.unwrap_or(default_port)))
    }
}

impl From<SocketAddr> for Target {
    fn from(address: SocketAddr) -> Self {
        Self {
            host: address.ip().to_string(),
            port: Some(address.port()),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.port, self.host.contains(':')) {
            (None, _) => f.write_str(&self.host),
            (Some(port), false) => write!(f, "{}:{port}", self.host),
            (Some(port), true) => write!(f, "[{}]:{port}", self.host),
        }
    }
}

impl FromStr for Target {
    type Err = TargetError;

    fn from_str(text: &str) -> Result<Self, TargetError> {
        let error = || TargetError(text.chars().take(300).collect());
        if text.parse::<IpAddr>().is_ok() {
            return Ok(Self {
                host: text.to_owned(),
                port: None,
            });
        }
        let (host, port) = match text.strip_prefix('[') {
            Some(rest) => {
                let (host, rest) = rest.split_once(']').ok_or_else(error)?;
                host.parse::<std::net::Ipv6Addr>().map_err(|_bad| error())?;
                match rest.strip_prefix(':') {
                    Some(port) => (host, Some(port)),
                    None if rest.is_empty() => (host, None),
                    None => return Err(error()),
                }
            }
            None => match text.split_once(':') {
                Some((host, port)) => (host, Some(port)),
                None => (text, None),
            },
        };
        let port = match port {
            None => None,
            Some(port) => match port.parse::<u16>() {
                Ok(port) if port != 0 => Some(port),
                Ok(_) | Err(_) => return Err(error()),
            },
        };
        let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_' | ':');
        if host.is_empty() || host.len() > 253 || host.starts_with('-') || !host.chars().all(good) {
            return Err(error());
        }
        Ok(Self {
            host: host.to_owned(),
            port,
        })
    }
}

serde_by_text!(Target, String, |target| target.to_string(), |raw| raw
    .parse::<Self>());

/// Invalid target
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid peer {0:?}: expected HOST[:PORT], with a port from 1 to 65535")]
pub struct TargetError(pub String);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_round_trip() {
        for text in [
            "host1",
            "host1:6783",
            "10.1.2.3",
            "10.1.2.3:7000",
            "fd00::1",
            "[fd00::1]:6783",
            "a.b.example",
        ] {
            assert_eq!(text.parse::<Target>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn rejects_invalid_targets() {
        for text in [
            "",
            ":99",
            "host:",
            "host:0",
            "host:65536",
            "host:abc",
            "a b",
            "-x",
            "[fd00::1",
            "[zz]:1",
            "a/b",
        ] {
            assert!(text.parse::<Target>().is_err(), "{text}");
        }
    }
}
