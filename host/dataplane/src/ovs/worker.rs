//! The switch thread's work: upcalls and messages in; flows and packets out.
//!
//! The worker connects [`Switch`], which decides, with the kernel's datapath. It is generic over the kernel's
//! interface for the sake of its tests.

mod dry_run;
mod dumps;
mod event_loop;
mod flows;
mod policies;
mod ports;
mod relayed;
mod status;
mod traffic;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use control::{Fastdp, MacLocation, OutgoingHeartbeat, Path, TopologyRoutes};
use model::{IfName, Mac, PeerName};
use odp::{Datapath, Dpif, FlowTable, UpcallBuffer, Upcalls};
use openvswitch_sys::{Action, PortNo, SetTunnel};
use overlay::steering::PortDirectory;
use overlay::{Admission, Config, Path as SwitchPath, Place, PortRole, Switch, Tunnel, TunnelFault};
use tokio::sync::mpsc;

pub(crate) use self::ports::{VXLAN_PREFIX, vxlan};
use super::batch::Batch;
use super::counters::Counters;
use super::messages::Message;
use super::moderation::Moderation;
use super::tunnels::Tunnels;
use crate::Event;
use crate::backend::{Change, Enforcement};
use crate::config::{DatapathConfig, Tables};
use crate::switch_drops::SwitchDrops;

/// Interval of checks of the upcall dispatch, which `ovs-dpctl show` and other programs change
const DISPATCH_INTERVAL: Duration = Duration::from_secs(1);
/// Least time between calls of [`FlowTable::tend_masks`]; one of these checks wakes the thread before 4 s have passed
const MASKS_INTERVAL: Duration = Duration::from_millis(2500);

/// State of the switch thread
pub(super) struct Worker<D, U> {
    dpif: D,
    datapath: Datapath,
    upcalls: Vec<U>,
    buffer: UpcallBuffer,
    switch: Switch,
    routes: TopologyRoutes,
    control: mpsc::Sender<Event>,
    tap: IfName,
    /// Names and roles of all ports
    ports: BTreeMap<PortNo, (String, PortRole)>,
    /// The last read of the ports failed
    are_ports_stale: bool,
    /// VXLAN ports
    tunnels: Tunnels,
    /// Neighbors that may use fastdp
    fastdp: BTreeMap<PeerName, Fastdp>,
    /// Paths to the neighbors, chosen by the control task
    paths: BTreeMap<PeerName, Path>,
    /// UDP ports last reported to the control task as failing
    reported_failing: BTreeSet<u16>,
    /// Neighbors last reported as lacking a VXLAN port for another cause
    reported_faults: BTreeMap<PeerName, TunnelFault>,
    csum: bool,
    /// Changes for the next request to the kernel
    batch: Batch,
    drops: Arc<SwitchDrops>,
    counters: Counters,
    /// Last time at which the kernel refused a flow, and its reason
    last_refusal: Option<(Instant, odp::ItemError)>,
    moderation: Moderation,
    next_dispatch_check: Instant,
    masks_tended_at: Instant,
    dumps: dumps::Dumps<Self>,
    traffic: traffic::Totals,
    relayed_read_at: Instant,
    enforcement: Option<Enforcement>,
    port_directory: PortDirectory<IfName>,
    /// Longest IP packet that containers of this host send
    mtu: u16,
}

impl<D: Dpif + FlowTable, U: Upcalls> Worker<D, U> {
    /// Adds the TAP to the datapath, and adopts the ports and flows of an earlier process
    pub(super) fn new(
        mut dpif: D,
        datapath: Datapath,
        upcalls: Vec<U>,
        (config, tables): (&DatapathConfig, &Tables),
        routes: TopologyRoutes,
        control: mpsc::Sender<Event>,
        now: Instant,
    ) -> anyhow::Result<Self> {
        dpif.add_vport(&datapath, &ports::netdev(&config.tap))
            .with_context(|| format!("cannot put {} on the datapath", config.tap))?;
        let limits = Config {
            mtu: config.overlay_mtu,
            oversize_pid: Some(datapath.action_pid()),
            returns_replies: config.returns_replies,
            has_ipv6: config.has_ipv6,
            steers: config.steers,
            ..Config::default()
        };
        let macs = Arc::clone(&tables.macs);
        let mut worker = Self {
            dpif,
            datapath,
            upcalls,
            buffer: UpcallBuffer::new(),
            switch: Switch::new(limits, Arc::new(routes.clone()), macs, now),
            routes,
            control,
            tap: config.tap.clone(),
            ports: BTreeMap::new(),
            are_ports_stale: false,
            tunnels: Tunnels::new(config.vxlan_port, config.clear_neighbors),
            fastdp: BTreeMap::new(),
            paths: BTreeMap::new(),
            reported_failing: BTreeSet::new(),
            reported_faults: BTreeMap::new(),
            csum: config.csum,
            batch: Batch::default(),
            drops: Arc::clone(&tables.drops),
            counters: Counters::default(),
            last_refusal: None,
            moderation: Moderation::new(now),
            next_dispatch_check: now + DISPATCH_INTERVAL,
            dumps: dumps::Dumps::new(now),
            traffic: traffic::Totals::default(),
            masks_tended_at: now,
            relayed_read_at: now,
            port_directory: PortDirectory::default(),
            enforcement: config.awaits_policies.then(Enforcement::default),
            mtu: config.overlay_mtu,
        };
        worker.switch.begin_adoption();
        worker.follow_conntrack(now);
        worker
            .read_ports(now)
            .context("cannot read the datapath's ports")?;
        worker
            .adopt_flows(now)
            .context("cannot read the datapath's flows")?;
        if !config.awaits_policies {
            worker.switch.end_adoption(now);
        }
        worker.reconcile_tunnels(now);
        worker.flush(now);
        Ok(worker)
    }

    fn handle(&mut self, message: Message<Self>, now: Instant) {
        match message {
            Message::Change(change) => self.apply(change, now),
            Message::Heartbeat(heartbeat) => self.send_heartbeat(heartbeat),
            Message::Request(request) => request(self, now),
        }
    }

    fn apply(&mut self, change: Change, now: Instant) {
        match change {
            Change::Fastdp(peer, fastdp) => self.set_fastdp(peer, fastdp, now),
            Change::Path(peer, path) => self.set_path(peer, path, now),
            Change::Routes(routes) => {
                self.routes = routes.clone();
                self.switch.set_routes(Arc::new(routes), now);
            }
            Change::Hosts(hosts) => self.switch.set_host_directory(hosts, now),
            Change::Ports(ports) => {
                self.port_directory = ports;
                self.update_port_directory(now);
            }
            // Flows send the sleeve only the frames that it needs.
            Change::SleeveFloods(_) => {}
            Change::Reconcile => {
                log::debug!("reconciling flows from before the restart");
                self.switch.settle(now);
                self.reconcile_tunnels(now);
            }
        }
    }

    fn set_fastdp(&mut self, peer: PeerName, fastdp: Option<Fastdp>, now: Instant) {
        let admission = match &fastdp {
            None => Admission::Refused,
            Some(fastdp) => fastdp.proved.map_or(Admission::Pending, Admission::From),
        };
        match fastdp {
            Some(fastdp) => self.fastdp.insert(peer, fastdp),
            None => self.fastdp.remove(&peer),
        };
        self.reconcile_tunnels(now);
        self.switch.set_ingress(peer, admission, now);
    }

    fn set_path(&mut self, peer: PeerName, path: Option<Path>, now: Instant) {
        match path {
            Some(path) => self.paths.insert(peer, path),
            None => self.paths.remove(&peer),
        };
        let path = path.and_then(|path| self.switch_path(path));
        self.switch.set_path(peer, path, now);
    }

    /// Adds the VXLAN port to a path; returns none while there is no such port
    fn switch_path(&self, path: Path) -> Option<SwitchPath> {
        match path {
            Path::Sleeve => Some(SwitchPath::Sleeve),
            Path::Fastdp {
                udp_port,
                local,
                remote,
                mtu,
            } => self.tunnels.port(udp_port).map(|port| {
                SwitchPath::Fastdp(Tunnel {
                    port,
                    local,
                    remote,
                    mtu,
                    csum: self.csum,
                })
            }),
        }
    }

    fn send_heartbeat(&mut self, heartbeat: OutgoingHeartbeat) {
        let hash = crate::heartbeat_ports::hash(&heartbeat);
        let OutgoingHeartbeat {
            peer,
            vni,
            udp_port,
            local,
            remote,
            frame,
        } = heartbeat;
        let Some(port) = self.tunnels.port(udp_port) else {
            return log::debug!("heartbeat to {peer} not sent: no VXLAN port for UDP port {udp_port}");
        };
        let tunnel = SetTunnel::unfragmented(u32::from(vni).into(), local, remote, self.csum);
        let actions = [Action::SetTunnel(tunnel), Action::Output(port)];
        self.batch.packets.push_hashed(&frame, hash, &actions);
    }

    pub(super) fn set_host_mac(&mut self, mac: Mac, now: Instant) {
        self.switch.set_host_mac(mac, now);
        self.flush(now);
    }

    /// Has the datapath count the frames of pairs of stations for some time
    pub(super) fn count_pairs(&mut self, time: Duration, now: Instant) {
        self.switch.count_pairs(Some(now + time), now);
        self.flush(now);
    }

    pub(super) fn macs(&self, now: Instant) -> Vec<MacLocation> {
        let stations = self.switch.stations();
        let learned = stations.map(|(mac, place, seen)| location(mac, place, Some(seen), now));
        let in_blocks = self
            .switch
            .stations_in_blocks()
            .map(|(mac, host)| location(mac, Place::Peer(host), None, now));
        learned.chain(in_blocks).collect()
    }

    pub(super) fn knows(&self, mac: Mac) -> bool {
        self.switch.place_of(mac).is_some()
    }

    /// Does periodic work that is due
    fn housekeeping(&mut self, now: Instant) {
        if now >= self.next_dispatch_check {
            self.next_dispatch_check = now + DISPATCH_INTERVAL;
            self.reconcile_tunnels(now);
            match self.dpif.restore_dispatch(&self.datapath) {
                Ok(None) => {}
                Ok(Some(found)) => {
                    log::info!("upcall dispatch restored: another program had changed it ({found:?})");
                }
                Err(error) => log::error!("cannot set upcall dispatch: {error}"),
            }
        }
        if now >= self.masks_tended_at + MASKS_INTERVAL {
            self.follow_conntrack(now);
            self.tend_masks(now);
        }
        if self.switch.take_suspected_loss() {
            self.dumps.hasten(now);
        }
        self.report_relayed(now);
        self.report_denials();
        self.switch.handle_timeout(now);
    }
}

fn location(mac: Mac, place: Place, seen: Option<Instant>, now: Instant) -> MacLocation {
    MacLocation {
        mac,
        peer: match place {
            Place::Port(_) => None,
            Place::Peer(id) => Some(id),
        },
        seen_ago: seen.map(|seen| now.saturating_duration_since(seen)),
    }
}

#[cfg(test)]
mod tests;
