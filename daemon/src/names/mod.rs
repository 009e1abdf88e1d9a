//! DNS names of containers: their changes, and their copy on disk.

mod podman;
pub(crate) mod requests;

use std::net::Ipv4Addr;
use std::sync::Arc;

use api::{ApiError, ErrorKind, RenameRequest, ipv4_addresses};
use control::{OUTSIDE, RestoredContainer};
use endpoints::InterfaceId;
use ipnetwork::IpNetwork;
use model::ContainerId;
use store::Slot;

use crate::driver::control_client::ControlClient;
use crate::registry::{Guard, Registry, interface_of, not_attached, store_error};

/// The names of this host's containers, shared by all tasks
#[derive(Debug, Clone)]
pub(crate) struct Names {
    registry: Arc<Registry>,
    control: ControlClient,
}

impl Names {
    pub(crate) const fn new(registry: Arc<Registry>, control: ControlClient) -> Self {
        Self { registry, control }
    }

    /// Adds a DNS name for addresses of a container; returns a warning if that fails
    pub(crate) async fn add(
        &self,
        id: &InterfaceId,
        name: Option<String>,
        addresses: &[IpNetwork],
    ) -> Option<String> {
        let name = name?;
        let named = self
            .control
            .add_name(name, id.key(), ipv4_addresses(addresses))
            .await;
        let error = named.err().filter(|error| error.kind != ErrorKind::NotReady)?;
        let warning = format!("cannot add a DNS name for container {id}: {}", error.message);
        log::warn!("{warning}");
        Some(warning)
    }

    /// Replaces the own name of a container; names that were added individually stay
    pub(crate) async fn rename(&self, request: RenameRequest) -> Result<(), ApiError> {
        let id = InterfaceId::of(request.container);
        self.rename_interface(id, request.former, request.name).await
    }

    /// Like [`Self::rename`]; with a `former` name, an interface that has another one keeps that
    async fn rename_interface(
        &self,
        id: InterfaceId,
        former: Option<String>,
        name: String,
    ) -> Result<(), ApiError> {
        self.control.check_name(&name).await?;
        let guard = self.registry.locks.interface(&id).await;
        let mut record = self.registry.record(&id).ok_or_else(|| not_attached(&id))?;
        let is_other = former.is_some_and(|former| record.name.as_ref() != Some(&former));
        if is_other || record.name.as_ref() == Some(&name) {
            return Ok(());
        }
        let before = record.name.replace(name.clone());
        let addresses = ipv4_addresses(&record.addresses);
        let written = self.registry.update_identity(&record).await;
        let had_it = match before {
            Some(before) => {
                let filter = dns::Filter {
                    name: Some(before),
                    container: Some(id.key()),
                    address: None,
                };
                self.control.remove_names(filter).await? > 0
            }
            None => true,
        };
        // If the own name was removed individually, the new one is not added.
        if had_it {
            self.control.add_name(name.clone(), id.key(), addresses).await?;
        }
        log::info!("container {id} has the name {name}");
        self.store_locked(&id, false, guard).await?;
        written.wait().await.map_err(store_error)
    }

    /// Stores the names of a container, of addresses outside the network, or of this host; the next start restores them
    pub(crate) async fn store(&self, container: &ContainerId) -> Result<(), ApiError> {
        let id = interface_of(&self.registry.records(), container.clone());
        // The lock keeps the names of an earlier request from being stored last.
        let guard = self.registry.locks.interface(&id).await;
        self.store_locked(&id, true, guard).await
    }

    /// Stores names individually, if some were added or removed, or if `begin` is set; unlocks before the wait
    pub(crate) async fn store_locked(
        &self,
        id: &InterfaceId,
        begin: bool,
        guard: Guard<'_>,
    ) -> Result<(), ApiError> {
        let record = self.registry.record(id);
        if !begin && record.as_ref().is_none_or(|record| record.names.is_none()) {
            return Ok(());
        }
        let Ok(Some(names)) = self.control.names_of(&id.key()).await else {
            // Names are disabled, or weaved is stopping.
            return Ok(());
        };
        let written = match (id.container.as_str(), record) {
            (OUTSIDE, _) => self.registry.store.put_set(Slot::OUTSIDE_NAMES, &names),
            (api::HOST_CONTAINER, _) => self.registry.store.put(Slot::EXPOSED_NAMES, &names),
            (_, Some(mut record)) if record.names.as_ref() != Some(&names) => {
                record.names = Some(names);
                self.registry.update(&record)
            }
            _ => return Ok(()),
        };
        drop(guard);
        written.wait().await.map_err(store_error)
    }

    /// Returns the stored names of addresses outside the network
    pub(crate) fn of_outside(&self) -> anyhow::Result<RestoredContainer> {
        Ok(RestoredContainer {
            id: OUTSIDE.parse()?,
            addresses: Vec::new(),
            names: self.registry.store.set(Slot::OUTSIDE_NAMES)?,
        })
    }

    /// Returns the stored names of this host; none if only an earlier version stored its name
    pub(crate) fn of_host(&self) -> anyhow::Result<Option<Vec<(String, Ipv4Addr)>>> {
        Ok(self.registry.store.value(Slot::EXPOSED_NAMES)?)
    }
}
