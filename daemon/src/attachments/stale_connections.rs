//! Translations for pods that have ended, which the next pod with such an address would inherit.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

/// Time in which further pods may end, to share a pass over the conntrack table
const GATHER: Duration = Duration::from_secs(1);

/// Starts a task that removes the entries for UDP of the addresses sent to it
pub(super) fn start() -> UnboundedSender<Ipv4Addr> {
    let (sender, mut ended) = unbounded_channel();
    tokio::spawn(async move {
        while let Some(first) = ended.recv().await {
            tokio::time::sleep(GATHER).await;
            let addresses: BTreeSet<_> = std::iter::from_fn(|| ended.try_recv().ok())
                .chain([first])
                .collect();
            if let Ok(Err(error)) =
                tokio::task::spawn_blocking(move || link::forget_datagrams(&addresses)).await
            {
                log::warn!(
                    "cannot remove the conntrack entries of pods that have ended ({error}); they expire when idle"
                );
            }
        }
    });
    sender
}
