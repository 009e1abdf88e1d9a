//! The names that a request adds or removes.

use std::net::Ipv4Addr;

use api::{ApiError, ErrorKind, NameRequest, ipv4_addresses};
use control::OUTSIDE;
use endpoints::{Record, Records};
use model::ContainerId;

use crate::registry::container::{container, default_name};
use crate::registry::{interface_of, not_attached, text};

/// A DNS name to add
#[derive(Debug)]
pub(crate) struct Named {
    pub(crate) container: ContainerId,
    pub(crate) addresses: Vec<Ipv4Addr>,
    pub(crate) name: String,
}

/// Returns the names that a request adds
pub(crate) fn named(records: &Records, request: &NameRequest) -> Result<Named, ApiError> {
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
    let id = interface_of(records, container(spec)?.1);
    let record = records.get(&id).ok_or_else(|| not_attached(&id))?;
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
            Some(address) => return Err(not_of_container(record, *address)),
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
pub(crate) fn filters(
    records: &Records,
    request: &NameRequest,
) -> Result<(ContainerId, Vec<dns::Filter>), ApiError> {
    let container = match &request.container {
        Some(spec) => interface_of(records, container(spec)?.1).key(),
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

fn not_of_container(record: &Record, address: Ipv4Addr) -> ApiError {
    let message = format!(
        "container {} does not have {address}, but {}; give an address outside the network a name without a container: \
         weavectl dns-add {address} -h NAME",
        record.id,
        text(&record.addresses)
    );
    ApiError::new(ErrorKind::NotFound, message)
}

/// Returns the container id for names of addresses outside the network
fn outside() -> Result<ContainerId, ApiError> {
    OUTSIDE
        .parse()
        .map_err(|error: model::ContainerIdError| ApiError::new(ErrorKind::Internal, error.to_string()))
}

#[cfg(test)]
mod tests {
    use api::ContainerSpec;
    use endpoints::InterfaceId;

    use super::*;

    const OWN: Ipv4Addr = Ipv4Addr::new(10, 32, 0, 1);
    const OTHER: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);

    fn records() -> Records {
        let mut record = Record::new(InterfaceId::of("c1".parse().unwrap()));
        record.addresses = vec!["10.32.0.1/12".parse().unwrap()];
        record.name = Some("db".to_owned());
        Records::from_iter([record])
    }

    fn request(container: Option<&str>, name: Option<&str>, address: Option<Ipv4Addr>) -> NameRequest {
        NameRequest {
            container: container.map(|name| ContainerSpec::Name(name.to_owned())),
            name: name.map(str::to_owned),
            addresses: Vec::from_iter(address),
            force: false,
        }
    }

    #[test]
    fn an_addition_takes_what_it_lacks_from_its_container() {
        for (container, name, address, expected) in [
            (Some("c1"), None, None, Ok(("c1", "db", OWN))),
            (Some("c1"), Some("sql"), Some(OWN), Ok(("c1", "sql", OWN))),
            (Some("c1"), None, Some(OTHER), Err(ErrorKind::NotFound)),
            (Some("c2"), None, None, Err(ErrorKind::NotFound)),
            (None, Some("nas"), Some(OTHER), Ok((OUTSIDE, "nas", OTHER))),
            (None, Some("nas"), None, Err(ErrorKind::BadInput)),
            (None, None, Some(OTHER), Err(ErrorKind::BadInput)),
        ] {
            let request = request(container, name, address);
            let named = named(&records(), &request);
            let found = named.as_ref().map_err(|error| error.kind);
            let found =
                found.map(|named| (named.container.as_str(), named.name.as_str(), named.addresses[0]));
            assert_eq!(found, expected, "{request:?}");
        }
    }

    #[test]
    fn a_removal_concerns_one_container_and_never_all_names() {
        for (container, name, expected) in [
            (Some("c1"), None, Some("c1")),
            (None, Some("nas"), Some(OUTSIDE)),
            (None, None, None),
        ] {
            let found = filters(&records(), &request(container, name, None)).ok();
            let owner = found.and_then(|(_container, filters)| filters[0].container.clone());
            assert_eq!(owner.as_ref().map(ContainerId::as_str), expected);
        }
    }
}
