//! The devices that have the programs: the busiest ports and tunnels, and the cards that serve those tunnels.

use std::collections::BTreeMap;
use std::time::Instant;

use link::{AcceleratedPort, DeviceRole, LinkKind, LinkState, Links, NetlinkError};
use model::IfName;

use super::activity::Activity;
use super::limits::Limit;
use crate::config::Context;
use crate::kernel_traffic::DeviceCounters;

/// Traffic of the devices, and their state by their indexes
#[derive(Debug, Default)]
pub(super) struct Devices {
    activity: Activity,
    /// Frames that have skipped each tunnel, whose own counters therefore say little
    skipped: BTreeMap<String, u64>,
    pub(super) attached: BTreeMap<u32, (Chosen, AcceleratedPort)>,
    /// Busy devices with filters or queues of others, which the programs would bypass, or that refused them
    pub(super) excluded: BTreeMap<u32, Limit>,
    /// True if a tunnel is chosen, but no card can serve it
    pub(super) lacks_card: bool,
}

/// A device that should have the programs
#[derive(Debug, Clone)]
pub(super) struct Chosen {
    pub(super) name: IfName,
    pub(super) role: DeviceRole,
}

impl Devices {
    /// Reads the counters; returns true if a device is or was busy
    pub(super) fn read(&mut self) -> bool {
        let counters = DeviceCounters::read();
        let skipped = |name: &str| self.skipped.get(name).copied().unwrap_or_default();
        let frames = counters
            .frames()
            .map(|(name, frames)| (name, frames.wrapping_add(skipped(name))));
        self.activity.record(frames, Instant::now())
    }

    /// Counts frames that have skipped tunnels, by the indexes of these
    pub(super) fn add_skipped(&mut self, frames: &BTreeMap<u32, u64>) {
        for (index, frames) in frames {
            if let Some((tunnel, _programs)) = self.attached.get(index) {
                *self.skipped.entry(tunnel.name.to_string()).or_default() += frames;
            }
        }
    }

    /// Returns the devices that should have the programs, by their indexes
    pub(super) async fn choose(
        &mut self,
        context: &Context,
        is_tunnel_shared: bool,
    ) -> Result<BTreeMap<u32, Chosen>, NetlinkError> {
        let Context { config, links, .. } = context;
        let devices = links.devices().await?;
        let exists = |index: &u32| devices.binary_search_by_key(index, |device| device.index).is_ok();
        self.excluded.retain(|index, _limit| exists(index));
        self.skipped
            .retain(|name, _frames| devices.iter().any(|device| device.name.as_str() == name));

        // The switch of a shared tunnel puts tags on the frames of the sleeve.
        let has_tags = |device: &LinkState| is_tunnel_shared && device.name == config.tap;
        let ports = devices
            .iter()
            .filter(|device| device.master == Some(context.switch()) && !has_tags(device));
        let mut chosen = self.busiest(ports, |port| match port.kind == LinkKind::Vxlan {
            true => DeviceRole::Tunnel,
            false => DeviceRole::Port,
        });
        let has = |role| chosen.values().any(|device| device.role == role);
        self.lacks_card = false;
        if !has(DeviceRole::Port) {
            chosen.clear();
        } else if has(DeviceRole::Tunnel) {
            let mut cards = links.outward(&[config.name.clone(), config.tap.clone()]).await?;
            cards.retain(|card| card.mac.is_some() && card.addresses.iter().any(|address| address.is_ipv4()));
            self.lacks_card = cards.is_empty();
            chosen.extend(self.busiest(cards.iter(), |_card| DeviceRole::Card));
        }
        Ok(chosen)
    }

    fn busiest<'a>(
        &self,
        devices: impl Iterator<Item = &'a LinkState>,
        role: impl Fn(&LinkState) -> DeviceRole,
    ) -> BTreeMap<u32, Chosen> {
        let eligible = devices
            .filter(|device| !self.excluded.contains_key(&device.index))
            .map(|device| {
                (
                    device,
                    device.name.as_str(),
                    self.attached.contains_key(&device.index),
                )
            });
        let chosen = |device: &LinkState| Chosen {
            name: device.name.clone(),
            role: role(device),
        };
        let busiest = self.activity.choose(eligible).into_iter();
        busiest.map(|device| (device.index, chosen(device))).collect()
    }
}

impl Chosen {
    /// Returns the reason why the programs would bypass the traffic control of the device with this index
    pub(super) async fn obstacle(&self, links: &Links, index: u32) -> Result<Option<Limit>, NetlinkError> {
        let is_bypassed = links.filters_received_ip(index).await?
            || (self.role == DeviceRole::Tunnel && links.has_queue(index).await?);
        Ok(is_bypassed.then(|| Limit::TrafficControl(self.name.clone())))
    }
}
