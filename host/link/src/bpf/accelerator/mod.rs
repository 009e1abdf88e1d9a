//! Programs on the ports of a bridge that let busy flows skip it; `forward.bpf.c` says how.
//!
//! They need Linux 6.6: its hook `tcx` leaves the queues of a device to others, and drops programs with their process.
#![allow(unsafe_code)]

use std::error::Error;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use aya::maps::{HashMap, MapData, RingBuf};
use aya::programs::tc::{SchedClassifierLink, TcAttachOptions};
use aya::programs::{LinkOrder, SchedClassifier, TcAttachType};
use aya::{Ebpf, EbpfLoader};
use model::{IfName, Mac};
use netlink::netfilter::{Connection, Transport};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use crate::bpf::{returning_memory, to_io_error};

/// `union key`
type Key = [u8; 56];
/// `struct flow`
type Value = [u64; 5];

const PROGRAMS: [(&str, TcAttachType); 2] = [
    ("to_port", TcAttachType::Egress),
    ("from_port", TcAttachType::Ingress),
];

/// The programs with their table of flows; all methods block
#[derive(Debug)]
pub struct Accelerator {
    object: Ebpf,
    flows: HashMap<MapData, Key, Value>,
}

/// The programs on one port; dropping it removes them, and blocks for two grace periods of RCU
#[derive(Debug)]
pub struct AcceleratedPort {
    _links: [SchedClassifierLink; 2],
}

/// Reports of busy flows that are not admitted
pub struct BusyFlows(AsyncFd<RingBuf<MapData>>);

/// Frames of one flow
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FlowKey {
    /// Index of the port by which they arrive
    pub port: u32,
    /// Ethernet source
    pub source: Mac,
    /// Ethernet destination
    pub destination: Mac,
    /// Their protocol, addresses and ports
    pub connection: Connection,
}

/// An admitted flow
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FlowState {
    /// Index of the port by which its frames leave
    pub port: u32,
    /// Time at which the bridge last passed a frame, on the monotonic clock
    pub judged: Option<Duration>,
    /// Frames since the admission
    pub packets: u64,
    /// Bytes in these frames
    pub bytes: u64,
}

impl Accelerator {
    /// Maximum number of admitted flows
    pub const FLOWS: u32 = 16 << 10;

    /// Fails unless the kernel has the hook, and this process may use it; loads nothing
    pub fn probe() -> io::Result<()> {
        let listed = SchedClassifier::query_tcx("lo", TcAttachType::Ingress);
        listed.map(drop).map_err(|error| to_io_error(&error))
    }

    /// Loads the programs; needs the context of a Tokio runtime
    pub fn load() -> io::Result<(Self, BusyFlows)> {
        let (accelerator, reports) = returning_memory(load).map_err(|error| to_io_error(&*error))?;
        // SAFETY: the map keeps the same open descriptor as long as the `AsyncFd` owns it.
        let reports = unsafe { AsyncFd::register_with_interest(reports, Interest::READABLE) }?;
        Ok((accelerator, BusyFlows(reports)))
    }

    /// Puts the programs on a port, after those of others; the kernel's lock for devices is held for milliseconds
    pub fn attach(&mut self, port: &IfName) -> io::Result<AcceleratedPort> {
        let mut attach = |(name, hook)| {
            let program = program(&mut self.object, name)?;
            let order = TcAttachOptions::TcxOrder(LinkOrder::last());
            let link = program.attach_with_options(port.as_str(), hook, order)?;
            Ok::<_, Box<dyn Error>>(program.take_link(link)?)
        };
        let [egress, ingress] = PROGRAMS.map(|program| attach(program).map_err(|error| to_io_error(&*error)));
        Ok(AcceleratedPort {
            _links: [egress?, ingress?],
        })
    }

    /// Lets a flow skip the bridge whenever that has just sent it to this port
    pub fn admit(&mut self, key: &FlowKey, port: u32) -> io::Result<()> {
        let key = key.encode();
        let [.., packets, bytes] = self.flows.get(&key, 0).unwrap_or_default();
        let inserted = self.flows.insert(key, [port.into(), 0, 0, packets, bytes], 0);
        inserted.map_err(|error| to_io_error(&error))
    }

    /// Removes a flow, if it is admitted
    pub fn remove(&mut self, key: &FlowKey) {
        let _ended_by_a_new_connection = self.flows.remove(&key.encode());
    }

    /// Returns a flow, if it is admitted
    pub fn flow(&self, key: &FlowKey) -> Option<FlowState> {
        let [port, judged, _header, packets, bytes] = self.flows.get(&key.encode(), 0).ok()?;
        Some(FlowState {
            port: port as u32,
            judged: (judged > 0).then(|| Duration::from_nanos(judged)),
            packets,
            bytes,
        })
    }
}

fn load() -> Result<(Accelerator, RingBuf<MapData>), Box<dyn Error>> {
    let mut object = EbpfLoader::new()
        .btf(None)
        .map_max_entries("flows", Accelerator::FLOWS)
        .load(aya::include_bytes_aligned!("forward.bpf.o"))?;
    for (name, _hook) in PROGRAMS {
        program(&mut object, name)?.load()?;
    }
    let mut map = |name| object.take_map(name).ok_or("the object lacks a map");
    let (flows, reports) = (map("flows")?.try_into()?, map("reports")?.try_into()?);
    Ok((Accelerator { object, flows }, reports))
}

fn program<'a>(object: &'a mut Ebpf, name: &str) -> Result<&'a mut SchedClassifier, Box<dyn Error>> {
    let program = object.program_mut(name).ok_or("the object lacks a program")?;
    Ok(program.try_into()?)
}

impl BusyFlows {
    /// Waits for reports; returns their flows, the latest last; cancel-safe
    ///
    /// A flow is reported at most once a second on each CPU.
    pub async fn next(&mut self) -> io::Result<Vec<FlowKey>> {
        let mut flows = Vec::new();
        while flows.is_empty() {
            let mut ready = self.0.readable_mut().await?;
            while let Some(report) = ready.get_inner_mut().next() {
                flows.extend(decode(&report));
            }
            ready.clear_ready();
        }
        Ok(flows)
    }
}

impl std::fmt::Debug for BusyFlows {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BusyFlows").finish_non_exhaustive()
    }
}

impl FlowKey {
    fn encode(&self) -> Key {
        let ends = [self.connection.source, self.connection.destination];
        let mut bytes = self.port.to_ne_bytes().to_vec();
        bytes.extend([self.destination, self.source].map(Mac::octets).concat());
        for end in ends {
            match end.ip() {
                IpAddr::V4(ip) => bytes.extend(ip.octets()),
                IpAddr::V6(ip) => bytes.extend(ip.octets()),
            }
        }
        bytes.resize(48, 0);
        bytes.extend(ends.map(|end| end.port().to_be_bytes()).concat());
        let version = if self.connection.source.is_ipv4() { 4 } else { 6 };
        bytes.extend([self.connection.transport as u8, version]);
        std::array::from_fn(|at| bytes.get(at).copied().unwrap_or_default())
    }
}

fn decode(key: &[u8]) -> Option<FlowKey> {
    fn field<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
        bytes.get(at..)?.first_chunk().copied()
    }
    let [protocol, version] = field(key, 52)?;
    let end = |at: usize| {
        let ip = match version {
            4 => IpAddr::from(field::<4>(key, 16 + 4 * at)?),
            _ => IpAddr::from(field::<16>(key, 16 + 16 * at)?),
        };
        Some(SocketAddr::new(ip, u16::from_be_bytes(field(key, 48 + 2 * at)?)))
    };
    let mut transports = [Transport::Tcp, Transport::Udp].into_iter();
    Some(FlowKey {
        port: u32::from_ne_bytes(field(key, 0)?),
        destination: Mac::new(field(key, 4)?),
        source: Mac::new(field(key, 10)?),
        connection: Connection {
            transport: transports.find(|transport| *transport as u8 == protocol)?,
            source: end(0)?,
            destination: end(1)?,
        },
    })
}
