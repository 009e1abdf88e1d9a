//! Resolves the receiver's name as the sender would. A probe goes to an address, so it passes while names fail.

mod files;
mod stub;

use std::net::IpAddr;
use std::time::Duration;

use api::{ApiError, Resolution, TraceRequest};
use link::NetnsRef;
use model::ContainerId;
use serde::{Deserialize, Serialize};

use crate::locate::Found;
use crate::{Query, Tracer, internal};

/// Time limit, also for files that a container serves itself; the host that asks waits for six seconds
const LIMIT: Duration = Duration::from_secs(5);

/// A name, and the container of the host that is asked
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ResolveQuery {
    container: ContainerId,
    name: String,
}

impl Tracer {
    /// Resolves the receiver's name in the sender; none if it is no DNS name, or the sender has no `resolv.conf`
    pub async fn resolve(&self, request: TraceRequest) -> Result<Option<Resolution>, ApiError> {
        if request.to.parse::<IpAddr>().is_ok() {
            return Ok(None);
        }
        let (senders, receivers) = self.candidates(&request).await?;
        let (sender, receiver) = Found::best_pair(&senders, &receivers)?;
        // The answer may have the receiver's address on another network than the probe takes.
        let own_addresses = receiver.addresses_among(&receivers);
        let (sender, receiver) = Found::pair(sender, receiver);
        let query = Query::Resolve(ResolveQuery {
            container: sender.container.clone(),
            name: request.to.clone(),
        });
        let Some(mut found) = self.ask::<Option<Resolution>>(sender.peer.name, &query).await? else {
            return Ok(None);
        };
        let name = &request.to;
        if let Some(cause) = &found.problem {
            found.problem = Some(format!("{sender} cannot resolve {name}: {cause}"));
        } else if !found
            .addresses
            .iter()
            .any(|address| own_addresses.contains(address))
        {
            let addresses = Vec::from_iter(found.addresses.iter().map(ToString::to_string)).join(", ");
            found.problem = Some(format!(
                "{sender} resolves {name} to {addresses}, not to {receiver}"
            ));
        }
        Ok(Some(found))
    }

    /// Resolves a name in a container of this host
    pub(super) async fn resolve_inside(&self, query: ResolveQuery) -> Result<Option<Resolution>, ApiError> {
        // Other hosts must not have a container look up whatever they like.
        let names = self.parts.host.names().await?.unwrap_or_default();
        let is_known = names
            .iter()
            .any(|entry| self.is_same_name(&entry.name, &query.name));
        let netns = self
            .container(&query.container)
            .and_then(|container| container.netns);
        let Some(netns) = netns.filter(|_| is_known) else {
            return Ok(None);
        };
        let netns = NetnsRef::Path(netns.into())
            .open()
            .map_err(|error| internal(&error))?;
        let id = netns.id();
        let job = netns.run(move || stub::resolve(&query.name, &files::of_container(id)?));
        match tokio::time::timeout(LIMIT, job).await {
            Ok(resolved) => resolved.map_err(|error| internal(&error)),
            Err(_elapsed) => Ok(None),
        }
    }
}
