//! Traffic by neighbor, from the counters of the VXLAN devices.

use std::collections::BTreeMap;

use api::Traffic;
use control::{CounterSample, TopologyRoutes, TrafficMeter};
use link::Links;
use model::{PeerName, ShortId};
use openvswitch_sys::FlowStats;
use overlay::Routes as _;

use super::neighbors::PREFIX;

/// Counter of the device with this index
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Counter {
    Received(u32),
    Sent(u32),
}

/// Totals of all VXLAN devices since the start of weaved
#[derive(Debug)]
pub(super) struct TunnelMeter {
    links: Links,
    meter: TrafficMeter<Counter>,
}

impl TunnelMeter {
    /// Returns a meter without the traffic that adopted devices had in an earlier run
    pub(super) async fn start(links: Links) -> Self {
        let mut meter = Self {
            links,
            meter: TrafficMeter::default(),
        };
        meter.record(|_id| None).await;
        meter
    }

    /// Reads the counters, and returns the totals
    pub(super) async fn read(&mut self, routes: &TopologyRoutes) -> &BTreeMap<PeerName, Traffic> {
        self.record(|id| routes.peer(id)).await;
        self.meter.retain(|peer| routes.short_id(peer).is_some());
        self.meter.totals()
    }

    async fn record(&mut self, peer: impl Fn(ShortId) -> Option<PeerName>) {
        let devices = match self.links.tunnels(PREFIX).await {
            Ok(devices) => devices,
            Err(error) => return log::debug!("cannot read the counters of VXLAN devices: {error}"),
        };
        self.meter.record(devices.values().flat_map(|device| {
            let peer = device.receive.and_then(|vni| peer(vni.source()));
            let directions = [
                (Counter::Received(device.index), &device.received, peer, None),
                (Counter::Sent(device.index), &device.sent, None, peer),
            ];
            directions.map(|(key, counted, from, to)| CounterSample {
                key,
                stats: FlowStats {
                    packets: counted.packets,
                    bytes: counted.bytes,
                },
                from,
                to: to.into_iter().collect(),
            })
        }));
    }
}
