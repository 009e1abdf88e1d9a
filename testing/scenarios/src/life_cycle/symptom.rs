//! The ways in which the network can differ from the model.

use std::fmt;
use std::net::Ipv4Addr;

use super::model::promises::Route;
use super::step::{ContainerId, HostId};

/// A broken promise
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Symptom {
    /// A connection that has to work gets no answer
    Blocked(Connection),
    /// A packet of a forbidden connection arrives
    Passed(Connection),
    /// A container that has to run does not, or has not exactly one address on the network
    Absent { container: ContainerId, seen: String },
    /// A selected container does not reach the outside server with the egress address
    Unrouted { container: ContainerId, seen: String },
    /// The lookups of a container do not follow the domains in its policy
    Unfiltered { container: ContainerId, seen: String },
    /// A container does not resolve its own name in weaved's domain
    Unresolved { container: ContainerId, seen: String },
    /// A container has another address than before
    Moved {
        container: ContainerId,
        before: Ipv4Addr,
        now: Ipv4Addr,
    },
    /// Two interfaces have the same address
    Duplicate { address: Ipv4Addr, holders: [Holder; 2] },
    /// A host grants a request for the address of a container on another host
    Granted { host: HostId, address: Ipv4Addr },
    /// A host neither grants nor refuses such a request, but waits until its time limit
    Undecided { host: HostId, answer: String },
    /// A host does not return the address of a container for its name
    NameMissing {
        host: HostId,
        name: String,
        holder: ContainerId,
    },
    /// A host returns an address that does not belong to the name
    NameStray {
        host: HostId,
        name: String,
        address: Ipv4Addr,
        /// The containers that ever had the address
        holders: Vec<ContainerId>,
    },
    /// The status of a host has a problem, although the network is healthy
    FalseAlarm { host: HostId, problem: String },
    /// A command or a query fails
    Error(String),
}

/// The owner of an interface
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Holder {
    Container(ContainerId),
    Host(HostId),
}

/// A connection, and what was seen of it
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Connection {
    pub(crate) route: Route,
    pub(crate) kind: Kind,
    /// One end lacks the MAC address of the other
    pub(crate) lacks_neighbor: bool,
}

/// Kind of a connection
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    New,
    /// A new one from the port of the client's last closed connection to a Service, as a busy client makes by chance
    FromUsedPort,
    /// A datagram to a multicast group that only the server has joined, by the interface with this address
    ToGroup(Ipv4Addr),
    /// One from an earlier check
    Old(Habit),
}

/// The use of an old connection
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Habit {
    /// It also has traffic during the steps
    pub(crate) is_busy: bool,
    /// The server sends first, and the client answers
    pub(crate) is_fed_by_server: bool,
    /// Its position among the connections of its route; each has to work by itself
    pub(crate) place_in_pool: u8,
}

impl Symptom {
    /// Returns the containers that it is about
    pub(crate) fn containers(&self) -> Vec<ContainerId> {
        match self {
            Self::Blocked(connection) | Self::Passed(connection) => {
                vec![connection.route.client, connection.route.server]
            }
            Self::Absent { container, .. }
            | Self::Unrouted { container, .. }
            | Self::Unfiltered { container, .. }
            | Self::Unresolved { container, .. }
            | Self::Moved { container, .. }
            | Self::NameMissing {
                holder: container, ..
            } => vec![*container],
            Self::Duplicate { holders, .. } => {
                let containers = holders.iter().filter_map(|holder| match holder {
                    Holder::Container(container) => Some(*container),
                    Holder::Host(_) => None,
                });
                containers.collect()
            }
            Self::NameStray { holders, .. } => holders.clone(),
            Self::Granted { .. } | Self::Undecided { .. } | Self::FalseAlarm { .. } | Self::Error(_) => {
                Vec::new()
            }
        }
    }
}

impl fmt::Display for Symptom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Blocked(connection) => write!(f, "no answer: {connection}"),
            Self::Passed(connection) => write!(f, "forbidden, but passes: {connection}"),
            Self::Absent { container, seen } => write!(f, "{container} is not on the network: {seen}"),
            Self::Unrouted { container, seen } => write!(f, "the route fails for {container}: {seen}"),
            Self::Unfiltered { container, seen } => write!(f, "the lookups of {container} are wrong: {seen}"),
            Self::Unresolved { container, seen } => {
                write!(f, "{container} does not resolve its name: {seen}")
            }
            Self::Moved {
                container,
                before,
                now,
            } => write!(f, "{container} had {before}, and has {now}"),
            Self::Duplicate {
                address,
                holders: [one, other],
            } => write!(f, "both {one} and {other} have {address}"),
            Self::Granted { host, address } => {
                write!(f, "{host} grants {address}, which is in use on another host")
            }
            Self::Undecided { host, answer } => write!(f, "{host} cannot decide about an address: {answer}"),
            Self::NameMissing { host, name, holder } => {
                write!(f, "on {host}, the name {name} lacks the address of {holder}")
            }
            Self::NameStray {
                host, name, address, ..
            } => write!(f, "on {host}, the name {name} has the stray address {address}"),
            Self::FalseAlarm { host, problem } => write!(f, "a false alarm on {host}: {problem}"),
            Self::Error(text) => f.write_str(text),
        }
    }
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Container(container) => container.fmt(f),
            Self::Host(host) => host.fmt(f),
        }
    }
}

impl fmt::Display for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, ", self.route)?;
        match self.kind {
            Kind::New => f.write_str("new")?,
            Kind::FromUsedPort => f.write_str("new, from the port of a closed connection to a Service")?,
            Kind::ToGroup(_) => f.write_str("new, by multicast")?,
            Kind::Old(habit) => {
                let pace = if habit.is_busy { "busy" } else { "idle" };
                let feeder = if habit.is_fed_by_server {
                    "server"
                } else {
                    "client"
                };
                write!(f, "old, {pace}, fed by the {feeder}")?;
                if habit.place_in_pool > 0 {
                    write!(f, ", pooled")?;
                }
            }
        }
        if self.lacks_neighbor {
            f.write_str(", ARP has no answer")?;
        }
        Ok(())
    }
}
