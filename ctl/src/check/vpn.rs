//! VPNs in user space that take the sleeve's UDP in batches, but VXLAN packet by packet.

use std::net::ToSocketAddrs as _;

use model::Target;
use serde::Deserialize;

use super::Check;

/// A device of `ip -json -details link show`
#[derive(Debug, Deserialize)]
struct Device {
    ifname: String,
    linkinfo: Kind,
}

#[derive(Debug, Deserialize)]
struct Kind {
    info_data: Tun,
}

#[derive(Debug, Deserialize)]
struct Tun {
    /// `tun` or `tap`
    #[serde(rename = "type")]
    mode: String,
    /// Its program accepts packets that are not yet segmented
    vnet_hdr: bool,
}

/// A route of `ip -json route get`
#[derive(Debug, Deserialize)]
struct Route {
    dev: String,
}

/// Returns the device of such a VPN, if it leads to one of these neighbors
pub(super) fn find<'a>(neighbors: impl Iterator<Item = &'a Target>) -> Option<String> {
    let devices = crate::process::output("ip", &["-json", "-details", "link", "show", "type", "tun"]).ok()?;
    let devices = with_batches(&devices);
    if devices.is_empty() {
        return None;
    }
    neighbors
        .filter_map(device_toward)
        .find(|device| devices.contains(device))
}

pub(super) fn check(device: &str) -> Check {
    Check::warning(
        "vpn",
        format!(
            "fastdp runs over {device}, a VPN in user space that takes VXLAN packet by packet: streams are several \
             times as fast with --fastdp=off"
        ),
    )
}

fn with_batches(listing: &str) -> Vec<String> {
    // `ip` prints an empty object for each device of another type.
    let entries: Vec<serde_json::Value> = serde_json::from_str(listing).unwrap_or_default();
    entries
        .into_iter()
        .filter_map(|entry| Device::deserialize(entry).ok())
        .filter(|device| device.linkinfo.info_data.mode == "tun" && device.linkinfo.info_data.vnet_hdr)
        .map(|device| device.ifname)
        .collect()
}

fn device_toward(neighbor: &Target) -> Option<String> {
    let address = (neighbor.host.as_str(), 0).to_socket_addrs().ok()?.next()?.ip();
    let listing = crate::process::output("ip", &["-json", "route", "get", &address.to_string()]).ok()?;
    let [route]: [Route; 1] = serde_json::from_str(&listing).ok()?;
    Some(route.dev)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_tun_devices_with_offloads_take_batches() {
        let device = |name, mode, vnet_hdr| {
            let settings = json!({"type": mode, "vnet_hdr": vnet_hdr});
            json!({"ifname": name, "linkinfo": {"info_data": settings}})
        };
        let listing = json!([
            {},
            device("tailscale0", "tun", true),
            device("tun0", "tun", false),
            device("weave-sleeve", "tap", true),
        ]);
        assert_eq!(with_batches(&listing.to_string()), ["tailscale0"]);
    }
}
