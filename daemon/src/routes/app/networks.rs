//! Networks of Docker and podman, as far as they involve more than the control task.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use api::{AddressSpec, ApiError, ErrorKind, HideRequest, NetworkSpec, NetworksReport, Runtime};
use cni::netavark;
use ipnetwork::{IpNetwork, Ipv4Network};
use model::ContainerId;

use super::App;
use crate::driver::peer_calls::Call;
use crate::registry::PODMAN_PREFIX;

/// Directory with a file for each network of podman
const PODMAN_NETWORKS: &str = "/etc/containers/networks";

/// Interval of the looks at that directory
const INTERVAL: Duration = Duration::from_secs(2);

impl App {
    /// Frees the subnets that this host and others keep for a removed network
    pub(crate) async fn forget_network(&self, name: String) -> Result<(), ApiError> {
        let all = self.control.networks().await?;
        let Some(listed) = all.into_iter().find(|listed| listed.name == name) else {
            let text = format!("no host has the network {name}; see weavectl network ls");
            return Err(ApiError::new(ErrorKind::NotFound, text));
        };
        if let Some(user) = listed.hosts.iter().find(|host| !host.removed) {
            let (host, runtime) = (&user.host.nickname, user.runtime);
            let text = format!(
                "{host} still has the network {name}; remove it there with: {runtime} network rm {name}"
            );
            return Err(ApiError::new(ErrorKind::Conflict, text));
        }
        let own = self.control.directory().await?.own().name;
        self.control.forget_network(name.clone()).await?;
        for keeper in listed.hosts.iter().filter(|keeper| keeper.host.name != own) {
            let call = Call::ForgetNetwork { name: name.clone() };
            call.send::<()>(&self.control, keeper.host.name)
                .await
                .map_err(|error| {
                    let host = &keeper.host.nickname;
                    ApiError::new(
                        error.kind,
                        format!("{host} still keeps its subnet: {}", error.message),
                    )
                })?;
        }
        Ok(())
    }

    /// Returns the networks that podman has on this host
    pub(super) async fn podman_networks(&self) -> Result<Vec<NetworkSpec>, ApiError> {
        let own = self.control.directory().await?.own().name;
        let all = self
            .control
            .networks()
            .await?
            .into_iter()
            .flat_map(|listed| listed.hosts);
        let here = all.filter(|one| one.host.name == own && one.runtime == Runtime::Podman && !one.removed);
        Ok(here.map(|one| one.network).collect())
    }

    /// Notices the networks that podman removes, which it does not tell its plugins
    pub(crate) async fn follow_podman(self) {
        if let Err(error) = self.adopt_podman_networks().await {
            log::warn!("cannot adopt the networks of podman: {}", error.message);
        }
        let mut missed_before = BTreeSet::new();
        let mut interval = tokio::time::interval(INTERVAL);
        interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            interval.tick().await;
            // Most hosts have no podman, and pay only for this.
            if !Path::new(PODMAN_NETWORKS).exists() {
                continue;
            }
            match self.drop_missing_podman_networks(&missed_before).await {
                Ok(missing) => missed_before = missing,
                Err(error) => log::debug!("cannot follow the networks of podman: {}", error.message),
            }
        }
    }

    /// Reports the networks that podman has created under release 0.3.0, or while weaved was stopped
    async fn adopt_podman_networks(&self) -> Result<(), ApiError> {
        let known = self.podman_networks().await?;
        let mut known: BTreeSet<String> = known.into_iter().map(|network| network.name).collect();
        let of_files = tokio::task::spawn_blocking(networks_in_files)
            .await
            .unwrap_or_default();
        // The files come first, since they also have the options. podman may keep them in another directory.
        let of_interfaces = Vec::from_iter(self.attachments.interfaces().iter().filter_map(network_of));
        for network in of_files.into_iter().chain(of_interfaces) {
            if known.insert(network.name.clone()) {
                log::info!("adopting the network {} of podman", network.name);
                if let Err(error) = self
                    .report_networks(NetworksReport::one(Runtime::Podman, network))
                    .await
                {
                    log::warn!("no container will start on that network: {}", error.message);
                }
            }
        }
        Ok(())
    }

    /// Removes the networks that are missing for the second time, since podman writes the file after the plugin's call;
    /// returns all that are missing
    async fn drop_missing_podman_networks(
        &self,
        before: &BTreeSet<String>,
    ) -> Result<BTreeSet<String>, ApiError> {
        let interfaces = self.attachments.interfaces();
        let exists = |network: &NetworkSpec| {
            let name = &network.name;
            let is_on_it = |interface: &api::Interface| {
                interface.network.as_str().strip_prefix(PODMAN_PREFIX) == Some(name)
            };
            Path::new(PODMAN_NETWORKS).join(format!("{name}.json")).exists()
                || interfaces.iter().any(is_on_it)
        };
        let mut networks = self.podman_networks().await?;
        let missing = networks.iter().filter(|network| !exists(network));
        let missing: BTreeSet<String> = missing.map(|network| network.name.clone()).collect();
        let is_removed =
            |network: &mut NetworkSpec| missing.contains(&network.name) && before.contains(&network.name);
        let removed: Vec<NetworkSpec> = networks.extract_if(.., is_removed).collect();
        for network in &removed {
            self.hide_gateway(network).await?;
        }
        if !removed.is_empty() {
            self.control
                .report_networks(NetworksReport::all(Runtime::Podman, networks))
                .await?;
        }
        Ok(missing)
    }

    /// Returns requests of this host that do not yield its gateway in a narrower network
    ///
    /// The allocator answers a request for a subnet with any address that the holder has inside it.
    pub(super) async fn beside_gateways(
        &self,
        host: &ContainerId,
        specs: &[AddressSpec],
        had: &[IpNetwork],
    ) -> Result<Vec<AddressSpec>, ApiError> {
        if self.host_leg.kept_apart().is_empty() {
            return Ok(specs.to_vec());
        }
        let mut exact = Vec::new();
        for spec in specs {
            let present = self.control.select(&[*spec], had).unwrap_or_default();
            exact.push(AddressSpec::Address(match present.first() {
                Some(address) => *address,
                None => self.control.reserve_as(*spec, |_address| host.clone()).await?,
            }));
        }
        Ok(exact)
    }

    async fn hide_gateway(&self, network: &NetworkSpec) -> Result<(), ApiError> {
        let is_inside =
            |address: &IpNetwork| matches!(address, IpNetwork::V4(address) if network.contains(address.ip()));
        for gateway in self.host_leg.kept_apart().into_iter().filter(is_inside) {
            if let Ok(addresses) = vec![AddressSpec::Address(gateway)].try_into() {
                self.hide(HideRequest { addresses }).await?;
            }
        }
        Ok(())
    }
}

fn networks_in_files() -> Vec<NetworkSpec> {
    let files = fs::read_dir(PODMAN_NETWORKS).into_iter().flatten().flatten();
    let paths = files
        .map(|file| file.path())
        .filter(|path| path.extension() == Some("json".as_ref()));
    let networks = paths.filter_map(|path| netavark::Network::parse(&fs::read(path).ok()?).ok());
    // A network that names a socket may belong to another weaved.
    let own = networks.filter(|network| network.has_our_driver() && network.socket().is_none());
    own.filter_map(|network| network.spec().ok()).collect()
}

/// Returns the network of an interface of podman, with the subnet of its address
fn network_of(interface: &api::Interface) -> Option<NetworkSpec> {
    let mut network = NetworkSpec::new(interface.network.as_str().strip_prefix(PODMAN_PREFIX)?);
    let subnet = interface.addresses.iter().find_map(|address| match address {
        IpNetwork::V4(address) => Ipv4Network::new(address.network(), address.prefix()).ok(),
        IpNetwork::V6(_) => None,
    });
    // The default subnet may have been another one when the container started.
    if network.name != api::DEFAULT_NETWORK {
        network.subnets.extend(subnet);
    }
    Some(network)
}
