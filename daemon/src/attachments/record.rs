//! Ids and records of interfaces.

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use ipnetwork::IpNetwork;
use link::{Links, NetnsId, NetnsRef};
use model::{ContainerId, IfName, Mac};
use serde::{Deserialize, Serialize};
use store::{Store, Written};

use crate::transient::is_transient;

/// Usual name of the interface in a container
const ETHWE: &str = "ethwe";

pub(super) type Records = BTreeMap<InterfaceId, Record>;

/// An interface of a container on the network; messages name its container
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct InterfaceId {
    #[serde(rename = "id")]
    pub(super) container: ContainerId,
    /// Requested name, which stays if a runtime or the container renames the interface
    #[serde(rename = "interface", default = "ethwe", skip_serializing_if = "is_ethwe")]
    pub(super) name: IfName,
}

/// State of an interface, as it is stored
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    #[serde(flatten)]
    pub(super) id: InterfaceId,
    /// None while the interface waits on the host
    pub(super) netns: Option<PathBuf>,
    pub(super) host_if: IfName,
    /// Present name in the container
    #[serde(default = "ethwe")]
    pub(super) container_if: IfName,
    pub(super) mac: Mac,
    pub(super) addresses: Vec<IpNetwork>,
    /// Addresses that weaved selected
    #[serde(default)]
    pub(super) chosen: Vec<IpNetwork>,
    /// The interface has a multicast route
    #[serde(default)]
    pub(super) multicast_route: bool,
    /// DNS name of its addresses
    #[serde(default)]
    pub(super) name: Option<String>,
    /// All DNS names, if names were added or removed individually
    #[serde(default)]
    pub(super) names: Option<Vec<(String, Ipv4Addr)>>,
    /// Name server of the container that weaved provides inside it
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) dns_server: Option<Ipv4Addr>,
    /// The runtime's name of the network, if it has described the interface
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) network: Option<ContainerId>,
    /// Namespace and name of the pod that the container is
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) pod: Option<String>,
    /// The uid of that pod
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) pod_uid: Option<String>,
    /// Labels of a container that is no pod
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) labels: api::Labels,
    /// Its runtime has yet to tell them
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) awaits_labels: bool,
    /// Routes through the interface, as they were requested or last seen
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) routes: Vec<api::InterfaceRoute>,
    /// A bridge may send frames back to the container
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) hairpin: bool,
    /// Token bucket of the end on the host, as it was first seen; see [`link::Shaping`]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) bucket: Option<Vec<u8>>,
    /// Device that limits the frames of the container, as it was last seen
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) redirect: Option<IfName>,
    /// None until this run has seen the interface in its container
    #[serde(skip)]
    pub(super) location: Option<Location>,
}

/// Last known state of an interface in the kernel
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Location {
    pub(super) netns: NetnsId,
    /// Index of the end on the host
    pub(super) host_index: u32,
    /// Losses of the carrier up to the last check
    pub(super) carrier_losses: Option<u32>,
    /// Addresses that a repair has added
    pub(super) restored: Vec<IpNetwork>,
}

impl InterfaceId {
    /// Returns the interface `ethwe` of a container
    pub(super) fn of(container: ContainerId) -> Self {
        Self {
            container,
            name: ethwe(),
        }
    }

    /// Returns the name, unless it is the usual one
    pub(super) fn other_name(&self) -> Option<&IfName> {
        (!is_ethwe(&self.name)).then_some(&self.name)
    }

    /// Returns the name that the end on the host gets
    pub(super) fn host_end(&self) -> IfName {
        link::host_end(&self.container, &self.name)
    }

    /// Returns the id under which the record is stored, and addresses, DNS names and problems are registered
    ///
    /// For `ethwe` it is that of the container, as in the states of all versions.
    pub(super) fn key(&self) -> ContainerId {
        if is_ethwe(&self.name) {
            return self.container.clone();
        }
        let key = self.host_end().as_str().parse();
        key.expect("the name of a host end is a valid id")
    }
}

impl fmt::Display for InterfaceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.container.fmt(f)
    }
}

impl Record {
    /// Returns the record of an interface that does not exist yet
    pub(super) fn new(id: InterfaceId) -> Self {
        Self {
            netns: None,
            host_if: id.host_end(),
            container_if: id.name.clone(),
            mac: Mac::default(),
            addresses: Vec::new(),
            chosen: Vec::new(),
            multicast_route: false,
            name: None,
            names: None,
            dns_server: None,
            network: None,
            pod: None,
            pod_uid: None,
            labels: api::Labels::new(),
            awaits_labels: false,
            routes: Vec::new(),
            hairpin: false,
            bucket: None,
            redirect: None,
            location: None,
            id,
        }
    }

    /// Stores the record
    pub(super) fn write(&self, store: &Store) -> Written {
        store.put_attachment(self.id.key().as_str(), self)
    }

    /// Removes the record from the store
    pub(super) fn erase(&self, store: &Store) -> Written {
        store.remove_attachment(self.id.key().as_str())
    }

    /// Notes the namespace of the interface, and the index of its end on the host
    pub(super) fn locate(&mut self, netns: NetnsId, host_index: u32) {
        self.location = Some(Location {
            netns,
            host_index,
            carrier_losses: None,
            restored: Vec::new(),
        });
    }

    /// Notes the location of an interface of the previous run, so that it is restored even before its first check
    pub(super) async fn find_again(&mut self, links: &Links) {
        if let Some(path) = self.netns.clone()
            && let Ok(netns) = NetnsRef::Path(path).open()
            && let Ok(Some(index)) = links.veth_to(&self.host_if, &netns).await
        {
            self.locate(netns.id(), index);
        }
    }

    /// Returns true if the interface was last seen in this namespace
    pub(super) fn is_in(&self, netns: NetnsId) -> bool {
        self.location
            .as_ref()
            .is_some_and(|location| location.netns == netns)
    }

    /// Returns true unless the container has left the namespace where it was attached
    pub(super) fn is_running(&self) -> bool {
        let (Some(location), Some(path)) = (&self.location, &self.netns) else {
            return false;
        };
        match NetnsRef::Path(path.clone()).open() {
            Ok(netns) => netns.id() == location.netns,
            Err(error) => is_transient(&error),
        }
    }
}

fn ethwe() -> IfName {
    ETHWE.parse().expect("the constant is a valid device name")
}

fn is_ethwe(name: &IfName) -> bool {
    name.as_str() == ETHWE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ethwe_is_stored_as_in_the_releases_and_another_interface_beside_it() {
        let released = concat!(
            r#"{"id":"web","netns":"/proc/7/ns/net","host_if":"veth1","container_if":"ethwe0","#,
            r#""mac":"02:00:00:00:00:01","addresses":["10.32.0.1/12"],"chosen":[],"multicast_route":true,"#,
            r#""name":"web","names":null}"#
        );
        let mut record: Record = serde_json::from_str(released).unwrap();
        assert_eq!(serde_json::to_string(&record).unwrap(), released);
        assert_eq!(record.id.key().as_str(), "web");

        record.id.name = "net1".parse().unwrap();
        let stored = serde_json::to_string(&record).unwrap();
        assert_eq!(serde_json::from_str::<Record>(&stored).unwrap(), record);
        assert_ne!(record.id.key().as_str(), "web");
    }
}
