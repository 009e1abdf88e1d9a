//! An entry of the bridge for the steering address of each host that owns addresses: on its tunnel, or on the TAP.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use link::NetlinkError;
use model::{Mac, MacBlock, PeerName};
use overlay::steering::HostDirectory;
use tokio::sync::watch;
use tokio::task::AbortHandle;

use crate::backend::RETRY;
use crate::config::Context;

/// Handle of the task that writes the entries
#[derive(Debug, Clone)]
pub(super) struct OwnerEntries {
    wanted: watch::Sender<Wanted>,
    task: AbortHandle,
}

#[derive(Debug, Clone, Default)]
struct Wanted {
    owners: BTreeSet<PeerName>,
    /// Index of each device by which the bridge sends
    tunnels: BTreeMap<PeerName, u32>,
    /// Number of the requests to read the kernel's entries anew
    audits: u64,
}

impl OwnerEntries {
    pub(super) fn start(context: Arc<Context>) -> Self {
        let (wanted, changes) = watch::channel(Wanted::default());
        Self {
            wanted,
            task: tokio::spawn(run(context, changes)).abort_handle(),
        }
    }

    pub(super) fn set_hosts(&self, hosts: &HostDirectory) {
        let owners = hosts.owners.iter().map(|span| span.host).collect();
        self.wanted
            .send_if_modified(|wanted| std::mem::replace(&mut wanted.owners, owners) != wanted.owners);
    }

    pub(super) fn set_tunnels(&self, tunnels: BTreeMap<PeerName, u32>) {
        self.wanted
            .send_if_modified(|wanted| std::mem::replace(&mut wanted.tunnels, tunnels) != wanted.tunnels);
    }

    /// Restores the entries that have ended with a port, or by another program
    pub(super) fn audit(&self) {
        self.wanted.send_modify(|wanted| wanted.audits += 1);
    }

    pub(super) fn stop(&self) {
        self.task.abort();
    }
}

async fn run(context: Arc<Context>, mut changes: watch::Receiver<Wanted>) {
    let mut written = None;
    let mut audits = 0;
    while changes.changed().await.is_ok() {
        let wanted = changes.borrow_and_update().clone();
        let is_trusted = std::mem::replace(&mut audits, wanted.audits) == wanted.audits;
        match write(&context, &wanted, written.take().filter(|_entries| is_trusted)).await {
            Ok(entries) => written = Some(entries),
            // Without its entry, a request is flooded.
            Err(error) => {
                log::debug!("cannot set the entries of other hosts on the bridge: {error}");
                let _or_another_change = tokio::time::timeout(RETRY, changes.changed()).await;
                changes.mark_changed();
            }
        }
    }
}

/// Returns the port of each entry afterward
async fn write(
    context: &Context,
    wanted: &Wanted,
    known: Option<BTreeMap<Mac, u32>>,
) -> Result<BTreeMap<Mac, u32>, NetlinkError> {
    let links = &context.links;
    let found = match known {
        Some(known) => known,
        None => {
            let all = links.stations(context.switch()).await?.into_iter();
            let own = all.filter(|entry| {
                entry.is_static
                    && entry.is_sticky
                    && entry.mac == MacBlock::around(entry.mac).steering_address()
            });
            own.map(|entry| (entry.mac, entry.port)).collect()
        }
    };
    let tap = links.index(&context.config.tap).await?;
    let entry = |owner: &PeerName| {
        Some((
            MacBlock::of(*owner).steering_address(),
            wanted.tunnels.get(owner).copied().or(tap)?,
        ))
    };
    let entries = BTreeMap::from_iter(wanted.owners.iter().filter_map(entry));
    for (mac, port) in entries.iter().filter(|(mac, port)| found.get(mac) != Some(port)) {
        links.pin_station(*mac, *port).await?;
    }
    for (mac, port) in found.iter().filter(|(mac, _port)| !entries.contains_key(mac)) {
        links.forget_station(*mac, *port).await?;
    }
    Ok(entries)
}
