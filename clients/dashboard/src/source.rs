//! Source of the state of the network.

use std::collections::BTreeMap;

use api::{Attachment, Ipv6Probe, NameEntry, Peer, PeerQuery, PeerStatus, Trace, TraceRequest, routes};
use api_client::{Client, ClientError};
use ipnetwork::{IpNetwork, Ipv4Network};
use model::PeerName;
use serde::Serialize;

/// State of the network, as weaved reports it
///
/// Errors are messages for people.
pub trait Source: Send + Sync + 'static {
    /// Returns all peers
    fn peers(&self) -> impl Future<Output = Result<Vec<Peer>, String>> + Send;

    /// Returns the DNS names of all containers
    fn names(&self) -> impl Future<Output = Result<Vec<NameEntry>, String>> + Send;

    /// Returns the status of a peer, by default of this host
    fn status(&self, peer: Option<PeerName>) -> impl Future<Output = Result<PeerStatus, String>> + Send;

    /// Follows frames from one container to another
    fn trace(&self, request: TraceRequest) -> impl Future<Output = Result<Trace, String>> + Send;

    /// Sends the same probe over IPv6; none if the network has no IPv6
    fn probe_ipv6(&self, _request: TraceRequest) -> impl Future<Output = Option<Ipv6Probe>> + Send {
        async { None }
    }

    /// Returns the containers of a peer, by default of this host; none if they are not known
    fn containers(&self, _peer: Option<PeerName>) -> impl Future<Output = Option<Vec<Attachment>>> + Send {
        async { None }
    }

    /// Returns the settings of the network; none if they are not known
    fn settings(&self) -> impl Future<Output = Option<Settings>> + Send {
        async { None }
    }
}

/// Settings of the network, as this host has them
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Settings {
    /// Name of the network
    pub name: String,
    /// The network has a password
    pub encrypted: bool,
    /// Networks whose traffic among each other is not encrypted
    pub trusted_subnets: Vec<IpNetwork>,
    /// Range of the address allocation; absent if it is disabled
    pub range: Option<Ipv4Network>,
    /// The networks of Docker and podman with subnets of their own, by their names
    pub networks: BTreeMap<String, Vec<Ipv4Network>>,
    /// Finds the networks of the containers
    #[serde(skip)]
    pub index: api::NetworkIndex,
    /// The reserved addresses
    pub reservations: Vec<api::Reservation>,
    /// The advertised routes
    pub routes: Vec<api::ListedRoute>,
}

impl Source for Client {
    async fn peers(&self) -> Result<Vec<Peer>, String> {
        self.peers().await.map_err(text)
    }

    async fn names(&self) -> Result<Vec<NameEntry>, String> {
        match self.call(&routes::NAMES).await {
            // DNS is disabled.
            Err(ClientError::Refused(_)) => Ok(Vec::new()),
            result => result.map_err(text),
        }
    }

    async fn status(&self, peer: Option<PeerName>) -> Result<PeerStatus, String> {
        let request = PeerQuery { peer };
        self.call_with(&routes::PEER_STATUS, &request).await.map_err(text)
    }

    async fn trace(&self, request: TraceRequest) -> Result<Trace, String> {
        self.call_with(&routes::TRACE, &request).await.map_err(text)
    }

    async fn probe_ipv6(&self, request: TraceRequest) -> Option<Ipv6Probe> {
        self.call_with(&routes::PROBE_IPV6, &request).await.ok()
    }

    async fn containers(&self, peer: Option<PeerName>) -> Option<Vec<Attachment>> {
        self.call_with(&routes::PEER_CONTAINERS, &PeerQuery { peer })
            .await
            .ok()
    }

    async fn settings(&self) -> Option<Settings> {
        let status = self.call(&routes::STATUS).await.ok()?;
        let listed = self.call(&routes::NETWORKS).await.unwrap_or_default();
        let default_subnet = status.ipam.as_ref().map(|ipam| ipam.default_subnet);
        let index = api::NetworkIndex::new(&listed, default_subnet);
        let present = listed
            .into_iter()
            .flat_map(|listed| listed.hosts)
            .filter(|host| !host.removed && !host.network.subnets.is_empty());
        Some(Settings {
            index,
            reservations: self.call(&routes::RESERVATIONS).await.unwrap_or_default(),
            routes: self.call(&routes::ADVERTISED_ROUTES).await.unwrap_or_default(),
            networks: present
                .map(|host| (host.network.name, host.network.subnets))
                .collect(),
            name: status.security.network,
            encrypted: status.router.encryption,
            trusted_subnets: status.router.trusted_subnets,
            range: status.ipam.map(|ipam| ipam.range),
        })
    }
}

fn text(error: ClientError) -> String {
    format!("{:#}", anyhow::Error::from(error))
}
