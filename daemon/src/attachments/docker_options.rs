//! The settings that an interface takes from Docker's network and container.

use std::path::PathBuf;

use api::{ApiError, EndpointOptions, ErrorKind};
use docker::memberships::GATEWAY_BRIDGE;
use link::{LinkState, Links, NetnsRef};

use super::{Attachments, InterfaceId, Record, not_attached};
use crate::registry::store_error;

impl Attachments {
    /// Returns false if the MTU for the way out has found no interface, which Docker may have yet to add
    pub(crate) async fn set_options(&self, options: EndpointOptions) -> Result<bool, ApiError> {
        let id = InterfaceId::of(options.container);
        let sandbox = PathBuf::from(options.netns);
        let guard = self.0.registry.locks.interface(&id).await;
        let before = self.record(&id).ok_or_else(|| not_attached(&id))?;
        let mut record = Record {
            docker_sandbox: options.serves_names.then(|| sandbox.clone()),
            ..before.clone()
        };
        if record.netns.is_none() {
            record.container_if = options.interface.unwrap_or(record.container_if);
            // The join stores it.
            self.0.registry.publish(&record);
        } else if record != before {
            self.0
                .registry
                .update(&record)
                .wait()
                .await
                .map_err(store_error)?;
            self.converge(&record).await;
        }
        drop(guard);
        let Some(mtu) = options.gateway_mtu.filter(|_mtu| record.netns.is_some()) else {
            return Ok(options.gateway_mtu.is_none());
        };
        self.limit_gateway_mtu(sandbox, mtu).await.map_err(|error| {
            let text = format!("cannot set the MTU of container {id} on {GATEWAY_BRIDGE}: {error:#}");
            ApiError::new(ErrorKind::Internal, text)
        })
    }

    /// Leaves the end on the host alone, since the shared bridge would take over its MTU
    async fn limit_gateway_mtu(&self, sandbox: PathBuf, mtu: u16) -> anyhow::Result<bool> {
        let host = &self.0.links;
        let inside = Links::open_in(&NetnsRef::Path(sandbox).open_container(host.netns().id())?).await?;
        let devices = inside.list().await?;
        let on_host = host.list().await?;
        let Some(bridge) = on_host
            .iter()
            .find(|device| device.name.as_str() == GATEWAY_BRIDGE)
        else {
            return Ok(false);
        };
        let is_way_out = |device: &&LinkState| {
            let is_other_end =
                |port: &LinkState| device.peer == Some(port.index) && port.peer == Some(device.index);
            // Docker renames the interface until it sets it up.
            device.up
                && on_host
                    .iter()
                    .any(|port| is_other_end(port) && port.master == Some(bridge.index))
        };
        let Some(device) = devices.iter().find(is_way_out) else {
            return Ok(false);
        };
        if device.mtu > u32::from(mtu) {
            inside.set_mtu(&device.name, mtu).await?;
        }
        Ok(true)
    }
}
