//! DNS names of containers.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use model::{ContainerId, is_default_hostname};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::bounded::bounded;
use crate::{ADDRESSES_LIMIT, ContainerSpec, PeerRef};

/// Adds a DNS name to addresses, or removes it
///
/// Without a container, the addresses are outside the network. Without addresses, the request is about all addresses
/// of the container. Without a name, it is about the container's own name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NameRequest {
    /// The container
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container: Option<ContainerSpec>,
    /// The addresses, at most [`ADDRESSES_LIMIT`]
    #[serde(default, deserialize_with = "bounded::<_, _, ADDRESSES_LIMIT>")]
    pub addresses: Vec<Ipv4Addr>,
    /// The name, with or without the domain
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Also name addresses that the container does not have; such a name ends with the container
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

/// Replaces the container's own name; additional names stay
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RenameRequest {
    /// Id of the container
    pub container: ContainerId,
    /// Expected current name; the request has no effect if the name differs
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former: Option<String>,
    /// The name, with or without the domain
    pub name: String,
}

/// Looks up the addresses of a name
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LookupRequest {
    /// The name, with or without the domain
    pub name: String,
}

/// A name and one of its addresses
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NameEntry {
    /// The name, without the domain
    pub name: String,
    /// The address
    pub address: Ipv4Addr,
    /// Container of the address
    pub container: ContainerId,
    /// Host of the container
    pub peer: PeerRef,
}

/// Returns the entries without the hostnames that runtimes make of ids, except for addresses without another name
pub fn without_default_hostnames(entries: &[NameEntry]) -> Vec<NameEntry> {
    let is_chosen = |entry: &NameEntry| !is_default_hostname(&entry.name);
    let holder = |entry: &NameEntry| (entry.peer.name, entry.address);
    let named: BTreeSet<_> = entries
        .iter()
        .filter(|entry| is_chosen(entry))
        .map(holder)
        .collect();
    let is_shown = |entry: &&NameEntry| is_chosen(entry) || !named.contains(&holder(entry));
    entries.iter().filter(is_shown).cloned().collect()
}

/// Size of the copies of other hosts' names, and the limit
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NamesFill {
    /// Number of hosts with known names
    pub origins: usize,
    /// Number of names of these hosts
    pub entries: usize,
    /// Estimated memory of the copies, in bytes
    pub bytes: usize,
    /// Limit of `bytes`
    pub max_bytes: usize,
    /// Bytes of messages that wait for the rest of a host's names
    pub waiting_bytes: usize,
}

/// The DNS server
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DnsStatus {
    /// Domain of the containers' names
    pub domain: String,
    /// Listen addresses
    pub listening: Vec<String>,
    /// Address of the server for containers on Docker's default bridge; the port is 53
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_containers: Option<Ipv4Addr>,
    /// Servers for names in other domains
    pub upstream: Vec<String>,
    /// TTL of DNS answers, in seconds
    pub ttl: u32,
    /// Number of names
    pub entries: usize,
}
