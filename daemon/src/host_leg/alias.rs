//! The options of the exposed addresses in the alias of their device, where they outlive a lost state.

use std::collections::BTreeMap;
use std::net::IpAddr;

use api::{ExposeScope, ExposeTo};
use ipnetwork::IpNetwork;
use link::{Links, NetlinkError};
use model::IfName;
use serde::{Deserialize, Serialize};

use super::Exposure;
use crate::namespaces::alias_text;

/// The options of all exposed addresses
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Alias {
    pub(crate) to: ExposeTo,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    unmasqueraded: Vec<IpAddr>,
    /// If some addresses are apart, the other ones, which are fewer
    #[serde(default, skip_serializing_if = "Option::is_none")]
    connected: Option<Vec<IpAddr>>,
    /// Nothing was left out for lack of room
    pub(crate) complete: bool,
}

impl Alias {
    /// Reads the alias of a device; without one of ours, the options are the defaults, and not complete
    pub(crate) async fn read(links: &Links, device: &IfName) -> Result<Self, NetlinkError> {
        let text = links.alias(device).await?.unwrap_or_default();
        Ok(serde_json::from_str(&text).unwrap_or_default())
    }

    /// Returns an address of the device with its options
    pub(crate) fn exposure(&self, address: IpNetwork) -> Exposure {
        let is_missing_in = |list: &Vec<IpAddr>| address.is_ipv4() && !list.contains(&address.ip());
        Exposure {
            address,
            masquerade: is_missing_in(&self.unmasqueraded),
            apart: self.connected.as_ref().is_some_and(is_missing_in),
        }
    }

    fn of(exposures: &BTreeMap<IpNetwork, Exposure>, to: &ExposeTo) -> Self {
        let addresses = |is_listed: fn(&&Exposure) -> bool| {
            let listed = exposures
                .values()
                .filter(is_listed)
                .map(|exposure| exposure.address.ip());
            listed.filter(IpAddr::is_ipv4).collect()
        };
        let some_are_apart = exposures.values().any(|exposure| exposure.apart);
        Self {
            to: to.clone(),
            unmasqueraded: addresses(|exposure| !exposure.masquerade),
            connected: some_are_apart.then(|| addresses(|exposure| !exposure.apart)),
            complete: true,
        }
    }

    /// Returns a text that fits; what it leaves out admits no further source to a container
    fn text(self) -> Option<String> {
        let cuts: [fn(&mut Self); 3] = [
            |alias| {
                let scopes = alias.to.scopes().iter().copied();
                alias.to = scopes
                    .filter(|scope| !matches!(scope, ExposeScope::Network(_)))
                    .collect();
                alias.complete = false;
            },
            |alias| alias.unmasqueraded.clear(),
            |alias| alias.connected.iter_mut().for_each(Vec::clear),
        ];
        alias_text::fitting(self, &cuts)
    }
}

/// Writes the alias of an exposed device; a failure costs nothing while the state exists
pub(super) async fn write(
    links: &Links,
    device: &IfName,
    exposures: &BTreeMap<IpNetwork, Exposure>,
    to: &ExposeTo,
) {
    if !exposures.is_empty()
        && let Some(text) = Alias::of(exposures, to).text()
        && links.alias(device).await.ok().flatten().as_ref() != Some(&text)
        && let Err(error) = links.set_alias(device, text).await
    {
        log::debug!("cannot label {device}: {error}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns 100 addresses, of which the first ones are neither masqueraded nor apart
    fn exposures(plain: u8) -> BTreeMap<IpNetwork, Exposure> {
        let exposure = |number| Exposure {
            address: format!("10.32.{number}.1/24").parse().unwrap(),
            masquerade: number >= plain,
            apart: number >= plain,
        };
        (0..100)
            .map(exposure)
            .map(|exposure| (exposure.address, exposure))
            .collect()
    }

    fn scopes() -> ExposeTo {
        ExposeTo::from_iter([ExposeScope::Published, "192.0.2.0/24".parse().unwrap()])
    }

    fn read_back(exposures: &BTreeMap<IpNetwork, Exposure>) -> Alias {
        serde_json::from_str(&Alias::of(exposures, &scopes()).text().unwrap()).unwrap()
    }

    #[test]
    fn keeps_the_options_beside_any_number_of_closed_networks() {
        let exposures = exposures(3);
        let alias = read_back(&exposures);
        assert!(alias.complete);
        assert_eq!(alias.to, scopes());
        for (address, exposure) in exposures {
            assert_eq!(alias.exposure(address), exposure);
        }
    }

    #[test]
    fn what_does_not_fit_opens_no_network() {
        let alias = read_back(&exposures(99));
        assert!(!alias.complete);
        assert_eq!(alias.to.scopes(), [ExposeScope::Published]);
        assert!(alias.exposure("10.32.99.1/24".parse().unwrap()).apart);
    }
}
