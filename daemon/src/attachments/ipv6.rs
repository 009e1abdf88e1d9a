//! The derived IPv6 addresses of containers that run already.

use endpoints::Record;
use ipnetwork::IpNetwork;
use link::transient::is_transient;
use link::{Links, NetnsRef};

use super::interface::kernel_route;
use super::{Attachments, text};

impl Attachments {
    /// Derives the addresses of a record that has got some more; returns these with their derived ones
    pub(super) fn derive_for(&self, record: &mut Record, granted: &[IpNetwork]) -> Vec<IpNetwork> {
        let prefix = self.0.dual_stack.prefix();
        // One with an earlier prefix is a pod, or `follow_prefix` has yet to reach it.
        if record.location.is_some() && record.ipv6_prefix != prefix {
            return granted.to_vec();
        }
        record.derive_ipv6(prefix);
        self.0.dual_stack.with_derived(granted)
    }

    /// Gives all containers the addresses of the present prefix; returns false if that has to be repeated
    pub(crate) async fn follow_prefix(&self) -> bool {
        let prefix = self.0.dual_stack.prefix();
        let mut is_complete = true;
        for outdated in self
            .records()
            .iter()
            .filter(|record| record.ipv6_prefix != prefix)
        {
            let _guard = self.0.locks.interface(&outdated.id).await;
            let Some(before) = self.record(&outdated.id) else {
                continue;
            };
            let mut record = before.clone();
            record.derive_ipv6(prefix);
            // kubelet keeps the addresses of a pod's start. After a lost state, a pod may have the right ones already.
            if record.pod.is_some() && record.addresses.iter().any(|new| !before.addresses.contains(new)) {
                continue;
            }
            match self.renumber(&before, &record).await {
                Ok(()) => log::info!("container {} has {}", record.id, text(&record.addresses)),
                Err(error) if is_transient(&*error) => {
                    is_complete = false;
                    continue;
                }
                Err(error) => {
                    log::warn!("container {} has no IPv6 address: {error:#}", record.id);
                    record.drop_derived();
                }
            }
            self.update(&record).later();
            self.0.widening.connect_container(&record).await;
        }
        is_complete
    }

    /// Makes the changes between two records in their container; an interface that still waits gets them later
    async fn renumber(&self, before: &Record, after: &Record) -> anyhow::Result<()> {
        let Some(path) = after.netns.clone() else {
            return Ok(());
        };
        let netns = NetnsRef::Path(path).open()?;
        anyhow::ensure!(after.is_in(netns.id()), "it has ended");
        let inside = Links::open_in(&netns).await?;
        let device = &after.container_if;
        let Some(index) = inside.index(device).await? else {
            return Ok(());
        };
        for route in before.routes.iter().filter(|route| !after.routes.contains(route)) {
            inside.remove_route(index, kernel_route(route)).await?;
        }
        for address in before
            .addresses
            .iter()
            .filter(|address| !after.addresses.contains(address))
        {
            inside.remove_address(device, *address).await?;
        }
        // After a crash, an address that the stored record lacks would count as one that a user has added.
        super::record::write(after, &self.0.store).wait().await?;
        let mut added = after.addresses.clone();
        added.retain(|address| !before.addresses.contains(address));
        for address in &added {
            inside.add_address(device, *address).await?;
        }
        if after.multicast_route && !added.is_empty() {
            inside.route_ipv6_multicast(index).await?;
        }
        for route in after.routes.iter().filter(|route| !before.routes.contains(route)) {
            inside.add_route(index, kernel_route(route)).await?;
        }
        Ok(())
    }
}
