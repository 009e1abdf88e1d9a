//! Exposed addresses that have gone to other hosts while this one was away: it takes others of the same subnets.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use api::{AddressSpec, ApiError, ErrorKind, ExposeRequest, ExposeTo, HideRequest};
use ipnetwork::{IpNetwork, Ipv4Network};
use tokio::sync::watch;

use super::App;
use crate::host_leg::Exposure;

/// Pause between the attempts to get another address
const RETRY: Duration = Duration::from_secs(1);

/// An address that this host has given up, with the options for its replacement
struct Hidden {
    exposure: Exposure,
    name: Option<String>,
    to: ExposeTo,
}

impl App {
    /// Confirms the addresses of the previous run, and replaces those that the allocator reports as lost
    pub(crate) async fn replace_lost_exposures(self, mut lost: watch::Receiver<BTreeSet<Ipv4Addr>>) {
        let mut endpoints = self.reporter.endpoints.clone();
        let mut unreplaced = Vec::new();
        // An address that the operator has exposed in this run is only reported.
        let restored = BTreeSet::from_iter(api::ipv4_addresses(&self.host_leg.addresses()));
        if !restored.is_empty() {
            self.control.check_standing().await;
        }
        loop {
            let addresses = &*lost.borrow_and_update() & &restored;
            unreplaced.extend(self.hide_lost(&addresses).await);
            self.host_leg.confirm();
            for hidden in std::mem::take(&mut unreplaced) {
                match self.expose_another(&hidden).await {
                    Ok(()) => {}
                    Err(error) if matches!(error.kind, ErrorKind::NotReady | ErrorKind::Internal) => {
                        unreplaced.push(hidden)
                    }
                    Err(error) => {
                        log::error!("cannot replace {}: {}", hidden.exposure.address, error.message)
                    }
                }
            }
            tokio::select! {
                Ok(()) = lost.changed() => {}
                Ok(()) = endpoints.changed(), if !addresses.is_empty() => {}
                () = tokio::time::sleep(RETRY), if !unreplaced.is_empty() => {}
                else => return,
            }
        }
    }

    async fn hide_lost(&self, lost: &BTreeSet<Ipv4Addr>) -> Vec<Hidden> {
        let mut exposures = self.host_leg.subscribe().borrow().clone();
        exposures.retain(
            |exposure| matches!(exposure.address, IpNetwork::V4(address) if lost.contains(&address.ip())),
        );
        let mut hidden = Vec::new();
        let to = self.host_leg.to();
        for exposure in exposures {
            let address = exposure.address;
            let _no_new_user = self.host_leg.lock_gateway().await;
            // Running containers would lose their default route; the status asks the operator to stop them.
            let mut routes = self
                .attachments
                .interfaces()
                .into_iter()
                .flat_map(|interface| interface.routes);
            if routes.any(|route| route.gateway == Some(address.ip())) {
                continue;
            }
            let mut names = self.names.of_host().ok().flatten().into_iter().flatten();
            let name = names.find_map(|(name, named)| (address.ip() == named).then_some(name));
            if let Ok(addresses) = vec![AddressSpec::Address(address)].try_into()
                && let Err(error) = self.hide(HideRequest { addresses }).await
            {
                log::error!(
                    "cannot give up {address}, which another host uses: {}",
                    error.message
                );
            }
            hidden.push(Hidden {
                exposure,
                name,
                to: to.clone(),
            });
        }
        hidden
    }

    async fn expose_another(&self, hidden: &Hidden) -> Result<(), ApiError> {
        let IpNetwork::V4(former) = hidden.exposure.address else {
            return Ok(());
        };
        let subnet = Ipv4Network::new(former.network(), former.prefix()).unwrap_or(former);
        let Ok(addresses) = vec![AddressSpec::Subnet(subnet)].try_into() else {
            return Ok(());
        };
        // The sources end with the last address, and a runtime may have added its own since.
        let to = hidden
            .to
            .scopes()
            .iter()
            .chain(self.host_leg.to().scopes())
            .copied()
            .collect();
        let request = ExposeRequest {
            addresses,
            masquerade: hidden.exposure.masquerade,
            name: hidden.name.clone(),
            to: Some(to),
            force: true,
        };
        for address in api::ipv4_addresses(&self.expose(request).await?.addresses) {
            log::warn!("{former} has gone to another host; this host is exposed as {address} instead");
            if hidden.exposure.apart {
                self.host_leg.keep_apart(address).await?;
            }
        }
        Ok(())
    }
}
