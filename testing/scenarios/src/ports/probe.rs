//! Attempts to reach a port, from a container or a host.

use std::fmt::Display;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::Result;
use lab::command::Finished;
use lab::namespace::Namespace;
use lab::wait::PATIENCE;

/// Time to wait for a response that must not arrive
const SILENCE: Duration = Duration::from_secs(1);

/// Privileges of the client
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Who {
    /// Root of the namespace: `CAP_NET_RAW`, `CAP_NET_ADMIN` and all others
    Root,
    /// A program without capabilities, and without a way to get some
    Nobody,
}

impl Who {
    pub(super) const ALL: [Self; 2] = [Self::Root, Self::Nobody];

    fn run(self, namespace: &Namespace, limit: Duration, script: &str) -> Result<Finished> {
        let drop: &[&str] = match self {
            Self::Root => &[],
            Self::Nobody => &[
                "setpriv",
                "--reuid=65534",
                "--regid=65534",
                "--clear-groups",
                "--no-new-privs",
                "--bounding-set=-all",
                "--",
            ],
        };
        let seconds = limit.as_secs().to_string();
        namespace.run(&[drop, &["timeout", &seconds, "bash", "-c", script]].concat())
    }
}

/// Result of a connection attempt
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reached {
    /// Not connected
    Nothing,
    /// Connected and closed, without a byte
    Closed,
    /// weaved sent data
    Answer,
}

/// Connects, sends the first message of a peer, and reads the response
pub(super) fn tcp(from: &Namespace, who: Who, to: impl Display, port: u16) -> Result<Reached> {
    tcp_within(SILENCE, from, who, to, port)
}

/// [`tcp`] for a port that is expected to accept the connection
pub(super) fn tcp_to_open_port(from: &Namespace, who: Who, to: impl Display, port: u16) -> Result<Reached> {
    tcp_within(PATIENCE / 2, from, who, to, port)
}

fn tcp_within(limit: Duration, from: &Namespace, who: Who, to: impl Display, port: u16) -> Result<Reached> {
    let script = format!(
        "exec 3<>/dev/tcp/{to}/{port} || exit 3
         echo made
         printf 'weave\\003\\003\\001' >&3
         head -c5 <&3"
    );
    let finished = who.run(from, limit, &script)?;
    Ok(match finished.stdout.strip_prefix("made\n") {
        None => Reached::Nothing,
        Some("") => Reached::Closed,
        Some(_said) => Reached::Answer,
    })
}

/// Sends a datagram without a meaning
pub(super) fn send_udp(from: &Namespace, who: Who, to: Ipv4Addr, port: u16) -> Result<()> {
    let script = format!("printf 'nobody knows what this is' >/dev/udp/{to}/{port}");
    who.run(from, PATIENCE / 2, &script).map(drop)
}

/// Returns true if the host replies that the port is closed
pub(super) fn is_told_that_udp_is_closed(
    from: &Namespace,
    who: Who,
    to: Ipv4Addr,
    port: u16,
) -> Result<bool> {
    let script = format!(
        "exec 3<>/dev/udp/{to}/{port} || exit 3
         printf x >&3
         sleep 0.2
         printf x >&3 || echo refused"
    );
    Ok(who.run(from, PATIENCE / 2, &script)?.stdout.contains("refused"))
}
