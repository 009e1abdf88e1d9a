//! Tests of Docker and weave-docker by a request: the kernel also accepts connections for a program that hangs.

use std::fmt;
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use api::{DOCKER_PORT, DockerHost};
use serde::Serialize;

/// Time limit for the response, which a busy host keeps too
const LIMIT: Duration = Duration::from_secs(5);

const REQUEST: &[u8] = b"GET /_ping HTTP/1.1\r\nHost: docker\r\nConnection: close\r\n\r\n";

/// Result of a request
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct SocketTest {
    pub(crate) address: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
    /// The error is that of the time limit
    #[serde(skip)]
    pub(crate) hangs: bool,
}

/// Program behind a socket
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Service {
    Docker,
    /// Each HTTP status counts: its driver does not know the request, and its proxy passes on Docker's failures
    WeaveDocker,
}

impl SocketTest {
    /// Tests Docker at an address in its notation; none if this user has no permission, or it is not installed
    pub(crate) fn of_docker(address: &str) -> Option<Self> {
        Self::start(Some(address), Service::Docker)()
    }

    /// Starts a test, and returns a function that waits for its result; none without an address or a permission
    pub(crate) fn start(address: Option<&str>, service: Service) -> impl FnOnce() -> Option<Self> + use<> {
        let host = address.and_then(|address| DockerHost::parse(address, DOCKER_PORT).ok());
        let (sender, receiver) = mpsc::channel();
        // A connection has no time limit if the queue of a unix socket is full.
        if let Some(host) = host.clone() {
            thread::spawn(move || sender.send(request(&host, service)));
        }
        let start = Instant::now();
        move || {
            let address = host?.to_string();
            let result = receiver.recv_timeout(LIMIT.saturating_sub(start.elapsed()));
            let error = result
                .unwrap_or_else(|_late| Err(ErrorKind::WouldBlock.into()))
                .err();
            let kind = error.as_ref().map(io::Error::kind);
            let hangs = kind == Some(ErrorKind::WouldBlock);
            let error = match hangs {
                true => Some(format!("no response within {} s", LIMIT.as_secs())),
                false => error.map(|error| error.to_string()),
            };
            let is_not_installed = kind == Some(ErrorKind::NotFound)
                && address.ends_with(crate::docker::SOCKET)
                && matches!(crate::process::find_program("dockerd"), Ok(None));
            (kind != Some(ErrorKind::PermissionDenied) && !is_not_installed).then_some(Self {
                address,
                error,
                hangs,
            })
        }
    }
}

impl fmt::Display for SocketTest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.error {
            None => write!(f, "reachable at {}", self.address),
            Some(error) => write!(f, "not reachable at {}: {error}", self.address),
        }
    }
}

fn request(host: &DockerHost, service: Service) -> io::Result<()> {
    match host.for_clients() {
        DockerHost::Unix(path) => {
            let stream = UnixStream::connect(path)?;
            stream.set_read_timeout(Some(LIMIT))?;
            exchange(stream, service)
        }
        DockerHost::Tcp { host, port } => {
            let stream = TcpStream::connect((host.as_str(), port))?;
            stream.set_read_timeout(Some(LIMIT))?;
            exchange(stream, service)
        }
    }
}

fn exchange(mut stream: impl Read + Write, service: Service) -> io::Result<()> {
    stream.write_all(REQUEST)?;
    let mut head = Vec::new();
    stream.take("HTTP/1.1 200".len() as u64).read_to_end(&mut head)?;
    let status = head.strip_prefix(b"HTTP/1.").and_then(|rest| rest.get(2..));
    match status {
        None => Err(io::Error::other("no HTTP response")),
        // A plugin for authorization may refuse the request, although Docker works.
        Some(status @ [b'5', ..]) if service == Service::Docker => {
            Err(io::Error::other(format!("HTTP status {}", status.escape_ascii())))
        }
        Some(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn needs_an_http_response() {
        for (response, of_docker, of_weave_docker) in [
            ("HTTP/1.1 200 OK\r\n\r\n", true, true),
            ("HTTP/1.0 404 Not Found\r\n\r\n", true, true),
            ("HTTP/1.1 502 Bad Gateway\r\n\r\n", false, true),
            ("SSH-2.0-OpenSSH\r\n", false, false),
            ("", false, false),
        ] {
            let results = [Service::Docker, Service::WeaveDocker].map(|service| {
                let (client, mut server) = UnixStream::pair().unwrap();
                server.write_all(response.as_bytes()).unwrap();
                server.shutdown(std::net::Shutdown::Write).unwrap();
                exchange(client, service).is_ok()
            });
            assert_eq!(results, [of_docker, of_weave_docker], "{response}");
        }
    }
}
