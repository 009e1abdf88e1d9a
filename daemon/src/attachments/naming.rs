//! DNS names of containers, and requests about them.

use std::net::Ipv4Addr;

use api::ipv4_addresses;
use api::{ApiError, ErrorKind, NameRequest, RenameRequest};
use control::{OUTSIDE, RestoredContainer};
use model::ContainerId;
use store::Slot;

use super::container::{container, default_name};
use super::error::store_error;
use super::locks::Guard;
use super::{Attachments, InterfaceId, Record, alias, not_attached};

/// A DNS name to add
#[derive(Debug)]
pub(crate) struct Named {
    pub(crate) container: ContainerId,
    pub(crate) addresses: Vec<Ipv4Addr>,
    pub(crate) name: String,
}

impl Attachments {
    /// Returns the names that a request adds
    pub(crate) fn named(&self, request: &NameRequest) -> Result<Named, ApiError> {
        let bad = |text: &str| ApiError::new(ErrorKind::BadInput, text);
        let Some(spec) = &request.container else {
            let name = request
                .name
                .clone()
                .ok_or_else(|| bad("the request has neither a container nor a name"))?;
            if request.addresses.is_empty() {
                return Err(bad("a request without a container needs addresses"));
            }
            return Ok(Named {
                container: outside()?,
                addresses: request.addresses.clone(),
                name,
            });
        };
        let id = self.interface_of(container(spec)?.1);
        let record = self.record(&id).ok_or_else(|| not_attached(&id))?;
        let name = request
            .name
            .clone()
            .or_else(|| record.name.clone())
            .or_else(|| default_name(spec))
            .ok_or_else(|| bad("the container has no name of its own, so the request needs one"))?;
        let addresses = match request.addresses.as_slice() {
            [] => ipv4_addresses(&record.addresses),
            given => match given
                .iter()
                .find(|address| !request.force && !record.has(**address))
            {
                Some(address) => return Err(not_of_container(&record, *address)),
                None => given.to_vec(),
            },
        };
        Ok(Named {
            container: id.key(),
            addresses,
            name,
        })
    }

    /// Returns the container whose names a request removes, and filters for these
    pub(crate) fn filters(&self, request: &NameRequest) -> Result<(ContainerId, Vec<dns::Filter>), ApiError> {
        let container = match &request.container {
            Some(spec) => self.interface_of(container(spec)?.1).key(),
            None if request.name.is_none() && request.addresses.is_empty() => {
                let text = "the request has no container, address or name";
                return Err(ApiError::new(ErrorKind::BadInput, text));
            }
            None => outside()?,
        };
        let filter = |address| dns::Filter {
            name: request.name.clone(),
            container: Some(container.clone()),
            address,
        };
        let filters = match request.addresses.as_slice() {
            [] => vec![filter(None)],
            addresses => addresses.iter().map(|address| filter(Some(*address))).collect(),
        };
        Ok((container, filters))
    }

    /// Replaces the own name of a container; names that were added individually stay
    pub(crate) async fn rename(&self, request: RenameRequest) -> Result<(), ApiError> {
        let id = InterfaceId::of(request.container);
        self.rename_interface(id, request.former, request.name).await
    }

    /// Like [`Self::rename`]; with a `former` name, an interface that has another one keeps that
    pub(super) async fn rename_interface(
        &self,
        id: InterfaceId,
        former: Option<String>,
        name: String,
    ) -> Result<(), ApiError> {
        let inner = &*self.0;
        inner.network.check_name(&name).await?;
        let guard = inner.locks.interface(&id).await;
        let mut record = self.record(&id).ok_or_else(|| not_attached(&id))?;
        let is_other = former.is_some_and(|former| record.name.as_ref() != Some(&former));
        if is_other || record.name.as_ref() == Some(&name) {
            return Ok(());
        }
        let before = record.name.replace(name.clone());
        let addresses = ipv4_addresses(&record.addresses);
        alias::write(&record, &inner.links).await;
        let written = self.update(&record);
        let had_it = match before {
            Some(before) => {
                let filter = dns::Filter {
                    name: Some(before),
                    container: Some(id.key()),
                    address: None,
                };
                inner.network.remove_names(filter).await? > 0
            }
            None => true,
        };
        // If the own name was removed individually, the new one is not added.
        if had_it {
            inner.network.add_name(name.clone(), id.key(), addresses).await?;
        }
        log::info!("container {id} has the name {name}");
        self.store_names_of(&id, false, guard).await?;
        written.wait().await.map_err(store_error)
    }

    /// Stores the names of a container, of addresses outside the network, or of this host; the next start restores them
    pub(crate) async fn store_names(&self, container: &ContainerId) -> Result<(), ApiError> {
        let id = self.interface_of(container.clone());
        // The lock keeps the names of an earlier request from being stored last.
        let guard = self.0.locks.interface(&id).await;
        self.store_names_of(&id, true, guard).await
    }

    /// Stores names individually, if some were added or removed, or if `begin` is set; unlocks before the wait
    pub(super) async fn store_names_of(
        &self,
        id: &InterfaceId,
        begin: bool,
        guard: Guard<'_>,
    ) -> Result<(), ApiError> {
        let inner = &*self.0;
        let record = self.record(id);
        if !begin && record.as_ref().is_none_or(|record| record.names.is_none()) {
            return Ok(());
        }
        let Ok(Some(names)) = inner.network.names_of(&id.key()).await else {
            // Names are disabled, or weaved is stopping.
            return Ok(());
        };
        let written = match (id.container.as_str(), record) {
            (OUTSIDE, _) => inner.store.put_set(Slot::OUTSIDE_NAMES, &names),
            (api::HOST_CONTAINER, _) => inner.store.put(Slot::EXPOSED_NAMES, &names),
            (_, Some(mut record)) if record.names.as_ref() != Some(&names) => {
                record.names = Some(names);
                self.update(&record)
            }
            _ => return Ok(()),
        };
        drop(guard);
        written.wait().await.map_err(store_error)
    }

    /// Returns the stored names of addresses outside the network
    pub(crate) fn outside_names(&self) -> anyhow::Result<RestoredContainer> {
        Ok(RestoredContainer {
            id: OUTSIDE.parse()?,
            addresses: Vec::new(),
            names: self.0.store.set(Slot::OUTSIDE_NAMES)?,
        })
    }

    /// Returns the stored names of this host; none if only an earlier version stored its name
    pub(crate) fn host_names(&self) -> anyhow::Result<Option<Vec<(String, Ipv4Addr)>>> {
        Ok(self.0.store.value(Slot::EXPOSED_NAMES)?)
    }
}

fn not_of_container(record: &Record, address: Ipv4Addr) -> ApiError {
    let text = format!(
        "container {} does not have {address}, but {}; give an address outside the network a name without a container: \
         weavectl dns-add {address} -h NAME",
        record.id,
        super::text(&record.addresses)
    );
    ApiError::new(ErrorKind::NotFound, text)
}

/// Returns the container id for names of addresses outside the network
fn outside() -> Result<ContainerId, ApiError> {
    OUTSIDE
        .parse()
        .map_err(|error: model::ContainerIdError| ApiError::new(ErrorKind::Internal, error.to_string()))
}
