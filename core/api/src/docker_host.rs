//! Addresses of Docker's API, in the notation of Docker's clients.

use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::str::FromStr;

use serde::{Serialize, Serializer};

/// Default port of the proxy for Docker's API
pub const DOCKER_PROXY_PORT: u16 = 12375;

/// Default port of Docker's API
pub const DOCKER_PORT: u16 = 2375;

/// File with the listen addresses of weave-docker, one [`DockerListener`] per line
pub const DOCKER_HOSTS: &str = "/run/weave/docker.hosts";

/// Address of Docker's API; prints as `unix:///run/docker.sock` or `tcp://[::1]:2375`
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DockerHost {
    /// A unix socket
    Unix(PathBuf),
    /// A TCP port
    Tcp {
        /// An address or a name, without brackets
        host: String,
        /// The port
        port: u16,
    },
}

impl DockerHost {
    /// Parses `unix:///PATH`, `/PATH`, `tcp://HOST:PORT` or `HOST:PORT`
    ///
    /// `port` is the default for `tcp://HOST`. `:PORT` without a host means all addresses of this host.
    pub fn parse(text: &str, port: u16) -> Result<Self, DockerHostError> {
        let error = || DockerHostError(text.to_owned());
        let (scheme, rest) = match text.split_once("://") {
            Some((scheme, rest)) => (scheme, rest),
            None if text.contains('/') => ("unix", text),
            None if text.contains(':') => ("tcp", text),
            None => return Err(error()),
        };
        match scheme {
            "unix" if !rest.is_empty() && !rest.contains(char::is_control) => Ok(Self::Unix(rest.into())),
            "tcp" => {
                let rest = rest.strip_suffix('/').unwrap_or(rest);
                let (host, port) = host_and_port(rest, port).ok_or_else(error)?;
                Ok(Self::Tcp { host, port })
            }
            _unknown => Err(error()),
        }
    }

    /// Returns the address for clients on the same host: a loopback address instead of a wildcard address
    #[must_use]
    pub fn for_clients(&self) -> Self {
        let reachable = |host: &str| match host {
            "0.0.0.0" => Ipv4Addr::LOCALHOST.to_string(),
            "::" => Ipv6Addr::LOCALHOST.to_string(),
            other => other.to_owned(),
        };
        match self {
            Self::Unix(path) => Self::Unix(path.clone()),
            Self::Tcp { host, port } => Self::Tcp {
                host: reachable(host),
                port: *port,
            },
        }
    }
}

impl fmt::Display for DockerHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "unix://{}", path.display()),
            Self::Tcp { host, port } if host.contains(':') => write!(f, "tcp://[{host}]:{port}"),
            Self::Tcp { host, port } => write!(f, "tcp://{host}:{port}"),
        }
    }
}

impl Serialize for DockerHost {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

fn host_and_port(text: &str, port: u16) -> Option<(String, u16)> {
    let (host, rest) = match text.strip_prefix('[') {
        Some(text) => {
            let (host, rest) = text.split_once(']')?;
            let (address, _interface) = host.split_once('%').unwrap_or((host, ""));
            let _checked: Ipv6Addr = address.parse().ok()?;
            (host, rest)
        }
        None => {
            let (host, rest) = text.split_at(text.find(':').unwrap_or(text.len()));
            let is_host_character = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
            (host.chars().all(is_host_character)).then_some((host, rest))?
        }
    };
    let port = match rest {
        "" => port,
        rest => rest.strip_prefix(':')?.parse().ok()?,
    };
    match host {
        "" if rest.is_empty() => None,
        "" => Some((Ipv4Addr::UNSPECIFIED.to_string(), port)),
        host => Some((host.to_owned(), port)),
    }
}

/// Invalid address of Docker's API
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid address {0:?}: expected a unix socket, as /PATH or unix:///PATH, or tcp://HOST:PORT, as tcp://127.0.0.1:2375 or tcp://[::1]:2375"
)]
pub struct DockerHostError(String);

/// Listen address of a proxy for Docker's API; prints as `tcp://0.0.0.0:12376 tls`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DockerListener {
    /// The address
    pub host: DockerHost,
    /// Clients have to use TLS
    pub tls: bool,
}

impl DockerListener {
    /// Returns the addresses in the text of [`DOCKER_HOSTS`]
    pub fn all_in(text: &str) -> Vec<Self> {
        text.lines().filter_map(|line| line.parse().ok()).collect()
    }
}

impl fmt::Display for DockerListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.host, if self.tls { TLS } else { "" })
    }
}

impl FromStr for DockerListener {
    type Err = DockerHostError;

    fn from_str(line: &str) -> Result<Self, DockerHostError> {
        let (host, tls) = match line.strip_suffix(TLS) {
            Some(host) => (host, true),
            None => (line, false),
        };
        Ok(Self {
            host: DockerHost::parse(host, DOCKER_PROXY_PORT)?,
            tls,
        })
    }
}

/// Suffix of a listen address with TLS
const TLS: &str = " tls";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_each_notation() {
        for (text, host) in [
            ("/run/d.sock", "unix:///run/d.sock"),
            ("unix:///run/d.sock", "unix:///run/d.sock"),
            ("./d.sock", "unix://./d.sock"),
            ("tcp://127.0.0.1:2375", "tcp://127.0.0.1:2375"),
            ("127.0.0.1:2375", "tcp://127.0.0.1:2375"),
            ("tcp://127.0.0.1", "tcp://127.0.0.1:12375"),
            ("tcp://host-1.example:1/", "tcp://host-1.example:1"),
            ("[::1]:2375", "tcp://[::1]:2375"),
            ("tcp://[fe80::1%eth0]", "tcp://[fe80::1%eth0]:12375"),
            (":2375", "tcp://0.0.0.0:2375"),
            ("tcp://:2375", "tcp://0.0.0.0:2375"),
        ] {
            let read = DockerHost::parse(text, DOCKER_PROXY_PORT).unwrap();
            assert_eq!(read.to_string(), host);
            assert_eq!(DockerHost::parse(host, 1), Ok(read));
        }
    }

    #[test]
    fn error_lists_accepted_notations() {
        for text in [
            "",
            "docker",
            "unix://",
            "tcp://",
            "tcp://h:",
            "tcp://h:65536",
            "tcp://h:x",
            "tcp://::1:2375",
            "tcp://[::1",
            "tcp://[h]:1",
            "tcp://[::1]2375",
            "tcp://h/base",
            "tcp://a b:1",
            "http://h:1",
            "fd://",
            "/run/a\nb",
        ] {
            let error = DockerHost::parse(text, 1).unwrap_err().to_string();
            assert!(error.contains("tcp://HOST:PORT"), "{text}: {error}");
        }
    }

    #[test]
    fn clients_connect_to_loopback_instead_of_wildcard() {
        for (listen_address, client_address) in [
            ("tcp://0.0.0.0:1", "tcp://127.0.0.1:1"),
            ("tcp://[::]:1", "tcp://[::1]:1"),
            ("tcp://10.0.0.1:1", "tcp://10.0.0.1:1"),
            ("unix:///p", "unix:///p"),
        ] {
            let host = DockerHost::parse(listen_address, 1).unwrap();
            assert_eq!(host.for_clients().to_string(), client_address);
        }
    }

    #[test]
    fn listener_survives_formatting_and_parsing() {
        for line in ["unix:///run/a b.sock", "tcp://[::]:12376 tls", "tcp://h:1"] {
            let listener: DockerListener = line.parse().unwrap();
            assert_eq!(listener.to_string(), line);
            assert_eq!(listener.tls, line.ends_with("tls"));
        }
        assert!("nonsense".parse::<DockerListener>().is_err());
    }
}
