//! The sections of the page: a selection of the results, each with its conditions.

use std::fmt::Write as _;

use super::summary::traffic_runs;
use crate::control;
use crate::figure::Figure;
use crate::path::Way;
use crate::report::{Part, Report};
use crate::table::Table;
use crate::traffic::{Layout, OF_OLDEST_KERNEL, shapes};

/// A section whose tables are excerpts of those that a run prints
pub(super) struct Section {
    heading: &'static str,
    conditions: &'static str,
    parts: &'static [Part],
    /// Labels of the rows that the page shows
    pub(super) rows: &'static [&'static str],
}

pub(super) const SECTIONS: [Section; 9] = [
    Section {
        heading: "Starting containers",
        conditions: "Docker's commands go through the proxy, and take turns with the same commands on a bridge network \
                     of Docker's own.\nCNI calls are compared with the reference plugins.",
        parts: &[Part::Containers, Part::Pods],
        rows: &[
            "added by this network, ms",
            "added by a network of Docker's driver, ms",
            "docker run, relative to Docker's driver",
            "compose up of ten, relative to the same",
            "weave-cni, ms",
            "bridge and host-local, ms",
            "weave-cni, 100 at once, ms",
            "bridge and host-local, 100 at once, ms",
        ],
    },
    Section {
        heading: "Loss of a host",
        conditions: "One of three hosts runs Compose projects, and another one starts them too.",
        parts: &[Part::Failover],
        rows: &["while their host runs, s", "10 s after it has lost its power, s"],
    },
    Section {
        heading: "Moves of addresses and routers",
        conditions: "A host dies by losing its links and its weaved. A container measures the gaps with a datagram \
                     every 5 ms.",
        parts: &[Part::Moves],
        rows: &[
            "from a host's death until a replacement answers at its address, s",
            "gap of echoes when the active router dies, s",
            "gap of echoes at its `weavectl stop`, ms",
            "time of a routed stream, relative to a route made by hand",
        ],
    },
    Section {
        heading: "Restarts",
        conditions: "Traffic on the sleeve pauses while weaved restarts. The upgrade starts from the previous release.",
        parts: &[Part::Stress],
        rows: &[
            "pause at a restart, clear, ms",
            "the same with a password, ms",
            "datagrams lost in ten restarts",
            "pause at an upgrade, clear, ms",
        ],
    },
    Section {
        heading: "DNS",
        conditions: "weaved has one core, and gets UDP queries on loopback. Upstream servers take 2 ms, except in one row.",
        parts: &[Part::Names],
        rows: &[
            "sequential queries, p50, ms",
            "p99, ms",
            "parallel queries, responses per second",
            "2,000 queries a second",
            "1,000 at once, server takes 100 ms",
        ],
    },
    Section {
        heading: "Network policies",
        conditions: "Ten of the policies select both ends of the traffic. Labels and memory are measured in a real \
                     cluster of two nodes,\nin which most pods are only objects.",
        parts: &[Part::Policies, Part::Domains],
        rows: &[
            "time of a stream, relative to no policies",
            "time of a new connection, relative to no policies",
            "a changed label, ms",
            "peak memory of weave-kube and weaved, MB",
            "without a policy, ms",
            "a listed name with a known address, ms",
            "with a new address, ms",
        ],
    },
    Section {
        heading: "IPv6",
        conditions: "Two containers use both versions in turns.",
        parts: &[Part::Ipv6],
        rows: &["64 B and back", "a new connection"],
    },
    Section {
        heading: "Memory and CPU",
        conditions: "The idle hosts have no containers. [Capacity](capacity.md) has figures for hosts that are full.",
        parts: &[Part::Idle, Part::Pods, Part::Growth],
        rows: &[
            "resident memory, three peers, MB",
            "CPU, three peers, % of a core",
            "with 1,000 Nodes",
            "attach beside 25 and 1,000 containers, CPU ms",
            "peak memory with 10 and 1,000,000 routes, MB",
        ],
    },
    Section {
        heading: "Networks of many hosts",
        conditions: "All daemons share the cores of one machine, so hosts with their own CPUs agree sooner.",
        parts: &[Part::Networks],
        rows: &[
            "all started at once, until all agree",
            "resident memory of a weaved, median and maximum",
            "CPU time of all idle hosts",
            "sent by an idle host",
            "one killed, until all agree",
            "one joins, until all agree",
            "a new DNS name, until all know it",
            "partition into halves ends, until all agree",
        ],
    },
];

/// Shapes of the first table, real applications first
const SHAPES: [&str; 24] = [
    "iperf",
    "iperf-8",
    "nginx",
    "nginx-policies",
    "redis",
    "redis-policies",
    "pool",
    "pool-policies",
    OF_OLDEST_KERNEL,
    "pool-blocklist",
    "pool-churn",
    "pool-domains",
    "published",
    "masquerading",
    "local",
    "replies-4k",
    "replies-1m",
    "large",
    "busy-udp",
    "new",
    "new-policies",
    "dns",
    "dns-policies",
    "off-burst",
];

/// Begins the name of a shape without the accelerator
const WITHOUT_ACCELERATOR: &str = "off-";

const APPLICATIONS: &str = "\
The table has the CPU cost of a request and its reply, relative to flannel's layout; lower is better. Each of two hosts
has 40 containers and tracks connections, as it would with Docker or Kubernetes.

- *Flannel's layout* has the devices and routes that flannel creates. *Flowtable* adds that nftables shortcut to it.
- *Plain routing* has no tunnel, so it needs an underlay that routes the containers' addresses.
- Only weaved enforces policies. Its cost includes the CPU time that the traffic adds to the daemons.
- *Unaccelerated* means without [the accelerator](paths.md#the-accelerator), as before Linux 6.1.
- A connection in a pool makes ten requests a second, of 64 bytes unless the row has a size. With *churn*, a container
  starts and a Service changes every second. A *blocklist* is a set of nftables whose elements expire.
  With *new addresses*, another container gets five a second for a domain that its policy lists.
- The rows of iperf3 have the cost of a byte.";

const PATHS: &str = "\
Two containers on two hosts use an underlay with an MTU of 1500. All hosts track connections, and *routed VXLAN* is
flannel's layout. The streams are those of iperf3, and a round trip is one UDP request at a time. The CPU time is
that of both hosts during the stream.";

impl Section {
    pub(super) fn text(&self, runs: &[Report]) -> String {
        let mut text = format!("\n## {}\n\n{}\n", self.heading, self.conditions);
        for (number, run) in (1..).zip(runs) {
            let tables = self.parts.iter().flat_map(|part| run.tables(*part));
            let excerpts = Vec::from_iter(tables.filter_map(|table| table.excerpt(self.rows)));
            if !excerpts.is_empty() {
                let _infallible = writeln!(text, "\n{}:", source(number, run));
            }
            for excerpt in excerpts {
                let _infallible = write!(text, "\n{excerpt}");
            }
        }
        text
    }
}

/// Returns the section on the shapes of traffic, with both back ends in one table
pub(super) fn applications(runs: &[Report]) -> String {
    let [open_vswitch, bridge] = traffic_runs(runs);
    let on_oldest_kernel = runs.iter().find(|run| run.shape(OF_OLDEST_KERNEL).is_some());
    let cell = |run: Option<&Report>, shape: &str, layout| {
        let costs = run.and_then(|run| run.shape(shape));
        costs
            .and_then(|costs| costs.cell(layout))
            .unwrap_or_else(|| "–".to_owned())
    };
    let mut table = Table::new([
        "traffic",
        "Open vSwitch",
        "unaccelerated",
        "flowtable",
        "bridge",
        "unaccelerated",
        "plain routing",
    ]);
    let all = shapes();
    for shape in SHAPES
        .iter()
        .filter_map(|name| all.iter().find(|shape| shape.name == *name))
    {
        let open_vswitch = match shape.name {
            OF_OLDEST_KERNEL => on_oldest_kernel,
            _ => open_vswitch,
        };
        let with = shape.name.trim_start_matches(WITHOUT_ACCELERATOR);
        let without = format!("{WITHOUT_ACCELERATOR}{with}");
        table.row([
            shape.label(),
            cell(open_vswitch, with, Layout::Weaved),
            cell(open_vswitch, &without, Layout::Weaved),
            cell(open_vswitch, shape.name, Layout::Flowtable),
            cell(bridge, with, Layout::Weaved),
            cell(bridge, &without, Layout::Weaved),
            cell(bridge, shape.name, Layout::Routed),
        ]);
    }
    let number = |run: Option<&Report>| {
        let position = runs.iter().position(|other| Some(other) == run);
        position.map_or_else(|| "missing".to_owned(), |index| (index + 1).to_string())
    };
    format!(
        "\n## Applications\n\n{APPLICATIONS}\n\n\
         The first three columns of figures count instructions (runs {} and {}), and the others CPU time (run {}).\n\n{table}",
        number(open_vswitch),
        number(on_oldest_kernel),
        number(bridge),
    )
}

/// Returns the section on throughput and latency
pub(super) fn paths(runs: &[Report]) -> String {
    const WAYS: [Way; 6] = [
        Way::FastdpBridgeConntrack,
        Way::RoutedVxlanConntrack,
        Way::SleeveClear,
        Way::SleeveEncrypted,
        Way::WireguardGo,
        Way::Nebula,
    ];
    const FIGURES: [Figure; 4] = [
        Figure::OneStream,
        Figure::MachineCpu,
        Figure::SmallPackets,
        Figure::RoundTrip,
    ];
    let mut text = format!("\n## Throughput and latency\n\n{PATHS}\n");
    for (number, run) in (1..).zip(runs).filter(|(_number, run)| !run.ways.is_empty()) {
        let mut table = Table::new(["path"].into_iter().chain(FIGURES.map(Figure::label)));
        for row in WAYS
            .iter()
            .filter_map(|way| run.ways.iter().find(|row| row.way == *way))
        {
            let cells =
                FIGURES.map(|figure| row.figures.get(&figure).cloned().unwrap_or_default().to_string());
            table.row([row.way.label().to_owned()].into_iter().chain(cells));
        }
        let _infallible = write!(
            text,
            "\n{}, {} rounds:\n\n{table}",
            source(number, run),
            run.rounds
        );
        let is_noisy = |figure: &Figure| {
            !run.control(*figure)
                .is_some_and(|ratios| control::is_steady(&ratios))
        };
        for figure in FIGURES.into_iter().filter(is_noisy) {
            let _infallible = writeln!(
                text,
                "\nThe column *{}* is [noisy](measuring.md#controls), so small differences in it mean nothing.",
                figure.label()
            );
        }
    }
    text
}

fn source(number: usize, run: &Report) -> String {
    format!("{}, run {number}", run.backend())
}
