//! Interfaces that a container runtime moves into its containers.
//!
//! ```text
//!   create ── waits on the host, connected ── moved by the runtime ── join ── delete
//! ```
//!
//! The runtime sets the name and first address of the interface, and starts the process of the container after that;
//! `join` does the rest.

use std::path::PathBuf;
use std::time::Duration;

use api::ipv4_addresses;
use api::{AddressSpec, ApiError, Attached, Endpoint, EndpointRequest, ErrorKind, JoinRequest};
use ipnetwork::IpNetwork;
use link::{Attach, LinkEvent, LinkState, Links, NetnsRef, PendingPair, Watch};
use model::{ContainerId, IfName};

use super::address_hold::Allocation;
use super::error::{attach_error, done_but, netns_error, waiting_error};
use super::{Attachments, Record, chosen, container_if, not_attached, text};

/// Time limit for the runtime to name an interface after the move
const MOVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval of checks without an event of the kernel, because the interface may be removed
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

impl Attachments {
    /// Creates an interface for a container that is about to start
    pub(crate) async fn create_endpoint(&self, request: EndpointRequest) -> Result<Endpoint, ApiError> {
        let inner = &*self.0;
        let id = request.container;
        if let Some(name) = &request.name {
            inner.network.check_name(name).await?;
        }
        let allocation = self.allocate(&id, &request.addresses).await?;
        let created = self
            .create_on_host(
                &id,
                &request.addresses,
                &allocation.addresses,
                request.name.clone(),
            )
            .await;
        let endpoint = match created {
            Ok(endpoint) => endpoint,
            Err(error) => {
                self.revert(&id, &allocation).await;
                return Err(error);
            }
        };
        let Allocation {
            addresses, previous, ..
        } = allocation;
        // Addresses of a previous life of the container that it does not request again.
        let lost: Vec<IpNetwork> = {
            let all = previous.iter().filter(|address| !addresses.contains(address));
            all.copied().collect()
        };
        inner.network.release_with_names(&id, &lost).await;
        self.add_name(&id, request.name, &addresses).await;
        Ok(endpoint)
    }

    async fn create_on_host(
        &self,
        id: &ContainerId,
        requested: &[AddressSpec],
        addresses: &[IpNetwork],
        name: Option<String>,
    ) -> Result<Endpoint, ApiError> {
        let inner = &*self.0;
        let mut records = inner.records.lock().await;
        super::refuse_taken(&records, id, addresses)?;
        let waiting = PendingPair {
            host_if: link::host_end(id, &container_if()),
            pending_if: link::pending_end(id, &container_if()),
            mtu: inner.mtu,
            master: inner.datapath.master(),
        };
        let created = waiting.create(&inner.links).await.map_err(waiting_error)?;
        for warning in &created.warnings {
            log::warn!("container {id}: {warning}");
        }
        let record = Record {
            id: id.clone(),
            netns: None,
            host_if: waiting.host_if.clone(),
            container_if: container_if(),
            mac: created.mac,
            addresses: addresses.to_vec(),
            chosen: chosen(requested, addresses),
            multicast_route: false,
            name,
            names: None,
        };
        if let Err(error) = self.connect(&record).await {
            inner.persist(id, records.get(id)).later();
            if let Err(error) = inner.links.delete(&waiting.host_if).await {
                log::error!("container {id}: cannot remove {}: {error}", waiting.host_if);
            }
            return Err(error);
        }
        records.insert(id.clone(), record);
        inner.publish(&records);
        log::info!("reserved {} for container {id}", text(addresses));
        Ok(Endpoint {
            container: id.clone(),
            interface: waiting.pending_if,
            mac: created.mac,
            addresses: addresses.to_vec(),
            mtu: inner.mtu,
        })
    }

    /// Completes an interface that the runtime has moved
    pub(crate) async fn join_endpoint(&self, request: JoinRequest) -> Result<Attached, ApiError> {
        let inner = &*self.0;
        let id = request.container;
        let netns = NetnsRef::Path(PathBuf::from(&request.netns));
        let waiting = inner.records.lock().await.get(&id).cloned();
        let waiting = waiting.ok_or_else(|| not_attached(&id))?;
        // The records stay unlocked during the wait.
        let (inside, found) = self.wait_for_move(&waiting, &netns).await?;
        let mut records = inner.records.lock().await;
        let mut record = records
            .get(&id)
            .filter(|record| record.mac == waiting.mac)
            .cloned()
            .ok_or_else(|| not_attached(&id))?;
        let attach = Attach {
            netns,
            host_if: record.host_if.clone(),
            container_if: found.clone(),
            mac: None,
            mtu: inner.mtu,
            addresses: record.addresses.clone(),
            // For a container's first network, the runtime adds the route a moment later, and fails if it exists.
            multicast_route: request.multicast_route,
            master: inner.datapath.master(),
            hairpin: false,
            moved_in: true,
        };
        let plan = attach.plan(&inner.links).await.map_err(attach_error)?;
        let plan = plan.without_announcement();
        let attached = plan.apply(&inner.links).await.map_err(attach_error)?;
        for warning in &attached.warnings {
            log::warn!("container {id}: {warning}");
        }
        // The runtime numbers interfaces, but users look for this name.
        if let Err(error) = inside.add_alternative_name(&found, &container_if()).await {
            log::debug!("container {id}: {found} has no other name: {error}");
        }
        record.netns = Some(PathBuf::from(request.netns));
        record.container_if = found.clone();
        record.mac = attached.mac;
        record.multicast_route = request.multicast_route;
        inner.locations.set(&id, attached.netns(), attached.host_index);
        let written = inner.store.put_attachment(id.as_str(), &record);
        let addresses = record.addresses.clone();
        records.insert(id.clone(), record);
        inner.publish(&records);
        drop(records);
        // After an error, the runtime removes the endpoint.
        written.wait().await.map_err(|error| {
            let done = format!("container {id} has {} by {found}", text(&addresses));
            done_but(&done, "it counts as not started", error)
        })?;
        if let Err(error) = attached.announce_all(&addresses).await {
            log::warn!("container {id}: {error}");
        }
        log::info!("container {id} has {} by {found}", text(&addresses));
        Ok(Attached {
            warnings: Vec::new(),
            container: id,
            interface: found,
            mac: attached.mac,
            granted: addresses.clone(),
            addresses,
        })
    }

    /// Waits for the interface in the container; returns the devices there and its name
    async fn wait_for_move(&self, record: &Record, netns: &NetnsRef) -> Result<(Links, IfName), ApiError> {
        let links = &self.0.links;
        let opened = netns
            .open_container(links.netns().id())
            .map_err(|error| netns_error(&error))?;
        let failed = |error: &dyn std::fmt::Display| {
            let text = format!(
                "cannot look for the interface of container {}: {error}",
                record.id
            );
            ApiError::new(ErrorKind::Internal, text)
        };
        let inside = Links::open_in(&opened).await.map_err(|error| failed(&error))?;
        let mut watch = inside.watch().await.map_err(|error| failed(&error))?;
        let found = async {
            loop {
                let host = links
                    .link(&record.host_if)
                    .await
                    .map_err(|error| failed(&error))?;
                let host = host.ok_or_else(|| not_attached(&record.id))?;
                let all = inside.list().await.map_err(|error| failed(&error))?;
                let named = all
                    .into_iter()
                    .find(|device| Some(device.index) == host.peer && is_ready(device, host.index));
                if let Some(device) = named {
                    return Ok(device.name);
                }
                tokio::select! {
                    () = wait_for_device(&mut watch, host.index) => {}
                    () = tokio::time::sleep(CHECK_INTERVAL) => {}
                }
            }
        };
        let name = tokio::time::timeout(MOVE_TIMEOUT, found)
            .await
            .map_err(|_elapsed| {
                let text = format!(
                    "the interface of container {} was not moved into {netns}",
                    record.id
                );
                ApiError::new(ErrorKind::NotFound, text)
            })??;
        Ok((inside, name))
    }

    /// Removes an interface, if it exists, wherever its other end is
    pub(crate) async fn delete_endpoint(&self, id: &ContainerId) -> Result<(), ApiError> {
        let inner = &*self.0;
        let mut records = inner.records.lock().await;
        let Some(record) = records.get(id).cloned() else {
            // After a loss of the state, the interface may have another id.
            let host_if = link::host_end(id, &container_if());
            if let Err(error) = inner.links.delete(&host_if).await {
                log::warn!("cannot remove {host_if}: {error}");
            }
            return Ok(());
        };
        let deleted = inner.links.delete(&record.host_if).await;
        deleted.map_err(|error| {
            let text = format!("cannot remove {} of container {id}: {error}", record.host_if);
            ApiError::new(ErrorKind::Internal, text)
        })?;
        let written = inner.store.remove_attachment(id.as_str());
        records.remove(id);
        inner.locations.forget(id);
        inner.publish(&records);
        drop(records);
        log::info!("container {id} has left");
        self.end(&record).await;
        // A runtime that gets an error repeats the request forever; the device is removed, which the next start
        // detects.
        written.later();
        Ok(())
    }

    /// Allocates an address before its interface exists
    pub(crate) async fn reserve(&self, requested: AddressSpec) -> Result<IpNetwork, ApiError> {
        if let AddressSpec::Address(IpNetwork::V4(address)) = requested {
            self.take_held(&api::reserved_for(address.ip()), &[requested])
                .await;
        }
        self.0.network.reserve(requested).await
    }

    /// Releases the addresses of a container without an interface
    pub(crate) async fn release(&self, id: &ContainerId) {
        let records = self.0.records.lock().await;
        if !records.contains_key(id) {
            self.0.network.release(id, None).await;
        }
    }

    /// Adds a DNS name for addresses of a container; returns a warning if that fails
    pub(super) async fn add_name(
        &self,
        id: &ContainerId,
        name: Option<String>,
        addresses: &[IpNetwork],
    ) -> Option<String> {
        let name = name?;
        let named = self
            .0
            .network
            .add_name(name, id.clone(), ipv4_addresses(addresses))
            .await;
        let error = named.err().filter(|error| error.kind != ErrorKind::NotReady)?;
        let warning = format!("cannot add a DNS name for container {id}: {}", error.message);
        log::warn!("{warning}");
        Some(warning)
    }
}

/// Waits for an event about a device that may be the other end of this one
async fn wait_for_device(watch: &mut Watch, other_end: u32) {
    while let Some(event) = watch.next().await {
        let may_be = matches!(&event, LinkEvent::Link(device) if is_ready(device, other_end));
        if may_be || event == LinkEvent::Overrun {
            return;
        }
    }
    std::future::pending().await
}

/// Returns true if the runtime has finished with an interface: it sets the name, and perhaps the MAC address, before it
/// sets the interface up
fn is_ready(device: &LinkState, other_end: u32) -> bool {
    device.up && device.peer == Some(other_end)
}
