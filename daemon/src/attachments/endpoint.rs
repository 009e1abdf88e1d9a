//! Interfaces that a container runtime moves into its containers.
//!
//! The runtime sets the name and first address of the interface, and starts the process of the container after that;
//! `join` does the rest.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use api::{ApiError, Attached, Endpoint, EndpointRequest, ErrorKind, InterfaceNaming, JoinRequest};
use control::KeepReason;
use endpoints::LabelsByWriter;
use endpoints::life_cycle::Event;
use link::{LinkEvent, LinkState, Links, Netns, NetnsRef, Watch};
use model::{ContainerId, IfName};

use super::addresses::kept_addresses;
use super::ensure::{InterfaceSpec, Purpose};
use super::error::{done_but, netns_error};
use super::{Attachments, InterfaceId, Record, not_attached, text};
use crate::registry::Key;

/// Time limit for the runtime to name an interface after the move
const MOVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval of checks without an event of the kernel, because the interface may be removed
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

impl Attachments {
    /// Allocates the addresses for [`Self::create_endpoint`], which then needs no other host
    pub(crate) async fn prepare_endpoint(&self, request: EndpointRequest) -> Result<(), ApiError> {
        let id = InterfaceId::of(request.container);
        let _guard = self.0.registry.locks.interface(&id).await;
        if self.record(&id).is_none() {
            let allocation = self.allocate(&id, &request.addresses).await?;
            let record = Record {
                addresses: allocation.addresses.to_vec(),
                chosen: allocation.chosen,
                ..Record::new(id.clone())
            };
            self.0
                .network
                .keep(kept_addresses(&record, KeepReason::Prepared(self.0.hold)))
                .await;
        }
        Ok(())
    }

    /// Creates an interface for a container that is about to start
    pub(crate) async fn create_endpoint(
        &self,
        request: EndpointRequest,
        network: Option<&api::NetworkSpec>,
    ) -> Result<Endpoint, ApiError> {
        let inner = &*self.0;
        let id = InterfaceId::of(request.container);
        if let Some(name) = &request.name {
            inner.network.check_name(name).await?;
        }
        let _guard = inner.registry.locks.interface(&id).await;
        self.handle(&id, Event::Create).await?;
        let allocation = self.allocate(&id, &request.addresses).await?;
        let mut record = Record {
            addresses: allocation.addresses.to_vec(),
            chosen: allocation.chosen.clone(),
            name: request.name,
            labels: LabelsByWriter::new(true),
            mtu: self.mtu_on(network),
            ..Record::new(id.clone())
        };
        record.derive_ipv6(self.0.dual_stack.prefix());
        self.0
            .labels
            .relabel(&mut record, &self.0.labels.take_ahead(&id.container));
        let spec = InterfaceSpec::of(&record);
        if let Err(error) = self.connect(&mut record, spec).await {
            self.revert(&id, &allocation).await;
            return Err(error);
        }
        log::info!("allocated {} for container {id}", text(&record.addresses));
        // Addresses of a previous life of the container that it does not request again.
        inner
            .network
            .release_with_names(&id.key(), &allocation.previous, &record.addresses)
            .await;
        self.0.names.add(&id, record.name, &record.addresses).await;
        Ok(Endpoint {
            interface: link::pending_end(&id.container, &id.name),
            container: id.container,
            mac: record.mac,
            addresses: record.addresses,
            mtu: record.mtu.unwrap_or(inner.mtu),
        })
    }

    /// Completes an interface that the runtime has moved
    pub(crate) async fn join_endpoint(&self, request: JoinRequest) -> Result<Attached, ApiError> {
        let inner = &*self.0;
        let id = InterfaceId::of(request.container);
        let netns = PathBuf::from(request.netns);
        let waiting = self.record(&id).ok_or_else(|| not_attached(&id))?;
        let reference = NetnsRef::Path(netns.clone());
        let opened = reference.open_container(inner.links.netns().id());
        let opened = opened.map_err(|error| netns_error(&error))?;
        let _expected = inner.namespaces.expect(&waiting, &netns).await;
        // The interface stays unlocked during the wait.
        let (inside, found) = self.wait_for_move(&waiting, &opened, &reference).await?;
        let keys = [Key::Namespace(inside.netns().id()), Key::Interface(id.clone())];
        let guard = inner.registry.locks.lock(keys.into()).await;
        self.handle(&id, Event::Join).await?;
        let record = self.record(&id).filter(|record| record.mac == waiting.mac);
        let mut record = record.ok_or_else(|| not_attached(&id))?;
        // The container may have IPv6 turned off. If it has not, its next check adds the address.
        if !found.addresses.iter().any(|address| record.is_derived(address)) {
            record.drop_derived();
        }
        self.undo_evasions(&record, &inside, &found).await;
        let found = name_interface(&inside, found, &record, request.naming).await;
        let dns_server = match request.dns_server {
            Some(server) if self.needs_inside_server(server).await => Some(server),
            Some(_) | None => record.dns_server,
        };
        let mut record = Record {
            dns_server,
            netns: Some(netns),
            container_if: found.clone(),
            // For a container's first network, the runtime adds the route a moment later, and fails if it exists.
            multicast_route: request.multicast_route || record.multicast_route,
            ..record
        };
        let spec = InterfaceSpec::of(&record);
        let change = self.ensure(&mut record, spec, Purpose::Join).await?;
        let written = self.0.registry.update(&record);
        drop(guard);
        let done = format!("container {id} has {} by {found}", text(&record.addresses));
        // After an error, the runtime removes the endpoint.
        let stored = written.wait().await;
        stored.map_err(|error| done_but(&done, "it counts as not started", error))?;
        // The MAC address may have changed, and only now can the other interfaces of the container get their rules.
        self.put_into_force(&record).await?;
        change.announce(&record, &record.addresses).await;
        log::info!("{done}");
        Ok(Attached {
            warnings: Vec::new(),
            container: id.container,
            interface: found,
            mac: record.mac,
            granted: record.addresses.clone(),
            addresses: record.addresses,
        })
    }

    /// Returns true unless this host has the address, where the container can reach it
    async fn needs_inside_server(&self, server: Ipv4Addr) -> bool {
        let has_it = |device: &LinkState| device.addresses.iter().any(|own| own.ip() == server);
        server.is_loopback() || (self.0.links.devices().await).is_ok_and(|all| !all.iter().any(has_it))
    }

    /// Waits for the interface in the container; returns the devices there and the interface
    async fn wait_for_move(
        &self,
        record: &Record,
        opened: &Netns,
        netns: &NetnsRef,
    ) -> Result<(Links, LinkState), ApiError> {
        let links = &self.0.links;
        let failed = |error: &dyn std::fmt::Display| {
            let text = format!(
                "cannot look for the interface of container {}: {error}",
                record.id
            );
            ApiError::new(ErrorKind::Internal, text)
        };
        let inside = Links::open_in(opened).await.map_err(|error| failed(&error))?;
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
                    return Ok::<_, ApiError>(device);
                }
                tokio::select! {
                    () = wait_for_device(&mut watch, host.index) => {}
                    () = tokio::time::sleep(CHECK_INTERVAL) => {}
                }
            }
        };
        let device = tokio::time::timeout(MOVE_TIMEOUT, found)
            .await
            .map_err(|_elapsed| {
                let text = format!(
                    "the interface of container {} was not moved into {netns}",
                    record.id
                );
                ApiError::new(ErrorKind::NotFound, text)
            })??;
        Ok((inside, device))
    }

    /// Leaves an interface to its runtime, which sets it down before it moves it back to the host
    pub(crate) async fn withdraw_endpoint(&self, container: ContainerId) -> Result<(), ApiError> {
        let id = InterfaceId::of(container);
        let _guard = self.0.registry.locks.interface(&id).await;
        self.handle(&id, Event::Withdraw).await?;
        let record = self.record(&id).ok_or_else(|| not_attached(&id))?;
        self.0.registry.publish(&Record {
            netns: None,
            location: None,
            ..record
        });
        Ok(())
    }

    /// Removes an interface, if it exists, wherever its other end is
    pub(crate) async fn delete_endpoint(&self, container: &ContainerId) -> Result<(), ApiError> {
        let id = InterfaceId::of(container.clone());
        let _guard = self.0.registry.locks.interface(&id).await;
        self.handle(&id, Event::Remove).await.map(drop)
    }

    /// Releases the addresses of a container without an interface
    pub(crate) async fn release(&self, container: &ContainerId) {
        let id = InterfaceId::of(container.clone());
        let _guard = self.0.registry.locks.interface(&id).await;
        if self.record(&id).is_none() {
            self.0.network.release(container, None).await;
        }
    }
}

/// Gives the name that users look for to an interface that the runtime has numbered; returns its name after that
async fn name_interface(
    inside: &Links,
    device: LinkState,
    record: &Record,
    naming: InterfaceNaming,
) -> IfName {
    let id = &record.id;
    let found = device.name;
    // The options of a waiting interface may have asked for another name.
    let primary = if record.netns.is_none() {
        &record.container_if
    } else {
        &id.name
    };
    let (name, alternative) = match naming {
        _ if found == *primary => return found,
        InterfaceNaming::Unchanged => return found,
        InterfaceNaming::Alternative => (found, id.name.clone()),
        InterfaceNaming::Primary => {
            if let Err(error) = inside.rename(device.index, primary).await {
                log::warn!("container {id}: cannot rename {found} to {primary}: {error}");
                return found;
            }
            // The runtime looks for its name when the container ends.
            (primary.clone(), found)
        }
    };
    if let Err(error) = inside.add_alternative_name(&name, &alternative).await {
        log::debug!("container {id}: {name} has no other name: {error}");
    }
    name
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
