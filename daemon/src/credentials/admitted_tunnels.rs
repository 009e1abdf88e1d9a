//! Stored tunnels, which the next run uses without a handshake. So it must admit the same hosts on the same terms.

use control::{ControlConfig, StoredTunnels};
use ipnetwork::IpNetwork;
use model::NetworkName;
use serde::{Deserialize, Serialize};
use store::{Slot, Store, StoreError, Written};

use super::network::Keys;

#[derive(Serialize, Deserialize)]
struct AdmittedTunnels {
    /// None without tunnels, so that an encrypted network stores nothing about its password
    terms: Option<Terms>,
    tunnels: StoredTunnels,
}

#[derive(PartialEq, Serialize, Deserialize)]
struct Terms {
    network: NetworkName,
    trusted_subnets: Vec<IpNetwork>,
    key: Option<u32>,
}

impl Terms {
    fn of(config: &ControlConfig, keys: &Keys) -> Self {
        Self {
            network: config.network,
            trusted_subnets: config.trusted_subnets.clone(),
            key: keys.fingerprint(),
        }
    }
}

pub(crate) fn store(store: &Store, tunnels: StoredTunnels, config: &ControlConfig, keys: &Keys) -> Written {
    let terms = (!tunnels.is_empty()).then(|| Terms::of(config, keys));
    store.put(Slot::TUNNELS, &AdmittedTunnels { terms, tunnels })
}

/// Returns the tunnels of the previous run, or none if the terms have changed
pub(crate) fn load(store: &Store, config: &ControlConfig, keys: &Keys) -> Result<StoredTunnels, StoreError> {
    let stored: Option<AdmittedTunnels> = store.value(Slot::TUNNELS)?;
    let valid = stored.filter(|stored| stored.terms == Some(Terms::of(config, keys)));
    Ok(valid.map(|stored| stored.tunnels).unwrap_or_default())
}
