//! Handlers of API requests, one for each route.

mod docker_problems;
mod path_audit;
mod ping;
mod status;
pub(crate) mod switch_audit;

use std::net::Ipv4Addr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use api::{
    ApiError, AttachRequest, Attached, Attachment, BanRequest, Banned, ContainerRequest, DetachRequest,
    Detached, DockerCalls, Endpoint, EndpointRequest, ErrorKind, ExposeRequest, Exposed, Flow, Health,
    Hidden, HideRequest, IpamStatus, JoinRequest, LookupRequest, MacEntry, NameEntry, NameRequest,
    PasswordChanged, PasswordRequest, PeersPage, RemovePeersRequest, RemovedPeer, RenameRequest, Report,
    ReserveRequest, Stopping, ipv4_addresses,
};
use control::MeshRequest;
use dataplane::datapath::Datapath;
use dataplane::sleeve::Sleeve;
use ipnetwork::IpNetwork;
use link::{KernelDrops, Links};
use model::{ContainerId, Domain, NetworkName};
use netfilter::filter::{FilterStatus, InForce};
use prometheus_client::registry::Registry;
use service::repairs::Repairs;
use store::Store;
use tokio::sync::watch;
use zeroize::Zeroizing;

pub(crate) use self::docker_problems::DockerProblems;
use crate::attachments::Attachments;
use crate::container_side::PortGuard;
use crate::credentials::network;
use crate::credentials::password::PasswordError;
use crate::dns_server::{ListenAddresses, View};
use crate::driver::control_client::ControlClient;
use crate::host_leg::{HOST_CONTAINER, HostLeg};
use crate::kernel_drops;
use crate::latency::Latencies;
use crate::routes::metrics;
use crate::shutdown::{Ending, Shutdown};
use crate::trace::Watches;

/// State of the API handlers
#[derive(Debug, Clone)]
pub(crate) struct App {
    /// Client of the control task
    pub(crate) control: ControlClient,
    /// Number of send threads of the sleeve, and of receive threads
    pub(crate) sleeve_threads: u16,
    /// Name of the network
    pub(crate) network_name: NetworkName,
    /// Attached containers
    pub(crate) attachments: Attachments,
    /// Addresses of this host on the network
    pub(crate) host_leg: HostLeg,
    /// The DNS server, if it is enabled
    pub(crate) dns: Option<View>,
    /// Filter for connections from containers
    pub(crate) port_guard: PortGuard,
    /// Status of the packet filter
    pub(crate) filter_status: watch::Receiver<FilterStatus>,
    /// Waits for the rules of the packet filter
    pub(crate) rules_in_force: InForce,
    /// Addresses of the DNS server
    pub(crate) listen_addresses: ListenAddresses,
    /// DNS domain of containers
    pub(crate) dns_domain: Domain,
    /// Datapath of the kernel
    pub(crate) datapath: Datapath,
    /// Packet threads
    pub(crate) sleeve: Sleeve,
    pub(crate) links: Links,
    /// Repairs on this host
    pub(crate) repairs: Repairs,
    /// Persistent state
    pub(crate) store: Arc<Store>,
    /// Problems of weave-docker and Docker
    pub(crate) docker_problems: DockerProblems,
    /// Frames of probes
    pub(crate) watches: Watches,
    /// Packets that the kernel drops; only with a port for Prometheus
    pub(crate) kernel_drops: Arc<OnceLock<KernelDrops>>,
    /// Response times of requests
    pub(crate) latencies: Latencies,
    /// Time of the start
    pub(crate) started: Instant,
    /// Stops the process
    pub(crate) shutdown: Shutdown,
}

impl App {
    pub(crate) fn health(&self) -> Health {
        let stopping = self.shutdown.requested().is_cancelled();
        Health {
            ready: !stopping,
            why: stopping.then(|| "stopping".to_owned()),
            pid: std::process::id(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        }
    }

    pub(crate) async fn flows(&self) -> Result<Vec<Flow>, ApiError> {
        let directory = self.control.directory().await?;
        let dump = self.datapath.flows().await?;
        Ok(control::flow_entries(&dump, &directory))
    }

    pub(crate) async fn macs(&self) -> Result<Vec<MacEntry>, ApiError> {
        let directory = self.control.directory().await?;
        Ok(control::mac_entries(&self.datapath.macs().await?, &directory))
    }

    pub(crate) async fn containers(&self) -> Result<Vec<Attachment>, ApiError> {
        let mut all = Vec::new();
        let addresses = self.host_leg.addresses();
        if let Some(mac) = self.host_leg.mac().await
            && !addresses.is_empty()
        {
            all.push(Attachment {
                container: host()?,
                netns: None,
                host_interface: Some(self.host_leg.device().clone()),
                mac,
                addresses,
                names: Vec::new(),
            });
        }
        all.extend(self.attachments.list());
        self.add_own_names(&mut all).await?;
        Ok(all)
    }

    /// Adds the DNS names of containers of this host
    pub(crate) async fn add_own_names(&self, containers: &mut [Attachment]) -> Result<(), ApiError> {
        for container in containers {
            let names = self.control.names_of(&container.container).await?;
            for (name, _address) in names.into_iter().flatten() {
                let host = self.dns_domain.host(&name).unwrap_or(&name).to_owned();
                if !container.names.contains(&host) {
                    container.names.push(host);
                }
            }
        }
        Ok(())
    }

    pub(crate) async fn attach(&self, request: AttachRequest) -> Result<Attached, ApiError> {
        self.attachments.attach(request).await
    }

    pub(crate) async fn detach(&self, request: DetachRequest) -> Result<Detached, ApiError> {
        self.attachments.detach(request).await
    }

    /// Releases everything that belongs to a removed container
    pub(crate) async fn forget_container(&self, request: ContainerRequest) -> Result<(), ApiError> {
        self.attachments.forget(&request.container).await;
        self.stored().await
    }

    /// Creates an interface that a container runtime moves into its container
    pub(crate) async fn create_endpoint(&self, request: EndpointRequest) -> Result<Endpoint, ApiError> {
        self.attachments.create_endpoint(request).await
    }

    /// Completes an interface that the runtime has moved
    pub(crate) async fn join_endpoint(&self, request: JoinRequest) -> Result<Attached, ApiError> {
        self.attachments.join_endpoint(request).await
    }

    /// Removes an interface that its runtime has forgotten
    pub(crate) async fn abandon_endpoint(&self, request: ContainerRequest) -> Result<(), ApiError> {
        self.attachments.abandon(&request.container).await
    }

    /// Removes an interface
    pub(crate) async fn delete_endpoint(&self, request: ContainerRequest) -> Result<(), ApiError> {
        self.attachments.delete_endpoint(&request.container).await
    }

    /// Allocates an address for a later interface
    pub(crate) async fn reserve_address(&self, request: ReserveRequest) -> Result<IpNetwork, ApiError> {
        let address = self.attachments.reserve(request.address).await?;
        let stored = self.stored().await;
        if let (Err(_), IpNetwork::V4(address)) = (&stored, address) {
            self.attachments.release(&api::reserved_for(address.ip())).await;
        }
        stored.map(|()| address)
    }

    /// Releases an address without an interface
    pub(crate) async fn release_address(&self, request: ContainerRequest) -> Result<(), ApiError> {
        self.attachments.release(&request.container).await;
        self.stored().await
    }

    /// Waits until the effects of all completed requests to the control task are on disk
    async fn stored(&self) -> Result<(), ApiError> {
        // The control task hands them to the store before it handles the next request.
        self.control.targets(MeshRequest::Targets).await?;
        self.store.written().wait().await.map_err(|error| {
            let cause = store::line(error);
            let text = format!("the change is in effect, but lost when weaved restarts: {cause}");
            ApiError::new(ErrorKind::Internal, text)
        })
    }

    /// Gives this host addresses on the network
    pub(crate) async fn expose(&self, request: ExposeRequest) -> Result<Exposed, ApiError> {
        let host = host()?;
        if let Some(name) = &request.name {
            self.control.check_name(name).await?;
        }
        if !request.force {
            self.attachments.refuse_routed(&request.addresses).await?;
        }
        let had = self.host_leg.addresses();
        let addresses = self.control.acquire(&host, &request.addresses, &had).await?;
        let exposed = self
            .host_leg
            .expose(&addresses, request.masquerade, request.to)
            .await;
        let mut warnings = match exposed {
            Ok(warnings) => warnings,
            Err(error) => {
                self.control.release_except(&host, &addresses, &had).await;
                return Err(error);
            }
        };
        if let Some(name) = request.name {
            let named = self
                .control
                .add_name(name.clone(), host.clone(), ipv4_addresses(&addresses))
                .await;
            match named {
                Ok(_entries) => {
                    let named = self.host_leg.set_name(&name).await;
                    warnings.extend(named.err().map(|error| error.message));
                }
                Err(error) => warnings.push(format!("the addresses have no name: {}", error.message)),
            }
        }
        let named = self.attachments.store_names(&host, true).await;
        warnings.extend(named.err().map(|error| error.message));
        warnings.extend(self.rules_in_force.wait(&addresses, true).await?);
        let addresses = addresses.to_vec();
        Ok(Exposed { addresses, warnings })
    }

    /// Removes addresses of this host
    pub(crate) async fn hide(&self, request: HideRequest) -> Result<Hidden, ApiError> {
        let had = self.host_leg.addresses();
        let addresses = match request.addresses.is_empty() {
            true => had.clone(),
            false => self.control.select(&request.addresses, &had)?,
        };
        let hidden = self.host_leg.hide(&addresses).await;
        // Includes addresses that were removed from the device but not from the disk.
        let left = self.host_leg.addresses();
        let gone: Vec<IpNetwork> = had
            .into_iter()
            .filter(|address| !left.contains(address))
            .collect();
        self.control.release_with_names(&host()?, &gone).await;
        let addresses = hidden?;
        self.rules_in_force.wait(&gone, false).await?;
        Ok(Hidden { addresses })
    }

    pub(crate) async fn ipam(&self) -> Result<IpamStatus, ApiError> {
        self.control.ipam_status().await
    }

    pub(crate) async fn prime(&self) -> Result<IpamStatus, ApiError> {
        self.control.prime().await?;
        self.control.ipam_status().await
    }

    pub(crate) async fn remove_peers(
        &self,
        request: RemovePeersRequest,
    ) -> Result<Vec<RemovedPeer>, ApiError> {
        let mut removed = Vec::new();
        for peer in request.peers {
            let addresses = self.control.remove_peer(peer.clone()).await?;
            let _was_known = self.control.forget_peer(peer.clone()).await?;
            removed.push(RemovedPeer { peer, addresses });
        }
        Ok(removed)
    }

    /// Bans the key of a peer on every host, or accepts it again
    pub(crate) async fn ban(&self, request: BanRequest) -> Result<Banned, ApiError> {
        self.control.ban(request).await
    }

    /// Replaces the password of the network, step by step
    pub(crate) async fn password(&self, request: PasswordRequest) -> Result<PasswordChanged, ApiError> {
        let change = match request {
            PasswordRequest::Promote => network::KeyChange::Promote,
            PasswordRequest::Drop => network::KeyChange::Drop,
            PasswordRequest::Add { password } => {
                let (password, name) = (Zeroizing::new(password), self.network_name);
                if password.is_empty() || password.len() > 1024 {
                    let text = "a password has 1 to 1024 bytes";
                    return Err(ApiError::new(ErrorKind::BadInput, text));
                }
                let derived =
                    tokio::task::spawn_blocking(move || network::Key::derive(name, &password)).await;
                let key = derived.map_err(anyhow::Error::from).and_then(|key| key);
                let key = key.map_err(|error| ApiError::new(ErrorKind::Internal, format!("{error:#}")))?;
                network::KeyChange::Add(key)
            }
        };
        self.control.change_password(change).await
    }

    /// Accepts the password of the configuration, which was read again, in addition to the current one
    pub(crate) async fn reload_password(&self, read: Result<Option<Zeroizing<String>>, PasswordError>) {
        let password = match read {
            Ok(Some(password)) => password.as_str().to_owned(),
            Ok(None) => return,
            Err(error) => {
                return log::warn!("the password was not changed: {:#}", anyhow::Error::from(error));
            }
        };
        match self.password(PasswordRequest::Add { password }).await {
            Ok(_changed) => log::info!(
                "the new password is accepted in addition to the old one; once all hosts \
                 accept it, run weavectl password promote"
            ),
            // The password is the current one.
            Err(error) if error.kind == ErrorKind::Conflict => log::debug!("{}", error.message),
            Err(error) => log::warn!("the password was not changed: {}", error.message),
        }
    }

    pub(crate) async fn names(&self) -> Result<Vec<NameEntry>, ApiError> {
        let names = self.control.names().await?;
        names.ok_or_else(|| ApiError::new(ErrorKind::NotReady, "names are disabled on this host (--no-dns)"))
    }

    pub(crate) async fn add_names(&self, request: NameRequest) -> Result<Vec<NameEntry>, ApiError> {
        let named = self.attachments.named(&request)?;
        let container = named.container.clone();
        let added = self
            .control
            .add_name(named.name, named.container, named.addresses)
            .await?;
        let remembered = self.attachments.store_names(&container, true).await;
        remembered.map_err(|error| {
            let text = format!("the name was added, but a restart may lose it: {}", error.message);
            ApiError::new(error.kind, text)
        })?;
        Ok(added)
    }

    pub(crate) async fn rename(&self, request: RenameRequest) -> Result<(), ApiError> {
        self.attachments.rename(request).await
    }

    pub(crate) async fn remove_names(&self, request: NameRequest) -> Result<usize, ApiError> {
        let mut removed = 0;
        for filter in self.attachments.filters(&request)? {
            let container = filter.container.clone();
            removed += self.control.remove_names(filter).await?;
            if let Some(container) = container {
                let remembered = self.attachments.store_names(&container, true).await;
                remembered.map_err(|error| {
                    let text = format!(
                        "the name was removed, but a restart may restore it: {}",
                        error.message
                    );
                    ApiError::new(error.kind, text)
                })?;
            }
        }
        Ok(removed)
    }

    pub(crate) async fn lookup(&self, request: LookupRequest) -> Result<Vec<Ipv4Addr>, ApiError> {
        self.control.lookup(request.name).await
    }

    pub(crate) async fn report(&self, page: PeersPage) -> Result<Report, ApiError> {
        let directory = self.control.directory().await?;
        let (unicast_routes, broadcast_routes) = directory.routes();
        Ok(Report {
            ready: self.health().ready,
            status: self.status().await?,
            connections: self.connections().await?,
            peers: self.control.peers(page).await?,
            targets: self.control.targets(MeshRequest::Targets).await?,
            containers: self.containers().await?,
            flows: self.flows().await?,
            unicast_routes,
            broadcast_routes,
            macs: self.macs().await?,
            names: self.control.names().await?.unwrap_or_default(),
            ownership: self.control.ownership_history().await?,
        })
    }

    pub(crate) fn stop(&self) -> Stopping {
        self.shutdown.request(Ending::Stop);
        Stopping {
            pid: std::process::id(),
        }
    }

    pub(crate) fn reset(&self) -> Stopping {
        self.shutdown.request(Ending::Reset);
        Stopping {
            pid: std::process::id(),
        }
    }

    /// Adds the response times of Docker's calls to the metrics
    pub(crate) fn docker_called(&self, calls: &DockerCalls) {
        for (call, times) in [("api", &calls.api_us), ("driver", &calls.driver_us)] {
            for time in times {
                let time = Duration::from_micros((*time).into());
                self.latencies.docker.observe(call, time);
            }
        }
    }

    /// Returns the metrics
    pub(crate) async fn metrics(&self) -> anyhow::Result<Registry> {
        let (status, connections) = (self.status().await?, self.connections().await?);
        let dns = self.dns.as_ref().map(View::counters);
        let drops = self.kernel_drops.get().map(kernel_drops::read);
        Ok(metrics::registry(
            &status,
            &connections,
            dns,
            &drops.unwrap_or_default(),
            &self.latencies,
        ))
    }
}

fn host() -> Result<ContainerId, ApiError> {
    HOST_CONTAINER
        .parse()
        .map_err(|error: model::ContainerIdError| ApiError::new(ErrorKind::Internal, error.to_string()))
}
