//! The network devices of the switch: their settings, and repairs after other programs changed them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::Context as _;
use api::RepairKind;
use ipnetwork::IpNetwork;
use link::tap::{Tap, TapError};
use link::{LinkKind, LinkState, Links, sysctl};
use model::{IfName, Mac};
use service::repairs::Repairs;

use super::{Datapath, Kind, TAP_MTU};

/// Names and settings that the devices should have
#[derive(Debug)]
pub(crate) struct DeviceSettings {
    /// Name of the bridge, or of the datapath's internal port
    pub(crate) name: IfName,
    /// Name of the sleeve's TAP
    pub(crate) tap: IfName,
    /// MTU of the overlay network on this host
    pub(crate) mtu: u16,
    /// Ethernet address of a bridge
    pub(crate) mac: Mac,
    pub(crate) links: Links,
    /// Last known index of the switch, which identifies it after a rename; 0 for none
    pub(crate) switch_index: AtomicU32,
    /// Last known index of the TAP; 0 for none
    pub(crate) tap_index: AtomicU32,
}

/// Network devices of this host
#[derive(Debug)]
pub struct Devices {
    /// Index of the bridge, or of the datapath's internal port
    pub switch: u32,
    pub all: Arc<Vec<LinkState>>,
}

impl Devices {
    /// Returns the device of this name; its last known index saves a search
    pub fn find(&self, name: &IfName, index: Option<u32>) -> Option<&LinkState> {
        let at = index.and_then(|index| self.all.binary_search_by_key(&index, |device| device.index).ok());
        let likely = at.and_then(|at| self.all.get(at));
        likely
            .into_iter()
            .chain(&*self.all)
            .find(|device| device.name == *name)
    }
}

impl Datapath {
    /// Restores the bridge or datapath if it was deleted or renamed; returns whether it was created again
    pub async fn restore(&self, repairs: &Repairs) -> anyhow::Result<bool> {
        let settings = &*self.settings;
        let (links, name) = (&settings.links, &settings.name);
        let last = settings.switch_index.load(Ordering::Relaxed);
        let found = links.index(name).await?;
        if found == Some(last) {
            return Ok(false);
        }
        let kinds = [LinkKind::Bridge, LinkKind::Openvswitch];
        if found.is_none() && rename_back(links, last, name, &kinds).await? {
            repairs.done(RepairKind::Switch, name, "was renamed");
            return Ok(false);
        }
        let is_new = match &*self.kind {
            Kind::Kernel(thread) => thread.restore().await.map_err(anyhow::Error::msg)?,
            Kind::Bridge(_) => {
                links
                    .ensure_bridge(name, settings.mtu, Some(settings.mac))
                    .await?;
                true
            }
        };
        if is_new {
            repairs.done(RepairKind::Switch, name, "was deleted");
        }
        Ok(is_new)
    }

    /// Restores the TAP if it was deleted, renamed or moved to another network namespace; open files of it stay valid
    pub async fn restore_tap(&self, tap: &Tap, repairs: &Repairs) -> anyhow::Result<()> {
        let settings = &*self.settings;
        let (links, name) = (&settings.links, &settings.tap);
        if links.index(name).await?.is_some() {
            return Ok(());
        }
        let last = settings.tap_index.load(Ordering::Relaxed);
        if rename_back(links, last, name, &[LinkKind::Tun]).await? {
            repairs.done(RepairKind::Tap, name, "was renamed");
            return Ok(());
        }
        let restored = match tap.restore(name) {
            Err(TapError::Elsewhere(_)) => {
                let netns = tap.netns().context("cannot find it")?;
                Links::open_in(&netns).await?.delete(name).await?;
                tap.restore(name)
            }
            other => other,
        };
        restored?;
        repairs.done(RepairKind::Tap, name, "was deleted or moved away");
        Ok(())
    }

    /// Sets the MTU, state, master and sysctls of the devices; `repairs` is none for new devices
    ///
    /// Checks the sysctls of known devices only if `thorough`, as that takes threads.
    pub async fn set_up(&self, thorough: bool, repairs: Option<&Repairs>) -> anyhow::Result<Devices> {
        let settings = &*self.settings;
        let (links, name, tap) = (&settings.links, &settings.name, &settings.tap);
        let repaired = |kind, subject: &IfName, found: &str| {
            if let Some(repairs) = repairs {
                repairs.done(kind, subject, found);
            }
        };
        let all = links.devices().await?;
        let find = |name: &IfName| all.iter().find(|device| device.name == *name);
        let switch = find(name).with_context(|| format!("device {name} is gone"))?;
        let is_new = settings.switch_index.swap(switch.index, Ordering::Relaxed) != switch.index;
        let tap_state = find(tap);
        let tap_index = tap_state.map_or(0, |state| state.index);
        let is_new_tap = settings.tap_index.swap(tap_index, Ordering::Relaxed) != tap_index;

        if tap_state.is_some_and(|state| state.hairpin) {
            // Kubernetes and others enable hairpin mode on all ports of a bridge: each broadcast returns to its
            // host, and stations of other hosts seem to be local.
            links.set_hairpin(tap, false).await?;
            if let Kind::Bridge(bridge) = &*self.kind {
                bridge.clear_stations();
            }
            repaired(RepairKind::Port, tap, "had hairpin mode switched on");
        }
        // Before the devices are up, so that the host sends no router solicitations to the network.
        if thorough || is_new || is_new_tap {
            let mut sysctls = host_sysctls(switch);
            if tap_state.is_some() {
                sysctls.extend(sysctl::port(tap));
            }
            let written = links.write_sysctls(sysctls).await?;
            for warning in written.warnings {
                log::warn!("{warning}");
            }
            if !is_new && !is_new_tap {
                for path in written.changed {
                    repaired(
                        RepairKind::Sysctl,
                        name,
                        &format!("had another value of {}", path.display()),
                    );
                }
            }
        }
        if let Some(state) = tap_state {
            if state.mtu != u32::from(TAP_MTU) {
                links.set_mtu(tap, TAP_MTU).await?;
            }
            if state.master != Some(switch.index) {
                self.move_port(state).await?;
                if !is_new && !is_new_tap {
                    repaired(RepairKind::Port, tap, &format!("was no port of {name}"));
                }
            }
            if let Kind::Bridge(bridge) = &*self.kind
                && !(state.isolated && state.master == Some(switch.index))
            {
                // A bridge must not pass frames from the sleeve to a neighbor's device: the sleeve has done so.
                bridge.isolate_sleeve(links, state.index).await?;
            }
            if !state.up {
                links.ensure_up(tap).await?;
                if !is_new_tap {
                    repaired(RepairKind::Port, tap, "was down");
                }
            }
        }
        // After its ports: a bridge without an explicit MTU takes the smallest MTU of its ports.
        if switch.mtu != u32::from(settings.mtu) {
            links.set_mtu(name, settings.mtu).await?;
            if !is_new {
                repaired(RepairKind::Switch, name, "had another MTU");
            }
        }
        if !switch.up {
            links.ensure_up(name).await?;
            if !is_new {
                repaired(RepairKind::Switch, name, "was down");
            }
        }
        match &*self.kind {
            Kind::Kernel(_) => {
                let is_tunnel = |device: &&LinkState| {
                    device.kind == LinkKind::Vxlan && device.master == Some(switch.index)
                };
                for tunnel in all.iter().filter(is_tunnel).filter(|device| !device.up) {
                    links.ensure_up(&tunnel.name).await?;
                    repaired(RepairKind::Port, &tunnel.name, "was down");
                }
            }
            Kind::Bridge(bridge) => {
                if let Some(repairs) = repairs {
                    bridge.repair(repairs).await;
                }
            }
        }
        let switch = switch.index;
        Ok(Devices { switch, all })
    }

    /// Returns the names of the bridge or datapath, and of the TAP
    pub fn devices(&self) -> [IfName; 2] {
        [self.settings.name.clone(), self.settings.tap.clone()]
    }

    /// Returns whether a device is a port of the bridge or datapath
    pub fn has_port(&self, device: &LinkState) -> bool {
        device.master == Some(self.settings.switch_index.load(Ordering::Relaxed))
    }

    /// Makes a device a port again if it is none
    pub async fn restore_port(&self, device: &LinkState, repairs: &Repairs) -> anyhow::Result<()> {
        if self.has_port(device) {
            return Ok(());
        }
        self.move_port(device).await?;
        repairs.done(RepairKind::Port, &device.name, "was no port of the datapath");
        Ok(())
    }

    /// Makes a device a port, and removes it from another bridge if necessary
    async fn move_port(&self, device: &LinkState) -> anyhow::Result<()> {
        if device.master.is_some() {
            self.settings.links.set_master(&device.name, None).await?;
        }
        self.join(&device.name).await
    }

    /// Makes a device a port
    pub async fn join(&self, device: &IfName) -> anyhow::Result<()> {
        let added = self.add_port(device).await;
        added.map_err(|error| anyhow::Error::msg(error.message))
    }
}

/// Restores the name of a renamed device; returns false if no device of these kinds has this index
async fn rename_back(links: &Links, index: u32, name: &IfName, kinds: &[LinkKind]) -> anyhow::Result<bool> {
    let devices = links.devices().await?;
    let is_renamed = devices
        .iter()
        .any(|device| device.index == index && kinds.contains(&device.kind));
    if is_renamed {
        links.rename(index, name).await?;
    }
    Ok(is_renamed)
}

/// Returns the sysctls of the host's own interface on the network: the ARP settings of containers, and IPv6 only
/// together with a configured address
fn host_sysctls(device: &LinkState) -> Vec<sysctl::Sysctl> {
    let mut sysctls = sysctl::endpoint(&device.name);
    // Otherwise containers reach the host's programs by the link-local address that the kernel gives each device.
    if !device.addresses.iter().any(is_configured_ipv6) {
        sysctls.push(sysctl::ipv6_off(&device.name));
    }
    sysctls
}

fn is_configured_ipv6(address: &IpNetwork) -> bool {
    match address {
        IpNetwork::V4(_) => false,
        IpNetwork::V6(address) => !address.ip().is_unicast_link_local(),
    }
}

#[cfg(test)]
mod tests {
    use testkit::{on_a_host, run};

    use super::*;

    #[test]
    #[cfg_attr(not(all(has_root, has_ipv6)), ignore = "needs root and IPv6")]
    fn the_host_has_ipv6_on_the_network_only_with_a_configured_address() {
        on_a_host(|links| async move {
            let weave: IfName = "weave".parse().unwrap();
            run("ip", &["link", "add", "weave", "type", "veth", "peer", "far"]);
            for device in ["weave", "far"] {
                run("ip", &["link", "set", device, "up"]);
            }
            let write_sysctls = async || {
                let device = links.link(&weave).await.unwrap().unwrap();
                links.write_sysctls(host_sysctls(&device)).await.unwrap();
            };
            let ipv6 = || run("ip", &["-6", "-o", "address", "show", "dev", "weave"]);
            assert!(ipv6().contains("fe80:"), "the kernel adds a link-local address");
            write_sysctls().await;
            assert_eq!(ipv6(), "");

            let given = "fd00::1/64".parse().unwrap();
            assert!(links.add_address(&weave, given).await.unwrap());
            write_sysctls().await;
            assert!(ipv6().contains("fd00::1/64"), "the configured address stays");
        });
    }
}
