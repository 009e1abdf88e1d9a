//! The devices that should have the programs: active ports, and with them the active tunnels and cards.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use link::accelerator::{Company, Programs, Role};
use link::{AcceleratedPort, Feature, LinkKind, LinkState, Links, NetlinkError};
use model::IfName;
use tokio::task::spawn_blocking;

use super::READ_INTERVAL;
use super::activity::Activity;
use super::limits::Limit;
use super::tails::Tails;
use crate::config::Context;

/// Chooses the devices by their traffic
#[derive(Debug)]
pub(super) struct Selection {
    is_tunnel_shared: bool,
    activity: Activity,
}

/// A device that lies on a way which packets may skip, or at its end
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Device {
    /// First, so that the devices which all flows need come before the ports
    pub(super) role: Role,
    pub(super) index: u32,
    pub(super) name: IfName,
}

/// The programs, and the links by which cards have them; all methods block
///
/// A card belongs to the host, so its programs end with weaved. Those of the network's own devices stay.
#[derive(Debug)]
pub(super) struct Installer {
    programs: Programs,
    switch: IfName,
    links: BTreeMap<u32, AcceleratedPort>,
    is_stopped: bool,
}

impl Selection {
    /// Begins with the devices that have the programs of an earlier process
    pub(super) async fn new(context: &Context, is_tunnel_shared: bool) -> Self {
        let mut activity = Activity::default();
        activity.record(context.counters.get(Duration::ZERO).frames(), Instant::now());
        for device in leftovers(context).await {
            activity.activate(device.name.as_str());
        }
        Self {
            is_tunnel_shared,
            activity,
        }
    }

    /// Reads the counters; returns true if another device has become active
    pub(super) fn read_traffic(&mut self, context: &Context) -> bool {
        // The heartbeats need a reading that often anyway.
        let counters = context.counters.get(READ_INTERVAL / 2);
        self.activity.record(counters.frames(), Instant::now())
    }

    /// Returns true if a device has carried a frame between the last two readings
    pub(super) fn is_busy(&self, device: &Device) -> bool {
        self.activity.is_busy(device.name.as_str())
    }

    /// Returns the devices in their order; none without an active port
    pub(super) async fn choose(&mut self, context: &Context) -> Result<Vec<Device>, NetlinkError> {
        let Context { config, links, .. } = context;
        let devices = links.devices().await?;
        let Some(switch) = own_device(context, &devices) else {
            return Ok(Vec::new());
        };
        // The switch of a shared tunnel puts tags on the frames of the sleeve.
        let has_tags = |device: &LinkState| self.is_tunnel_shared && device.name == config.tap;
        let ports = devices
            .iter()
            .filter(|device| device.master == Some(switch.index) && !has_tags(device));
        let is_active = |device: &&LinkState| self.activity.is_active(device.name.as_str());
        let as_port = |port: &LinkState| match port.kind == LinkKind::Vxlan {
            true => Device::new(port, Role::Tunnel),
            false => Device::new(port, Role::Port),
        };
        let mut chosen: Vec<Device> = ports.filter(is_active).map(as_port).collect();
        if !chosen.iter().any(|device| device.role == Role::Port) {
            return Ok(Vec::new());
        }
        if config.accelerates_cards {
            let mut cards = links.outward(&[config.name.clone(), config.tap.clone()]).await?;
            // The packet filter would see the device of a VRF in place of its cards.
            cards.retain(|card| card.master.is_none());
            cards.retain(|card| card.mac.is_some() && card.addresses.iter().any(|address| address.is_ipv4()));
            chosen.extend(
                cards
                    .iter()
                    .filter(is_active)
                    .map(|card| Device::new(card, Role::Card)),
            );
        }
        chosen.push(Device::new(switch, Role::Switch));
        chosen.sort();
        Ok(chosen)
    }
}

impl Device {
    fn new(state: &LinkState, role: Role) -> Self {
        Self {
            role,
            index: state.index,
            name: state.name.clone(),
        }
    }

    /// Returns true if packets skip all of it; of the others, they skip only what follows the programs on arrival
    pub(super) const fn is_skipped(&self) -> bool {
        matches!(self.role, Role::Tunnel | Role::Switch)
    }

    /// Returns the setting of the device that packets must not skip, if any; the kernel reports each change of these
    pub(super) async fn setting_in_the_way(&self, links: &Links) -> anyhow::Result<Option<Limit>> {
        let index = self.index;
        // A filter cannot make sure that it runs before those of others.
        let minds_sent = self.is_skipped() || Programs::are_filters();
        let has_traffic_control = links.filters_received_ip(index).await?
            || (minds_sent && links.filters_sent_ip(index).await?)
            || (self.is_skipped() && (links.has_queue(index).await? || links.has_xdp(index).await?));
        if has_traffic_control {
            return Ok(Some(Limit::TrafficControl(self.name.clone())));
        }
        if !self.is_skipped() {
            return Ok(None);
        }
        let name = self.name.clone();
        let features = spawn_blocking(move || link::features(&name)).await??;
        let finishes_checksums = features.get("tx-checksum-ip-generic") == Some(&Feature::TurnedOff);
        Ok(finishes_checksums.then(|| Limit::NoChecksumOffload(self.name.clone())))
    }
}

impl Installer {
    pub(super) const fn new(programs: Programs, switch: IfName) -> Self {
        Self {
            programs,
            switch,
            links: BTreeMap::new(),
            is_stopped: false,
        }
    }

    pub(super) fn company(&self, device: &Device) -> io::Result<Company> {
        match Programs::are_filters() {
            true => self
                .programs
                .company_of_filters(device.index, device.role, &self.switch),
            false => self.programs.company(&device.name, device.index, device.role),
        }
    }

    pub(super) fn add(&mut self, device: &Device) -> io::Result<()> {
        if self.is_stopped {
            return Err(io::ErrorKind::Interrupted.into());
        }
        if device.role != Role::Card {
            return self.programs.install(&device.name, device.index, device.role);
        }
        if Programs::are_filters() {
            return self.programs.lend(device.index, &self.switch);
        }
        let links = self.programs.link(&device.name, device.role)?;
        self.links.insert(device.index, links);
        Ok(())
    }

    /// Leaves the cards as they were; links end with this process, which spares their grace periods
    pub(super) fn stop(&mut self) -> io::Result<()> {
        self.is_stopped = true;
        Programs::take_back(None, &self.switch)
    }

    pub(super) fn remove(&mut self, device: &Device) -> io::Result<()> {
        if device.role == Role::Card {
            self.links.remove(&device.index);
            return Programs::take_back(Some(device.index), &self.switch);
        }
        // It may have another name by now, or be gone.
        let name = nix::net::if_::if_indextoname(device.index).ok();
        match name.and_then(|name| name.to_str().ok()?.parse::<IfName>().ok()) {
            Some(name) => Programs::uninstall(&name, device.index),
            None => Ok(()),
        }
    }
}

/// Removes the programs of an earlier process
pub(super) async fn remove_leftovers(context: Arc<Context>) {
    for device in leftovers(&context).await {
        let removed = spawn_blocking(move || Programs::uninstall(&device.name, device.index));
        if let Ok(Err(error)) = removed.await {
            log::debug!("cannot remove the accelerator's programs of an earlier run: {error}");
        }
    }
}

/// Returns the devices with such programs, which leave all packets alone
///
/// If that process was killed, this also frees the cards, and makes the corrections of conntrack that it still owes.
async fn leftovers(context: &Context) -> Vec<LinkState> {
    let name = context.config.name.clone();
    if let Ok(Err(error)) = spawn_blocking(move || Programs::take_back(None, &name)).await {
        log::warn!("cannot remove the accelerator's filters of an earlier run from a network card: {error}");
    }
    let devices = context.links.devices().await.unwrap_or_default();
    let Some(switch) = own_device(context, &devices).map(|switch| switch.index) else {
        return Vec::new();
    };
    let found = spawn_blocking(move || {
        let own = devices
            .iter()
            .filter(|device| device.index == switch || device.master == Some(switch));
        let has_programs = |device: &&LinkState| Programs::are_installed(&device.name).unwrap_or(false);
        let found: Vec<LinkState> = own.filter(has_programs).cloned().collect();
        let tails = found
            .iter()
            .find_map(|device| Programs::tails_on(&device.name).ok()?);
        if let Some(Err(error)) = tails.map(|tails| Tails::new(tails).correct_all()) {
            log::debug!("cannot correct conntrack for the accelerator of an earlier run: {error}");
        }
        found
    });
    found.await.unwrap_or_default()
}

/// Finds the switch by its name while its index is not known yet
fn own_device<'a>(context: &Context, devices: &'a [LinkState]) -> Option<&'a LinkState> {
    devices.iter().find(|device| match context.switch() {
        0 => device.name == context.config.name,
        index => device.index == index,
    })
}
