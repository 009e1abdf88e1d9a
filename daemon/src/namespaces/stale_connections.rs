//! Entries of conntrack for containers that have ended.
//!
//! The next container with such an address would inherit their translations, and the verdicts of policies on them.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use model::Ipv6Prefix;
use netlink::netfilter::Entries;
use tokio::sync::watch;

/// Time in which further containers may end, to share a pass over the conntrack table
const GATHER: Duration = Duration::from_secs(1);

/// Addresses of containers that have ended since the last pass
#[derive(Debug)]
pub(crate) struct StaleConnections(watch::Sender<BTreeSet<Ipv4Addr>>);

impl StaleConnections {
    /// Starts a task that removes their entries for UDP
    pub(crate) fn start(prefix: watch::Receiver<Option<Ipv6Prefix>>) -> Self {
        let (sender, mut ended) = watch::channel(BTreeSet::new());
        let taker = sender.clone();
        tokio::spawn(async move {
            while ended.wait_for(|addresses| !addresses.is_empty()).await.is_ok() {
                tokio::time::sleep(GATHER).await;
                let addresses = taker.send_replace(BTreeSet::new());
                let prefix = *prefix.borrow();
                forget_datagrams(addresses, prefix).await;
            }
        });
        Self(sender)
    }

    pub(crate) fn add(&self, addresses: Vec<Ipv4Addr>) {
        self.0.send_modify(|ended| ended.extend(addresses));
    }
}

/// Removes the entries for UDP from or to these addresses, and to those that are derived from them
pub(crate) async fn forget_datagrams(addresses: BTreeSet<Ipv4Addr>, prefix: Option<Ipv6Prefix>) {
    // A request would load the modules of conntrack on a host that uses none.
    if netlink::netfilter::tracked_connections() == 0 {
        return;
    }
    let of_ipv6 = prefix.map(|prefix| Entries::Ipv6(prefix.whole().ip()));
    let mut versions = [Entries::Ipv4].into_iter().chain(of_ipv6);
    let forget = move || versions.try_for_each(|entries| entries.forget_datagrams(&addresses));
    if let Ok(Err(error)) = tokio::task::spawn_blocking(forget).await {
        log::warn!(
            "cannot remove the conntrack entries of ended containers ({error}); they expire when idle"
        );
    }
}
