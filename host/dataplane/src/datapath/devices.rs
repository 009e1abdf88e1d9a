//! The network devices that all back ends have: their settings, and repairs after other programs changed them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use anyhow::Context as _;
use api::{ApiError, RepairKind};
use link::tap::{Tap, TapError};
use link::{LinkKind, LinkState, Links, sysctl};
use model::{IfName, Mac};
use service::repairs::Repairs;

use super::Datapath;
use crate::backend::internal;

/// MTU of the TAP: larger than any frame of a container, as the path to each neighbor has its own limit
const TAP_MTU: u16 = 65_000;

/// Network devices of this host
#[derive(Debug)]
pub struct Devices {
    /// Index of the switch's own device
    pub switch: u32,
    /// All devices, in the order of their indexes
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
    /// Restores the switch if it was deleted or renamed; returns whether it was created again
    pub async fn restore(&self, repairs: &Repairs) -> anyhow::Result<bool> {
        let context = &*self.context;
        let (links, name) = (&context.links, &context.config.name);
        let last = context.switch();
        let found = links.index(name).await?;
        if found == Some(last) {
            return Ok(false);
        }
        let kinds = [LinkKind::Bridge, LinkKind::Openvswitch];
        if found.is_none() && rename_back(links, last, name, &kinds).await? {
            repairs.done(RepairKind::Switch, name, "was renamed");
            return Ok(false);
        }
        let is_new = self.backend.restore_switch().await?;
        if is_new {
            repairs.done(RepairKind::Switch, name, "was deleted");
        }
        Ok(is_new)
    }

    /// Restores the TAP if it was deleted, renamed or moved to another network namespace; open files of it stay valid
    pub async fn restore_tap(&self, tap: &Tap, repairs: &Repairs) -> anyhow::Result<()> {
        let context = &*self.context;
        let (links, name) = (&context.links, &context.config.tap);
        if links.index(name).await?.is_some() {
            return Ok(());
        }
        let last = context.tap_index.load(Ordering::Relaxed);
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
        let context = &*self.context;
        let (links, name, tap) = (&context.links, &context.config.name, &context.config.tap);
        let repaired = |kind, subject: &IfName, found: &str| {
            if let Some(repairs) = repairs {
                repairs.done(kind, subject, found);
            }
        };
        let all = links.devices().await?;
        let find = |name: &IfName| all.iter().find(|device| device.name == *name);
        let switch = find(name).with_context(|| format!("device {name} is gone"))?;
        let is_new = context.switch_index.swap(switch.index, Ordering::Relaxed) != switch.index;
        let tap_state = find(tap);
        let tap_index = tap_state.map_or(0, |state| state.index);
        let is_new_tap = context.tap_index.swap(tap_index, Ordering::Relaxed) != tap_index;

        // Before the devices are up, so that the host sends no router solicitations to the network.
        if thorough || is_new || is_new_tap {
            let mut sysctls = sysctl::endpoint(name);
            if tap_state.is_some() {
                sysctls.extend(sysctl::port(tap));
            }
            let mut written = links.write_sysctls(sysctls).await?;
            // Otherwise containers reach the host's programs by the link-local address that each device gets.
            let ipv6 = links.disable_unused_ipv6(name).await?;
            written.changed.extend(ipv6.changed);
            written.warnings.extend(ipv6.warnings);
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
            self.backend.set_up_tap(state, repairs).await?;
            if !state.up {
                links.ensure_up(tap).await?;
                if !is_new_tap {
                    repaired(RepairKind::Port, tap, "was down");
                }
            }
        }
        // After its ports: a bridge without an explicit MTU takes the smallest MTU of its ports.
        if switch.mtu != u32::from(context.config.overlay_mtu) {
            links.set_mtu(name, context.config.overlay_mtu).await?;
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
        self.backend.repair_tunnels(&all, thorough, repairs).await?;
        let switch = switch.index;
        Ok(Devices { switch, all })
    }

    /// Returns the names of the switch, and of the TAP
    pub fn devices(&self) -> [IfName; 2] {
        [self.context.config.name.clone(), self.context.config.tap.clone()]
    }

    /// Returns the MAC address of this host on the network
    pub async fn mac(&self) -> Result<Mac, ApiError> {
        let name = &self.context.config.name;
        let device = self.context.links.link(name).await;
        let device = device.map_err(anyhow::Error::from).map_err(internal)?;
        let mac = device.and_then(|device| device.mac);
        mac.ok_or_else(|| internal(format_args!("device {name} is gone")))
    }

    /// Returns the MAC addresses for the containers of this host
    pub fn mac_block(&self) -> model::MacBlock {
        model::MacBlock::of(self.context.config.peer)
    }

    /// Returns whether a device is a port of the switch
    pub fn has_port(&self, device: &LinkState) -> bool {
        device.master == Some(self.context.switch())
    }

    /// Returns true if this host translates the addresses of Services for containers
    pub fn has_services(&self) -> bool {
        self.context.config.returns_replies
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
            self.context.links.set_master(&device.name, None).await?;
        }
        Ok(self.backend.add_port(&device.name).await?)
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
