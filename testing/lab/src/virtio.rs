//! The two virtio-net cards of a guest with a release's kernel, which a hub of QEMU joins.

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::command::run_here;
use crate::namespace::Namespace;
use crate::requirement::Skip;
use crate::wait::{PATIENCE, wait_until};

/// Variable in which `cargo xtask` lists the MAC addresses of the cards
const CARDS: &str = "WEAVE_LAB_CARDS";

/// Loads the driver, and returns the MAC addresses of the cards; [`Skip`] on a machine without them
pub(crate) fn cards() -> Result<Vec<String>> {
    let Ok(addresses) = std::env::var(CARDS) else {
        return Err(Skip("only a guest of --kernel-of has virtio-net cards".to_owned()).into());
    };
    run_here(&["modprobe", "virtio_net"])?.ok()?;
    Ok(addresses.split(',').map(str::to_owned).collect())
}

/// Moves the card with this address to a host, as the device of this name
pub(crate) fn take(mac: &str, host: &Namespace, device: &str) -> Result<()> {
    // The kernel returns a card some time after the end of its last host, and may rename it then.
    wait_until("a virtio-net card is free", PATIENCE, || {
        let links: Vec<Value> = serde_json::from_str(&run_here(&["ip", "-j", "link"])?.ok()?)?;
        let card = links.iter().find(|link| link["address"] == mac);
        let name = card.and_then(|card| card["ifname"].as_str());
        let name = name.context("another lab has it")?;
        run_here(&[
            "ip",
            "link",
            "set",
            "dev",
            name,
            "netns",
            host.name(),
            "name",
            device,
        ])?
        .ok()?;
        Ok(true)
    })?;
    host.ip(&["link", "set", "dev", device, "up"]).map(drop)
}
