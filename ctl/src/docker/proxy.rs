//! Address of the proxy for Docker's API.

use api::{DOCKER_PROXY_PORT, DockerHostError};
use clap::Args;
use std::fs;
use std::io::ErrorKind;
use std::net::{TcpStream, ToSocketAddrs as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};
use api::{DOCKER_HOSTS, DockerHost, DockerListener};

/// Address of the proxy
#[derive(Debug, Args)]
pub(crate) struct ProxyArgs {
    /// Address of the proxy to Docker's API: a unix socket, or tcp://HOST:PORT [default: the address that
    /// weave-docker reports]
    #[arg(long, value_name = "ADDRESS", env = "WEAVE_DOCKER_SOCKET", value_parser = docker_proxy)]
    pub(crate) proxy: Option<DockerHost>,
}

fn docker_proxy(text: &str) -> Result<DockerHost, DockerHostError> {
    DockerHost::parse(text, DOCKER_PROXY_PORT)
}

/// Time limit of a connection
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Variable that enables TLS in Docker's clients
pub(super) const TLS_VERIFY: &str = "DOCKER_TLS_VERIFY";

/// Nothing listens at the address of the proxy
#[derive(Debug)]
pub(crate) struct NoProxy(DockerHost);

impl std::fmt::Display for NoProxy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "weave-docker is not running at {}; start it with: weavectl launch",
            self.0
        )
    }
}

/// The proxy, with its address for clients on this host
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Proxy(DockerListener);

impl Proxy {
    /// Returns the given address, else one that weave-docker reports, else the default one; fails if nothing listens
    /// there
    pub(crate) fn find(given: Option<&DockerHost>) -> Result<Self> {
        let proxy = Self::choose(given, &listen_addresses());
        let host = &proxy.0.host;
        match connect(host) {
            Ok(()) => Ok(proxy),
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                bail!("permission denied for {host}: run as root, or join the group of the socket")
            }
            // These causes add nothing, and would read as a part of the remedy.
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused) => {
                Err(anyhow::Error::msg(NoProxy(host.clone())))
            }
            Err(error) => Err(anyhow::Error::from(error).context(NoProxy(host.clone()))),
        }
    }

    /// Prefers a unix socket
    fn choose(given: Option<&DockerHost>, addresses: &[DockerListener]) -> Self {
        let is_candidate = |one: &&DockerListener| given.is_none_or(|given| one.host == *given);
        let is_unix = |one: &&DockerListener| matches!(one.host, DockerHost::Unix(_));
        let candidates = || addresses.iter().filter(is_candidate);
        let chosen = candidates()
            .find(is_unix)
            .or_else(|| candidates().next())
            .cloned();
        let default = || DockerHost::Unix(api::DEFAULT_DOCKER_SOCKET.into());
        let chosen = chosen.unwrap_or_else(|| DockerListener {
            host: given.cloned().unwrap_or_else(default),
            tls: false,
        });
        Self(DockerListener {
            host: chosen.host.for_clients(),
            tls: chosen.tls,
        })
    }

    /// Returns the value for `DOCKER_HOST`
    pub(crate) fn endpoint(&self) -> String {
        self.0.host.to_string()
    }

    /// Returns its socket, if it has one
    pub(super) fn socket(&self) -> Option<&Path> {
        match &self.0.host {
            DockerHost::Unix(path) => Some(path),
            DockerHost::Tcp { .. } => None,
        }
    }

    /// Returns true if clients have to use TLS
    pub(super) fn uses_tls(&self) -> bool {
        self.0.tls
    }

    /// Returns a hint if the client's TLS setting does not match
    pub(super) fn hint(&self, verify: Option<&str>) -> Option<&'static str> {
        let verifies = verify.is_some_and(|value| !value.is_empty());
        match (self.0.tls, verifies) {
            (true, false) => Some(
                "the proxy uses TLS: export DOCKER_TLS_VERIFY=1, with ca.pem, cert.pem and key.pem in \
                 DOCKER_CERT_PATH",
            ),
            (false, true) => Some("the proxy does not use TLS on this address: unset DOCKER_TLS_VERIFY"),
            (true, true) | (false, false) => None,
        }
    }
}

/// Returns the addresses that weave-docker reports; none if it does not run
pub(crate) fn listen_addresses() -> Vec<DockerListener> {
    read_addresses(Path::new(DOCKER_HOSTS))
}

/// Returns the same as URLs
pub(crate) fn proxy_addresses() -> Vec<String> {
    listen_addresses()
        .iter()
        .map(|one| one.host.to_string())
        .collect()
}

fn read_addresses(file: &Path) -> Vec<DockerListener> {
    DockerListener::all_in(&fs::read_to_string(file).unwrap_or_default())
}

/// Returns an error if nothing accepts connections on the address
pub(crate) fn connect(host: &DockerHost) -> std::io::Result<()> {
    match host.for_clients() {
        DockerHost::Unix(path) => UnixStream::connect(path).map(drop),
        DockerHost::Tcp { host, port } => {
            let mut failed = None;
            for address in (host.as_str(), port).to_socket_addrs()? {
                match TcpStream::connect_timeout(&address, CONNECT_TIMEOUT) {
                    Ok(_listens) => return Ok(()),
                    Err(error) => failed = Some(error),
                }
            }
            Err(failed.unwrap_or_else(|| ErrorKind::NotFound.into()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefers_socket_then_first_address() {
        let host = |text: &str| DockerHost::parse(text, 1).unwrap();
        for (given, addresses, chosen, tls) in [
            (None, &[][..], "unix:///run/weave/docker.sock", false),
            (None, &["tcp://0.0.0.0:1", "unix:///p"], "unix:///p", false),
            (
                None,
                &["tcp://0.0.0.0:1 tls", "tcp://h:2"],
                "tcp://127.0.0.1:1",
                true,
            ),
            (
                Some("tcp://h:2"),
                &["unix:///p", "tcp://h:2 tls"],
                "tcp://h:2",
                true,
            ),
            (Some("tcp://[::]:2"), &["unix:///p"], "tcp://[::1]:2", false),
            (Some("/q"), &["unix:///p"], "unix:///q", false),
        ] {
            let addresses: Vec<DockerListener> = addresses.iter().map(|line| line.parse().unwrap()).collect();
            let proxy = Proxy::choose(given.map(host).as_ref(), &addresses);
            assert_eq!((proxy.endpoint().as_str(), proxy.0.tls), (chosen, tls));
        }
    }

    #[test]
    fn hints_at_wrong_tls_setting() {
        for (address, verify, expected) in [
            ("tcp://h:1 tls", None, Some("export")),
            ("tcp://h:1 tls", Some(""), Some("export")),
            ("tcp://h:1 tls", Some("1"), None),
            ("unix:///p", Some("1"), Some("unset")),
            ("unix:///p", None, None),
        ] {
            let hint = Proxy(address.parse().unwrap()).hint(verify);
            assert_eq!(hint.is_some(), expected.is_some());
            assert!(hint.unwrap_or_default().contains(expected.unwrap_or_default()));
        }
    }

    #[test]
    fn reports_missing_proxy() {
        let nowhere = DockerHost::Unix("/nowhere/docker.sock".into());
        let error = Proxy::find(Some(&nowhere)).unwrap_err();
        assert!(error.to_string().contains("weavectl launch"), "{error}");
        assert!(read_addresses(Path::new("/nowhere/docker.hosts")).is_empty());
    }
}
