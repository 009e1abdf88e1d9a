//! One scenario for each injected fault: `weavectl status`, `check` or `why` names the cause, and none without a fault.

mod containers;
mod hangs;
mod healthy;
mod host;
mod joining;
mod loss;
pub(crate) mod reports;
mod settings;
mod symptoms;
mod tables;
mod underlay;

use anyhow::Result;
use lab::requirement::Kernel::{self, AnyInAll, OpenVswitch, Own};
use lab::topology::Lab;

use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIOS: &[Scenario] = &[
    fault(
        "fault-none",
        "no command reports a fault on healthy hosts, and the report has no secret",
        AnyInAll,
        healthy::none,
    ),
    fault(
        "fault-failed-start",
        "a start fails for a reason of the network; a typo is no problem",
        Own,
        symptoms::failed_start,
    ),
    fault(
        "fault-before-joining",
        "ports, MTU and routes of a host without weaved",
        Own,
        joining::ports,
    ),
    fault(
        "fault-ports-closed",
        "UDP is blocked in both directions",
        AnyInAll,
        underlay::closed_both_ways,
    ),
    fault(
        "fault-ports-closed-one-way",
        "VXLAN, then all traffic, is blocked in one direction",
        AnyInAll,
        underlay::closed_one_way,
    ),
    fault(
        "fault-control-port",
        "TCP is blocked while the kernels still forward; a stopped weaved is not mistaken for that",
        AnyInAll,
        underlay::closed_for_gossip,
    ),
    fault(
        "fault-large-packets",
        "large VXLAN packets are lost without an ICMP error",
        AnyInAll,
        underlay::mtu_hole,
    ),
    fault(
        "fault-checksum",
        "VXLAN packets arrive with a wrong UDP checksum",
        Own,
        underlay::wrong_checksum,
    ),
    fault(
        "fault-rp-filter",
        "a reverse path filter drops the packets of a peer",
        AnyInAll,
        underlay::reverse_path_filter,
    ),
    fault(
        "fault-relay-gone",
        "the only host between two others ends",
        AnyInAll,
        underlay::relay_gone,
    ),
    fault(
        "fault-password",
        "a host has another password",
        Own,
        joining::wrong_password,
    ),
    fault(
        "fault-one-password",
        "only one host of a running network gets a password",
        Own,
        joining::password_on_one_host,
    ),
    fault(
        "fault-range",
        "a host has another address range",
        Own,
        joining::other_range,
    ),
    fault(
        "fault-old-version",
        "a peer has the protocol versions of Weave Net",
        Own,
        joining::old_version,
    ),
    fault(
        "fault-stale-neighbor",
        "a container has a wrong neighbor entry",
        AnyInAll,
        containers::stale_neighbor,
    ),
    fault(
        "fault-interface-gone",
        "a container's interface is down, or deleted",
        AnyInAll,
        containers::interface_gone,
    ),
    fault(
        "fault-container-filter",
        "rules, routes and closed ports in containers",
        AnyInAll,
        containers::filters,
    ),
    fault(
        "fault-container-settings",
        "wrong routes, blocked ports of the bridge, and ignored echoes",
        Own,
        settings::of_containers,
    ),
    fault(
        "fault-dns-domain",
        "a host has another DNS domain",
        Own,
        settings::other_domain,
    ),
    fault(
        "fault-duplicate-address",
        "two containers have the same address",
        AnyInAll,
        containers::duplicate_address,
    ),
    fault(
        "fault-duplicate-mac",
        "two containers have the same MAC address",
        AnyInAll,
        containers::duplicate_mac,
    ),
    fault(
        "fault-upcall-flood",
        "a container sends from thousands of MAC addresses",
        OpenVswitch,
        containers::upcall_flood,
    ),
    fault(
        "fault-flow",
        "another program deletes flows, or changes one",
        OpenVswitch,
        host::flows_changed,
    )
    // On a busy machine, weaved may restore the flow before each probe.
    .timed(Timed::Always),
    fault(
        "fault-device-down",
        "a container's device on the host is down",
        AnyInAll,
        host::device_down,
    ),
    fault(
        "fault-forward-drop",
        "forward chains of iptables and nftables drop by default",
        AnyInAll,
        host::forward_drop,
    ),
    fault(
        "fault-conntrack",
        "the connection tracking table is full",
        OpenVswitch,
        host::conntrack_full,
    ),
    fault(
        "fault-disk",
        "the disk with the state is full",
        Own,
        host::full_disk,
    ),
    fault(
        "fault-docker-stopped",
        "Docker is stopped",
        Own,
        host::docker_stopped,
    ),
    fault(
        "fault-dns-port",
        "another name server has a port of weaved",
        Own,
        host::dns_port_taken,
    ),
    fault(
        "fault-clock",
        "the clock of one host jumps by a month",
        Own,
        host::clock_jump,
    ),
];

/// Faults whose detection takes long
pub(crate) const SLOW: &[Scenario] = &[
    fault(
        "fault-loss",
        "one path loses packets; stalls and restarts are no loss",
        AnyInAll,
        loss::on_one_path,
    )
    .timed(Timed::InAll),
    fault(
        "fault-lasting-drops",
        "a queue of the underlay keeps overflowing",
        AnyInAll,
        symptoms::lasting_drops,
    ),
    fault(
        "fault-reconnects",
        "the weaved of a peer crashes again and again",
        Own,
        symptoms::reconnects,
    ),
    fault(
        "fault-hangs",
        "weave-docker, Docker and weaved accept connections, but hang",
        Own,
        hangs::of_programs,
    ),
    fault(
        "fault-full-bridge",
        "the bridge has no room for ports, or for MAC addresses",
        Own,
        tables::of_the_bridge,
    ),
];

/// Its storm takes a whole CPU from parallel scenarios
pub(crate) const LOOP: Scenario = fault(
    "fault-loop",
    "two containers bridge the network a second time",
    OpenVswitch,
    containers::second_bridge,
);

pub(crate) const fn fault(
    name: &'static str,
    about: &'static str,
    kernel: Kernel,
    act: fn(&mut Lab) -> Result<()>,
) -> Scenario {
    Scenario::new(name, about, act).on(kernel)
}
