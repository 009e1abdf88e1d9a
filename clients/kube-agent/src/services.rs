//! Lookup of the pods behind an address of a Service, for `weavectl why`.
//!
//! Each lookup asks the API server: a watch would cost every node memory and traffic for a rare command.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::io::Write as _;
use std::net::IpAddr;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, anyhow};
use clap::Args;
use k8s_openapi::api::core::v1::{Node, Service, ServicePort};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Time limit of a whole lookup
const TIMEOUT: Duration = Duration::from_secs(10);

/// Number of objects in one response, which bounds the memory: the lookup counts against the limit of weaved's pod
const PAGE: u32 = 250;

/// The cure for an API server that is away
const IS_AWAY: &str = "try again when it is back, or name a pod of the Service instead of its address";

/// The destination of a connection
#[derive(Debug, Clone, Args)]
pub(crate) struct Destination {
    /// ClusterIP, external or load balancer address, or address of a Node
    address: IpAddr,
    /// Protocol
    #[arg(value_parser = ["TCP", "UDP", "SCTP"])]
    protocol: String,
    /// Port of the Service, or NodePort
    port: u16,
}

/// The output, which weavectl reads
#[derive(Debug, Serialize)]
struct Found {
    /// `NAMESPACE/NAME`
    name: String,
    /// Ready endpoints with their ports
    backends: BTreeSet<(IpAddr, u16)>,
}

/// Prints the Service as JSON, or null; an error goes to stderr as one line
pub(crate) fn print(destination: &Destination) -> ExitCode {
    let print = || -> Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let found = runtime.block_on(async { tokio::time::timeout(TIMEOUT, look_up(destination)).await });
        let seconds = TIMEOUT.as_secs();
        let found = found
            .map_err(|_elapsed| anyhow!("the API server did not answer within {seconds} s; {IS_AWAY}"))?;
        Ok(writeln!(
            std::io::stdout(),
            "{}",
            serde_json::to_string(&found?)?
        )?)
    };
    match print() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _has_no_reader = writeln!(std::io::stderr(), "{error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn look_up(destination: &Destination) -> Result<Option<Found>> {
    let api = crate::api_server::client().await?;
    let all = ListParams::default();
    let may_match =
        |service: &Service| destination.is_at(service) || destination.node_port(service).is_some();
    let services = list(Api::all(api.clone()), all.clone(), may_match).await?;
    let is_node = services
        .iter()
        .any(|service| destination.node_port(service).is_some())
        && !list(Api::all(api.clone()), all.clone(), |node| {
            destination.is_node(node)
        })
        .await?
        .is_empty();
    let Some((service, port)) = destination.select(&services, is_node) else {
        return Ok(None);
    };
    let (namespace, name) = (service.namespace().unwrap_or_default(), service.name_any());
    let of_service = all.labels(&format!("kubernetes.io/service-name={name}"));
    let slices = list(Api::namespaced(api, &namespace), of_service, |_slice| true).await?;
    Ok(Some(Found {
        name: format!("{namespace}/{name}"),
        backends: port
            .map(|port| backends(port, &slices, destination.address))
            .unwrap_or_default(),
    }))
}

/// Lists objects page by page, and returns the wanted ones
async fn list<K>(api: Api<K>, parameters: ListParams, is_wanted: impl Fn(&K) -> bool) -> Result<Vec<K>>
where
    K: kube::Resource<DynamicType = ()> + Clone + DeserializeOwned + std::fmt::Debug,
{
    let mut parameters = parameters.limit(PAGE);
    let mut wanted = Vec::new();
    loop {
        let page = api.list(&parameters).await;
        let page = page.map_err(|error| with_cure(&error, &K::plural(&())))?;
        wanted.extend(page.items.into_iter().filter(&is_wanted));
        match page.metadata.continue_.filter(|token| !token.is_empty()) {
            Some(token) => parameters = parameters.continue_token(&token),
            None => return Ok(wanted),
        }
    }
}

fn with_cure(error: &kube::Error, resource: &str) -> anyhow::Error {
    if matches!(error, kube::Error::Api(status) if status.code == 403) {
        return anyhow!(
            "the API server refuses to list {resource}; apply the manifest or the chart of this version, whose \
             ClusterRole weave-net allows it"
        );
    }
    anyhow!("the API server does not list {resource} ({error}); {IS_AWAY}")
}

impl Destination {
    /// Returns the Service and its port; a ClusterIP belongs to its Service also at ports that lead nowhere
    fn select<'a>(
        &self,
        services: &'a [Service],
        is_node: bool,
    ) -> Option<(&'a Service, Option<&'a ServicePort>)> {
        // Several Services can share an external address, which can also be that of a Node.
        let with_port = services.iter().find_map(|service| {
            let own = self.ports(service).find(|port| port.port == i32::from(self.port));
            let own = own.filter(|_| self.is_at(service));
            let port = own.or_else(|| self.node_port(service).filter(|_| is_node))?;
            Some((service, Some(port)))
        });
        with_port.or_else(|| Some((services.iter().find(|service| self.is_cluster_ip(service))?, None)))
    }

    fn is_at(&self, service: &Service) -> bool {
        let external = service
            .spec
            .iter()
            .flat_map(|spec| spec.external_ips.iter().flatten());
        let balancer = service.status.iter().flat_map(|status| &status.load_balancer);
        let balanced = balancer.flat_map(|balancer| balancer.ingress.iter().flatten());
        let mut addresses = external.chain(balanced.filter_map(|ingress| ingress.ip.as_ref()));
        self.is_cluster_ip(service) || addresses.any(|address| self.is(address))
    }

    fn is_cluster_ip(&self, service: &Service) -> bool {
        let mut addresses = service
            .spec
            .iter()
            .flat_map(|spec| spec.cluster_ips.iter().flatten().chain(&spec.cluster_ip));
        addresses.any(|address| self.is(address))
    }

    fn is_node(&self, node: &Node) -> bool {
        let mut addresses = node
            .status
            .iter()
            .flat_map(|status| status.addresses.iter().flatten());
        addresses.any(|one| self.is(&one.address))
    }

    fn is(&self, address: &str) -> bool {
        address.parse() == Ok(self.address)
    }

    fn node_port<'a>(&self, service: &'a Service) -> Option<&'a ServicePort> {
        self.ports(service)
            .find(|port| port.node_port == Some(self.port.into()))
    }

    /// Returns the ports of a Service with this protocol
    fn ports<'a>(&self, service: &'a Service) -> impl Iterator<Item = &'a ServicePort> {
        let all = service.spec.iter().flat_map(|spec| spec.ports.iter().flatten());
        all.filter(|port| port.protocol.as_deref().unwrap_or("TCP") == self.protocol)
    }
}

/// Returns the ready endpoints of a port, whose number in each slice is found by its name
fn backends(port: &ServicePort, slices: &[EndpointSlice], address: IpAddr) -> BTreeSet<(IpAddr, u16)> {
    let version = if address.is_ipv4() { "IPv4" } else { "IPv6" };
    let name = port.name.as_deref().unwrap_or_default();
    let mut backends = BTreeSet::new();
    for slice in slices.iter().filter(|slice| slice.address_type == version) {
        let mut ports = slice.ports.iter().flatten();
        let target = ports.find(|target| target.name.as_deref().unwrap_or_default() == name);
        let Some(target) = target.and_then(|target| u16::try_from(target.port?).ok()) else {
            continue;
        };
        for endpoint in &slice.endpoints {
            // An unknown condition counts as ready, and only the first address has a meaning.
            let is_ready = endpoint
                .conditions
                .as_ref()
                .and_then(|conditions| conditions.ready)
                != Some(false);
            let address = endpoint
                .addresses
                .first()
                .and_then(|address| address.parse().ok());
            backends.extend(
                address
                    .filter(|_| is_ready)
                    .map(|address: IpAddr| (address, target)),
            );
        }
    }
    backends
}
