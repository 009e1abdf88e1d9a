//! Waits for the connections between hosts.

use std::time::Duration;

use anyhow::{Result, ensure};
use api::{Connection, ConnectionState};
use model::PathKind;

use crate::topology::Host;
use crate::wait::{Look, wait_for};

impl Host {
    /// Returns the connection to another host, preferably an established one
    pub fn connection_to(&self, other: &Self) -> Result<Option<Connection>> {
        let mut found = self.connections()?;
        found.retain(|connection| {
            connection
                .peer
                .as_ref()
                .is_some_and(|peer| peer.nickname.as_str() == other.name())
        });
        found.sort_by_key(|connection| connection.state);
        Ok(found.into_iter().next())
    }

    /// Waits for a state of the connection to another host
    pub fn wait_connection(
        &self,
        other: &Self,
        what: &str,
        deadline: Duration,
        wanted: impl Fn(&Connection) -> bool,
    ) -> Result<(Connection, Duration)> {
        wait_for(&format!("{self} to {other}: {what}"), deadline, || {
            Ok(match self.connection_to(other)? {
                Some(connection) if wanted(&connection) => Look::Done(connection),
                other => Look::NotYet(describe(other.as_ref())),
            })
        })
    }

    /// Waits until frames for another host take this path
    pub fn wait_path(
        &self,
        other: &Self,
        path: PathKind,
        deadline: Duration,
    ) -> Result<(Connection, Duration)> {
        self.wait_connection(other, &format!("established by {path}"), deadline, |connection| {
            connection.state == ConnectionState::Established && connection.path == Some(path)
        })
    }

    /// Waits until the path to another host has this MTU
    pub fn wait_mtu(&self, other: &Self, path: PathKind, mtu: u16, deadline: Duration) -> Result<Duration> {
        let what = format!("{path} with an MTU of {mtu}");
        let (_connection, took) = self.wait_connection(other, &what, deadline, |connection| {
            connection.path == Some(path) && connection.mtu == Some(mtu)
        })?;
        Ok(took)
    }

    /// Waits until there is no established connection to another host, and returns the current one
    pub fn wait_lost(&self, other: &Self, deadline: Duration) -> Result<(String, Duration)> {
        wait_for(&format!("{self} has lost {other}"), deadline, || {
            let found = self.connection_to(other)?;
            let line = describe(found.as_ref());
            Ok(match found {
                Some(connection) if connection.state == ConnectionState::Established => Look::NotYet(line),
                Some(_) | None => Look::Done(line),
            })
        })
    }

    /// Waits until this many peers are known, this one included, with this many established connection ends among
    /// them
    pub fn wait_peers(&self, peers: usize, ends: usize, deadline: Duration) -> Result<Duration> {
        let what = format!("{self} sees {peers} peers and {ends} ends of connections");
        let seen = wait_for(&what, deadline, || {
            let counts = self.status()?.router.peers;
            ensure!(counts.total == peers && counts.established == ends, "{counts:?}");
            Ok(Look::Done(()))
        })?;
        Ok(seen.1)
    }
}

/// Formats a connection as one line
pub fn describe(connection: Option<&Connection>) -> String {
    let Some(connection) = connection else {
        return "no connection".to_owned();
    };
    let mut line = format!("{} {}", connection.address, connection.state);
    if let Some(path) = connection.path {
        line.push_str(&format!(", {path}"));
    }
    for text in [&connection.reason, &connection.error].into_iter().flatten() {
        line.push_str(&format!(", {text}"));
    }
    if let Some(mtu) = connection.mtu {
        line.push_str(&format!(", mtu {mtu}"));
    }
    line
}
