//! The derived IPv6 addresses of containers that run already.

use endpoints::Record;
use endpoints::wanted::only_in;
use ipnetwork::IpNetwork;
use link::transient::is_transient;

use super::{Attachments, text};
use crate::namespaces::Site;
use crate::namespaces::namespace::Namespace;

impl Attachments {
    /// Derives the addresses of a record that has got some more; returns these with their derived ones
    pub(super) fn derive_for(&self, record: &mut Record, granted: &[IpNetwork]) -> Vec<IpNetwork> {
        let prefix = self.0.dual_stack.prefix();
        // One with an earlier prefix is a pod, or the reconciler has yet to reach it.
        if record.location.is_some() && record.ipv6_prefix != prefix {
            return granted.to_vec();
        }
        record.derive_ipv6(prefix);
        self.0.dual_stack.with_derived(granted)
    }

    /// Gives an interface the addresses of the present prefix; returns its record, or none after a transient error
    ///
    /// These are no repairs: they also turn IPv6 on, which runtimes disable on an interface without such an address.
    pub(super) async fn follow_prefix(&self, before: &Record) -> Option<Record> {
        let mut after = self.0.namespaces.view().interface(before);
        let Some(namespace) =
            Namespace::of(before).filter(|_namespace| after.ipv6_prefix != before.ipv6_prefix)
        else {
            return Some(before.clone());
        };
        let site = Site::Container(namespace);
        let applied = async {
            for item in only_in(before, &after).iter().rev() {
                site.remove(item).await?;
            }
            // After a crash, an address that the stored record lacks would count as one that a user has added.
            super::record::write(&after, &self.0.store).wait().await?;
            // A workload behind the interface has to configure them itself.
            if before.handed_over.is_empty() {
                for item in only_in(&after, before) {
                    site.write(&item, &[]).await?;
                }
            }
            anyhow::Ok(())
        };
        match applied.await {
            Ok(()) => log::info!("container {} has {}", after.id, text(&after.addresses)),
            Err(error) if is_transient(&*error) => return None,
            // The repair that follows adds the addresses, unless the container rules them out.
            Err(error) => {
                log::warn!("container {} has no IPv6 address: {error:#}", after.id);
                after.drop_derived();
            }
        }
        self.0.registry.update(&after).later();
        Some(after)
    }
}
