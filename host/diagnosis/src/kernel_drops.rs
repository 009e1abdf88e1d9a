//! Packets of the network that the kernel drops, with its reasons.

use std::collections::BTreeMap;
use std::io;

use link::{KernelDrops, Netns};

use link::transient::{RETRY, is_transient};

/// Reasons of packets that the kernel drops on each host: places in its code without a reason, heartbeats after weaved
/// has read them, and IPv6 on devices without it
const USUAL: [&str; 3] = ["NOT_SPECIFIED", "MAC_INVALID_SOURCE", "IPV6DISABLED"];

/// Place of a device
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// Device of this host
    Device(String),
    /// Other network namespace, by its number
    Other(u64),
}

/// Starts to count; none if the kernel does not report its reasons
pub async fn open() -> Option<KernelDrops> {
    try_to_open().await.ok()
}

/// Like [`open`], but waits for the end of a transient error
pub async fn open_patiently() -> Option<KernelDrops> {
    loop {
        match try_to_open().await {
            Err(error) if is_transient(&error) => tokio::time::sleep(RETRY).await,
            opened => return opened.ok(),
        }
    }
}

async fn try_to_open() -> io::Result<KernelDrops> {
    let opened = tokio::task::spawn_blocking(KernelDrops::open).await?;
    opened.inspect_err(|error| log::debug!("the kernel does not report the packets that it drops: {error}"))
}

/// Returns the dropped packets by place and reason, without the usual reasons
pub fn read(drops: &KernelDrops) -> BTreeMap<(Place, String), u64> {
    let own = Netns::current().ok().map(|netns| netns.id().inode());
    let found = drops.read().unwrap_or_default().into_iter();
    let found = found.filter(|drop| !USUAL.contains(&drop.reason.as_str()));
    let found = found.filter_map(|drop| {
        let place = if own == Some(drop.netns) {
            let name = nix::net::if_::if_indextoname(drop.device).ok()?;
            Place::Device(name.to_string_lossy().into_owned())
        } else {
            Place::Other(drop.netns)
        };
        Some(((place, drop.reason), drop.packets))
    });
    let mut all = BTreeMap::new();
    for (key, packets) in found {
        *all.entry(key).or_default() += packets;
    }
    all
}
