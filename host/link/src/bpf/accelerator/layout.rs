//! The structs of `forward.bpf.c` as bytes.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::time::Duration;

use model::{Mac, Vni};
use netlink::netfilter::{Connection, Transport};

use super::{FlowKey, FlowRoute, FlowState, RemoteEnd};
use crate::devices::tunnels::Counter;

/// Size of `union headers`
const HEADERS: usize = 120;

// Offsets in `union headers`
const OUTER_TYPE: usize = 12;
const OUTER_SOURCE: usize = 26;
const OUTER_DESTINATION: usize = 30;
const VNI: usize = 46;
const DESTINATION_MAC: usize = 50;
const SOURCE_MAC: usize = 56;
const IP: usize = 64;

// Offsets in `struct route`
const ENTRY: usize = 8;
const EXIT: usize = 12;
const IS_FROM_CARD: usize = 16;
const IS_TO_TUNNEL: usize = 17;
const BEFORE: usize = 24;
const AFTER: usize = BEFORE + HEADERS;
const ROUTE: usize = AFTER + HEADERS;

// Offsets in `struct flow`
const COUNTS: Range<usize> = ROUTE..ROUTE + 3 * 16;
const ASKED: usize = COUNTS.end;
const TUNNEL: usize = ASKED + 8;
const SENT: usize = TUNNEL + 8;
const AWAITED: usize = SENT + HEADERS + 4;
const PASSED: usize = AWAITED + 2;
const IS_RESET: usize = PASSED + 8;
const FLOW: usize = IS_RESET + 26;

/// `struct flow`; the loader compares its size with that of the object
pub(super) type RawFlow = [u8; FLOW];

/// `struct route`
#[derive(Debug, Clone, Copy)]
pub(super) struct RawRoute([u8; ROUTE]);

impl RawRoute {
    /// Reads a report, or the start of a flow
    pub(super) fn new(bytes: &[u8]) -> Option<Self> {
        field(bytes, 0).map(Self)
    }

    /// Returns the key of the flow in the kernel's table
    pub(super) fn id(&self) -> u64 {
        field(&self.0, 0).map_or(0, u64::from_ne_bytes)
    }

    pub(super) fn key(&self) -> Option<FlowKey> {
        Some(FlowKey {
            port: u32::from_ne_bytes(field(&self.0, ENTRY)?),
            source: Mac::new(field(&self.0, BEFORE + SOURCE_MAC)?),
            destination: Mac::new(field(&self.0, BEFORE + DESTINATION_MAC)?),
            connection: connection(self.0.get(BEFORE + IP..)?)?,
        })
    }

    pub(super) fn decode(&self) -> Option<FlowRoute> {
        Some(FlowRoute {
            port: u32::from_ne_bytes(field(&self.0, EXIT)?),
            source: Mac::new(field(&self.0, AFTER + SOURCE_MAC)?),
            destination: Mac::new(field(&self.0, AFTER + DESTINATION_MAC)?),
            connection: connection(self.0.get(AFTER + IP..)?)?,
            is_from_card: field(&self.0, IS_FROM_CARD)? != [0],
            is_to_tunnel: field(&self.0, IS_TO_TUNNEL)? != [0],
        })
    }

    /// Returns a flow on this route that has no verdict, with the counters of an earlier one
    pub(super) fn flow(&self, earlier: Option<RawFlow>) -> RawFlow {
        let counts = earlier.iter().flat_map(|earlier| earlier.get(COUNTS)).flatten();
        let mut flow = [0; FLOW];
        for (byte, value) in flow.iter_mut().zip(self.0.iter().chain(counts)) {
            *byte = *value;
        }
        flow
    }
}

pub(super) fn state(flow: &RawFlow) -> Option<FlowState> {
    let number = |at: usize| field(flow, at).map(u64::from_ne_bytes);
    let counter = |way: usize| {
        Some(Counter {
            packets: number(COUNTS.start + 16 * way)?,
            bytes: number(COUNTS.start + 16 * way + 8)?,
        })
    };
    let [judged, by_tunnel, direct] = [counter(0)?, counter(1)?, counter(2)?];
    let route = RawRoute::new(flow)?.decode()?;
    let asked = number(ASKED)?;
    let tunnel = match route.is_to_tunnel {
        true => route.port,
        false => u32::from_ne_bytes(field(flow, TUNNEL)?),
    };
    Some(FlowState {
        port: route.port,
        judged: (asked > 0).then(|| Duration::from_nanos(asked)),
        packets: judged.packets + by_tunnel.packets + direct.packets,
        bytes: judged.bytes + by_tunnel.bytes + direct.bytes,
        route,
        tunnel: (tunnel > 0).then_some(tunnel),
        remote: match route.is_from_card {
            true => remote_end(flow.get(BEFORE..)?, OUTER_SOURCE),
            false => remote_end(flow.get(SENT..)?, OUTER_DESTINATION),
        },
        by_tunnel,
        direct,
        is_reset: field(flow, IS_RESET)? != [0, 0] && field::<2>(flow, AWAITED)? == field(flow, PASSED)?,
    })
}

/// Returns none without outer headers
fn remote_end(headers: &[u8], address: usize) -> Option<RemoteEnd> {
    let end = RemoteEnd {
        address: Ipv4Addr::from(field::<4>(headers, address)?),
        vni: Vni::truncated(u32::from_be_bytes(field(headers, VNI)?) >> 8),
    };
    (field(headers, OUTER_TYPE)? != [0, 0]).then_some(end)
}

fn connection(ip: &[u8]) -> Option<Connection> {
    let ipv4 = |at| field::<4>(ip, at).map(IpAddr::from);
    let ipv6 = |at| field::<16>(ip, at).map(IpAddr::from);
    let (protocol, source, destination, ports) = match ip.first()? >> 4 {
        4 => (ip.get(9)?, ipv4(12)?, ipv4(16)?, 20),
        _ => (ip.get(6)?, ipv6(8)?, ipv6(24)?, 40),
    };
    let port = |at| field(ip, at).map(u16::from_be_bytes);
    let mut transports = [Transport::Tcp, Transport::Udp].into_iter();
    Some(Connection {
        transport: transports.find(|transport| *transport as u8 == *protocol)?,
        source: SocketAddr::new(source, port(ports)?),
        destination: SocketAddr::new(destination, port(ports + 2)?),
    })
}

fn field<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}
