//! Docker's networks of this driver, which all hosts have to know.

use std::sync::{Arc, Mutex, PoisonError};

use api::{CreateNetworkRequest, ErrorKind, NetworkSpec, NetworksReport, Runtime, SubnetRequest, routes};
use api_client::{Client, ClientError};
use docker::connected::Network;
use ipnetwork::IpNetwork;

use crate::dockerd::{DockerError, Dockerd, percent_encoded};
use crate::network::DRIVER;

/// The networks, as Docker has listed them last
#[derive(Debug, Default)]
pub(crate) struct NetworkList {
    /// None until Docker has answered
    last: Mutex<Option<Arc<[Network]>>>,
    /// Locked during a report, so that an older list never follows a newer one
    reporting: tokio::sync::Mutex<()>,
}

/// Failure of a report
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReportError {
    #[error(transparent)]
    Docker(#[from] DockerError),
    #[error(transparent)]
    Weaved(#[from] ClientError),
}

impl NetworkList {
    /// Returns the last list; none before the first one
    pub(crate) fn last(&self) -> Option<Arc<[Network]>> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns a network of the last list
    pub(crate) fn get(&self, id: &str) -> Option<Network> {
        self.last()?.iter().find(|network| network.id() == id).cloned()
    }

    /// Asks Docker for the list
    pub(crate) async fn read(&self, docker: &Dockerd) -> Result<Arc<[Network]>, DockerError> {
        let filters = percent_encoded(&format!(r#"{{"driver":["{DRIVER}","{DRIVER}mesh"]}}"#));
        let all: Vec<Network> = docker.get(&format!("/networks?filters={filters}")).await?;
        let all: Arc<[Network]> = all.into();
        *self.last.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::clone(&all));
        Ok(all)
    }

    /// Asks Docker for the list, and tells it to weaved
    pub(crate) async fn report(&self, docker: &Dockerd, weaved: &Client) -> Result<(), ReportError> {
        let _one_at_a_time = self.reporting.lock().await;
        let networks = self.read(docker).await?.iter().map(Network::spec).collect();
        let report = NetworksReport::all(Runtime::Docker, networks);
        Ok(weaved.call_with(&routes::REPORT_NETWORKS, &report).await?)
    }

    /// Has weaved check a new network against those of all hosts; returns it with its subnets
    pub(crate) async fn claim(
        &self,
        docker: &Dockerd,
        weaved: &Client,
        network: NetworkSpec,
    ) -> Result<NetworkSpec, ClientError> {
        let request = CreateNetworkRequest::new(Runtime::Docker, network);
        match weaved.call_with(&routes::CREATE_NETWORK, &request).await {
            // Docker may have removed the other network a moment ago.
            Err(ClientError::Refused(error)) if error.kind == ErrorKind::Conflict => {
                let _refused_again = self.report(docker, weaved).await;
                weaved.call_with(&routes::CREATE_NETWORK, &request).await
            }
            Err(error) if error.is_not_found() => claim_of_earlier_release(weaved, request.network).await,
            result => result,
        }
    }
}

/// A weaved of 0.3.0 only chooses subnets
async fn claim_of_earlier_release(
    weaved: &Client,
    mut network: NetworkSpec,
) -> Result<NetworkSpec, ClientError> {
    if network.subnets.is_empty() {
        let name = network.name.clone();
        if let IpNetwork::V4(subnet) = weaved
            .call_with(&routes::CLAIM_SUBNET, &SubnetRequest { name })
            .await?
        {
            network.subnets.push(subnet);
            network.closed = true;
        }
    }
    Ok(network)
}
