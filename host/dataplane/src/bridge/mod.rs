//! A Linux bridge as the switch, with a path through the kernel to each neighbor: a VXLAN device.
//!
//! ```text
//!  control task ─► Neighbors ─► Tunnels ─► VXLAN devices, each a port of the bridge if its neighbor has proved its
//!               │      │                   address; frames are sent to it while the path is fastdp
//!               │      └─► packet filter: accepts VXLAN packets only from the addresses of the neighbors
//!               ├─► heartbeats: out by a UDP socket with a VXLAN header, in by a packet socket on the device
//!               └─► fragments of packets that the kernel cannot send
//! ```
//! The kernel learns the stations, and [`steering`] keeps them on the chosen path. It forwards no frame from one
//! neighbor to another; the sleeve does that.

mod dry_run;
mod echoes;
mod faults;
mod heartbeats;
mod neighbors;
mod oversize;
mod sources;
mod steering;
mod traffic;
mod tunnels;
mod vxlan;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use api::DropReason;
use control::{Fastdp, FlowDump, HeartbeatDrops, MacLocation, OutgoingHeartbeat, Path, TopologyRoutes};
use link::{Links, NetlinkError};
use model::{IfName, Mac, PathKind, PeerName};
use overlay::{FastdpHere, MacTable};
use tokio::sync::{Notify, mpsc};
use tokio::task::AbortHandle;

use self::faults::{FaultReporter, Faults};
use self::heartbeats::HeartbeatSender;
pub(crate) use self::neighbors::PREFIX;
use netfilter::filter::{TunnelGuard, TunnelSources};
use service::repairs::Repairs;

use self::neighbors::{Neighbors, OwnEnd, Wanted};
use self::oversize::Fragments;
use self::steering::{HOLD, Steering};
use self::traffic::TunnelMeter;
use self::tunnels::Tunnels;
pub(crate) use self::tunnels::remove_tunnels;
use crate::Event;
use crate::config::DatapathConfig;
use crate::ovs::tunnels::RETRY;
use crate::strays::Strays;
use crate::switch_drops::SwitchDrops;

/// Delay after the report of a stray station, in which the bridge learns it and other reports add up
const STEER_DELAY: Duration = Duration::from_millis(20);

/// Bridge whose neighbors are reached by the sleeve, and by the kernel if possible
#[derive(Debug)]
pub(crate) struct Bridge {
    fastdp: FastdpHere,
    macs: Arc<MacTable>,
    drops: Arc<SwitchDrops>,
    /// None if fastdp is disabled, or not possible on this host
    kernel_paths: Option<KernelPaths>,
}

/// VXLAN devices of the bridge
#[derive(Debug)]
struct KernelPaths {
    shared: Arc<Shared>,
    sender: HeartbeatSender,
    control: mpsc::Sender<Event>,
    tasks: [AbortHandle; 2],
}

/// State shared by the control task, and the tasks that change devices
#[derive(Debug)]
struct Shared {
    neighbors: Mutex<Neighbors>,
    changed: Notify,
    tunnels: tokio::sync::Mutex<Tunnels>,
    /// Locked after the devices
    reporter: tokio::sync::Mutex<FaultReporter>,
    meter: tokio::sync::Mutex<TunnelMeter>,
    guard: TunnelGuard,
    heartbeat_drops: Arc<HeartbeatDrops>,
    fragments: Arc<Fragments>,
    macs: Arc<MacTable>,
    strays: Arc<Strays>,
}

impl Bridge {
    /// Returns a bridge, with paths through the kernel if they are possible
    ///
    /// Adopts the devices of an earlier run, which forward until flows are reconciled.
    pub(crate) async fn open(
        config: &DatapathConfig,
        fastdp: FastdpHere,
        links: &Links,
        routes: TopologyRoutes,
        control: mpsc::Sender<Event>,
    ) -> anyhow::Result<Self> {
        let mut bridge = Self {
            fastdp,
            macs: Arc::clone(&config.macs),
            drops: Arc::clone(&config.drops),
            kernel_paths: None,
        };
        if fastdp != FastdpHere::Bridge || !config.clear_neighbors {
            remove_tunnels(links).await?;
        }
        if fastdp != FastdpHere::Bridge {
            return Ok(bridge);
        }
        let tunnels = Tunnels::adopt(
            [&config.name, &config.tap],
            config.vxlan_port,
            links.clone(),
            control.clone(),
        )
        .await?;
        let guard = TunnelGuard::default();
        guard.require(tunnels.sources());
        let own = OwnEnd {
            port: config.vxlan_port,
            csum: config.csum,
            mtu: config.overlay_mtu,
        };
        let shared = Arc::new(Shared {
            meter: tokio::sync::Mutex::new(TunnelMeter::start(links.clone(), tunnels.own_frames()).await),
            neighbors: Mutex::new(Neighbors::new(own, routes)),
            changed: Notify::new(),
            guard,
            heartbeat_drops: tunnels.heartbeat_drops(),
            fragments: tunnels.fragments(),
            tunnels: tokio::sync::Mutex::new(tunnels),
            reporter: tokio::sync::Mutex::new(FaultReporter::new(control.clone())),
            macs: Arc::clone(&config.macs),
            strays: Arc::clone(&config.strays),
        });
        let tasks = [
            tokio::spawn(Arc::clone(&shared).run()),
            tokio::spawn(Arc::clone(&shared).steer(links.clone())),
        ];
        bridge.kernel_paths = Some(KernelPaths {
            shared,
            sender: HeartbeatSender::default(),
            control,
            tasks: tasks.map(|task| task.abort_handle()),
        });
        Ok(bridge)
    }

    /// Returns the support of paths through the kernel
    pub(crate) const fn fastdp(&self) -> FastdpHere {
        self.fastdp
    }

    /// Returns the sources of VXLAN packets; none without paths through the kernel
    pub(crate) fn tunnel_guard(&self) -> Option<TunnelGuard> {
        let paths = self.kernel_paths.as_ref()?;
        Some(paths.shared.guard.clone())
    }

    pub(crate) fn set_fastdp(&self, peer: PeerName, fastdp: Option<Fastdp>) {
        self.change(|neighbors| neighbors.set_fastdp(peer, fastdp));
    }

    pub(crate) fn set_path(&self, peer: PeerName, path: Option<Path>) {
        self.change(|neighbors| neighbors.set_path(peer, path));
    }

    pub(crate) fn set_sleeve_floods(&self, floods: bool) {
        self.change(|neighbors| neighbors.set_sleeve_floods(floods));
    }

    /// Isolates a new port of the sleeve from the tunnels
    pub(crate) async fn isolate_sleeve(&self, links: &Links, port: u32) -> Result<(), NetlinkError> {
        let Some(KernelPaths { shared, .. }) = &self.kernel_paths else {
            return links.isolate_port(port, true).await;
        };
        let mut tunnels = shared.tunnels.lock().await;
        // Read after the lock, so that the last of several calls has the last decision.
        let floods = shared.neighbors().sleeve_floods();
        tunnels.isolate_sleeve(port, floods).await
    }

    pub(crate) fn set_routes(&self, routes: TopologyRoutes) {
        self.change(|neighbors| neighbors.set_routes(routes));
    }

    /// Removes the devices of an earlier run whose neighbors have not come back
    pub(crate) fn reconcile(&self) {
        self.change(Neighbors::reconcile);
    }

    fn change(&self, change: impl FnOnce(&mut Neighbors)) {
        if let Some(KernelPaths { shared, .. }) = &self.kernel_paths {
            change(&mut shared.neighbors());
            shared.changed.notify_one();
        }
    }

    /// Sends a heartbeat; returns the size of the longest packet that the kernel sends to the neighbor, if it is read
    pub(crate) fn send_heartbeat(&self, heartbeat: &OutgoingHeartbeat) -> Option<u16> {
        let paths = self.kernel_paths.as_ref()?;
        if heartbeat.frame.starts_with(&overlay::ECHO.octets())
            && let Some(filter) = paths.shared.neighbors().echo_filter(heartbeat.peer)
            && let Err(error) = echoes::expect(heartbeat, filter, paths.control.clone())
        {
            log::debug!("cannot receive the echo of {}: {error}", heartbeat.peer);
        }
        paths.sender.send(heartbeat)
    }

    /// Restores devices after changes by other programs; a failure is logged, as the sleeve replaces the path
    pub(crate) async fn repair(&self, repairs: &Repairs) {
        if let Some(paths) = &self.kernel_paths {
            paths.shared.sync(Some(repairs)).await;
        }
    }

    /// Removes all stations that the sleeve has learned
    pub(crate) fn clear_stations(&self) {
        self.macs.clear();
    }

    /// Returns the number of dropped frames by reason; `name` is that of the bridge
    pub(crate) fn drops(&self, name: &IfName) -> BTreeMap<DropReason, u64> {
        let mut drops = self.drops.by_reason();
        if let Some(KernelPaths { shared, .. }) = &self.kernel_paths {
            drops.extend(shared.heartbeat_drops.by_reason(PathKind::Fastdp));
            let from_others = shared.guard.dropped(name);
            let too_big = shared.fragments.dropped();
            if too_big > 0 {
                drops.insert(DropReason::FastdpTooBig, too_big);
            }
            if from_others > 0 {
                *drops.entry(DropReason::SwitchUnprovedAddress).or_default() += from_others;
            }
        }
        drops
    }

    /// Returns the tunnels with their counters
    pub(crate) async fn flows(&self, bridge: &IfName) -> anyhow::Result<FlowDump> {
        match &self.kernel_paths {
            Some(paths) => paths.shared.tunnels.lock().await.flows(bridge).await,
            None => Ok(FlowDump::default()),
        }
    }

    /// Returns the traffic of the tunnels, by neighbor
    pub(crate) async fn traffic(&self) -> BTreeMap<PeerName, api::Traffic> {
        let Some(KernelPaths { shared, .. }) = &self.kernel_paths else {
            return BTreeMap::new();
        };
        let routes = shared.neighbors().routes().clone();
        let mut meter = shared.meter.lock().await;
        meter.read(&routes).await.clone()
    }

    /// Returns the location of each station
    pub(crate) async fn macs(&self) -> anyhow::Result<Vec<MacLocation>> {
        let mut places = match &self.kernel_paths {
            Some(paths) => paths.shared.tunnels.lock().await.stations().await?,
            None => Vec::new(),
        };
        let known: BTreeSet<Mac> = places.iter().map(|place| place.mac).collect();
        self.macs.for_each(|mac, station, _tick| {
            // The bridge knows such a station better than the sleeve, which it may have used before.
            if !known.contains(&mac) {
                places.push(MacLocation {
                    mac,
                    peer: station.peer(),
                    seen_ago: None,
                });
            }
        });
        Ok(places)
    }

    /// Stops changes of devices; the kernel keeps forwarding
    pub(crate) fn stop(&self) {
        if let Some(paths) = &self.kernel_paths {
            paths.tasks.iter().for_each(AbortHandle::abort);
        }
    }
}

impl Shared {
    fn neighbors(&self) -> MutexGuard<'_, Neighbors> {
        self.neighbors.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies each decision of the control task
    async fn run(self: Arc<Self>) {
        let mut accepted = self.guard.accepted();
        loop {
            let is_complete = self.sync(None).await;
            tokio::select! {
                () = self.changed.notified() => {}
                () = tokio::time::sleep(RETRY), if !is_complete => {}
                // The guard is part of this object.
                _always_ok = accepted.changed() => {}
            }
        }
    }

    /// Moves stations from the sleeve's port to the devices of their hosts
    async fn steer(self: Arc<Self>, links: Links) {
        let mut steering = Steering::new(links, Arc::clone(&self.macs));
        loop {
            tokio::select! {
                () = self.strays.wait() => tokio::time::sleep(STEER_DELAY).await,
                () = tokio::time::sleep(HOLD), if steering.is_pending() => {}
            }
            // Locked throughout, so that no entry is moved to a device that has stopped sending.
            let tunnels = self.tunnels.lock().await;
            let strays = self.strays.take();
            let steered = match tunnels.ports().await {
                Ok(Some(ports)) => steering.steer(strays, &ports, Instant::now()).await,
                other => other.map(drop),
            };
            if let Err(error) = steered {
                log::debug!("cannot move stations to their VXLAN devices: {error}");
            }
        }
    }

    /// Makes the devices as wanted; with `repairs`, also checks those that should be so already
    ///
    /// Returns false if some have to be tried again.
    async fn sync(&self, repairs: Option<&Repairs>) -> bool {
        let mut tunnels = self.tunnels.lock().await;
        // Locked after the devices, so that the last of several calls has the last decision.
        let plan = self.neighbors().plan();
        // Before the devices exist, so that they never receive from others.
        let required: TunnelSources = plan.devices.values().map(Wanted::source).collect();
        self.guard.require(&required | &tunnels.sources());
        let accepted = self.guard.accepted().borrow().clone();
        if plan.sleeve_floods {
            // Before a neighbor's device no longer receives them
            tunnels.set_sleeve_floods(true).await;
        }
        let sending = tunnels.sending();
        let synced = tunnels
            .sync(&plan.devices, &accepted.sources, plan.is_reconciled, repairs)
            .await;
        let mut started = tunnels.sending();
        started.retain(|id, _device| !sending.contains_key(id));
        if !started.is_empty() {
            // Silent stations as well, whose next frame should not depend on weaved
            self.macs.for_each(|mac, station, _tick| {
                if station.peer().is_some_and(|id| started.contains_key(&id)) {
                    self.strays.report(mac);
                }
            });
        }
        if !plan.sleeve_floods {
            tunnels.set_sleeve_floods(false).await;
        }
        let made = tunnels.sources();
        self.guard.require(&required | &made);
        match synced {
            Ok(failed) => {
                let is_unprotected =
                    |wanted: &Wanted| accepted.has_failed && !made.contains(&wanted.source());
                let faults = Faults::of(&plan, &failed, is_unprotected);
                self.reporter.lock().await.report(faults).await;
                failed.is_empty()
            }
            Err(error) => {
                log::error!("cannot change the kernel's paths: {error:#}");
                false
            }
        }
    }
}
