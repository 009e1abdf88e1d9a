//! The host's switch: the kernel's Open vSwitch datapath, or a Linux bridge where there is none.

pub(crate) mod devices;
mod selection;

use std::collections::BTreeMap;
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::Context as _;
use api::{ApiError, DropReason, ErrorKind};
use control::Path;
use control::{FlowDump, MacLocation, OutgoingHeartbeat, TopologyRoutes};
use link::tap::{Tap, TapOptions};
use link::{LinkKind, Links};
use model::{IfName, Mac, PeerName};
use netfilter::filter::TunnelGuard;
use overlay::FastdpHere;
use tokio::sync::mpsc;

use self::devices::DeviceSettings;
pub use self::devices::Devices;
pub use self::selection::Kernel;
use crate::Event;
use crate::bridge::{self, Bridge};
pub use crate::config::DatapathConfig;
pub use crate::dry_run::{Frame, SwitchDecision};
use crate::ovs::{self, SwitchThread};

/// Starts of the names of VXLAN devices: of a datapath, and of a bridge
pub const VXLAN_PREFIXES: [&str; 2] = [ovs::VXLAN_PREFIX, bridge::PREFIX];

/// MTU of the TAP: larger than any frame of a container, as the path to each neighbor has its own limit
const TAP_MTU: u16 = 65_000;

/// Result of [`open`]
#[derive(Debug)]
pub struct Opened {
    pub datapath: Datapath,
    pub tap: Tap,
}

/// Handle of the switch for other tasks
#[derive(Debug, Clone)]
pub struct Datapath {
    kind: Arc<Kind>,
    settings: Arc<DeviceSettings>,
}

#[derive(Debug)]
enum Kind {
    Kernel(SwitchThread),
    Bridge(Bridge),
}

/// Creates or adopts the switch
pub async fn open(
    config: DatapathConfig,
    kernel: Kernel,
    links: &Links,
    routes: TopologyRoutes,
    control: mpsc::Sender<Event>,
) -> anyhow::Result<Opened> {
    match kernel {
        Kernel::Datapath(odp) => open_kernel(config, *odp, links, routes, control).await,
        Kernel::Bridge(fastdp, _) => open_bridge(config, fastdp, links, routes, control).await,
    }
}

async fn open_kernel(
    config: DatapathConfig,
    odp: odp::Odp,
    links: &Links,
    routes: TopologyRoutes,
    control: mpsc::Sender<Event>,
) -> anyhow::Result<Opened> {
    if let Some(found) = links.link(&config.name).await?
        && found.kind != LinkKind::Openvswitch
    {
        // A bridge from a run without Open vSwitch: its containers move to the datapath.
        anyhow::ensure!(
            found.kind == LinkKind::Bridge,
            "--datapath {}: an interface of this name exists ({}); remove it, or choose another name",
            config.name,
            found.kind
        );
        links.delete(&config.name).await?;
    }
    bridge::remove_tunnels(links).await?;
    let tap = open_tap(&config)?;
    let thread = SwitchThread::start(odp, &config, routes, control)?;
    let datapath = Datapath::new(Kind::Kernel(thread), &config, links).await?;
    Ok(Opened { datapath, tap })
}

async fn open_bridge(
    config: DatapathConfig,
    fastdp: FastdpHere,
    links: &Links,
    routes: TopologyRoutes,
    control: mpsc::Sender<Event>,
) -> anyhow::Result<Opened> {
    // An earlier run may have used Open vSwitch.
    if let Err(error) = remove_datapath(&config.name) {
        log::warn!("{error:#}");
    }
    links
        .ensure_bridge(&config.name, config.overlay_mtu, Some(config.peer.mac()))
        .await
        .with_context(|| format!("cannot create the bridge {}", config.name))?;
    let tap = open_tap(&config)?;
    let bridge = Bridge::open(&config, fastdp, links, routes, control).await?;
    let datapath = Datapath::new(Kind::Bridge(bridge), &config, links).await?;
    Ok(Opened { datapath, tap })
}

/// Name of the files of the TAP that systemd keeps during a restart, so that no frame of a container is lost
const KEPT_QUEUE: &str = "tap-queue";
const KEPT_WRITER: &str = "tap-writer";

fn open_tap(config: &DatapathConfig) -> anyhow::Result<Tap> {
    let options = TapOptions {
        queues: config.tap_queues.into(),
        ..TapOptions::default()
    };
    let name = &config.tap;
    let (mut queues, mut writer) = (Vec::new(), None);
    for (role, file) in service::kept_files() {
        match role.as_str() {
            KEPT_QUEUE => queues.push(file),
            KEPT_WRITER => writer = Some(file),
            _ => {}
        }
    }
    if !queues.is_empty() {
        match Tap::take_over(name, options, queues, writer) {
            Ok(tap) => return Ok(tap),
            Err(error) => log::info!("the files of the TAP that systemd kept are of no use: {error}"),
        }
        release_tap();
    }
    let tap = Tap::open(name, options).with_context(|| format!("cannot open the TAP {name}"))?;
    for queue in &tap.queues {
        service::keep_file(KEPT_QUEUE, queue.as_fd());
    }
    if tap.queues.len() > 1 {
        service::keep_file(KEPT_WRITER, tap.writer.as_fd());
    }
    Ok(tap)
}

/// Asks systemd to close its files of the TAP, which otherwise stays in use
fn release_tap() {
    service::release_files(KEPT_QUEUE);
    service::release_files(KEPT_WRITER);
}

impl Datapath {
    /// Creates the handle and sets up the devices
    async fn new(kind: Kind, config: &DatapathConfig, links: &Links) -> anyhow::Result<Self> {
        let datapath = Self {
            kind: Arc::new(kind),
            settings: Arc::new(DeviceSettings {
                name: config.name.clone(),
                tap: config.tap.clone(),
                mtu: config.overlay_mtu,
                mac: config.peer.mac(),
                links: links.clone(),
                switch_index: AtomicU32::default(),
                tap_index: AtomicU32::default(),
            }),
        };
        let set_up = datapath.set_up(true, None).await;
        set_up.context("cannot set up the devices of the network")?;
        Ok(datapath)
    }

    /// Returns a description for the log
    pub fn describe(&self) -> String {
        match &*self.kind {
            Kind::Kernel(thread) => thread.describe(),
            Kind::Bridge(bridge) => match bridge.fastdp().reason() {
                None => format!("bridge {} with VXLAN devices", self.settings.name),
                Some(reason) => format!("bridge {} ({reason})", self.settings.name),
            },
        }
    }

    /// Returns the index of the bridge for the devices of containers; none if the switch is a datapath
    pub fn master(&self) -> Option<u32> {
        match &*self.kind {
            Kind::Kernel(_) => None,
            Kind::Bridge(_) => Some(self.settings.switch_index.load(Ordering::Relaxed)),
        }
    }

    /// Returns the MAC address of this host on the network
    pub async fn mac(&self) -> Result<Mac, ApiError> {
        let DeviceSettings { links, name, .. } = &*self.settings;
        let device = links.link(name).await.map_err(|error| internal(error.into()))?;
        let mac = device.and_then(|device| device.mac);
        mac.with_context(|| format!("device {name} is gone"))
            .map_err(internal)
    }

    /// Makes a device a port; succeeds if it is one already
    pub async fn add_port(&self, device: &IfName) -> Result<(), ApiError> {
        let internal = |error: String| {
            ApiError::new(
                ErrorKind::Internal,
                format!("cannot put {device} on the network: {error}"),
            )
        };
        match &*self.kind {
            Kind::Kernel(thread) => thread.add_port(device.clone()).await.map_err(internal),
            Kind::Bridge(_) => {
                let set = self.settings.links.set_master(device, self.master()).await;
                set.map_err(|error| internal(error.to_string()))
            }
        }
    }

    /// Sets whether a neighbor may use fastdp, and the address that it has proved
    pub fn set_fastdp(&self, peer: PeerName, fastdp: Option<control::Fastdp>) {
        match &*self.kind {
            Kind::Kernel(thread) => thread.set_fastdp(peer, fastdp),
            Kind::Bridge(bridge) => bridge.set_fastdp(peer, fastdp),
        }
    }

    /// Sets the path to a neighbor
    pub fn set_path(&self, peer: PeerName, path: Option<Path>) {
        match &*self.kind {
            Kind::Kernel(thread) => thread.set_path(peer, path),
            Kind::Bridge(bridge) => bridge.set_path(peer, path),
        }
    }

    /// Sets whether the sleeve needs broadcasts, multicasts and frames to unknown stations
    pub fn set_sleeve_floods(&self, floods: bool) {
        match &*self.kind {
            // It has flows for those that the sleeve needs.
            Kind::Kernel(_) => {}
            Kind::Bridge(bridge) => bridge.set_sleeve_floods(floods),
        }
    }

    /// Sets the topology
    pub fn set_routes(&self, routes: TopologyRoutes) {
        match &*self.kind {
            Kind::Kernel(thread) => thread.set_routes(routes),
            Kind::Bridge(bridge) => bridge.set_routes(routes),
        }
    }

    /// Sends a heartbeat; with a bridge, returns the size of the longest packet that the kernel sends to the neighbor
    pub fn send_heartbeat(&self, heartbeat: OutgoingHeartbeat) -> Option<u16> {
        match &*self.kind {
            Kind::Kernel(thread) => {
                thread.send_heartbeat(heartbeat);
                None
            }
            Kind::Bridge(bridge) => bridge.send_heartbeat(&heartbeat),
        }
    }

    /// Updates the flows or devices from before the restart, or deletes them; called when all earlier neighbors are
    /// connected again
    pub fn reconcile_flows(&self) {
        match &*self.kind {
            Kind::Kernel(thread) => thread.reconcile_flows(),
            Kind::Bridge(bridge) => bridge.reconcile(),
        }
    }

    /// Returns the sources of VXLAN packets for the packet filter; none if the switch checks them
    pub fn tunnel_guard(&self) -> Option<TunnelGuard> {
        match &*self.kind {
            Kind::Kernel(_) => None,
            Kind::Bridge(bridge) => bridge.tunnel_guard(),
        }
    }

    /// Returns the type and statistics of the switch, and the number of drops by reason
    pub async fn status(&self) -> Result<(api::Datapath, BTreeMap<DropReason, u64>), ApiError> {
        match &*self.kind {
            Kind::Kernel(thread) => thread.status().await,
            Kind::Bridge(bridge) => {
                let datapath = api::Datapath::Bridge {
                    name: self.settings.name.clone(),
                    fastdp: bridge.fastdp() == FastdpHere::Bridge,
                    reason: match bridge.fastdp().reason() {
                        Some(reason) => reason.to_owned(),
                        None => "VXLAN devices instead of Open vSwitch".to_owned(),
                    },
                };
                Ok((datapath, bridge.drops(&self.settings.name)))
            }
        }
    }

    /// Returns the kernel's flows; on a bridge, the tunnels to neighbors
    pub async fn flows(&self) -> Result<FlowDump, ApiError> {
        match &*self.kind {
            Kind::Kernel(thread) => thread.flows().await,
            Kind::Bridge(bridge) => bridge.flows(&self.settings.name).await.map_err(internal),
        }
    }

    /// Returns the decision for a frame without sending one
    pub async fn dry_run(&self, frame: Frame) -> Result<SwitchDecision, ApiError> {
        match &*self.kind {
            Kind::Kernel(thread) => thread.dry_run(frame).await,
            Kind::Bridge(bridge) => bridge.dry_run(&self.settings, &frame).await.map_err(internal),
        }
    }

    /// Returns the traffic that the kernel has forwarded, by neighbor
    pub async fn traffic(&self) -> Result<BTreeMap<PeerName, api::Traffic>, ApiError> {
        match &*self.kind {
            Kind::Kernel(thread) => thread.traffic().await,
            Kind::Bridge(bridge) => Ok(bridge.traffic().await),
        }
    }

    /// Returns the location of each station
    pub async fn macs(&self) -> Result<Vec<MacLocation>, ApiError> {
        match &*self.kind {
            Kind::Kernel(thread) => thread.macs().await,
            Kind::Bridge(bridge) => bridge.macs().await.map_err(internal),
        }
    }

    /// Stops all changes; the kernel keeps forwarding
    pub fn stop(&self) {
        match &*self.kind {
            Kind::Kernel(thread) => thread.stop(),
            Kind::Bridge(bridge) => bridge.stop(),
        }
    }
}

fn internal(error: anyhow::Error) -> ApiError {
    ApiError::new(ErrorKind::Internal, format!("{error:#}"))
}

/// Removes a datapath with its flows and VXLAN ports; succeeds if there is none
fn remove_datapath(name: &IfName) -> anyhow::Result<()> {
    let mut odp = match odp::Odp::open() {
        Ok(odp) => odp,
        Err(odp::OpenError::NoOpenVSwitch) => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    odp.delete_datapath(name)
        .with_context(|| format!("cannot remove the datapath {name}"))
}

/// Removes the datapath or bridge, the TAP and the devices of containers; returns the failures
pub async fn remove(name: &IfName, tap: &IfName, links: &Links) -> Vec<anyhow::Error> {
    let mut failed = Vec::new();
    failed.extend(remove_datapath(name).err());
    failed.extend(bridge::remove_tunnels(links).await.err());
    release_tap();
    if let Err(error) = Tap::remove(tap) {
        failed.push(anyhow::Error::from(error).context(format!("cannot remove {tap}")));
    }
    let found = match links.list().await {
        Ok(found) => found,
        Err(error) => {
            failed.push(error.into());
            return failed;
        }
    };
    for state in found {
        let container =
            state.kind == LinkKind::Veth && state.name.as_str().starts_with(link::HOST_END_PREFIX);
        let bridge = state.kind == LinkKind::Bridge && state.name == *name;
        if (container || bridge)
            && let Err(error) = links.delete(&state.name).await
        {
            failed.push(anyhow::Error::from(error).context(format!("cannot remove {}", state.name)));
        }
    }
    failed
}
