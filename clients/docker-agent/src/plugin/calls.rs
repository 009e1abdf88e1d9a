//! Handlers of Docker's calls, which forward them to weaved.

use std::net::IpAddr;
use std::sync::Arc;

use api::{ContainerRequest, EndpointRequest, ErrorKind, InterfaceNaming, JoinRequest, routes};
use api_client::{Client, ClientError};
use docker::create::{INTERFACE, INTERNAL_DNS};
use docker::multicast::multicast;
use docker::plugin::{
    Activated, Call, Capabilities, CreateEndpoint, CreateNetwork, DeleteNetwork, Done, EndpointCreated,
    EndpointInfo, EndpointRef, Interface, InterfaceName, IpamCapabilities, Join, Joined, RequestedEndpoint,
    Route, parse_request,
};
use hyper::Response;
use ipnetwork::Ipv4Network;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::complete_join::{MovedInterface, complete};
use super::multicast_failover::move_multicast_route;
use super::pending_joins::PendingJoins;
use super::{ipam_error, network_error, reply};
use crate::addresses::specs;
use crate::body::{Body, error_line};
use crate::dockerd::Dockerd;
use crate::endpoint_cache::{Endpoint, EndpointCache, NetworkTraits};
use crate::images::Images;
use crate::last_addresses::{LastAddress, exactly};
use crate::weaved::{is_temporary, user_message, with_address_timeout};

/// Options of the driver
#[derive(Debug, Clone, Copy)]
pub(crate) struct DriverSettings {
    /// Containers may get a multicast route
    pub(crate) multicast: bool,
    /// Containers get their address on the network in `/etc/hosts`
    pub(crate) rewrite_hosts: bool,
    /// The name `ethwe`, and the setting for multicast, are for the interface that the proxy requests
    pub(crate) as_weave_net: bool,
}

/// Handles Docker's calls with requests to weaved
#[derive(Debug)]
pub(crate) struct Driver {
    pub(super) weaved: Client,
    pub(super) docker: Dockerd,
    pub(super) cache: Arc<EndpointCache>,
    images: Arc<Images>,
    settings: DriverSettings,
    pending_joins: Arc<PendingJoins>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

/// Error of a call
#[derive(Debug, thiserror::Error)]
pub(super) enum CallError {
    /// Invalid request
    #[error(transparent)]
    Malformed(#[from] docker::plugin::Malformed),
    /// Invalid addresses
    #[error("invalid addresses {text:?}")]
    Addresses {
        /// Requested addresses
        text: String,
        /// Cause
        source: api::AddressSpecError,
    },
    /// Invalid subnet
    #[error(transparent)]
    Pool(#[from] docker::plugin::PoolError),
    /// Every address of a subnet is in use
    #[error("no free address in {0}")]
    Full(Ipv4Network),
    /// Invalid container id
    #[error(transparent)]
    Key(#[from] model::ContainerIdError),
    /// Error of weaved, with its remedy
    #[error("{0}")]
    Weaved(String),
    /// Unknown endpoint
    #[error("unknown interface {0}: start the container again")]
    Unknown(String),
}

impl From<ClientError> for CallError {
    fn from(error: ClientError) -> Self {
        Self::Weaved(user_message(&error))
    }
}

impl Driver {
    /// Returns a driver that uses this weaved
    pub(crate) fn new(
        weaved: Client,
        docker: Dockerd,
        cache: Arc<EndpointCache>,
        images: Arc<Images>,
        settings: DriverSettings,
        tasks: TaskTracker,
        stop: CancellationToken,
    ) -> Self {
        Self {
            weaved,
            docker,
            cache,
            images,
            settings,
            pending_joins: Arc::default(),
            tasks,
            stop,
        }
    }

    /// Returns the reply to a call
    pub(super) async fn answer(&self, call: Call, body: &[u8]) -> Response<Body> {
        log::debug!("{} {}", call.path(), String::from_utf8_lossy(body));
        let result = match call {
            Call::Activate => Ok(reply(&Activated::NETWORK_AND_IPAM)),
            Call::GetCapabilities => Ok(reply(&Capabilities::default())),
            Call::CreateNetwork => self.create_network(body),
            Call::DeleteNetwork => self.delete_network(body),
            Call::CreateEndpoint => self.create_endpoint(body).await,
            Call::Join => self.join(body).await,
            Call::Leave => Ok(reply(&Done {})),
            Call::DeleteEndpoint => self.delete_endpoint(body).await,
            Call::EndpointOperInfo => self.endpoint_info(body).await,
            Call::AllocateNetwork
            | Call::FreeNetwork
            | Call::DiscoverNew
            | Call::DiscoverDelete
            | Call::ProgramExternalConnectivity
            | Call::RevokeExternalConnectivity => Ok(reply(&Done {})),
            Call::IpamGetCapabilities => Ok(reply(&IpamCapabilities::default())),
            Call::GetDefaultAddressSpaces => Ok(Self::address_spaces()),
            Call::RequestPool => self.request_pool(body).await,
            Call::ReleasePool => Ok(reply(&Done {})),
            Call::RequestAddress => self.request_address(body).await,
            Call::ReleaseAddress => self.release_address(body).await,
        };
        result.unwrap_or_else(|error| {
            log::warn!("{}: {}", call.path(), error_line(&error));
            match call.path().starts_with("/IpamDriver.") {
                true => ipam_error(&error_line(&error)),
                false => network_error(&error_line(&error)),
            }
        })
    }

    fn create_network(&self, body: &[u8]) -> Result<Response<Body>, CallError> {
        let call: CreateNetwork = parse_request(body)?;
        let network = NetworkTraits {
            has_multicast: multicast(&call.options),
            is_internal: call.is_internal(),
        };
        self.cache.set_network(&call.network_id, network);
        Ok(reply(&Done {}))
    }

    fn delete_network(&self, body: &[u8]) -> Result<Response<Body>, CallError> {
        let call: DeleteNetwork = parse_request(body)?;
        self.cache.set_network(&call.network_id, NetworkTraits::USUAL);
        Ok(reply(&Done {}))
    }

    async fn create_endpoint(&self, body: &[u8]) -> Result<Response<Body>, CallError> {
        let call: CreateEndpoint = parse_request(body)?;
        let wanted = RequestedEndpoint::from(&call);
        let addresses = specs(&wanted.addresses).map_err(|source| CallError::Addresses {
            text: wanted.addresses.clone(),
            source,
        })?;
        let container = wanted.key.parse()?;
        let request = EndpointRequest {
            addresses,
            name: self.cache.renamed(&container).or(wanted.name),
            container,
        };
        let weaved = with_address_timeout(&self.weaved);
        let created = match self.cache.take_failed_wait(&request.container) {
            Some(error) => Err(error),
            None if wanted.by_proxy || !wanted.addresses.is_empty() => {
                weaved.call_with(&routes::CREATE_ENDPOINT, &request).await
            }
            None => match self.create_with_last_address(&request, &call.network_id).await {
                Some(created) => Ok(created),
                None => weaved.call_with(&routes::CREATE_ENDPOINT, &request).await,
            },
        };
        let created = created.inspect_err(|error| {
            if is_temporary(error) {
                self.cache.report_weaved_unavailable();
            }
        })?;
        let v4 = created.addresses.iter().find(|address| address.is_ipv4());
        let network = self.cache.network(&call.network_id);
        // In Weave Net, the options of the proxy did not apply to the driver.
        let is_of_old_driver = self.settings.as_weave_net && !wanted.by_proxy;
        let endpoint = Endpoint {
            dns_server: wanted
                .dns_server
                .or_else(|| network.is_internal.then_some(INTERNAL_DNS)),
            naming: match (wanted.renames_interface, is_of_old_driver) {
                (true, _) => InterfaceNaming::Primary,
                // Docker could not give the name to an interface that joins later.
                (false, true) => InterfaceNaming::Unchanged,
                (false, false) => InterfaceNaming::Alternative,
            },
            container: request.container,
            address: v4.map(|address| address.ip()),
            interface: Some(created.interface.to_string()),
            by_proxy: wanted.by_proxy,
            multicast: (self.settings.multicast || is_of_old_driver) && network.has_multicast,
        };
        self.cache.insert(&call.endpoint_id, endpoint);
        // Docker accepts only addresses that its request left open.
        let unless_set = |requested: &str, chosen: String| {
            if requested.is_empty() {
                chosen
            } else {
                String::new()
            }
        };
        let address = v4.map_or_else(String::new, ToString::to_string);
        Ok(reply(&EndpointCreated {
            interface: Interface {
                address: unless_set(&call.interface.address, address),
                mac_address: unless_set(&call.interface.mac_address, created.mac.to_string()),
                ..Interface::default()
            },
        }))
    }

    /// Creates an endpoint on a network without an IPAM driver, if its container can have its last address again
    async fn create_with_last_address(
        &self,
        request: &EndpointRequest,
        network: &str,
    ) -> Option<api::Endpoint> {
        let fits = |last: &LastAddress| last.network == network;
        let address = self
            .cache
            .last_addresses
            .claim(&self.weaved, &self.docker, None, fits)
            .await?;
        // The default subnet may have changed since.
        let subnet = self.weaved.call(&routes::IPAM).await.ok()?.default_subnet;
        let address = Ipv4Network::new(address, subnet.prefix())
            .ok()
            .filter(|_| subnet.contains(address))?;
        let request = EndpointRequest {
            addresses: exactly(address),
            ..request.clone()
        };
        let weaved = with_address_timeout(&self.weaved);
        weaved.call_with(&routes::CREATE_ENDPOINT, &request).await.ok()
    }

    async fn join(&self, body: &[u8]) -> Result<Response<Body>, CallError> {
        let call: Join = parse_request(body)?;
        let Some(endpoint) = self.cache.get(&call.endpoint_id) else {
            return Err(CallError::Unknown(call.endpoint_id));
        };
        let Some(interface) = endpoint.interface else {
            return Err(CallError::Unknown(call.endpoint_id));
        };
        if !endpoint.by_proxy {
            crate::labels::send_before_start(
                &self.weaved,
                &self.docker,
                &self.images,
                &endpoint.container,
                &call,
            )
            .await;
        }
        let hosts = self
            .cache
            .hosts_path(&endpoint.container)
            .filter(|_| self.settings.rewrite_hosts);
        let multicast = endpoint.multicast
            && self
                .cache
                .add_multicast_interface(&call.endpoint_id, &call.sandbox_key);
        // Before Linux 6.2 a rename takes the interface down, and Docker's route with it.
        let adds_route_later = endpoint.naming == InterfaceNaming::Primary;
        let interface_to_complete = MovedInterface {
            hosts: hosts.zip(endpoint.address),
            endpoint: call.endpoint_id,
            request: JoinRequest {
                container: endpoint.container,
                netns: call.sandbox_key,
                multicast_route: multicast && adds_route_later,
                naming: endpoint.naming,
                dns_server: endpoint.dns_server,
            },
        };
        let (weaved, cache) = (self.weaved.clone(), Arc::clone(&self.cache));
        let pending = self.pending_joins.add(
            &interface_to_complete.endpoint,
            &interface_to_complete.request.netns,
        );
        let work = async move { complete(&weaved, &cache, interface_to_complete, pending).await };
        self.spawn(work);
        Ok(reply(&Joined {
            interface_name: InterfaceName {
                src_name: interface,
                dst_prefix: INTERFACE.to_owned(),
            },
            static_routes: if multicast && !adds_route_later {
                vec![Route::multicast()]
            } else {
                Vec::new()
            },
            disable_gateway_service: endpoint.by_proxy,
        }))
    }

    async fn endpoint_info(&self, body: &[u8]) -> Result<Response<Body>, CallError> {
        let call: EndpointRef = parse_request(body)?;
        self.pending_joins.wait(&call.endpoint_id).await;
        Ok(reply(&EndpointInfo::default()))
    }

    async fn delete_endpoint(&self, body: &[u8]) -> Result<Response<Body>, CallError> {
        let call: EndpointRef = parse_request(body)?;
        // After a restart of the container, its previous endpoint is unknown as well.
        let Some(endpoint) = self.cache.remove(&call.endpoint_id) else {
            log::debug!("unknown interface {}", call.endpoint_id.escape_debug());
            return Ok(reply(&Done {}));
        };
        let request = ContainerRequest {
            container: endpoint.container.clone(),
        };
        match self.weaved.call_with(&routes::DELETE_ENDPOINT, &request).await {
            Ok(()) => {}
            Err(ClientError::Refused(error)) if error.kind == ErrorKind::NotFound => {}
            Err(error) => {
                self.cache.insert(&call.endpoint_id, endpoint);
                return Err(error.into());
            }
        }
        if endpoint.multicast
            && let Some(successor) = self.cache.remove_multicast_interface(&call.endpoint_id)
        {
            let work = move_multicast_route(self.weaved.clone(), Arc::clone(&self.cache), successor);
            self.spawn(work);
        }
        if !endpoint.by_proxy {
            if let Some(IpAddr::V4(address)) = endpoint.address {
                self.cache
                    .last_addresses
                    .on_endpoint_removed(&self.weaved, address)
                    .await;
            }
            // The id is never used again: it depends on this endpoint.
            self.weaved.call_with(&routes::FORGET_CONTAINER, &request).await?;
        }
        Ok(reply(&Done {}))
    }

    /// Runs work after the reply, until this program stops
    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let work = self.stop.clone().run_until_cancelled_owned(work);
        self.tasks.spawn(work);
    }
}
