//! DNS names of containers, and requests about them.

use std::net::Ipv4Addr;

use api::ipv4_addresses;
use api::{ApiError, ErrorKind, NameRequest, RenameRequest};
use control::OUTSIDE;
use model::ContainerId;

use super::container::{container, default_name};
use super::error::store_error;
use super::outside_names::NAME_HOLDERS;
use super::{Attachments, Record, not_attached};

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
        let (_reference, id) = container(spec)?;
        let records = self.0.published.load();
        let record = records.get(&id).ok_or_else(|| not_attached(&id))?;
        let name = request
            .name
            .clone()
            .or_else(|| record.name.clone())
            .or_else(|| default_name(spec))
            .ok_or_else(|| bad("the container has no name of its own, so the request needs one"))?;
        let addresses = match request.addresses.as_slice() {
            [] => ipv4_addresses(&record.addresses),
            given => match given.iter().find(|address| !record.has(**address)) {
                Some(address) => return Err(not_of_container(record, *address)),
                None => given.to_vec(),
            },
        };
        Ok(Named {
            container: id,
            addresses,
            name,
        })
    }

    /// Returns filters for the names that a request removes
    pub(crate) fn filters(&self, request: &NameRequest) -> Result<Vec<dns::Filter>, ApiError> {
        let container = match &request.container {
            Some(spec) => container(spec)?.1,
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
        Ok(match request.addresses.as_slice() {
            [] => vec![filter(None)],
            addresses => addresses.iter().map(|address| filter(Some(*address))).collect(),
        })
    }
}

impl Attachments {
    /// Replaces the own name of a container; names that were added individually stay
    pub(crate) async fn rename(&self, request: RenameRequest) -> Result<(), ApiError> {
        let inner = &*self.0;
        let RenameRequest {
            container: id,
            former,
            name,
        } = request;
        inner.network.check_name(&name).await?;
        let mut records = inner.records.lock().await;
        let mut record = records.get(&id).cloned().ok_or_else(|| not_attached(&id))?;
        let is_other = former.is_some_and(|former| record.name.as_ref() != Some(&former));
        if is_other || record.name.as_ref() == Some(&name) {
            return Ok(());
        }
        let before = record.name.replace(name.clone());
        let addresses = ipv4_addresses(&record.addresses);
        record.write_label(&inner.links).await;
        let written = inner.store.put_attachment(id.as_str(), &record);
        records.insert(id.clone(), record);
        inner.publish(&records);
        drop(records);
        let had_it = match before {
            Some(before) => {
                let filter = dns::Filter {
                    name: Some(before),
                    container: Some(id.clone()),
                    address: None,
                };
                inner.network.remove_names(filter).await? > 0
            }
            None => true,
        };
        // If the own name was removed individually, the new one is not added.
        if had_it {
            inner
                .network
                .add_name(name.clone(), id.clone(), addresses)
                .await?;
        }
        log::info!("container {id} has the name {name}");
        written.wait().await.map_err(store_error)?;
        self.store_names(&id, false).await
    }

    /// Stores the names of a container individually, if some were added or removed, or if `begin` is set; the next
    /// start restores them
    pub(crate) async fn store_names(&self, id: &ContainerId, begin: bool) -> Result<(), ApiError> {
        let inner = &*self.0;
        if NAME_HOLDERS.contains(&id.as_str()) {
            return self.store_outside_names(id).await;
        }
        let mut records = inner.records.lock().await;
        let Some(record) = records.get(id).filter(|record| begin || record.names.is_some()) else {
            return Ok(());
        };
        let Ok(Some(names)) = inner.network.names_of(id).await else {
            // Names are disabled, or weaved is stopping.
            return Ok(());
        };
        if record.names.as_ref() == Some(&names) {
            return Ok(());
        }
        let mut record = record.clone();
        record.names = Some(names);
        let written = inner.store.put_attachment(id.as_str(), &record);
        records.insert(id.clone(), record);
        inner.publish(&records);
        drop(records);
        written.wait().await.map_err(store_error)
    }
}

impl Record {
    fn has(&self, address: Ipv4Addr) -> bool {
        self.addresses.iter().any(|own| own.ip() == address)
    }

    /// Returns all names with their addresses
    pub(super) fn all_names(&self) -> Vec<(String, Ipv4Addr)> {
        let own = || {
            let addresses = ipv4_addresses(&self.addresses).into_iter();
            let named = addresses.filter_map(|address| Some((self.name.clone()?, address)));
            named.collect()
        };
        self.names.clone().unwrap_or_else(own)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn individual_names_replace_the_own_name() {
        let record = |names: serde_json::Value| -> Record {
            let mut record = serde_json::json!({
                "id": "c1", "netns": null, "host_if": "v1", "mac": "02:00:00:00:00:01", "name": "c1",
                "addresses": ["10.32.0.1/12", "10.2.1.1/24"],
            });
            if !names.is_null() {
                record["names"] = names;
            }
            serde_json::from_value(record).unwrap()
        };
        let [one, two] = [[10, 32, 0, 1].into(), [10, 2, 1, 1].into()];
        let named = |name: &str, address: Ipv4Addr| (name.to_owned(), address);
        assert_eq!(
            record(serde_json::Value::Null).all_names(),
            [named("c1", one), named("c1", two)]
        );
        let changed = serde_json::json!([["web.weave.local", "10.2.1.1"]]);
        assert_eq!(record(changed).all_names(), [named("web.weave.local", two)]);
        assert_eq!(record(serde_json::json!([])).all_names(), []);
    }
}
