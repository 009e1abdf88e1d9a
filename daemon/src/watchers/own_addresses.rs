//! Reports the addresses of this host to the control plane, which finds those that another host has as well.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use endpoints::Records;
use model::ContainerId;
use tokio::sync::watch;

use crate::driver::control_client::ControlClient;
use crate::host_leg::{HostLeg, host_container};

/// Pause after a report, which joins the changes of containers that start together into one message
const INTERVAL: Duration = Duration::from_millis(500);

/// Reports each change, until the control task ends
pub(crate) async fn report(
    mut endpoints: watch::Receiver<Arc<Records>>,
    host_leg: HostLeg,
    control: ControlClient,
) {
    let host = host_container().ok();
    let mut reported = (Vec::new(), Vec::new());
    let mut exposures = host_leg.subscribe();
    loop {
        let records = Arc::clone(&endpoints.borrow_and_update());
        let present = (
            Vec::from_iter(records.active().flat_map(|record| record.addresses.clone())),
            host_leg.addresses(),
        );
        if present != reported {
            // A derived address is as unique as its IPv4 address.
            let containers = records.active().map(|record| {
                let given = record
                    .addresses
                    .iter()
                    .filter(|address| !record.is_derived(address));
                (record.id.container.clone(), given.copied().collect())
            });
            let mut own: BTreeMap<IpAddr, ContainerId> = BTreeMap::new();
            for (id, addresses) in containers.chain(host.clone().map(|id| (id, present.1.clone()))) {
                own.extend(addresses.iter().map(|address| (address.ip(), id.clone())));
            }
            if control.set_own_addresses(own).await.is_err() {
                return;
            }
            reported = present;
        }
        drop(records);
        tokio::time::sleep(INTERVAL).await;
        tokio::select! {
            Ok(()) = endpoints.changed() => {}
            _never_closed = exposures.changed() => {}
        }
    }
}
