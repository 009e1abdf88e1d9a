//! Interfaces of runtimes, with this host as their gateway.

use std::net::Ipv4Addr;

use api::{
    AddedInterface, AddressSpec, ApiError, ErrorKind, ExposeRequest, ExposeScope, InterfaceRequest,
    ipv4_addresses,
};
use ipnetwork::{IpNetwork, Ipv4Network};

use super::App;
use crate::registry::PODMAN_PREFIX;

impl App {
    /// Creates an interface in a container
    pub(crate) async fn add_interface(
        &self,
        mut request: InterfaceRequest,
    ) -> Result<AddedInterface, ApiError> {
        let netns = self.attachments.check_request(&request).await?;
        let pod = self.description_of_pod(&request).await?;
        self.apply_reservations(&mut request, pod.clone()).await?;
        let mut warnings = Vec::new();
        let gateway = match request.gateway {
            true => Some(self.gateway(&request, &mut warnings).await?),
            false => None,
        };
        let derived = self
            .reporter
            .dual_stack
            .prefix()
            .zip(gateway)
            .map(|(prefix, gateway)| prefix.address(gateway));
        for route in request.routes.iter_mut().filter(|route| route.gateway.is_none()) {
            route.gateway = match route.destination {
                IpNetwork::V4(_) => gateway.map(Into::into),
                IpNetwork::V6(_) => derived.map(Into::into),
            };
        }
        let network = match request.network.as_str().strip_prefix(PODMAN_PREFIX) {
            Some(name) => self
                .podman_networks()
                .await?
                .into_iter()
                .find(|network| network.name == name),
            None => None,
        };
        let pod_labels = self.pods.first_labels(&request, pod);
        let (interface, of_names) = self
            .attachments
            .add_interface(request, netns, network.as_ref(), pod_labels)
            .await?;
        warnings.extend(of_names);
        let serves_dns = gateway.is_some_and(|gateway| self.reporter.listen_addresses.has(gateway));
        Ok(AddedInterface {
            interface,
            gateway,
            dns_domain: serves_dns.then(|| self.reporter.dns_domain.to_string()),
            warnings,
        })
    }

    /// Returns the address of this host in the subnet of the first address, and exposes it if necessary
    async fn gateway(
        &self,
        request: &InterfaceRequest,
        warnings: &mut Vec<String>,
    ) -> Result<Ipv4Addr, ApiError> {
        let subnet = request.addresses.iter().find_map(|spec| match *spec {
            AddressSpec::Address(IpNetwork::V4(address)) => {
                Ipv4Network::new(address.network(), address.prefix())
                    .ok()
                    .map(AddressSpec::Subnet)
            }
            AddressSpec::Address(IpNetwork::V6(_)) => None,
            AddressSpec::DefaultSubnet | AddressSpec::Subnet(_) => Some(*spec),
        });
        let no_address = || {
            ApiError::new(
                ErrorKind::BadInput,
                "an interface needs an IPv4 address to have a gateway",
            )
        };
        let subnet = subnet.ok_or_else(no_address)?;
        self.host_leg.confirmed().await;
        // Of many containers that start at once, only the first one changes the host.
        let _first = self.host_leg.lock_gateway().await;
        let to = self.host_leg.to();
        let present = self.control.select(&[subnet], &self.host_leg.addresses());
        let mut addresses = present.unwrap_or_default();
        if addresses.is_empty() || !to.has(ExposeScope::Published) {
            let wanted = addresses
                .first()
                .map_or(subnet, |present| AddressSpec::Address(*present));
            let exposed = self.expose(ExposeRequest {
                addresses: vec![wanted].try_into().map_err(|_never| no_address())?,
                name: None,
                masquerade: addresses
                    .first()
                    .is_none_or(|present| self.host_leg.masquerades(*present)),
                to: Some(
                    to.scopes()
                        .iter()
                        .copied()
                        .chain([ExposeScope::Published])
                        .collect(),
                ),
                force: false,
            });
            let exposed = exposed.await.map_err(|error| {
                ApiError::new(
                    error.kind,
                    format!("this host cannot be the gateway: {}", error.message),
                )
            })?;
            warnings.extend(exposed.warnings);
            addresses = exposed.addresses;
        }
        // A reload of the sysctls may have turned it off since; the plugin sees to that of IPv4.
        self.host_leg.follow_forwarding().await;
        let gateway = ipv4_addresses(&addresses)
            .first()
            .copied()
            .ok_or_else(no_address)?;
        if request.network.as_str().starts_with(PODMAN_PREFIX) {
            let networks = self.podman_networks().await?;
            if networks
                .iter()
                .any(|network| network.closed && network.contains(gateway))
            {
                self.host_leg.keep_apart(gateway).await?;
            }
        }
        Ok(gateway)
    }
}
