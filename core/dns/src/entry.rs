//! Entries of the replicated table.

use std::net::Ipv4Addr;

use model::{ContainerId, HostName, PeerName};

/// Container id for names of addresses outside the network, which any number of hosts may add
pub const OUTSIDE: &str = "weave:extern";

/// Name of a container with one of its addresses
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// Fully qualified name
    pub name: HostName,
    /// Container that has the name
    pub container: ContainerId,
    /// Address that the name resolves to
    pub address: Ipv4Addr,
}

impl Entry {
    /// Returns true if both entries are equal; the case of names does not matter
    pub(crate) fn is_same_as(&self, other: &Self) -> bool {
        self.address == other.address
            && self.container == other.container
            && self.name.as_str().eq_ignore_ascii_case(other.name.as_str())
    }
}

/// Entry for display
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Listed<'a> {
    /// Name, without the domain if it is inside it
    pub hostname: &'a str,
    /// Entry of the table
    pub entry: &'a Entry,
    /// Peer that runs the container
    pub origin: PeerName,
}

/// Selects own entries that match every field that is set
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Filter {
    /// Name, completed with the domain if it is a single label
    pub name: Option<String>,
    /// Container
    pub container: Option<ContainerId>,
    /// Address
    pub address: Option<Ipv4Addr>,
}
