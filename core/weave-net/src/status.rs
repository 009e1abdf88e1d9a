//! The texts of `weave status`, which scripts parse.

use std::fmt::{self, Display};

use api::{Connection, ConnectionState, IpamState, IpamStatus, NameEntry, Peer, StatusReport};
use jiff::{SignedDuration, Timestamp};
use model::{PathKind, Target};

/// The main page
#[derive(Debug)]
pub struct Status<'a> {
    /// State of weaved
    pub status: &'a StatusReport,
    /// Addresses of the proxy; none if weave-docker does not run
    pub proxy: &'a [String],
}

impl Display for Status<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (status, router) = (self.status, &self.status.router);
        let mut line = |name: &str, value: &dyn Display| match name {
            "Service" => writeln!(f, "\n{name:>15}: {value}"),
            _ => writeln!(f, "{name:>15}: {value}"),
        };
        let enabled = |is_on| if is_on { "enabled" } else { "disabled" };
        line(
            "Version",
            &format_args!("{} (version check update disabled)", status.version),
        )?;
        line("Service", &"router")?;
        match (router.protocol.min, router.protocol.max) {
            (min, max) if min == max => line("Protocol", &format_args!("weave {min}")),
            (min, max) => line("Protocol", &format_args!("weave {min}..{max}")),
        }?;
        line("Name", &format_args!("{}({})", router.name, router.nickname))?;
        line("Encryption", &enabled(router.encryption))?;
        line("PeerDiscovery", &enabled(router.peer_discovery))?;
        line("Targets", &router.targets)?;
        let counts = ["established", "pending", "retrying", "failed", "connecting"].map(|word| {
            let states = ConnectionState::ALL.into_iter().filter(|it| state(*it) == word);
            (states.map(|it| router.connections.of(it)).sum(), word)
        });
        let connections = breakdown("(", &counts, ")");
        line(
            "Connections",
            &format_args!("{}{connections}", router.connections.total()),
        )?;
        let ends = [
            (router.peers.established, "established"),
            (router.peers.pending, "pending"),
        ];
        let ends = breakdown("(with ", &ends, " connections)");
        line("Peers", &format_args!("{}{ends}", router.peers.total))?;
        line("TrustedSubnets", &list(&router.trusted_subnets))?;
        if let Some(ipam) = &status.ipam {
            line("Service", &"ipam")?;
            line("Status", &allocation(ipam))?;
            line("Range", &ipam.range)?;
            line("DefaultSubnet", &ipam.default_subnet)?;
        }
        if let Some(dns) = &status.dns {
            line("Service", &"dns")?;
            line("Domain", &rooted(&dns.domain))?;
            line("Upstream", &list(&upstream(dns)))?;
            line("TTL", &dns.ttl)?;
            line("Entries", &dns.entries)?;
        }
        if !self.proxy.is_empty() {
            line("Service", &"proxy")?;
            line("Address", &list(self.proxy))?;
            line("Service", &"plugin (legacy)")?;
            line("DriverName", &"weave")?;
        }
        Ok(())
    }
}

/// Returns the counts that are not zero, after a blank and between two texts; nothing if there are none
fn breakdown(before: &str, counts: &[(usize, &str)], after: &str) -> String {
    let present = counts.iter().filter(|(count, _)| *count > 0);
    let present: Vec<String> = present.map(|(count, word)| format!("{count} {word}")).collect();
    match present.is_empty() {
        true => String::new(),
        false => format!(" {before}{}{after}", present.join(", ")),
    }
}

fn list(items: &[impl Display]) -> String {
    let items: Vec<String> = items.iter().map(ToString::to_string).collect();
    if items.is_empty() {
        "none".to_owned()
    } else {
        items.join(", ")
    }
}

fn allocation(ipam: &IpamStatus) -> String {
    match (ipam.state, ipam.consensus) {
        (IpamState::AwaitingConsensus, Some(api::Consensus { quorum, known })) => {
            format!("awaiting consensus (quorum: {quorum}, known: {known})")
        }
        (state, _) => state.to_string(),
    }
}

/// Returns a domain with its final dot
pub fn rooted(domain: &str) -> String {
    format!("{}.", domain.trim_end_matches('.'))
}

/// Returns the upstream servers, without the usual port
pub(crate) fn upstream(dns: &api::DnsStatus) -> Vec<&str> {
    let servers = dns
        .upstream
        .iter()
        .map(|server| match server.strip_suffix(":53") {
            Some(address) => address.trim_matches(['[', ']']),
            None => server,
        });
    servers.collect()
}

/// Returns the word for a state: in Weave Net, a connection has *failed* between attempts and is *retrying* during one
pub(crate) const fn state(state: ConnectionState) -> &'static str {
    match state {
        ConnectionState::Reconnecting => "retrying",
        ConnectionState::Retrying | ConnectionState::Failed => "failed",
        ConnectionState::Established | ConnectionState::Pending | ConnectionState::Connecting => state.id(),
    }
}

const fn direction(outbound: bool) -> &'static str {
    if outbound { "->" } else { "<-" }
}

/// One line for each connection of this host
#[derive(Debug)]
pub struct Connections<'a> {
    /// The connections
    pub connections: &'a [Connection],
    /// Port of targets that name none
    pub port: u16,
    /// Time of day
    pub now: Timestamp,
}

impl Connections<'_> {
    pub(crate) fn address(&self, connection: &Connection) -> String {
        let Target { host, port } = connection.address.clone();
        let port = port.or(Some(self.port));
        Target { host, port }.to_string()
    }

    pub(crate) fn info(&self, connection: &Connection) -> String {
        let error = connection.error.as_deref().unwrap_or_default();
        let error = error.replace(model::is_invisible, " ");
        match (connection.state, &connection.peer) {
            (ConnectionState::Established | ConnectionState::Pending, Some(peer)) => {
                let encryption = match connection.encrypted {
                    Some(true) => "encrypted   ",
                    Some(false) => "unencrypted ",
                    None => "",
                };
                format!(
                    "{encryption}{:<6} {peer}",
                    connection.path.map_or("none", PathKind::id)
                )
            }
            (ConnectionState::Retrying | ConnectionState::Failed, _) => {
                let delay = connection.retry_in_ms.and_then(|ms| i64::try_from(ms).ok());
                match delay.and_then(|ms| self.now.checked_add(SignedDuration::from_millis(ms)).ok()) {
                    Some(at) => format!("{error}, retry: {} +0000 UTC", at.strftime("%F %T%.f")),
                    None => format!("{error}, retry: never"),
                }
            }
            _ => error,
        }
    }
}

impl Display for Connections<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for connection in self.connections {
            let (address, info) = (self.address(connection), self.info(connection));
            let (direction, state) = (direction(connection.outbound), state(connection.state));
            write!(f, "{direction} {address:<21} {state:<11} {info} ")?;
            if let Some(mtu) = connection.mtu {
                // Weave Net has no separator here.
                let encrypted = connection.encrypted.filter(|it| *it).map(|_| "encrypted=true");
                write!(f, "{}mtu={mtu}", encrypted.unwrap_or_default())?;
            }
            writeln!(f)?;
        }
        Ok(())
    }
}

/// One line for each peer, followed by its connections
#[derive(Debug)]
pub struct Peers<'a>(pub &'a [Peer]);

impl Display for Peers<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for peer in self.0 {
            writeln!(f, "{}", peer.reference())?;
            for connection in &peer.connections {
                let (address, neighbor) = (connection.address.to_string(), connection.peer.to_string());
                let state = if connection.established {
                    "established"
                } else {
                    "pending"
                };
                writeln!(
                    f,
                    "   {} {address:<21} {neighbor:<37} {state}",
                    direction(connection.outbound)
                )?;
            }
        }
        Ok(())
    }
}

/// One line for each target
#[derive(Debug)]
pub struct Targets<'a>(pub &'a [Target]);

impl Display for Targets<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|target| writeln!(f, "{target}"))
    }
}

/// One line for each DNS name and address
#[derive(Debug)]
pub struct Names<'a>(pub &'a [NameEntry]);

impl Display for Names<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        api::without_default_hostnames(self.0)
            .iter()
            .try_for_each(|entry| {
                let (name, address, container) = (&entry.name, entry.address, entry.container.as_str());
                writeln!(
                    f,
                    "{name:<12} {address:<15} {container:>12.12} {}",
                    entry.peer.name
                )
            })
    }
}

/// One line for each owner of addresses
#[derive(Debug)]
pub struct Ipam<'a>(pub &'a IpamStatus);

impl Display for Ipam<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(status) = self;
        for owner in &status.owners {
            let note = match (owner.own, owner.reachable) {
                (true, _) => format!("({} active)", status.active),
                (_, true) => String::new(),
                (_, false) => "- unreachable!".to_owned(),
            };
            let percent = 100.0 * f64::from(owner.addresses) / f64::from(status.range.size());
            let (peer, addresses) = (owner.peer.to_string(), owner.addresses);
            writeln!(
                f,
                "{peer:<37} {addresses:>8} IPs ({percent:04.1}% of total) {note}"
            )?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
