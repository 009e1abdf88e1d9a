//! Creation and removal of networks.
//!
//! ```text
//!   RequestPool ──► RequestAddress (gateway, auxiliary addresses) ──► CreateNetwork ──► DeleteNetwork, ReleasePool
//! ```
//! Docker tells no name in these calls. Unless an option has it, the network is checked at its first container.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use api::{ErrorKind, NetworkSpec, routes};
use api_client::ClientError;
use docker::multicast::multicast;
use docker::network::NAME_OPTION;
use docker::plugin::{
    CreateEndpoint, CreateNetwork, DeleteNetwork, Done, Pool, PoolAnswer, PoolReleased, PoolRequest,
    parse_request,
};
use hyper::Response;
use ipnetwork::Ipv4Network;
use model::ContainerId;

use super::calls::{CallError, Driver};
use super::reply;
use crate::body::Body;
use crate::endpoint_cache::NetworkTraits;

/// Time from the request for a subnet to the creation of its network, at most
const CREATION: Duration = Duration::from_secs(30);

/// Number of requests for one subnet from which Docker is taken to ask without end
const MAX_REQUESTS: u32 = 16;

/// The way to a network whose name and addresses all hosts share
const USE_PROXY: &str = "remove the network, and create it through the proxy: eval $(weavectl env), and with sudo also \
    sudo --preserve-env=DOCKER_HOST docker …";

/// Networks between the request for their subnet and their first container
#[derive(Debug, Default)]
pub(super) struct NewNetworks(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// Subnets that Docker has got, for networks that it has not created yet
    pools: BTreeMap<Ipv4Network, NewPool>,
    /// Ids of the networks that weaved has not checked
    unchecked: BTreeSet<String>,
}

#[derive(Debug)]
struct NewPool {
    since: Instant,
    requests: u32,
    is_checked: bool,
    /// The name of its network, if an option tells it
    name: Option<String>,
}

impl NewNetworks {
    /// Returns true if Docker is creating a network with this subnet, so that no container asks for its addresses
    pub(super) fn is_creating(&self, subnet: Ipv4Network) -> bool {
        self.lock().pools.contains_key(&subnet)
    }

    /// Returns the subnets of the networks with this name that Docker is creating, the newest first
    pub(super) fn subnets_of(&self, name: Option<&String>) -> Vec<Ipv4Network> {
        let state = self.lock();
        let mut pools = Vec::from_iter(
            state
                .pools
                .iter()
                .filter(|(_subnet, pool)| pool.name.as_ref() == name),
        );
        pools.sort_by_key(|(_subnet, pool)| pool.since);
        pools.into_iter().rev().map(|(subnet, _pool)| *subnet).collect()
    }

    /// Returns the number of requests for the subnet
    fn add_request(&self, subnet: Ipv4Network, name: Option<&String>, is_checked: bool) -> u32 {
        let mut state = self.lock();
        let pool = state.pools.entry(subnet).or_insert_with(|| NewPool {
            since: Instant::now(),
            requests: 0,
            is_checked,
            name: name.cloned(),
        });
        pool.requests += 1;
        pool.requests
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        state
            .pools
            .retain(|_subnet, pool| pool.since.elapsed() < CREATION);
        state
    }
}

impl Driver {
    /// Returns the requested subnet, that of the named network, or the default one
    pub(super) async fn request_pool(&self, body: &[u8]) -> Result<Response<Body>, CallError> {
        let call: PoolRequest = parse_request(body)?;
        if call.v6 {
            return Ok(reply(&self.ipv6_pool(&call).await?));
        }
        let mut pool = Pool::of(&call, Ipv4Network::from(Ipv4Addr::UNSPECIFIED))?;
        let is_open = call.pool.is_empty();
        // A network may have several subnets, which come one at a time: those that are given are checked later.
        let name = call.options.get(NAME_OPTION);
        if is_open {
            pool = Pool::of(&call, self.choose_subnet(name).await?)?;
        }
        let requests = self
            .new_networks
            .add_request(pool.subnet, name, is_open && name.is_some());
        if is_open && requests > MAX_REQUESTS {
            let subnet = pool.subnet;
            return Err(CallError::Refused(format!(
                "Docker does not accept the subnet {subnet}, because a route of this host overlaps it, as on an exposed \
                 host; add --subnet {subnet}, or create the network through the proxy: eval $(weavectl env)"
            )));
        }
        Ok(reply(&PoolAnswer {
            pool_id: pool.to_string(),
            pool: pool.subnet.to_string(),
            ..PoolAnswer::default()
        }))
    }

    async fn choose_subnet(&self, name: Option<&String>) -> Result<Ipv4Network, CallError> {
        if let Some(name) = name {
            let claim = self
                .cache
                .network_list
                .claim(&self.docker, &self.weaved, NetworkSpec::new(name));
            if let Some(subnet) = claim.await?.subnets.first() {
                return Ok(*subnet);
            }
        } else {
            log::warn!(
                "a new network shares the default subnet with others, because Docker tells no name; create it through \
                 the proxy, or with --ipam-opt {NAME_OPTION}=NAME"
            );
        }
        Ok(self.weaved.call(&routes::IPAM).await?.default_subnet)
    }

    /// Withdraws the claim of a network whose creation has failed, for which Docker sends no event
    pub(super) fn release_pool(&self, body: &[u8]) -> Result<Response<Body>, CallError> {
        let call: PoolReleased = parse_request(body)?;
        let pool = call.pool_id.parse::<Pool>().ok();
        if pool.is_some_and(|pool| self.new_networks.lock().pools.remove(&pool.subnet).is_some()) {
            let (cache, docker, weaved) = (Arc::clone(&self.cache), self.docker.clone(), self.weaved.clone());
            self.spawn(async move { drop(cache.network_list.report(&docker, &weaved).await) });
        }
        Ok(reply(&Done {}))
    }

    pub(super) fn create_network(&self, body: &[u8]) -> Result<Response<Body>, CallError> {
        let call: CreateNetwork = parse_request(body)?;
        let network = NetworkTraits {
            has_multicast: multicast(&call.options),
            is_internal: call.is_internal(),
        };
        self.cache.set_network(&call.network_id, network);
        let mut state = self.new_networks.lock();
        // The subnet of a network without an IPAM driver is that of all addresses.
        for subnet in call.subnets().filter(|subnet| subnet.prefix() > 0) {
            if !state.pools.remove(&subnet).is_some_and(|pool| pool.is_checked) {
                state.unchecked.insert(call.network_id.clone());
            }
        }
        Ok(reply(&Done {}))
    }

    pub(super) fn delete_network(&self, body: &[u8]) -> Result<Response<Body>, CallError> {
        let call: DeleteNetwork = parse_request(body)?;
        self.cache.set_network(&call.network_id, NetworkTraits::USUAL);
        self.new_networks.lock().unchecked.remove(&call.network_id);
        Ok(reply(&Done {}))
    }

    /// Refuses a container of a new network that contradicts another one, and an address that another host has given
    pub(super) async fn check_network(
        &self,
        call: &CreateEndpoint,
        key: &ContainerId,
    ) -> Result<(), CallError> {
        let list = &self.cache.network_list;
        let is_unchecked = self.new_networks.lock().unchecked.contains(&call.network_id);
        if is_unchecked && list.get(&call.network_id).is_none() {
            let _unchecked_otherwise =
                tokio::time::timeout(crate::labels::TIMEOUT, list.read(&self.docker)).await;
        }
        let Some(network) = list.get(&call.network_id) else {
            return Ok(());
        };
        if is_unchecked {
            match list.claim(&self.docker, &self.weaved, network.spec()).await {
                Ok(_granted) => drop(self.new_networks.lock().unchecked.remove(&call.network_id)),
                Err(ClientError::Refused(error))
                    if error.kind == ErrorKind::Conflict && network.has_local_addresses() =>
                {
                    let fault = error.message.split("; ").next().unwrap_or_default();
                    return Err(CallError::Refused(format!("{fault}; {USE_PROXY}")));
                }
                Err(error) => return Err(error.into()),
            }
        }
        let address = call.interface.address.parse::<Ipv4Network>().ok();
        match address.filter(|_| network.has_local_addresses()) {
            Some(address) => self.check_address(address.ip(), key).await,
            None => Ok(()),
        }
    }

    async fn check_address(&self, address: Ipv4Addr, key: &ContainerId) -> Result<(), CallError> {
        let names = self.weaved.call(&routes::NAMES).await.unwrap_or_default();
        let Some(other) = names.iter().find(|name| name.address == address) else {
            return Ok(());
        };
        // A Docker that was killed has left the endpoint of the container's last run.
        let own = self.weaved.call(&routes::CONTAINERS).await?;
        if own.iter().any(|attachment| attachment.container == *key) {
            return Ok(());
        }
        Err(CallError::Refused(format!(
            "{} has {address} already, because Docker's own address driver gives the same addresses on each host; \
             {USE_PROXY}",
            other.name.trim_end_matches('.')
        )))
    }
}
