//! The default subnets of earlier runs.

use endpoints::Widening;
use ipnetwork::Ipv4Network;
use store::{Slot, Store, StoreError};

/// Compares the default subnet with those of earlier runs, and stores it
pub(crate) fn load(store: &Store, default_subnet: Option<Ipv4Network>) -> Result<Widening, StoreError> {
    let Some(present) = default_subnet else {
        return Ok(Widening::default());
    };
    let stored: Option<Vec<Ipv4Network>> = store.value(Slot::DEFAULT_SUBNETS)?;
    // Earlier releases store only their range.
    let range = store
        .addresses()?
        .and_then(|(state, _mark)| state.range_and_peer());
    let earlier = stored.unwrap_or_else(|| Vec::from_iter(range.map(|(range, _peer)| range)));
    let widening = Widening::new(earlier, present);
    store.put(Slot::DEFAULT_SUBNETS, &widening.subnets()).later();
    Ok(widening)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_of_replaced_default_subnets_get_a_route() {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::open(directory.path()).unwrap();
        let start = |subnet: &str| load(&store, subnet.parse().ok()).unwrap();
        let route = |widening: &Widening, address: &str| {
            let route = widening.route(&[address.parse().unwrap()]);
            route.map(|route| route.to_string())
        };
        assert_eq!(route(&start("10.2.0.0/28"), "10.2.0.1/28"), None);
        start("10.2.0.0/24");
        let twice = start("10.2.0.0/16");
        for old in ["10.2.0.1/28", "10.2.0.17/24"] {
            assert_eq!(route(&twice, old).as_deref(), Some("10.2.0.0/16"));
        }
        for other in ["10.2.0.17/28", "10.2.1.1/24", "10.2.1.1/16"] {
            assert_eq!(route(&twice, other), None, "{other}");
        }
        assert_eq!(route(&start("10.3.0.0/16"), "10.2.0.1/28"), None);
    }
}
