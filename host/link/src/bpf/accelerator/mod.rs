//! Programs that let busy flows skip the switch and the kernel's VXLAN; `forward.bpf.c` says how.
//!
//! They need Linux 6.6: its hook `tcx` leaves the queues of a device to others, and drops programs with their process.
#![allow(unsafe_code)]

mod layout;

use std::collections::BTreeMap;
use std::error::Error;
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use aya::maps::{Array, HashMap, MapData, RingBuf};
use aya::programs::tc::{SchedClassifierLink, TcAttachOptions};
use aya::programs::{LinkOrder, SchedClassifier, TcAttachType};
use aya::{Ebpf, EbpfLoader};
use model::{IfName, Mac, Vni};
use netlink::netfilter::Connection;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use self::layout::{RawFlow, RawRoute};
use crate::bpf::{returning_memory, to_io_error};
use crate::devices::tunnels::Counter;

/// Number of entries of the map `classes`
const CLASSES: u64 = 8192;

/// The programs with their table of flows; all methods block
pub struct Accelerator {
    object: Ebpf,
    flows: HashMap<MapData, u64, RawFlow>,
    classes: Array<MapData, u32>,
    /// Keys of the admitted flows in that table
    ids: BTreeMap<FlowKey, u64>,
    reports: Reports,
}

/// The VXLAN devices of the switch
#[derive(Debug, Clone, Copy, Default)]
pub struct AcceleratedTunnels {
    /// UDP port on which they receive
    pub port: u16,
    /// True if one device serves all neighbors, by the tunnel key of each packet
    pub is_shared: bool,
}

/// Kinds of devices, each with a pair of programs
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeviceRole {
    /// A port of the switch with plain frames
    Port,
    /// A VXLAN device that is a port
    Tunnel,
    /// An Ethernet device of the underlay
    Card,
}

/// The programs on one device; dropping it removes them, and blocks for two grace periods of RCU
#[derive(Debug)]
pub struct AcceleratedPort {
    _links: [SchedClassifierLink; 2],
}

/// Reports of busy flows that are not admitted
pub struct BusyFlows {
    ring: AsyncFd<RingBuf<MapData>>,
    reports: Reports,
}

/// The reports that [`BusyFlows::next`] has returned last
#[derive(Clone, Default)]
struct Reports(Arc<Mutex<BTreeMap<FlowKey, RawRoute>>>);

/// Frames of one flow, as they arrive
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FlowKey {
    /// Index of the port or card by which they arrive
    pub port: u32,
    /// Ethernet source
    pub source: Mac,
    /// Ethernet destination
    pub destination: Mac,
    /// Their protocol, addresses and ports
    pub connection: Connection,
}

/// Frames of one flow, as they leave the switch
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FlowRoute {
    /// Index of the port by which they leave
    pub port: u32,
    /// Ethernet source
    pub source: Mac,
    /// Ethernet destination
    pub destination: Mac,
    /// Their protocol, addresses and ports, after NAT
    pub connection: Connection,
    /// True if they have arrived as VXLAN packets on a card
    pub is_from_card: bool,
    /// True if the port is a tunnel
    pub is_to_tunnel: bool,
}

/// The neighbor with which a flow exchanges VXLAN packets
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RemoteEnd {
    /// Its address
    pub address: Ipv4Addr,
    /// Network identifier of the packets
    pub vni: Vni,
}

/// An admitted flow
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FlowState {
    /// Index of the port by which its frames leave
    pub port: u32,
    /// Time at which the switch was last asked about a frame, on the monotonic clock
    pub judged: Option<Duration>,
    /// Frames since the admission
    pub packets: u64,
    /// Bytes in these frames
    pub bytes: u64,
    /// The frames as they leave
    pub route: FlowRoute,
    /// Index of the tunnel of its judged frames, if they come from a card or leave the host
    pub tunnel: Option<u32>,
    /// The other end of that tunnel, once a card has seen a packet
    pub remote: Option<RemoteEnd>,
    /// Frames that have skipped the switch, but no device
    pub by_tunnel: Counter,
    /// Frames that have skipped the tunnel too
    pub direct: Counter,
    /// True if its last frame is a reset of TCP, and has passed
    pub is_reset: bool,
}

impl Accelerator {
    /// Maximum number of admitted flows
    pub const FLOWS: u32 = 16 << 10;

    /// Fails unless the kernel has the hook, and this process may use it; loads nothing
    pub fn probe() -> io::Result<()> {
        let listed = SchedClassifier::query_tcx("lo", TcAttachType::Ingress);
        listed.map(drop).map_err(|error| to_io_error(&error))
    }

    /// Loads the programs for a switch without tunnels; needs the context of a Tokio runtime
    pub fn load() -> io::Result<(Self, BusyFlows)> {
        Self::load_for(AcceleratedTunnels::default())
    }

    /// The same for a switch with these tunnels
    pub fn load_for(tunnels: AcceleratedTunnels) -> io::Result<(Self, BusyFlows)> {
        let loaded = returning_memory(|| load(tunnels));
        let (accelerator, ring) = loaded.map_err(|error| to_io_error(&*error))?;
        // SAFETY: the map keeps the same open descriptor as long as the `AsyncFd` owns it.
        let ring = unsafe { AsyncFd::register_with_interest(ring, Interest::READABLE) }?;
        let reports = accelerator.reports.clone();
        Ok((accelerator, BusyFlows { ring, reports }))
    }

    /// Puts the programs on a port, after those of others; the kernel's lock for devices is held for milliseconds
    pub fn attach(&mut self, port: &IfName) -> io::Result<AcceleratedPort> {
        self.attach_as(port, DeviceRole::Port)
    }

    /// The same for any device
    pub fn attach_as(&mut self, device: &IfName, role: DeviceRole) -> io::Result<AcceleratedPort> {
        let mut attach = |(name, hook)| {
            let program = program(&mut self.object, name)?;
            let order = TcAttachOptions::TcxOrder(LinkOrder::last());
            let link = program.attach_with_options(device.as_str(), hook, order)?;
            Ok::<_, Box<dyn Error>>(program.take_link(link)?)
        };
        let programs = role.programs();
        let [egress, ingress] = programs.map(|program| attach(program).map_err(|error| to_io_error(&*error)));
        Ok(AcceleratedPort {
            _links: [egress?, ingress?],
        })
    }

    /// Lets a flow skip the switch whenever that has just sent it to this port, as in the flow's report
    ///
    /// Does nothing unless [`BusyFlows::next`] has returned such a report last.
    pub fn admit(&mut self, key: &FlowKey, port: u32) -> io::Result<()> {
        let is_to_port = |route: &RawRoute| route.decode().is_some_and(|route| route.port == port);
        let Some(route) = self.reports.lock().get(key).copied().filter(is_to_port) else {
            return Ok(());
        };
        let flow = route.flow(self.raw_flow(key));
        let inserted = self.flows.insert(route.id(), flow, 0);
        inserted.map_err(|error| to_io_error(&error))?;
        match self.ids.insert(*key, route.id()) {
            None => self.add_to_class(route.id(), 1),
            Some(_same_id) => Ok(()),
        }
    }

    fn add_to_class(&mut self, id: u64, change: i32) -> io::Result<()> {
        let class = (id % CLASSES) as u32;
        let count = self.classes.get(&class, 0).map_err(|error| to_io_error(&error))?;
        let changed = self.classes.set(class, count.saturating_add_signed(change), 0);
        changed.map_err(|error| to_io_error(&error))
    }

    /// Removes a flow, if it is admitted
    pub fn remove(&mut self, key: &FlowKey) {
        let is_present = self.raw_flow(key).is_some();
        let Some(id) = self.ids.remove(key) else {
            return;
        };
        if is_present {
            let _cannot_be_missing = self.flows.remove(&id);
        }
        let _costs_only_searches = self.add_to_class(id, -1);
    }

    /// Returns a flow, if it is admitted
    pub fn flow(&self, key: &FlowKey) -> Option<FlowState> {
        layout::state(&self.raw_flow(key)?)
    }

    /// The same connection between other MAC addresses has the same id, and replaces the flow
    fn raw_flow(&self, key: &FlowKey) -> Option<RawFlow> {
        let flow = self.flows.get(self.ids.get(key)?, 0).ok()?;
        (RawRoute::new(&flow)?.key() == Some(*key)).then_some(flow)
    }
}

impl DeviceRole {
    const fn programs(self) -> [(&'static str, TcAttachType); 2] {
        let (egress, ingress) = match self {
            Self::Port => ("to_port", "from_port"),
            Self::Tunnel => ("to_tunnel", "from_tunnel"),
            Self::Card => ("to_card", "from_card"),
        };
        [(egress, TcAttachType::Egress), (ingress, TcAttachType::Ingress)]
    }
}

fn load(tunnels: AcceleratedTunnels) -> Result<(Accelerator, RingBuf<MapData>), Box<dyn Error>> {
    // Nobody can choose ports so that their flow takes the place of another one.
    let seed = RandomState::new().hash_one(());
    let is_shared = u8::from(tunnels.is_shared);
    let mut object = EbpfLoader::new()
        .btf(None)
        .map_max_entries("flows", Accelerator::FLOWS)
        .override_global("seed", &seed, true)
        .override_global("vxlan_port", &tunnels.port, true)
        .override_global("is_tunnel_shared", &is_shared, true)
        .load(aya::include_bytes_aligned!("forward.bpf.o"))?;
    for role in [DeviceRole::Port, DeviceRole::Tunnel, DeviceRole::Card] {
        for (name, _hook) in role.programs() {
            program(&mut object, name)?.load()?;
        }
    }
    let mut map = |name| object.take_map(name).ok_or("the object lacks a map");
    let (flows, ring) = (map("flows")?.try_into()?, map("reports")?.try_into()?);
    let classes = map("classes")?.try_into()?;
    let accelerator = Accelerator {
        object,
        flows,
        classes,
        ids: BTreeMap::new(),
        reports: Reports::default(),
    };
    Ok((accelerator, ring))
}

fn program<'a>(object: &'a mut Ebpf, name: &str) -> Result<&'a mut SchedClassifier, Box<dyn Error>> {
    let program = object.program_mut(name).ok_or("the object lacks a program")?;
    Ok(program.try_into()?)
}

impl BusyFlows {
    /// Waits for reports; returns their flows, the latest last; cancel-safe
    ///
    /// A flow is reported at most four times a second on each CPU.
    pub async fn next(&mut self) -> io::Result<Vec<FlowKey>> {
        let mut routes = Vec::new();
        while routes.is_empty() {
            let mut ready = self.ring.readable_mut().await?;
            while let Some(report) = ready.get_inner_mut().next() {
                routes.extend(RawRoute::new(&report).and_then(|route| Some((route.key()?, route))));
            }
            ready.clear_ready();
        }
        let keys = routes.iter().map(|(key, _route)| *key).collect();
        *self.reports.lock() = routes.into_iter().collect();
        Ok(keys)
    }

    /// Returns the route of a flow that [`Self::next`] has returned last
    pub fn route(&self, key: &FlowKey) -> Option<FlowRoute> {
        self.reports.lock().get(key)?.decode()
    }
}

impl std::fmt::Debug for Accelerator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Accelerator").finish_non_exhaustive()
    }
}

impl std::fmt::Debug for BusyFlows {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BusyFlows").finish_non_exhaustive()
    }
}

impl Reports {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<FlowKey, RawRoute>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
