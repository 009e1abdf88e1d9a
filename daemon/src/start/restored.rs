//! The start from a restored backup, whose addresses other hosts may have by now, or without the last state.
//!
//! Only the addresses that the kernel still has count as this host's. Exposed addresses that it no longer has are
//! allocated again like new ones, and no address is allocated before another owner has been met.

use std::time::Duration;

use api::{AddressSpec, ConnectionState, ErrorKind, ExposeRequest};
use ipnetwork::IpNetwork;
use model::{IfName, Ipv6Prefix};
use options::{Ipv6Choice, WeavedOptions};
use store::{Restored, Slot};

use super::resources::Resources;
use crate::attachments;
use crate::host_leg::{Alias, Exposure};
use crate::routes::app::App;

/// Pause between attempts
const RETRY: Duration = Duration::from_secs(1);

/// Corrects the values of a restored backup by the kernel; returns true if other hosts may know better still
pub(super) async fn correct(resources: &Resources, device: &IfName) -> anyhow::Result<bool> {
    let Resources { store, links, .. } = resources;
    let mut unclaimed: Vec<Exposure> = store.value(Slot::UNCLAIMED)?.unwrap_or_default();
    match store.value(Slot::RESTORED)? {
        None => return Ok(false),
        Some(Restored::Corrected) => return Ok(true),
        Some(Restored::Found) => {}
    }
    log::warn!("the state seems to be a restored backup; its addresses are confirmed before they are used");
    attachments::correct_records(links, store).await?;
    store.remove_holders().later();
    let present = links.link(device).await?.map(|device| device.addresses);
    let present = present.unwrap_or_default();
    let mut exposures: Vec<Exposure> = store.value(Slot::EXPOSURES)?.unwrap_or_default();
    unclaimed.extend(exposures.extract_if(.., |exposure| !present.contains(&exposure.address)));
    store.put(Slot::UNCLAIMED, &unclaimed).later();
    store.put(Slot::EXPOSURES, &exposures).later();
    store.put(Slot::RESTORED, &Restored::Corrected).later();
    Ok(true)
}

/// Keeps the addresses that this host had on the network when it lost its state; containers use them as gateways
///
/// They also replace those of a restored backup, if the kernel has all their options.
pub(super) async fn adopt_exposures(
    resources: &Resources,
    options: &WeavedOptions,
    is_restored: bool,
) -> anyhow::Result<()> {
    let device = &options.datapath;
    let has_state = resources.standing.is_member();
    if has_state && !is_restored {
        return Ok(());
    }
    let alias = Alias::read(&resources.links, device).await?;
    if has_state && !alias.complete {
        return Ok(());
    }
    let present = resources.links.link(device).await?.map(|device| device.addresses);
    let mut present = present.unwrap_or_default();
    // The next hops of routes belong to whichever router is active.
    let floating = resources.links.floating_addresses().await?;
    present.retain(|address| !floating.iter().any(|(_device, ip)| *ip == address.ip()));
    if options.ipv6_prefix != Ipv6Choice::Off {
        let own = api::ipv4_addresses(&present);
        let is_derived = |ipv6| own.iter().any(|ipv4| Ipv6Prefix::between(*ipv4, ipv6).is_some());
        present.retain(|address| !matches!(address, IpNetwork::V6(address) if is_derived(address.ip())));
    }
    let assigned = present.into_iter().filter(attachments::is_assigned);
    let exposures: Vec<Exposure> = assigned.map(|address| alias.exposure(address)).collect();
    if exposures.is_empty() {
        return Ok(());
    }
    if !alias.complete {
        log::warn!("{device} keeps its addresses; repeat 'weavectl expose' if you had given it options");
    }
    resources.store.put(Slot::EXPOSURES, &exposures).later();
    resources.store.put(Slot::EXPOSED_TO, &alias.to).later();
    Ok(())
}

/// Completes the start from a restored backup, if it is one
pub(super) async fn complete(app: App) {
    if !matches!(app.store.value::<Restored>(Slot::RESTORED), Ok(Some(_))) {
        return;
    }
    claim_exposures(&app).await;
    loop {
        tokio::time::sleep(RETRY).await;
        let connections = app.control.connections().await.unwrap_or_default();
        let has_met = connections
            .iter()
            .any(|it| it.state == ConnectionState::Established);
        let has_others = app.control.read(|plane, _now| plane.keys().len() > 1).await == Ok(true);
        if has_met || !has_others {
            return app.store.remove(Slot::RESTORED).later();
        }
    }
}

/// Exposes the addresses of the backup again, unless others have them
async fn claim_exposures(app: &App) {
    let unclaimed: Option<Vec<Exposure>> = app.store.value(Slot::UNCLAIMED).ok().flatten();
    let names = app.names.of_host().ok().flatten().unwrap_or_default();
    for Exposure {
        address, masquerade, ..
    } in unclaimed.unwrap_or_default()
    {
        let name = names.iter().find(|(_name, named)| address.ip() == *named);
        let Ok(addresses) = vec![AddressSpec::Address(address)].try_into() else {
            continue;
        };
        let request = ExposeRequest {
            addresses,
            masquerade,
            name: name.map(|(name, _address)| name.clone()),
            to: None,
            force: true,
        };
        while let Err(error) = app.expose(request.clone()).await {
            if matches!(error.kind, ErrorKind::Conflict | ErrorKind::BadInput) {
                log::error!(
                    "{address} of the restored backup is not exposed: {}",
                    error.message
                );
                break;
            }
            tokio::time::sleep(RETRY).await;
        }
    }
    app.store.remove(Slot::UNCLAIMED).later();
}
