//! DNS names that belong to no attached container: those of addresses outside the network, and of this host.

use std::net::Ipv4Addr;

use api::ApiError;
use control::{OUTSIDE, RestoredContainer};
use model::ContainerId;
use store::Slot;

use super::Attachments;
use super::error::store_error;
use crate::host_leg::HOST_CONTAINER;

/// Ids that have names, but no record
pub(super) const NAME_HOLDERS: [&str; 2] = [OUTSIDE, HOST_CONTAINER];

type Names = Vec<(String, Ipv4Addr)>;

impl Attachments {
    /// Stores the present names of one of [`NAME_HOLDERS`]
    pub(super) async fn store_outside_names(&self, id: &ContainerId) -> Result<(), ApiError> {
        let inner = &*self.0;
        // The lock keeps the names of an earlier request from being stored last.
        let records = inner.records.lock().await;
        let Ok(Some(names)) = inner.network.names_of(id).await else {
            // Names are disabled, or weaved is stopping.
            return Ok(());
        };
        let written = match id.as_str() {
            OUTSIDE => inner.store.put_set(Slot::OUTSIDE_NAMES, &names),
            _host => inner.store.put(Slot::EXPOSED_NAMES, &names),
        };
        drop(records);
        written.wait().await.map_err(store_error)
    }

    /// Returns the stored names of addresses outside the network
    pub(crate) fn outside_names(&self) -> anyhow::Result<RestoredContainer> {
        let names: Names = self.0.store.set(Slot::OUTSIDE_NAMES)?;
        Ok(RestoredContainer {
            id: OUTSIDE.parse()?,
            addresses: Vec::new(),
            names,
        })
    }

    /// Returns the stored names of this host; none if only an earlier version stored its name
    pub(crate) fn host_names(&self) -> anyhow::Result<Option<Names>> {
        Ok(self.0.store.value(Slot::EXPOSED_NAMES)?)
    }
}
