//! Containers that had addresses when the host went down, and have not returned since its boot.
//!
//! Their runtime may take any time to start them, and weaved may restart meanwhile: so the list is stored.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use control::AwaitedAddress;
use ipnetwork::IpNetwork;
use store::{Slot, Store, StoreError};

use super::{Record, Records};

/// Returns the awaited addresses, and stores them; `gone` are the stored containers without an interface
pub(super) fn update(
    store: &Store,
    attached: &Records,
    gone: &[Record],
) -> Result<Vec<AwaitedAddress>, StoreError> {
    let Some((state, mark)) = store.addresses()? else {
        return Ok(Vec::new());
    };
    let attached: BTreeSet<_> = attached.iter().map(|record| record.id.key()).collect();
    let has_rebooted = mark.elapsed().is_none();
    let before: Vec<AwaitedAddress> = store.value(Slot::AWAITED)?.unwrap_or_default();
    let awaited = |(address, held): (Ipv4Addr, ipam::Held)| {
        let container = held.container;
        let is_same = |known: &&AwaitedAddress| known.address == address && known.container == container;
        let known = before.iter().find(is_same);
        if attached.contains(&container) || (known.is_none() && !has_rebooted) {
            return None;
        }
        let was_given = |record: &Record| !record.chosen.iter().map(IpNetwork::ip).any(|ip| ip == address);
        let is_fixed = match gone.iter().find(|record| record.id.key() == container) {
            Some(record) => was_given(record),
            None => known.is_some_and(|known| known.is_fixed),
        };
        Some(AwaitedAddress {
            container,
            address,
            is_fixed,
        })
    };
    let awaited: Vec<AwaitedAddress> = state.addresses.into_iter().filter_map(awaited).collect();
    if awaited != before {
        store.put(Slot::AWAITED, &awaited).later();
    }
    Ok(awaited)
}
