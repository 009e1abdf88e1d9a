//! The things that weaved puts into a network namespace.

use std::mem::discriminant;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use api::InterfaceRoute;
use api::catalog::{self, Code};
use ipnetwork::IpNetwork;
use model::{IfName, Ipv6Prefix, Mac};
use policy::Outside;

use crate::Fence;
use crate::owner::{self, Change, Usage};

/// One part of the wanted state of a namespace
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Item {
    /// An address
    Address(Device, IpNetwork),
    /// A route
    Route(Device, InterfaceRoute),
    /// IPv6 multicast leaves by this device
    Ipv6Multicast(Device),
    /// The device answers ARP only for its own addresses
    OwnArpOnly(Device),
    /// The rules that keep the packets of other networks out
    Fences(Fences),
    /// The rules of policies for the interfaces outside this network
    Policies(PolicyRules),
    /// The name servers that only weaved's sockets in the namespace can provide
    NameServers(Vec<NameServer>),
    /// The rules and tables that lead to advertised routes
    Routing(super::Routing),
    /// The server in front of Docker's resolver, in the namespace that has this path in Docker
    NetworkNames(PathBuf),
    /// The rules that keep a container's replies to outside clients away from advertised routes
    Replies(super::ReplyRules),
    /// The host's table for advertised routes
    RouteTable(super::RouteRules),
    /// The next hops and egress addresses of an active router
    RouterAddresses(super::RouterAddresses),
    /// The port of a container that has lost its reserved address is down
    Muted(Device),
    /// The server that gets all lookups of a container whose policies list domains, and the rules that lead to it
    NameFilter(NameFilter),
}

/// A device in a namespace
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Device {
    /// Its present name
    pub name: IfName,
    /// Index of its end on the host, which tells it from an earlier one; none for the host's own device
    pub port: Option<u32>,
}

/// See [`Item::Fences`]
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Fences {
    /// One for each interface
    pub fences: Vec<Fence>,
    /// MAC address of the host, whose packets pass
    pub host: Option<Mac>,
    /// Prefix of the derived addresses
    pub prefix: Option<Ipv6Prefix>,
}

/// See [`Item::Policies`]
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PolicyRules {
    /// The allowed peers
    pub rules: Outside,
    /// Devices on this network, whose packets the host judges
    pub spared: Vec<IfName>,
    /// Addresses on this network
    pub addresses: Vec<Ipv4Addr>,
    /// Nothing is dropped
    pub audits: bool,
}

/// See [`Item::NameServers`]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NameServer {
    /// The address to which the container sends its queries
    pub server: Ipv4Addr,
    /// An address of the container on the network
    pub client: Ipv4Addr,
}

/// See [`Item::NameFilter`]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NameFilter {
    /// An address of the container on the network
    pub client: Ipv4Addr,
    /// The path of the namespace in Docker, if the filter takes the place of Docker's resolver
    pub sandbox: Option<PathBuf>,
    /// The name server that weaved would otherwise provide inside the container
    pub server: Option<Ipv4Addr>,
    /// The container is a pod, whose own names are those of its cluster
    pub is_pod: bool,
}

impl Item {
    /// Like [`Self::tables`], for the items of policies, which pods can have too
    pub fn of_policies() -> [Self; 2] {
        let filter = NameFilter {
            client: Ipv4Addr::UNSPECIFIED,
            sandbox: None,
            server: None,
            is_pod: false,
        };
        [Self::Policies(PolicyRules::default()), Self::NameFilter(filter)]
    }

    /// Returns true if the container is less isolated without it than its policies say
    pub const fn enforces_policies(&self) -> bool {
        matches!(self, Self::Policies(_) | Self::NameFilter(_))
    }

    /// Returns one of each item that is an nftables table, to remove what an earlier run has left
    pub fn tables() -> [Self; 3] {
        [
            Self::Fences(Fences::default()),
            Self::Policies(PolicyRules::default()),
            Self::NameServers(Vec::new()),
        ]
    }

    /// Like [`Self::tables`], for the items of a container that uses advertised routes
    pub fn of_routes() -> [Self; 2] {
        [
            Self::Replies(super::ReplyRules::default()),
            Self::Routing(super::Routing::default()),
        ]
    }

    /// Returns true if writing this item leaves nothing of the other one to remove
    pub fn replaces(&self, other: &Self) -> bool {
        match self {
            Self::Fences(_)
            | Self::Policies(_)
            | Self::NameServers(_)
            | Self::Routing(_)
            | Self::NetworkNames(_)
            | Self::NameFilter(_)
            | Self::Replies(_)
            | Self::RouteTable(_)
            | Self::RouterAddresses(_) => discriminant(self) == discriminant(other),
            Self::Address(..)
            | Self::Route(..)
            | Self::Ipv6Multicast(_)
            | Self::OwnArpOnly(_)
            | Self::Muted(_) => self == other,
        }
    }

    /// Returns true if weaved undoes changes of it; any other item is written once for each device
    pub fn is_repaired(&self) -> bool {
        let change = match self {
            Self::Address(..) | Self::RouterAddresses(_) => Change::AddressRemoved,
            Self::Route(..) | Self::Ipv6Multicast(_) => Change::RouteDeleted,
            Self::OwnArpOnly(_) => Change::Sysctl,
            Self::Fences(_)
            | Self::Policies(_)
            | Self::NameServers(_)
            | Self::Routing(_)
            | Self::NetworkNames(_)
            | Self::NameFilter(_)
            | Self::Replies(_)
            | Self::RouteTable(_)
            | Self::Muted(_) => Change::Rules,
        };
        !owner::stays(change, Usage::default())
    }

    /// Returns the code of the problem if it cannot be written
    pub const fn problem(&self) -> &'static Code {
        match self {
            Self::Address(..)
            | Self::Route(..)
            | Self::Ipv6Multicast(_)
            | Self::OwnArpOnly(_)
            | Self::Routing(_)
            | Self::Replies(_)
            | Self::RouteTable(_)
            | Self::RouterAddresses(_)
            | Self::Muted(_) => catalog::INTERFACE_SETTING,
            Self::Fences(_) => catalog::NETWORK_RULES,
            Self::Policies(_) | Self::NameFilter(_) => catalog::POLICY_IN_CONTAINER,
            Self::NameServers(_) | Self::NetworkNames(_) => catalog::DNS_IN_CONTAINER,
        }
    }
}

impl std::fmt::Display for Item {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Address(_device, address) => write!(f, "the address {address}"),
            Self::Route(_device, route) => write!(f, "the route to {}", route.destination),
            Self::Ipv6Multicast(_device) => f.write_str("the route for IPv6 multicast"),
            Self::OwnArpOnly(device) => write!(f, "the ARP settings of {}", device.name),
            Self::Routing(_) => f.write_str("the rules for advertised routes"),
            Self::Replies(_) => f.write_str("the rules for replies to its published ports"),
            Self::RouteTable(_) => f.write_str("the nftables table for advertised routes"),
            Self::RouterAddresses(_) => f.write_str("the addresses of the active router"),
            Self::Muted(device) => write!(f, "the muting of {}", device.name),
            Self::Fences(_) => f.write_str("the rules that keep other networks out"),
            Self::Policies(_) => f.write_str("the rules of policies for its other interfaces"),
            Self::NameFilter(_) => f.write_str("the rules by which policies filter its lookups"),
            Self::NameServers(_) => f.write_str("the rules that lead to its name server"),
            Self::NetworkNames(_) => f.write_str("the rules by which it resolves the names of other hosts"),
        }
    }
}
