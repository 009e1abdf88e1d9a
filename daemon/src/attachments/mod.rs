//! Containers of this host on the network: attach, detach, restore.
//!
//! Changes run one at a time, and readers never wait for them. A change is acknowledged once it is on disk. A kill in
//! between leaves a container that the next start finds and adopts, never an acknowledged container that is missing.

mod abandoned;
mod address_hold;
mod awaited;
mod container;
mod endpoint;
mod error;
mod label;
mod locations;
mod naming;
mod outside_names;
mod repair;
mod subnets;
#[cfg(test)]
mod tests;
mod unrecorded;
mod watch;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use api::{
    AddressSpec, ApiError, AttachRequest, Attached, Attachment, DetachRequest, Detached, ErrorKind,
    ipv4_addresses,
};
use arc_swap::ArcSwap;
use control::{AwaitedAddress, RestoredContainer};
use dataplane::datapath::Datapath;
use ipnetwork::IpNetwork;
use link::{Attach, Detach, DetachStep, Links, NetnsRef};
use model::{ContainerId, IfName, Mac};
use serde::{Deserialize, Serialize};
use service::repairs::Repairs;
use store::{Store, Written};
use tokio::sync::Mutex;

use self::address_hold::HeldAddresses;
use self::container::{container, default_name};
use self::error::{attach_error, detach_error, done_but, netns_error, store_error};
use self::locations::Locations;
pub(crate) use self::repair::Scope;
use self::subnets::DnsClients;
pub(crate) use self::unrecorded::correct_records;
pub(crate) use self::watch::watch_links;
use crate::address_pool::refuse_routed;
use crate::driver::control_client::ControlClient;

/// Name of the interface in a container
const CONTAINER_IF: &str = "ethwe";

/// Stored data of a container
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    id: ContainerId,
    /// None while its interface waits on the host
    netns: Option<PathBuf>,
    host_if: IfName,
    /// Interface in the container
    #[serde(default = "container_if")]
    container_if: IfName,
    mac: Mac,
    addresses: Vec<IpNetwork>,
    /// Addresses that weaved selected
    #[serde(default)]
    chosen: Vec<IpNetwork>,
    /// The interface has a multicast route
    #[serde(default)]
    multicast_route: bool,
    /// DNS name of its addresses
    #[serde(default)]
    name: Option<String>,
    /// All DNS names, if names were added or removed individually
    #[serde(default)]
    names: Option<Vec<(String, Ipv4Addr)>>,
}

/// Attached containers, shared by all tasks
#[derive(Debug, Clone)]
pub(crate) struct Attachments(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    links: Links,
    datapath: Datapath,
    store: Arc<Store>,
    network: ControlClient,
    mtu: u16,
    /// Time for which addresses are held for a container that ended
    hold: Duration,
    /// By id; locked during a change
    records: Mutex<BTreeMap<ContainerId, Record>>,
    /// Records after the last change, for readers that must not wait
    published: ArcSwap<BTreeMap<ContainerId, Record>>,
    held: Mutex<HeldAddresses>,
    /// Addresses of containers that had not returned from a reboot when this run began
    awaited: Vec<AwaitedAddress>,
    locations: Locations,
    dns_clients: DnsClients,
}

impl Attachments {
    /// Restores the containers of the previous run that still exist, and connects them
    pub(crate) async fn open(
        links: Links,
        datapath: Datapath,
        store: Arc<Store>,
        network: ControlClient,
        mtu: u16,
        hold: Duration,
    ) -> anyhow::Result<Self> {
        let mut records = BTreeMap::new();
        let mut gone = Vec::new();
        for record in store.attachments::<Record>()? {
            if links.index(&record.host_if).await?.is_none() {
                log::info!(
                    "the interface of container {} was deleted; the container is detached",
                    record.id
                );
                gone.push(record);
                continue;
            }
            records.insert(record.id.clone(), record);
        }
        let known = records.values().map(|record| record.host_if.clone()).collect();
        for record in unrecorded::find(&links, &known).await? {
            log::info!(
                "container {} was not in the state and has {}",
                record.id,
                text(&record.addresses)
            );
            store.put_attachment(record.id.as_str(), &record).later();
            records.insert(record.id.clone(), record);
        }
        for record in records.values() {
            record.write_label(&links).await;
            if let Err(error) = datapath.add_port(&record.host_if).await {
                log::error!("container {} is cut off: {}", record.id, error.message);
            }
        }
        let awaited = awaited::update(&store, &records, &gone)?;
        for record in gone.iter().filter(|record| !records.contains_key(&record.id)) {
            store.remove_attachment(record.id.as_str()).later();
        }
        gone.retain(|record| !awaited.iter().any(|awaited| awaited.container == record.id));
        let mut held = HeldAddresses::default();
        let timers: Vec<(ContainerId, u64)> = gone
            .into_iter()
            .filter(|record| record.should_hold(hold))
            .map(|record| {
                (
                    record.id.clone(),
                    held.hold(record.id, ipv4_addresses(&record.chosen)),
                )
            })
            .collect();
        let attachments = Self(Arc::new(Inner {
            links,
            datapath,
            store,
            network,
            mtu,
            hold,
            published: ArcSwap::from_pointee(records.clone()),
            records: Mutex::new(records),
            held: Mutex::new(held),
            awaited,
            locations: Locations::default(),
            dns_clients: DnsClients::default(),
        }));
        for (id, number) in timers {
            attachments.release_after_hold(id, number);
        }
        Ok(attachments)
    }

    /// Returns all containers
    pub(crate) fn list(&self) -> Vec<Attachment> {
        let records = self.0.published.load();
        let view = |record: &Record| Attachment {
            container: record.id.clone(),
            netns: record.netns.as_ref().map(|path| path.display().to_string()),
            host_interface: Some(record.host_if.clone()),
            mac: record.mac,
            addresses: record.addresses.clone(),
            names: Vec::new(),
        };
        records.values().map(view).collect()
    }

    /// Returns an error for addresses in networks that this host reaches through other devices
    pub(crate) async fn refuse_routed(&self, addresses: &[AddressSpec]) -> Result<(), ApiError> {
        let own = self.0.datapath.devices();
        refuse_routed(&self.0.links, &own, addresses).await
    }

    /// Attaches a container, or adds addresses to an attached one
    pub(crate) async fn attach(&self, request: AttachRequest) -> Result<Attached, ApiError> {
        let inner = &*self.0;
        if !request.force {
            self.refuse_routed(&request.addresses).await?;
        }
        let (reference, id) = container(&request.container)?;
        let id = self.known_as(&reference, request.id.clone().unwrap_or(id));
        // Checked before addresses are allocated.
        let netns = reference.path().map_err(|error| netns_error(&error))?;
        if let Some(name) = &request.name {
            inner.network.check_name(name).await?;
        }
        let allocation = self.allocate(&id, &request.addresses).await?;
        let addresses = &allocation.addresses;
        let own_name = || default_name(&request.container);
        let name = request
            .dns
            .then(|| request.name.clone().or_else(own_name))
            .flatten();
        let has_other_name = |known: &Record| name.is_some() && known.name.is_some() && known.name != name;
        let had_name = inner.published.load().get(&id).is_some_and(has_other_name);
        let connection = Connection {
            reference,
            netns,
            addresses,
            chosen: chosen(&request.addresses, addresses),
            multicast_route: request.multicast_route,
            name: name.clone(),
        };
        let attached = self.connect_container(&id, connection).await;
        let attached = match attached {
            Ok(attached) => attached,
            Err(error) => {
                self.revert(&id, &allocation).await;
                return Err(error);
            }
        };
        let warnings = Vec::from_iter(self.add_name(&id, name, addresses).await);
        // The addresses of an earlier request keep their names.
        let has_others = attached.addresses.len() > addresses.len();
        if let Err(error) = self.store_names(&id, has_others || had_name).await {
            log::error!("container {id} may lose names after a restart: {}", error.message);
        }
        Ok(Attached { warnings, ..attached })
    }

    /// Returns the addresses of all containers
    pub(crate) fn addresses(&self) -> Vec<IpNetwork> {
        let records = self.0.published.load();
        records
            .values()
            .flat_map(|record| record.addresses.iter().copied())
            .collect()
    }

    /// Returns the id of an attached container: several names, and several containers of one pod, can have the same
    /// network namespace
    fn known_as(&self, reference: &NetnsRef, id: ContainerId) -> ContainerId {
        if self.0.published.load().contains_key(&id) {
            return id;
        }
        let netns = reference.open().ok();
        let attached = netns.and_then(|netns| self.0.locations.container_in(netns.id()));
        let is_attached = |id: &ContainerId| self.0.published.load().contains_key(id);
        attached.filter(is_attached).unwrap_or(id)
    }

    async fn addresses_of(&self, id: &ContainerId) -> Vec<IpNetwork> {
        let records = self.0.records.lock().await;
        records
            .get(id)
            .map(|record| record.addresses.clone())
            .unwrap_or_default()
    }

    async fn connect_container(
        &self,
        id: &ContainerId,
        connection: Connection<'_>,
    ) -> Result<Attached, ApiError> {
        let inner = &*self.0;
        let id = id.clone();
        let mut records = inner.records.lock().await;
        refuse_taken(&records, &id, connection.addresses)?;
        let known = records.get(&id);
        let attach = Attach {
            netns: connection.reference,
            host_if: link::host_end(&id, &container_if()),
            container_if: known.map_or_else(container_if, |known| known.container_if.clone()),
            mac: None,
            mtu: inner.mtu,
            addresses: connection.addresses.to_vec(),
            multicast_route: connection.multicast_route,
            master: inner.datapath.master(),
            hairpin: false,
            moved_in: false,
        };
        let plan = attach.plan(&inner.links).await.map_err(attach_error)?;
        let plan = plan.without_announcement();
        let attached = plan.apply(&inner.links).await.map_err(attach_error)?;
        for warning in &attached.warnings {
            log::warn!("container {id}: {warning}");
        }
        let mut addresses = known.map(|record| record.addresses.clone()).unwrap_or_default();
        for address in connection.addresses {
            if !addresses.contains(address) {
                addresses.push(*address);
            }
        }
        let mut chosen = known.map(|record| record.chosen.clone()).unwrap_or_default();
        chosen.extend(connection.chosen);
        let record = Record {
            id: id.clone(),
            netns: Some(connection.netns),
            host_if: attached.host_if.clone(),
            container_if: attached.container_if.clone(),
            mac: attached.mac,
            addresses: addresses.clone(),
            chosen,
            multicast_route: connection.multicast_route || known.is_some_and(|known| known.multicast_route),
            name: connection
                .name
                .or_else(|| known.and_then(|known| known.name.clone())),
            names: known.and_then(|known| known.names.clone()),
        };
        if let Err(error) = self.connect(&record).await {
            inner.persist(&id, known).later();
            for leftover in attached.undo(&inner.links).await {
                log::error!("container {id}: {leftover}");
            }
            return Err(error);
        }
        inner.locations.set(&id, attached.netns(), attached.host_index);
        records.insert(id.clone(), record);
        inner.publish(&records);
        if let Err(error) = attached.announce().await {
            log::warn!("container {id}: {error}");
        }
        log::info!("container {id} attached with {}", text(&addresses));
        Ok(Attached {
            warnings: Vec::new(),
            container: id,
            interface: attached.container_if.clone(),
            mac: attached.mac,
            addresses,
            granted: connection.addresses.to_vec(),
        })
    }

    /// Connects the host end of a container to the switch, and stores the container
    async fn connect(&self, record: &Record) -> Result<(), ApiError> {
        let inner = &*self.0;
        inner.datapath.add_port(&record.host_if).await?;
        record.write_label(&inner.links).await;
        let written = inner.store.put_attachment(record.id.as_str(), record);
        written.wait().await.map_err(store_error)
    }

    /// Removes some or all addresses of a container; without addresses, it leaves the network
    pub(crate) async fn detach(&self, request: DetachRequest) -> Result<Detached, ApiError> {
        let inner = &*self.0;
        let (reference, id) = container(&request.container)?;
        let id = self.known_as(&reference, id);
        let mut records = inner.records.lock().await;
        let record = records.get(&id).ok_or_else(|| not_attached(&id))?;
        let wanted = inner.network.select(&request.addresses, &record.addresses)?;
        for address in &wanted {
            if !record.addresses.contains(address) {
                let text = format!("container {id} does not have {address}");
                return Err(ApiError::new(ErrorKind::NotFound, text));
            }
        }
        let netns = record.netns.clone().ok_or_else(|| {
            let text = format!("container {id} has not started yet");
            ApiError::new(ErrorKind::Conflict, text)
        })?;
        let detach = Detach {
            netns: NetnsRef::Path(netns),
            container_if: record.container_if.clone(),
            host_if: record.host_if.clone(),
            addresses: wanted.clone(),
        };
        let plan = detach.plan(&inner.links).await.map_err(detach_error)?;
        if inner.locations.is_running(record) {
            refuse_moved(record, &wanted, plan.steps())?;
        }
        let mut detached = plan.apply(&inner.links).await.map_err(detach_error)?;
        if detached.interface_removed && detached.removed.is_empty() {
            detached.removed.clone_from(&record.addresses);
        }
        let mut record = record.clone();
        let stays = |address: &IpNetwork| !detached.removed.contains(address);
        record.addresses.retain(stays);
        record.chosen.retain(stays);
        let gone = detached.interface_removed || record.addresses.is_empty();
        let record = (!gone).then_some(record);
        let written = inner.persist(&id, record.as_ref());
        match record {
            Some(record) => drop(records.insert(id.clone(), record)),
            None => {
                records.remove(&id);
                inner.locations.forget(&id);
            }
        }
        inner.publish(&records);
        drop(records);
        // The change is made in any case, and no other container gets the addresses before the disk has it.
        let mut names_stored = Ok(());
        if gone {
            inner.network.forget(&id).await;
        } else {
            inner.network.release_with_names(&id, &detached.removed).await;
            names_stored = self.store_names(&id, false).await;
        }
        log::info!("container {id} detached from {}", text(&detached.removed));
        written.wait().await.map_err(|error| {
            let done = format!("container {id} was detached from {}", text(&detached.removed));
            done_but(&done, "these addresses stay allocated", error)
        })?;
        if let Err(error) = names_stored {
            log::error!("container {id} may lose names after a restart: {}", error.message);
        }
        Ok(Detached {
            container: id,
            addresses: detached.removed,
            interface_removed: detached.interface_removed,
        })
    }

    /// Handles the removal of a device, which may have belonged to a container that ended; returns false after a
    /// transient error
    async fn device_removed(&self, name: &IfName, repairs: &Repairs) -> bool {
        let mut records = self.0.records.lock().await;
        let Some(record) = records.values().find(|record| record.host_if == *name).cloned() else {
            return true;
        };
        // The event may arrive after another device has got this name: a container was detached and attached again.
        let found = self.0.links.index(name).await;
        if found != Ok(None) {
            return found.is_ok();
        }
        if self.0.locations.is_running(&record) {
            drop(records);
            return self.repair(&record.id, repairs).await;
        }
        log::info!(
            "the interface of container {} was deleted; the container is detached",
            record.id
        );
        records.remove(&record.id);
        self.0.locations.forget(&record.id);
        self.0.publish(&records);
        drop(records);
        self.0.store.remove_attachment(record.id.as_str()).later();
        self.end(&record).await;
        true
    }

    /// Returns the containers with their addresses and names
    pub(crate) fn containers(&self) -> Vec<RestoredContainer> {
        let records = self.0.published.load();
        let container = |record: &Record| RestoredContainer {
            id: record.id.clone(),
            addresses: record.addresses.clone(),
            names: record.all_names(),
        };
        records.values().map(container).collect()
    }
}

impl Inner {
    /// Publishes a change to readers
    fn publish(&self, records: &BTreeMap<ContainerId, Record>) {
        self.published.store(Arc::new(records.clone()));
    }

    /// Stores the record of a container, or removes it
    fn persist(&self, id: &ContainerId, record: Option<&Record>) -> Written {
        match record {
            Some(record) => self.store.put_attachment(id.as_str(), record),
            None => self.store.remove_attachment(id.as_str()),
        }
    }
}

fn not_attached(id: &ContainerId) -> ApiError {
    ApiError::new(ErrorKind::NotFound, format!("container {id} is not attached"))
}

/// Parameters for connecting a container to the network
#[derive(Debug)]
struct Connection<'a> {
    reference: NetnsRef,
    netns: PathBuf,
    addresses: &'a [IpNetwork],
    /// Addresses that weaved selected
    chosen: Vec<IpNetwork>,
    multicast_route: bool,
    name: Option<String>,
}

/// Returns the usual name of the interface in a container
fn container_if() -> IfName {
    CONTAINER_IF.parse().expect("the constant is a valid device name")
}

/// Returns the addresses that were not requested individually
fn chosen(requested: &[AddressSpec], allocated: &[IpNetwork]) -> Vec<IpNetwork> {
    let given = |address: &IpNetwork| requested.contains(&AddressSpec::Address(*address));
    allocated
        .iter()
        .filter(|address| !given(address))
        .copied()
        .collect()
}

/// Returns an error if another container of this host has one of the addresses
fn refuse_taken(
    records: &BTreeMap<ContainerId, Record>,
    id: &ContainerId,
    addresses: &[IpNetwork],
) -> Result<(), ApiError> {
    for address in addresses {
        let mut others = records.values().filter(|record| record.id != *id);
        let taken = others.find(|record| record.addresses.iter().any(|taken| taken.ip() == address.ip()));
        if let Some(other) = taken {
            let text = format!("{} is in use by container {}", address.ip(), other.id);
            return Err(ApiError::new(ErrorKind::Conflict, text));
        }
    }
    Ok(())
}

/// Returns an error if these steps would not remove exactly the addresses, unless they rightly remove the interface
fn refuse_moved(record: &Record, addresses: &[IpNetwork], steps: &[DetachStep]) -> Result<(), ApiError> {
    let is_removed = |address: &IpNetwork| steps.contains(&DetachStep::RemoveAddress(*address));
    let are_all = record.addresses.iter().all(|address| addresses.contains(address));
    if addresses.iter().all(is_removed) || are_all && matches!(steps, [DetachStep::RemovePair(_)]) {
        return Ok(());
    }
    let (id, interface) = (&record.id, &record.container_if);
    let text = format!(
        "container {id} has moved addresses from {interface} to other devices; move them back, or detach the \
         container without naming addresses"
    );
    Err(ApiError::new(ErrorKind::Conflict, text))
}

fn text(addresses: &[IpNetwork]) -> String {
    let all: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    if all.is_empty() {
        "no address".to_owned()
    } else {
        all.join(" ")
    }
}
