//! IPAM driver: weaved allocates the addresses, so that they are unique across hosts.

use std::collections::BTreeSet;
use std::collections::hash_map::DefaultHasher;
use std::hash::{Hash as _, Hasher as _};
use std::net::Ipv4Addr;
use std::sync::atomic::Ordering;

use api::{AddressSpec, ErrorKind, ReserveRequest, reserved_for, routes};
use api_client::ClientError;
use docker::plugin::{
    AddressAnswer, AddressReleased, AddressRequest, AddressSpaces, Done, Pool, parse_request,
};
use hyper::Response;
use ipnetwork::{IpNetwork, Ipv4Network};

use super::calls::{CallError, Driver};
use super::reply;
use crate::body::Body;
use crate::endpoint_cache::Removal;
use crate::last_addresses::LastAddress;
use crate::weaved::with_address_timeout;

/// Maximum number of addresses to try in a subnet outside the range
const MAX_TRIES: u32 = 4096;

impl Driver {
    pub(super) fn address_spaces() -> Response<Body> {
        reply(&AddressSpaces {
            local_default_address_space: "weavelocal".to_owned(),
            global_default_address_space: "weaveglobal".to_owned(),
        })
    }

    /// Allocates an address
    pub(super) async fn request_address(&self, body: &[u8]) -> Result<Response<Body>, CallError> {
        let call: AddressRequest = parse_request(body)?;
        if let Some(address) = self.ipv6_address(&call).await? {
            return Ok(reply(&AddressAnswer {
                address: address.to_string(),
                ..AddressAnswer::default()
            }));
        }
        let pool: Pool = call.pool_id.parse()?;
        if !call.is_gateway() {
            self.cache.repeat_removals(&self.weaved).await?;
        }
        let address = match (call.is_gateway(), call.address.as_str()) {
            // Docker requires a gateway address for each network, but there is none: reply with an address that no
            // container has.
            (true, "") => pool.subnet,
            (true, address) => pool.address(address)?,
            (false, "") => match self.allocate_last(&pool, call.container_name()).await? {
                Some(address) => address,
                None => self.allocate_any(&pool).await?,
            },
            // An auxiliary address, which the network reserves on all hosts.
            (false, address) if self.new_networks.is_creating(pool.subnet) => pool.address(address)?,
            (false, address) => self.allocate(pool.address(address)?).await?,
        };
        self.latest_addresses.lock().insert(pool.subnet, address.ip());
        Ok(reply(&AddressAnswer {
            address: address.to_string(),
            ..AddressAnswer::default()
        }))
    }

    /// Releases an address
    pub(super) async fn release_address(&self, body: &[u8]) -> Result<Response<Body>, CallError> {
        let call: AddressReleased = parse_request(body)?;
        if let Ok(address) = call.address.parse() {
            let container = reserved_for(address);
            if self.has_missed_endpoint.load(Ordering::Relaxed) && !self.cache.has_endpoint_of(&container) {
                let endpoint = Removal::UnknownEndpoint(container.clone());
                let _repeated_with_the_address = self.cache.remove_from(&self.weaved, endpoint).await;
            }
            self.cache
                .remove_from(&self.weaved, Removal::Address(container))
                .await?;
        }
        Ok(reply(&Done {}))
    }

    async fn allocate(&self, address: Ipv4Network) -> Result<Ipv4Network, CallError> {
        let address = AddressSpec::Address(IpNetwork::V4(address));
        v4(self.reserve(address).await?)
    }

    /// Allocates the last address of the container that starts, if it can have it again
    async fn allocate_last(&self, pool: &Pool, name: Option<&str>) -> Result<Option<Ipv4Network>, CallError> {
        let fits = |last: &LastAddress| {
            last.address.prefix() == pool.subnet.prefix()
                && pool.allocation_range().contains(last.address.ip())
        };
        let last_addresses = &self.cache.last_addresses;
        match last_addresses
            .claim(&self.weaved, &self.docker, name, fits)
            .await?
        {
            Some(address) => Ok(self.allocate(pool.address(&address.to_string())?).await.ok()),
            None => Ok(None),
        }
    }

    async fn allocate_any(&self, pool: &Pool) -> Result<Ipv4Network, CallError> {
        let range = pool.allocation_range();
        match self.reserve(AddressSpec::Subnet(range)).await {
            Ok(address) => Ok(pool.address(&address.ip().to_string())?),
            // weaved allocates addresses only from its own range.
            Err(ClientError::Refused(error)) if error.kind == ErrorKind::BadInput => {
                self.allocate_outside_range(pool).await
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Allocates an address outside the range of weaved
    ///
    /// Hosts begin at different addresses of the subnet, and skip addresses with a DNS name.
    async fn allocate_outside_range(&self, pool: &Pool) -> Result<Ipv4Network, CallError> {
        let status = self.weaved.call(&routes::STATUS).await?;
        let named = match self.weaved.call(&routes::NAMES).await {
            Ok(names) => names,
            Err(ClientError::Refused(_no_names)) => Vec::new(),
            Err(error) => return Err(error.into()),
        };
        let mut taken: BTreeSet<Ipv4Addr> = named.into_iter().map(|name| name.address).collect();
        let networks = self.weaved.call(&routes::NETWORKS).await.unwrap_or_default();
        let present = networks
            .iter()
            .flat_map(|listed| &listed.hosts)
            .filter(|host| !host.removed);
        taken.extend(present.flat_map(|host| &host.network.reserved));
        let reservations = self.weaved.call(&routes::RESERVATIONS).await.unwrap_or_default();
        taken.extend(reservations.iter().map(|reservation| reservation.address.ip()));
        let mut addresses = Vec::from_iter(candidates(
            pool.allocation_range(),
            &status.router.name.to_string(),
        ));
        // The addresses of stopped containers come last: weaved would give them up for these explicit requests.
        addresses.sort_by_cached_key(|address| self.cache.last_addresses.contains(*address));
        for address in addresses {
            if taken.contains(&address) {
                continue;
            }
            let address = pool.address(&address.to_string())?;
            match self.reserve(AddressSpec::Address(IpNetwork::V4(address))).await {
                Ok(address) => return v4(address),
                Err(ClientError::Refused(error)) if error.kind == ErrorKind::Conflict => {}
                Err(error) => return Err(error.into()),
            }
        }
        Err(CallError::Full(pool.allocation_range()))
    }

    async fn reserve(&self, address: AddressSpec) -> Result<IpNetwork, ClientError> {
        with_address_timeout(&self.weaved)
            .call_with(
                &routes::RESERVE_ADDRESS,
                &ReserveRequest {
                    address,
                    container: None,
                },
            )
            .await
    }
}

fn v4(address: IpNetwork) -> Result<Ipv4Network, CallError> {
    match address {
        IpNetwork::V4(address) => Ok(address),
        IpNetwork::V6(address) => Err(CallError::Refused(format!(
            "weaved allocated an IPv6 address: {address}"
        ))),
    }
}

/// Returns the host addresses of a subnet: its lower half from an address that depends on the host, then the rest
///
/// Docker allocates from the bottom, so Compose files put their fixed addresses at the top.
fn candidates(subnet: Ipv4Network, host: &str) -> impl Iterator<Item = Ipv4Addr> {
    let mut hasher = DefaultHasher::new();
    host.hash(&mut hasher);
    // Without the network address and the broadcast address.
    let hosts = subnet.size().saturating_sub(2);
    let first = u32::from(subnet.network()).saturating_add(1);
    let middle = hosts.div_ceil(2);
    let start = (hasher.finish() as u32).checked_rem(middle).unwrap_or(0);
    let offsets = (start..middle).chain(0..start).chain(middle..hosts);
    offsets
        .take(MAX_TRIES as usize)
        .map(move |offset| Ipv4Addr::from(first + offset))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservation_id_equals_container_key() {
        let address = [10, 3, 0, 7].into();
        let key = docker::connected::container_key(&serde_json::Map::new(), "e1", "10.3.0.7/24");
        assert_eq!(key, reserved_for(address).as_str());
    }

    #[test]
    fn hosts_begin_at_different_addresses_and_try_all() {
        let subnet: Ipv4Network = "10.3.0.0/24".parse().unwrap();
        let of = |host| candidates(subnet, host).collect::<Vec<_>>();
        let (one, other) = (of("host1"), of("host2"));
        assert_ne!(one[0], other[0]);
        let all: BTreeSet<_> = one.iter().collect();
        assert_eq!((one.len(), all.len()), (254, 254));
        let (lower, upper) = one.split_at(127);
        assert!(lower.iter().all(|address| address.octets()[3] < 128) && upper.is_sorted());
        assert!(!one.contains(&[10, 3, 0, 0].into()) && !one.contains(&[10, 3, 0, 255].into()));
        assert_eq!(candidates("10.3.0.1/32".parse().unwrap(), "host1").count(), 0);
        let large = candidates("10.0.0.0/8".parse().unwrap(), "host1");
        assert_eq!(large.count(), MAX_TRIES as usize);
    }
}
