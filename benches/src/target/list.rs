//! List of targets, in the order of the table.

use lab::docker::Release;

use super::{Bound, Place, Source, Target};
use crate::containers::Starts;
use crate::figure::Figure;
use crate::load::flood::Flood;
use crate::load::setups::Setups;
use crate::names::Names;
use crate::path::Way;
use crate::report::Report;
use crate::series::Series;

pub(super) const TARGETS: [Target; 34] = [
    Target {
        what: "fastdp, one stream, relative to kernel VXLAN + bridge",
        place: Place::OpenVswitch,
        measured: Source::Ratio(Way::Fastdp, Way::KernelVxlan, Figure::OneStream),
        bound: Bound::AtLeast(0.97),
        aim: Some(1.05),
        unit: "×",
    },
    Target {
        what: "fastdp, CPU time per GB at a fixed rate, relative to kernel VXLAN + bridge",
        place: Place::OpenVswitch,
        measured: Source::Ratio(Way::Fastdp, Way::KernelVxlan, Figure::PacedCpu),
        bound: Bound::AtMost(1.03),
        aim: None,
        unit: "×",
    },
    Target {
        what: "fastdp, round trip, relative to kernel VXLAN + bridge",
        place: Place::OpenVswitch,
        measured: Source::Ratio(Way::Fastdp, Way::KernelVxlan, Figure::RoundTrip),
        bound: Bound::AtMost(1.03),
        aim: None,
        unit: "×",
    },
    Target {
        what: "fastdp, 64 B packets, relative to kernel VXLAN + bridge",
        place: Place::OpenVswitch,
        measured: Source::Ratio(Way::Fastdp, Way::KernelVxlan, Figure::SmallPackets),
        bound: Bound::AtLeast(1.0),
        aim: Some(1.15),
        unit: "×",
    },
    Target {
        what: "fastdp, first ping between newly attached containers",
        place: Place::OpenVswitch,
        measured: Source::Other(|report| Some(report.newcomers.clone())),
        bound: Bound::AtMost(1.0),
        aim: None,
        unit: " ms",
    },
    Target {
        what: "fastdp by a bridge, a stream during a flood from unknown addresses, relative to the stream alone",
        place: Place::Native,
        measured: Source::Other(floods),
        bound: Bound::AtLeast(0.95),
        aim: None,
        unit: "×",
    },
    Target {
        what: "a stream during a flood from unknown addresses, relative to the stream alone",
        place: Place::OpenVswitch,
        measured: Source::Other(floods),
        bound: Bound::AtLeast(0.9),
        aim: Some(0.97),
        unit: "×",
    },
    Target {
        what: "fastdp, first packet between new stations, ARP known",
        place: Place::OpenVswitch,
        measured: Source::Other(|report| series(report, Way::Fastdp, Figure::FirstPacket)),
        bound: Bound::AtMost(1.0),
        aim: None,
        unit: " ms",
    },
    Target {
        what: "fastdp, first packet between new stations, ARP included",
        place: Place::OpenVswitch,
        measured: Source::Other(|report| series(report, Way::Fastdp, Figure::FirstPing)),
        bound: Bound::AtMost(1.0),
        aim: None,
        unit: " ms",
    },
    Target {
        what: "fastdp by a bridge, one stream, relative to kernel VXLAN + bridge",
        place: Place::Native,
        measured: Source::Ratio(Way::FastdpBridge, Way::KernelVxlan, Figure::OneStream),
        bound: Bound::AtLeast(0.97),
        aim: None,
        unit: "×",
    },
    Target {
        what: "fastdp by a bridge, CPU time per GB at a fixed rate, relative to kernel VXLAN + bridge",
        place: Place::Native,
        measured: Source::Ratio(Way::FastdpBridge, Way::KernelVxlan, Figure::PacedCpu),
        bound: Bound::AtMost(1.03),
        aim: None,
        unit: "×",
    },
    Target {
        what: "fastdp by a bridge, round trip, relative to kernel VXLAN + bridge",
        place: Place::Native,
        measured: Source::Ratio(Way::FastdpBridge, Way::KernelVxlan, Figure::RoundTrip),
        bound: Bound::AtMost(1.03),
        aim: None,
        unit: "×",
    },
    Target {
        what: "fastdp by a bridge, 64 B packets, relative to kernel VXLAN + bridge",
        place: Place::Native,
        measured: Source::Ratio(Way::FastdpBridge, Way::KernelVxlan, Figure::SmallPackets),
        bound: Bound::AtLeast(1.0),
        aim: None,
        unit: "×",
    },
    Target {
        what: "fastdp by a bridge, first packet, ARP included, relative to kernel VXLAN + bridge",
        place: Place::Native,
        measured: Source::Ratio(Way::FastdpBridge, Way::KernelVxlan, Figure::FirstPing),
        bound: Bound::AtMost(1.1),
        aim: None,
        unit: "×",
    },
    Target {
        what: "sleeve, clear, one stream, relative to kernel VXLAN + bridge",
        place: Place::Native,
        measured: Source::Ratio(Way::SleeveClear, Way::KernelVxlan, Figure::OneStream),
        bound: Bound::AtLeast(0.35),
        aim: Some(0.5),
        unit: "×",
    },
    Target {
        what: "sleeve, encrypted, one stream, relative to kernel VXLAN + bridge",
        place: Place::Native,
        measured: Source::Ratio(Way::SleeveEncrypted, Way::KernelVxlan, Figure::OneStream),
        bound: Bound::AtLeast(0.2),
        aim: Some(0.3),
        unit: "×",
    },
    Target {
        what: "sleeve, clear, round trip, relative to kernel VXLAN + bridge",
        place: Place::Native,
        measured: Source::Ratio(Way::SleeveClear, Way::KernelVxlan, Figure::RoundTrip),
        bound: Bound::AtMost(1.6),
        aim: None,
        unit: "×",
    },
    Target {
        what: "sleeve, clear, round trip p99, relative to kernel VXLAN + bridge",
        place: Place::Native,
        measured: Source::Ratio(Way::SleeveClear, Way::KernelVxlan, Figure::SlowRoundTrip),
        bound: Bound::AtMost(3.0),
        aim: None,
        unit: "×",
    },
    Target {
        what: "sleeve, encrypted, round trip, relative to kernel VXLAN + bridge",
        place: Place::Native,
        measured: Source::Ratio(Way::SleeveEncrypted, Way::KernelVxlan, Figure::RoundTrip),
        bound: Bound::AtMost(1.8),
        aim: None,
        unit: "×",
    },
    Target {
        what: "sleeve, encrypted, round trip p99, relative to kernel VXLAN + bridge",
        place: Place::Native,
        measured: Source::Ratio(Way::SleeveEncrypted, Way::KernelVxlan, Figure::SlowRoundTrip),
        bound: Bound::AtMost(3.0),
        aim: None,
        unit: "×",
    },
    Target {
        what: "sleeve, clear, 64 B packets, relative to wireguard-go",
        place: Place::Native,
        measured: Source::Ratio(Way::SleeveClear, Way::WireguardGo, Figure::SmallPackets),
        bound: Bound::AtLeast(3.0),
        aim: Some(5.0),
        unit: "×",
    },
    Target {
        what: "sleeve, encrypted, 64 B packets, relative to wireguard-go",
        place: Place::Native,
        measured: Source::Ratio(Way::SleeveEncrypted, Way::WireguardGo, Figure::SmallPackets),
        bound: Bound::AtLeast(3.0),
        aim: Some(5.0),
        unit: "×",
    },
    Target {
        what: "flow setups per second, both hosts",
        place: Place::OpenVswitch,
        measured: Source::Other(|report| {
            let rates = report.setups.iter().map(Setups::per_second);
            Some(rates.collect())
        }),
        bound: Bound::AtLeast(20_000.0),
        aim: None,
        unit: "/s",
    },
    Target {
        what: "weaved with three peers, resident memory",
        place: Place::Everywhere,
        measured: Source::Other(|report| {
            Some([*report.rest.as_ref()?.resident_mb.last()?].into_iter().collect())
        }),
        bound: Bound::AtMost(15.0),
        aim: None,
        unit: " MB",
    },
    Target {
        what: "weaved with three peers, CPU when idle",
        place: Place::Native,
        measured: Source::Other(|report| Some([report.rest.as_ref()?.cpu_percent].into_iter().collect())),
        bound: Bound::AtMost(0.2),
        aim: None,
        unit: " %",
    },
    Target {
        what: "weaved with three peers, CPU when idle, in the guest",
        place: Place::OpenVswitch,
        measured: Source::Other(|report| Some([report.rest.as_ref()?.cpu_percent].into_iter().collect())),
        bound: Bound::AtMost(0.2),
        aim: None,
        unit: " %",
    },
    Target {
        what: "single DNS query, 10,000 names, p95",
        place: Place::Native,
        measured: Source::Other(|report| {
            let times = report.names.iter().map(|sample| sample.p95_ms);
            Some(times.collect())
        }),
        bound: Bound::AtMost(1.0),
        aim: None,
        unit: " ms",
    },
    Target {
        what: "DNS responses per second, server on one core",
        place: Place::Native,
        measured: Source::Other(|report| {
            let rates = report.names.iter().map(Names::per_second);
            Some(rates.collect())
        }),
        bound: Bound::AtLeast(20_000.0),
        aim: None,
        unit: "/s",
    },
    Target {
        what: "start of a Docker container, time added by the network, installed Docker",
        place: Place::Native,
        measured: Source::Other(|report| starts(report, Release::Installed, Starts::added)),
        bound: Bound::AtMost(100.0),
        aim: None,
        unit: " ms",
    },
    Target {
        what: "start of a Docker container, time added by the network, newest Docker",
        place: Place::Native,
        measured: Source::Other(|report| starts(report, Release::Newest, Starts::added)),
        bound: Bound::AtMost(100.0),
        aim: None,
        unit: " ms",
    },
    Target {
        what: "CPU time of a route change with 50,000 foreign routes, relative to 10",
        // The guest counts CPU time in steps that are as long as the work.
        place: Place::Native,
        measured: Source::Other(|report| Some(large_to_small(&report.growth.as_ref()?.route_ms))),
        bound: Bound::AtMost(2.0),
        aim: None,
        unit: "×",
    },
    Target {
        what: "CPU time of an attach at 1,000 containers, relative to 25",
        place: Place::Native,
        measured: Source::Other(|report| Some(large_to_small(&report.growth.as_ref()?.attach_ms))),
        bound: Bound::AtMost(2.0),
        aim: None,
        unit: "×",
    },
    Target {
        what: "CPU time of an attach at 1,000 containers, relative to 25, Open vSwitch",
        place: Place::OpenVswitch,
        measured: Source::Other(|report| Some(large_to_small(&report.growth.as_ref()?.attach_ms))),
        bound: Bound::AtMost(2.0),
        aim: None,
        unit: "×",
    },
    Target {
        what: "peak memory added by a million foreign routes",
        place: Place::Native,
        measured: Source::Other(|report| {
            let [small, large] = report.growth.as_ref()?.peak_mb?;
            Some([large - small].into_iter().collect())
        }),
        bound: Bound::AtMost(5.0),
        aim: None,
        unit: " MB",
    },
];

fn large_to_small([small, large]: &[Series; 2]) -> Series {
    large.ratios_to(small)
}

fn floods(report: &Report) -> Option<Series> {
    Some(report.floods.iter().map(Flood::kept).collect())
}

fn starts(report: &Report, docker: Release, of: fn(&Starts) -> f64) -> Option<Series> {
    let of_it = report.containers.iter().filter(|start| start.docker == docker);
    Some(of_it.map(of).collect())
}

fn series(report: &Report, way: Way, figure: Figure) -> Option<Series> {
    report.series(way, figure).cloned()
}
