//! Instructions for a round trip between two pods, on a stock kernel whose clock counts them.
//!
//! All layouts have the rules of kube-proxy for one Service, so their hosts track connections. One thread is both ends.

use anyhow::{Context as _, Result, ensure};
use lab::judge::ovs;
use lab::judge::path::carried;
use lab::judge::translated::PORT;
use lab::topology::{Container, Host, Lab};
use lab::weave::Launch;
use serde::{Deserialize, Serialize};

use super::policy_costs;
use super::services::{self, Ends, SERVER, SERVICE, time};
use crate::control;
use crate::path::{route_as_flannel, route_plainly};
use crate::series::Series;
use crate::table::Table;

/// Instructions in a microsecond of the guest's clock; `cargo xtask` starts QEMU with `-icount shift=1`
const PER_MICROSECOND: f64 = 500.0;
/// Turns of each figure; the median leaves out those in which a timer of another program has run
const TURNS: usize = 5;

/// A way to connect two pods
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Layout {
    Routed,
    Flannel,
    /// The same again, to show how well the counts repeat
    Control,
    Fastdp,
    Kubernetes,
    Policies,
}

/// Instructions of one layout
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Instructions {
    layout: Layout,
    /// A datagram of 64 bytes to the other pod, and its reply
    exchange: f64,
    /// The same to a Service; none if the layout has no Services
    service: Option<f64>,
    /// 60 kB over TCP, in each direction
    stream: f64,
}

impl Layout {
    const ALL: [Self; 6] = [
        Self::Routed,
        Self::Flannel,
        Self::Fastdp,
        Self::Kubernetes,
        Self::Policies,
        Self::Control,
    ];

    const fn label(self) -> &'static str {
        match self {
            Self::Routed => "plain routing",
            Self::Flannel => "routed VXLAN",
            Self::Control => "control: routed VXLAN again",
            Self::Fastdp => "fastdp",
            Self::Kubernetes => "fastdp, `--kubernetes`",
            Self::Policies => "the same, 10 policies for both pods",
        }
    }

    const fn join(self) -> services::Join {
        match self {
            Self::Routed => route_plainly,
            Self::Flannel | Self::Control => route_as_flannel,
            Self::Fastdp => |nodes, pods| services::weave_with(without_accelerator(), nodes, pods),
            Self::Kubernetes | Self::Policies => {
                |nodes, pods| services::weave_with(without_accelerator().flag("--kubernetes"), nodes, pods)
            }
        }
    }

    /// Returns the device of a host that must carry each packet, and the device of a pod
    const fn devices(self) -> [&'static str; 2] {
        match self {
            Self::Routed => ["eth0", "eth0"],
            Self::Flannel | Self::Control => ["tunnel", "eth0"],
            Self::Fastdp | Self::Kubernetes | Self::Policies => ["vxlan-6784", Container::INTERFACE],
        }
    }

    fn measure(self) -> Result<Instructions> {
        // A lab of its own: the idle programs of another layout would count too.
        let mut lab = Lab::new()?;
        let (nodes, pods) = services::network(&mut lab, "i", self.join())?;
        if self == Self::Policies {
            policy_costs::isolate(&nodes, &pods)?;
        }
        let count = |step: &mut dyn FnMut() -> std::io::Result<()>| self.count(&nodes, &pods, step);
        let mut direct = Ends::open(&pods, &format!("{SERVER}:{PORT}"))?;
        let exchange = count(&mut || direct.exchange())?;
        let stream = count(&mut || direct.stream())?;
        drop(direct);
        let service = match self {
            Self::Fastdp => None,
            Self::Routed | Self::Flannel | Self::Control | Self::Kubernetes | Self::Policies => {
                let translated = Ends::open(&pods, SERVICE)?;
                Some(count(&mut || translated.exchange())?)
            }
        };
        Ok(Instructions {
            layout: self,
            exchange,
            service,
            stream,
        })
    }

    /// Returns the instructions of a step; fails unless the counters show that the kernel alone has carried it
    fn count(
        self,
        nodes: &[Host; 2],
        [_client, server]: &[Container; 2],
        step: &mut dyn FnMut() -> std::io::Result<()>,
    ) -> Result<f64> {
        let [of_host, of_pod] = self.devices();
        let counters = || {
            let mut missed = 0;
            for node in nodes {
                missed += ovs::show(node.namespace())?.map_or(0, |datapath| datapath.missed);
            }
            let passed = carried(nodes[0].namespace(), of_host, "packets")?;
            let arrived = carried(server.namespace(), of_pod, "packets")?;
            anyhow::Ok([passed, arrived, missed])
        };
        // The first turn fills the kernel's caches, and opens the window of TCP.
        time(&mut *step)?;
        let before = counters()?;
        let turns: Result<Series> = (0..TURNS).map(|_turn| time(&mut *step)).collect();
        let after = counters()?;
        let [passed, arrived, missed] = [0, 1, 2].map(|counter| after[counter] - before[counter]);
        ensure!(
            passed * 100 >= arrived * 99,
            "{of_host} has carried only {passed} of {arrived} packets"
        );
        // Heartbeats are upcalls too.
        ensure!(missed * 20 <= arrived, "{missed} upcalls for {arrived} packets");
        Ok(turns?.median().context("nothing was counted")? * PER_MICROSECOND)
    }
}

/// These figures are those of the datapath; busy flows have a measurement of their own
fn without_accelerator() -> Launch {
    Launch::plain().flag("--accelerator=off")
}

/// Counts the instructions of each layout; reports progress to `log`
pub fn measure(mut log: impl FnMut(&str)) -> Result<Vec<Instructions>> {
    let measure_one = |layout: Layout| {
        log(layout.label());
        layout.measure().context(layout.label())
    };
    Layout::ALL.into_iter().map(measure_one).collect()
}

/// Returns the counts as a table, each with its ratio to routed VXLAN
pub(crate) fn table(rows: &[Instructions]) -> Option<Table> {
    let reference = rows.iter().find(|row| row.layout == Layout::Flannel)?;
    let figures = |row: &Instructions| [Some(row.exchange), row.service, Some(row.stream)];
    let again = rows.iter().find(|row| row.layout == Layout::Control)?;
    let cell = |row: &Instructions, column: usize| {
        let count = figures(row)[column]?;
        let reference = figures(reference)[column]?;
        let is_steady = control::is_steady(&Series::from_iter([figures(again)[column]? / reference]));
        Some(format!(
            "{count:.0} **{}**",
            control::shown(is_steady.then_some(count / reference))
        ))
    };
    let mut table = Table::new([
        "instructions, relative to routed VXLAN",
        "64 B and back",
        "the same, to a Service",
        "60 kB and back",
    ]);
    for row in rows {
        let cells = [0, 1, 2].map(|column| cell(row, column).unwrap_or_else(|| "–".to_owned()));
        table.row(std::iter::once(row.layout.label().to_owned()).chain(cells));
    }
    Some(table)
}
