//! The VXLAN devices of the kernel, compared with those that should exist.

mod check;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use control::{FlowDump, HEARTBEAT_ETHERTYPE, HeartbeatDrops, HeartbeatFilter, MacLocation, TunnelCounters};
use link::{Links, NetlinkError, Tunnel, TunnelUse, Watch};
use model::{IfName, PeerName, ShortId, Vni};
use netfilter::filter::TunnelSources;
use overlay::FloodedTunnels;
use tokio::sync::mpsc;

pub(super) use self::check::Check;
use super::fixed_mtu::FixedMtu;
use super::heartbeats::HeartbeatReceiver;
use super::neighbors::{PREFIX, Wanted};
use super::oversize::{Fragmenter, Fragments};
use super::sources::SourcePolicies;
use super::steering::Ports;
use super::traffic::OwnFrames;
use crate::Event;

/// Time in which each station with steady traffic sends a frame
const LEARNING: Duration = Duration::from_millis(50);

/// Number of ports of a bridge
const PORTS: usize = 1023;

/// Number of ports that tunnels leave to the next containers: a direct path takes seconds to make way
const SPARE_PORTS: usize = 64;

/// Existing devices
#[derive(Debug)]
pub(super) struct Tunnels {
    links: Links,
    events: Watch,
    /// The last check has succeeded, so only devices with an event may have changed
    is_checked: bool,
    bridge: IfName,
    /// Device of the sleeve
    tap: IfName,
    /// The bridge floods frames to the sleeve; none if this is unknown
    sleeve_floods: Option<bool>,
    control: mpsc::Sender<Event>,
    devices: BTreeMap<IfName, Device>,
    /// UDP port of all devices
    port: u16,
    policies: SourcePolicies,
    heartbeat_drops: Arc<HeartbeatDrops>,
    fragments: Arc<Fragments>,
    fixed_mtu: FixedMtu,
    own_frames: Arc<OwnFrames>,
    flooded: Arc<FloodedTunnels>,
}

#[derive(Debug)]
struct Device {
    index: u32,
    receive: Vni,
    remote: IpAddr,
    /// Use by the bridge; none if it is no port
    port: Option<TunnelUse>,
    /// None for a device of an earlier run whose neighbor has not come back
    owner: Option<Owner>,
}

/// Settings of a device whose neighbor is connected
#[derive(Debug)]
struct Owner {
    tunnel: Tunnel,
    /// The control task has not chosen a path yet, so the one of the earlier run stays
    keeps_path: bool,
    /// Each connection of the neighbor has its own
    filter: Arc<HeartbeatFilter>,
    _heartbeats: HeartbeatReceiver,
    /// None if all packets of containers fit the path
    fragmenter: Option<Fragmenter>,
    /// Index of the bridge that gets copies of the errors about long packets
    errors_to: Option<u32>,
}

impl Tunnels {
    /// Returns the devices of an earlier run, which forward as before
    pub(super) async fn adopt(
        [bridge, tap]: [&IfName; 2],
        port: u16,
        links: Links,
        control: mpsc::Sender<Event>,
        flooded: Arc<FloodedTunnels>,
    ) -> anyhow::Result<Self> {
        let found = links.tunnels(PREFIX).await.context("cannot read VXLAN devices")?;
        let mut devices = BTreeMap::new();
        for (name, state) in found {
            match (state.receive, state.send) {
                (Some(receive), Some((_, remote))) if state.up && state.port == Some(port) => {
                    let device = Device {
                        index: state.index,
                        receive,
                        remote,
                        port: state.master.and(state.purpose),
                        owner: None,
                    };
                    devices.insert(name, device);
                }
                _ => drop(links.delete_index(state.index).await?),
            }
        }
        let tunnels = Self {
            events: links.watch().await.context("cannot watch VXLAN devices")?,
            is_checked: false,
            links,
            bridge: bridge.clone(),
            tap: tap.clone(),
            sleeve_floods: None,
            control,
            devices,
            port,
            policies: SourcePolicies::adopt()
                .await
                .context("cannot read xfrm policies")?,
            heartbeat_drops: Arc::default(),
            fixed_mtu: FixedMtu::default(),
            fragments: Arc::default(),
            own_frames: Arc::default(),
            flooded,
        };
        tunnels.publish_floods();
        Ok(tunnels)
    }

    /// Tells the sleeve which devices get flooded frames
    fn publish_floods(&self) {
        self.publish_floods_of(self.devices.values());
    }

    fn publish_floods_of<'a>(&self, devices: impl Iterator<Item = &'a Device>) {
        let flooded = devices.filter(|device| device.port == Some(TunnelUse::Send));
        self.flooded.set(flooded.map(|device| device.receive.source()));
    }

    /// Has the sleeve send the flooded frames of a device that is about to change
    ///
    /// The kernel's reply can wait for a busy thread, while the bridge already floods all frames for the neighbor.
    fn hand_floods_to_sleeve(&self, index: u32) {
        self.publish_floods_of(self.devices.values().filter(|device| device.index != index));
    }

    /// Returns the index of each device by which the bridge sends, by the neighbor
    pub(super) fn sending(&self) -> BTreeMap<ShortId, u32> {
        let sending = self
            .devices
            .values()
            .filter(|device| matches!(device.port, Some(TunnelUse::Send | TunnelUse::Unicast)));
        sending
            .map(|device| (device.receive.source(), device.index))
            .collect()
    }

    /// Returns the neighbors whose frames the bridge accepts
    pub(super) fn accepted(&self, wanted: &BTreeMap<IfName, Wanted>) -> BTreeSet<PeerName> {
        let is_port = |name| self.devices.get(name).is_some_and(|device| device.port.is_some());
        let ports = wanted.iter().filter(|(name, _)| is_port(*name));
        ports.map(|(_, wanted)| wanted.peer).collect()
    }

    /// Returns the number of devices for which the bridge has room
    pub(super) async fn room(&self) -> Result<usize, NetlinkError> {
        let devices = self.links.devices().await?;
        let bridge = devices.iter().find(|device| device.name == self.bridge);
        let ports = devices.iter().filter(|device| {
            bridge.is_some_and(|bridge| device.master == Some(bridge.index))
                && !device.name.as_str().starts_with(PREFIX)
        });
        Ok((PORTS - SPARE_PORTS).saturating_sub(ports.count()))
    }

    /// Returns the ports to other hosts; none while the bridge or the TAP is missing
    pub(super) async fn ports(&self) -> Result<Option<Ports>, NetlinkError> {
        let (bridge, tap) = (
            self.links.index(&self.bridge).await?,
            self.links.index(&self.tap).await?,
        );
        Ok(bridge.zip(tap).map(|(bridge, tap)| Ports {
            bridge,
            tap,
            tunnels: self.sending(),
        }))
    }

    /// Sets whether the bridge floods frames to the sleeve, each of which weaved has to read
    pub(super) async fn set_sleeve_floods(&mut self, floods: bool) {
        if self.sleeve_floods == Some(floods) {
            return;
        }
        let set = match self.links.link(&self.tap).await {
            Ok(Some(link)) if link.master.is_some() => self.isolate_sleeve(link.index, floods).await,
            // A new port gets this setting.
            Ok(Some(_) | None) => Ok(()),
            Err(error) => Err(error),
        };
        if let Err(error) = set {
            log::error!("cannot change the port {}: {error}", self.tap);
        }
    }

    /// Isolates the sleeve's port from the tunnels, and sets whether the bridge floods frames to it
    pub(super) async fn isolate_sleeve(&mut self, port: u32, floods: bool) -> Result<(), NetlinkError> {
        self.links.isolate_port(port, floods).await?;
        self.sleeve_floods = Some(floods);
        Ok(())
    }

    /// Returns the address and the network identifier of packets to accept
    pub(super) fn sources(&self) -> TunnelSources {
        let devices = self.devices.values();
        devices.map(|device| (device.remote, device.receive)).collect()
    }

    /// Makes the devices as wanted, if the packet filter accepts them and no others; with `check`, also checks
    /// those that should be so already
    ///
    /// Returns the neighbors whose devices failed, after all were tried.
    pub(super) async fn sync(
        &mut self,
        wanted: &BTreeMap<IfName, Wanted>,
        accepted: &TunnelSources,
        is_reconciled: bool,
        check: Option<Check<'_>>,
    ) -> anyhow::Result<BTreeMap<PeerName, anyhow::Error>> {
        // This also hands all events so far to the check.
        let devices = self.links.devices().await?;
        let bridge = devices.iter().find(|device| device.name == self.bridge);
        let exposed = bridge.map(|bridge| bridge.addresses.clone()).unwrap_or_default();
        let bridge = bridge
            .map(|bridge| bridge.index)
            .with_context(|| format!("device {} is gone", self.bridge))?;
        if let Some(check) = check {
            self.check(bridge, check).await?;
        }
        let is_surplus = |name: &IfName, device: &Device| match &device.owner {
            _ if wanted.contains_key(name) => false,
            Some(_) => true,
            None => is_reconciled,
        };
        let surplus: Vec<IfName> = self
            .devices
            .iter()
            .filter(|(name, device)| is_surplus(name, device))
            .map(|(name, _)| name.clone())
            .collect();
        for name in surplus {
            self.delete(&name).await?;
        }
        let sources = self
            .sources()
            .into_iter()
            .chain(wanted.values().map(Wanted::source));
        let addresses: Vec<IpAddr> = sources.map(|(address, _vni)| address).collect();
        if let Err(error) = self.policies.admit(self.port, addresses).await {
            log::error!("cannot change the xfrm policies for VXLAN: {error}");
            let cause = || io::Error::from_raw_os_error(error.raw_os_error().unwrap_or(libc::EIO)).into();
            return Ok(wanted.values().map(|wanted| (wanted.peer, cause())).collect());
        }
        self.learn_before_flooding(wanted, bridge).await;
        let mut failed = BTreeMap::new();
        for (name, wanted) in wanted {
            if accepted.contains(&wanted.source())
                && let Err(error) = self.ensure(name, wanted, bridge).await
            {
                let device = format!("VXLAN device {name} to {}", wanted.tunnel.remote);
                failed.insert(wanted.peer, error.context(device));
            }
        }
        if !exposed.is_empty() {
            self.copy_mtu_errors(bridge).await;
        }
        let is_narrow = self.devices.values().any(|device| {
            device
                .owner
                .as_ref()
                .is_some_and(|owner| owner.fragmenter.is_some())
        });
        self.fixed_mtu
            .follow(&self.links, (&self.bridge, bridge), &exposed, is_narrow)
            .await;
        Ok(failed)
    }

    /// Lets the clients of this host's NAT learn the MTU of each narrow path
    async fn copy_mtu_errors(&mut self, bridge: u32) {
        for (name, device) in &mut self.devices {
            if let Some(owner) = &mut device.owner
                && owner.fragmenter.is_some()
                && owner.errors_to.replace(bridge) != Some(bridge)
                && let Err(error) = self.links.copy_mtu_errors(name, device.index, bridge).await
            {
                log::warn!(
                    "long packets to Services behind {name} are lost: lower --mtu, or load the kernel modules \
                     sch_ingress, cls_u32 and act_mirred and restart weaved ({:#})",
                    anyhow::Error::from(error)
                );
            }
        }
    }

    /// Lets the bridge learn the stations behind tunnels that only received so far, and are about to flood
    ///
    /// The sleeve hears of that a moment after the bridge, so both would send a frame to an unknown station.
    async fn learn_before_flooding(&mut self, wanted: &BTreeMap<IfName, Wanted>, bridge: u32) {
        let (before, between) = (Some(TunnelUse::Receive), Some(TunnelUse::Unicast));
        let mut learns = false;
        for (name, device) in &mut self.devices {
            let will_flood = |wanted: &Wanted| wanted.has_path && wanted.port == Some(TunnelUse::Send);
            if device.port == before && wanted.get(name).is_some_and(will_flood) {
                // The next change of this port reports an error.
                let changed = self.links.use_tunnel(device.index, bridge, before, between);
                if changed.await.is_ok() {
                    (device.port, learns) = (between, true);
                }
            }
        }
        if learns {
            tokio::time::sleep(LEARNING).await;
        }
    }

    async fn ensure(&mut self, name: &IfName, wanted: &Wanted, bridge: u32) -> anyhow::Result<()> {
        let tunnel = &wanted.tunnel;
        let fits = |device: &Device| match &device.owner {
            Some(owner) => owner.tunnel == *tunnel,
            None => device.receive == tunnel.receive && device.remote == tunnel.remote.ip(),
        };
        if self.devices.get(name).is_some_and(|device| !fits(device)) {
            self.delete(name).await?;
        }
        if !self.devices.contains_key(name) {
            let device = Device {
                index: self.links.create_tunnel(name, tunnel).await?,
                receive: tunnel.receive,
                remote: tunnel.remote.ip(),
                port: None,
                owner: None,
            };
            self.devices.insert(name.clone(), device);
        }
        let Some(device) = self.devices.get_mut(name) else {
            return Ok(());
        };
        if device.owner.is_none()
            && let Err(error) = self
                .links
                .reflect(device.index, tunnel, overlay::ECHO, HEARTBEAT_ETHERTYPE)
                .await
        {
            log::warn!(
                "{name} returns no echoes, so its neighbor leaves fastdp whenever this weaved stalls: load the kernel \
                 modules sch_ingress, cls_u32 and act_mirred ({:#})",
                anyhow::Error::from(error)
            );
        }
        let is_heard = |owner: &Owner| Arc::ptr_eq(&owner.filter, &wanted.filter);
        if !device.owner.as_ref().is_some_and(is_heard) {
            let heartbeats = HeartbeatReceiver::start(
                device.index,
                (wanted.peer, device.remote),
                Arc::clone(&wanted.filter),
                (Arc::clone(&self.heartbeat_drops), Arc::clone(&self.own_frames)),
                self.control.clone(),
            );
            device.owner = Some(Owner {
                tunnel: *tunnel,
                keeps_path: device.port.is_some() && device.owner.is_none(),
                filter: Arc::clone(&wanted.filter),
                _heartbeats: heartbeats.context("cannot receive heartbeats")?,
                fragmenter: None,
                errors_to: None,
            });
        }
        if let Some(owner) = &mut device.owner {
            if owner.fragmenter.as_ref().map(Fragmenter::mtu) != wanted.narrow {
                let port = (&self.bridge, device.index);
                let start = |mtu| Fragmenter::start(port, tunnel, mtu, Arc::clone(&self.fragments));
                let started = wanted.narrow.map(start).transpose();
                owner.fragmenter = started.context("cannot read packets that are too large")?;
            }
            owner.keeps_path &= !wanted.has_path;
            if !owner.keeps_path && device.port != wanted.port {
                let (index, before) = (device.index, device.port);
                self.hand_floods_to_sleeve(index);
                let changed = self.links.use_tunnel(index, bridge, before, wanted.port).await;
                if let (Ok(()), Some(device)) = (&changed, self.devices.get_mut(name)) {
                    device.port = wanted.port;
                }
                self.publish_floods();
                changed?;
            }
        }
        Ok(())
    }

    async fn delete(&mut self, name: &IfName) -> anyhow::Result<()> {
        if let Some(device) = self.devices.get(name) {
            self.hand_floods_to_sleeve(device.index);
            let deleted = self.links.delete_index(device.index).await;
            deleted.inspect_err(|_error| self.publish_floods())?;
            self.own_frames.forget(device.index);
            self.devices.remove(name);
            self.publish_floods();
        }
        Ok(())
    }

    /// Returns the counters of dropped heartbeats
    pub(super) fn heartbeat_drops(&self) -> Arc<HeartbeatDrops> {
        Arc::clone(&self.heartbeat_drops)
    }

    /// Returns the counters of heartbeats and echoes that the devices received
    pub(super) fn own_frames(&self) -> Arc<OwnFrames> {
        Arc::clone(&self.own_frames)
    }

    /// Returns the counter of packets that could not be fragmented
    pub(super) fn fragments(&self) -> Arc<Fragments> {
        Arc::clone(&self.fragments)
    }

    /// Returns the tunnels with their counters
    pub(super) async fn flows(&self) -> anyhow::Result<FlowDump> {
        let tunnels = self.links.tunnels(PREFIX).await?.into_iter();
        let counters = tunnels.filter_map(|(device, state)| {
            let (send, remote) = state.send?;
            Some(TunnelCounters {
                device,
                bridge: self.bridge.clone(),
                receive: state.receive?,
                send,
                remote,
                received: (state.received.packets, state.received.bytes),
                sent: (state.sent.packets, state.sent.bytes),
            })
        });
        Ok(FlowDump {
            tunnels: counters.collect(),
            ..FlowDump::default()
        })
    }

    /// Returns the stations behind tunnels, and those of this host
    pub(super) async fn stations(&self) -> anyhow::Result<Vec<MacLocation>> {
        let [bridge, tap] = [self.links.index(&self.bridge), self.links.index(&self.tap)];
        let (Some(bridge), tap) = (bridge.await?, tap.await?) else {
            return Ok(Vec::new());
        };
        let stations = self.links.bridge_stations(bridge).await?.into_iter();
        let others = stations.filter(|(_, port)| Some(*port) != tap);
        let located = others.map(|(mac, port)| {
            let device = self.devices.values().find(|device| device.index == port);
            MacLocation {
                mac,
                peer: device.map(|device| device.receive.source()),
                seen_ago: None,
            }
        });
        Ok(located.collect())
    }
}

/// Removes all devices, then their policies
pub(crate) async fn remove_tunnels(links: &Links) -> anyhow::Result<()> {
    for (name, state) in links.tunnels(PREFIX).await.context("cannot read VXLAN devices")? {
        links
            .delete_index(state.index)
            .await
            .with_context(|| format!("cannot remove {name}"))?;
    }
    let removed = async { SourcePolicies::adopt().await?.admit(0, []).await };
    removed.await.context("cannot remove the xfrm policies for VXLAN")
}

#[cfg(test)]
mod tests;
