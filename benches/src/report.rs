//! Results of a run, as text and as JSON.

use std::collections::BTreeMap;
use std::fmt;

use lab::docker::Release;
use lab::requirement::Kernel;
use serde::{Deserialize, Serialize};

use crate::containers::{self, Starts};
use crate::figure::Figure;
use crate::growth::Growth;
use crate::idle::Idle;
use crate::load::flood::{self, Flood};
use crate::load::setups::{self, Setups};
use crate::machine::Machine;
use crate::names::{self, Names};
use crate::path::{Conditions, Way};
use crate::pods::{Pods, Policies, PolicyCosts, ipv6};
use crate::scale::{self, Scale};
use crate::series::Series;
use crate::table::Table;
use crate::traffic::{self, ShapeCosts};
use crate::{control, failover, moves, stress};

/// All results of one run
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Report {
    /// Command line of a published run
    #[serde(default)]
    pub command: String,
    /// The machine
    pub machine: Machine,
    /// The hosts use Open vSwitch
    pub has_open_vswitch: bool,
    /// Number of rounds
    pub rounds: u16,
    /// One row for each path
    pub ways: Vec<Row>,
    /// Costs of each shape of traffic, if measured
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub traffic: Vec<ShapeCosts>,
    /// First pings of newly attached containers, in ms, if measured
    pub newcomers: Series,
    /// A stream during floods, one sample per round, if measured
    pub floods: Vec<Flood>,
    /// Flow setups, one sample per round, if measured
    pub setups: Vec<Setups>,
    /// An idle weaved, if measured
    pub rest: Option<Idle>,
    /// Responses of a DNS server, one sample per round, if measured
    #[serde(default)]
    pub names: Vec<Names>,
    /// Forwarders of external names, if measured
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub forwarding: Vec<names::forwarding::Forwarding>,
    /// Starts of Docker containers, one sample per round, if measured
    #[serde(default)]
    pub containers: Vec<Starts>,
    /// Projects that move from a failed host, one sample per round, if measured
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failovers: Vec<failover::Failover>,
    /// Moves of addresses and routers, one sample per round, if measured
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<moves::Moves>,
    /// A small flow beside restarts and overload, one sample per round, if measured
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stress: Vec<stress::Stress>,
    /// A weaved beside many routes or containers, if measured
    #[serde(default)]
    pub growth: Option<Growth>,
    /// Pods of Kubernetes, if measured
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pods: Option<Pods>,
    /// Network policies in a cluster, if measured
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policies: Option<Policies>,
    /// The cost of policies for packets, if measured
    #[serde(default, alias = "switch_policies", skip_serializing_if = "Option::is_none")]
    pub policy_costs: Option<PolicyCosts>,
    /// The cost of an attach with policies, if measured
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy_attaches: Option<crate::pods::PolicyAttaches>,
    /// The time of lookups under a policy by domain name, if measured
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub domain_lookups: Option<crate::pods::DomainLookups>,
    /// The cost of IPv6, one sample per round, if measured
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ipv6: Vec<ipv6::Ipv6Costs>,
    /// Networks of many hosts, if measured
    #[serde(default)]
    pub networks: Vec<Scale>,
}

/// Results that are shown and replaced together
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    Traffic,
    Paths,
    Newcomers,
    Flood,
    Setups,
    Idle,
    Names,
    Containers,
    Failover,
    Moves,
    Stress,
    Pods,
    Policies,
    Domains,
    Ipv6,
    Growth,
    Networks,
}

/// All parts, in the order of the text
const PARTS: [Part; 17] = [
    Part::Traffic,
    Part::Paths,
    Part::Newcomers,
    Part::Flood,
    Part::Setups,
    Part::Idle,
    Part::Names,
    Part::Containers,
    Part::Failover,
    Part::Moves,
    Part::Stress,
    Part::Pods,
    Part::Policies,
    Part::Domains,
    Part::Ipv6,
    Part::Growth,
    Part::Networks,
];

/// Results of one path
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Row {
    /// The path
    pub way: Way,
    /// Samples of each quantity, one per round
    pub figures: BTreeMap<Figure, Series>,
    /// Settings of its hosts
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conditions: Option<Conditions>,
    /// Reason for missing samples
    pub missing: Option<String>,
}

/// Tables of the paths, with their columns
const TABLES: [(&str, &[Figure]); 4] = [
    (
        "throughput",
        &[Figure::OneStream, Figure::EightStreams, Figure::SmallPackets],
    ),
    (
        "latency",
        &[
            Figure::RoundTrip,
            Figure::SlowRoundTrip,
            Figure::FirstPacket,
            Figure::FirstPing,
        ],
    ),
    ("both ends in one thread", &[Figure::Exchange, Figure::PacketCost]),
    (
        "cost of one stream",
        &[Figure::PacedCpu, Figure::DaemonCpu, Figure::MachineCpu],
    ),
];

impl Report {
    /// Returns the name of the back end, for the start of a title
    pub(crate) const fn backend(&self) -> &'static str {
        if self.has_open_vswitch {
            "Open vSwitch"
        } else {
            "Bridge"
        }
    }

    /// Creates a report of this machine without results
    pub fn here(rounds: u16) -> Self {
        Self {
            machine: Machine::here(),
            has_open_vswitch: Kernel::OpenVswitch.lacks().is_none(),
            rounds,
            ..Self::default()
        }
    }

    /// Returns the costs of the shape with this name
    pub(crate) fn shape(&self, name: &str) -> Option<&ShapeCosts> {
        self.traffic.iter().find(|costs| costs.shape == name)
    }

    /// Returns the samples of a path
    pub fn series(&self, way: Way, figure: Figure) -> Option<&Series> {
        let row = self.ways.iter().find(|row| row.way == way)?;
        row.figures.get(&figure)
    }

    /// Returns the ratios of the control: the same path, measured twice in each round
    ///
    /// They are 1 on a machine without other load.
    pub fn control(&self, figure: Figure) -> Option<Series> {
        let again = self.series(Way::Control, figure)?;
        Some(again.ratios_to(self.series(Way::KernelVxlan, figure)?))
    }

    /// Returns the median ratio to the kernel's VXLAN device on a bridge, by round; none unless the control is steady
    pub fn ratio(&self, row: &Row, figure: Figure) -> Option<f64> {
        self.ratio_between(row.way, Way::KernelVxlan, figure)
    }

    /// Returns the median ratio of two paths, by round; none unless the control is steady
    pub(crate) fn ratio_between(&self, way: Way, reference: Way, figure: Figure) -> Option<f64> {
        self.control(figure).filter(control::is_steady)?;
        self.series(way, figure)?
            .ratio_to(self.series(reference, figure)?)
    }

    /// Returns the measured parts with their texts
    pub(crate) fn parts(&self) -> impl Iterator<Item = (Part, String)> {
        PARTS
            .into_iter()
            .filter_map(|part| Some((part, self.text(part)?)))
    }

    /// Returns the tables of a part
    pub(crate) fn tables(&self, part: Part) -> Vec<Table> {
        let tables: Vec<Option<Table>> = match part {
            Part::Paths => {
                let tables = TABLES.map(|(name, figures)| self.paths(name, figures));
                tables.into_iter().chain([self.conditions()]).collect()
            }
            Part::Traffic => vec![traffic::table(&self.traffic, self.machine.is_guest)],
            Part::Newcomers => vec![self.newcomers()],
            Part::Flood => vec![flood::table(&self.floods)],
            Part::Setups => vec![setups::table(&self.setups)],
            Part::Idle => vec![self.rest.as_ref().map(Idle::table)],
            Part::Names => vec![
                names::table(&self.names),
                names::forwarding::table(&self.forwarding),
            ],
            Part::Containers => Release::ALL
                .map(|docker| containers::table(docker, &self.containers))
                .to_vec(),
            Part::Failover => vec![failover::table(&self.failovers)],
            Part::Moves => vec![moves::table(&self.moves)],
            Part::Stress => vec![stress::table(&self.stress)],
            Part::Pods => self.pods.as_ref().map(Pods::tables).unwrap_or_default(),
            Part::Policies => vec![
                self.policy_costs.map(|it| it.table(self.has_open_vswitch)),
                self.policies.as_ref().map(Policies::table),
                self.policy_attaches
                    .as_ref()
                    .map(crate::pods::PolicyAttaches::table),
            ],
            Part::Domains => vec![
                self.domain_lookups
                    .as_ref()
                    .map(crate::pods::DomainLookups::table),
            ],
            Part::Ipv6 => vec![ipv6::table(&self.ipv6, self.has_open_vswitch)],
            Part::Growth => vec![self.growth.as_ref().map(Growth::table)],
            Part::Networks => vec![self.networks.first().map(|_any| scale::table(&self.networks))],
        };
        tables.into_iter().flatten().collect()
    }

    /// Returns a part in Markdown, if it is measured
    fn text(&self, part: Part) -> Option<String> {
        let mut blocks: Vec<String> = self.tables(part).iter().map(Table::to_string).collect();
        if part == Part::Paths {
            let missing = |row: &Row| Some(format!("{}: {}\n", row.way.label(), row.missing.as_ref()?));
            blocks.extend(self.ways.iter().filter_map(missing));
        } else if part == Part::Traffic {
            blocks.extend(traffic::skipped_rival(&self.traffic));
        }
        (!blocks.is_empty()).then(|| blocks.join("\n"))
    }

    /// Removes the results of a part
    pub(crate) fn remove(&mut self, part: Part) {
        match part {
            Part::Paths => self.ways.clear(),
            Part::Traffic => self.traffic.clear(),
            Part::Newcomers => self.newcomers = Series::default(),
            Part::Flood => self.floods.clear(),
            Part::Setups => self.setups.clear(),
            Part::Idle => self.rest = None,
            Part::Names => (self.names, self.forwarding) = Default::default(),
            Part::Containers => self.containers.clear(),
            Part::Failover => self.failovers.clear(),
            Part::Moves => self.moves.clear(),
            Part::Stress => self.stress.clear(),
            Part::Pods => self.pods = None,
            Part::Policies => {
                self.policies = None;
                self.policy_costs = None;
                self.policy_attaches = None;
            }
            Part::Domains => self.domain_lookups = None,
            Part::Ipv6 => self.ipv6.clear(),
            Part::Growth => self.growth = None,
            Part::Networks => self.networks.clear(),
        }
    }

    /// Returns a table of the paths with these columns, if any is measured
    fn paths(&self, name: &str, figures: &[Figure]) -> Option<Table> {
        let mut figures = figures.to_vec();
        figures.retain(|figure| self.ways.iter().any(|row| row.figures.contains_key(figure)));
        let labels = figures.iter().map(|figure| figure.label());
        let mut table = Table::new(std::iter::once(name).chain(labels));
        let has_any = |row: &&Row| figures.iter().any(|figure| row.figures.contains_key(figure));
        for row in self.ways.iter().filter(has_any) {
            let cells = figures.iter().map(|figure| self.cell(row, *figure));
            table.row(std::iter::once(row.way.label().to_owned()).chain(cells));
        }
        (!figures.is_empty()).then_some(table)
    }

    fn conditions(&self) -> Option<Table> {
        let mut table = Table::new(["conditions", "br_netfilter", "conntrack", "rmem_max", "wmem_max"]);
        let rows = self
            .ways
            .iter()
            .filter_map(|row| Some((row.way, row.conditions?)));
        for (way, it) in rows.clone() {
            let switches = [it.br_netfilter, it.conntrack].map(|is_on| if is_on { "on" } else { "off" });
            let words = [way.label()].into_iter().chain(switches).map(str::to_owned);
            table.row(words.chain([it.rmem_max, it.wmem_max].map(|limit| limit.to_string())));
        }
        (rows.count() > 0).then_some(table)
    }

    fn newcomers(&self) -> Option<Table> {
        let pairs = self.newcomers.count();
        let mut table = Table::new(["newly attached containers", &format!("{pairs} pairs")]);
        table.row(["first ping with ARP, ms".to_owned(), self.newcomers.to_string()]);
        (pairs > 0).then_some(table)
    }

    fn cell(&self, row: &Row, figure: Figure) -> String {
        let Some(series) = row.figures.get(&figure) else {
            return "–".to_owned();
        };
        if row.way == Way::KernelVxlan || self.series(Way::KernelVxlan, figure).is_none() {
            return series.to_string();
        }
        format!("{series} **{}**", control::shown(self.ratio(row, figure)))
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}, {} rounds", self.machine, self.rounds)?;
        self.parts().try_for_each(|(_part, text)| write!(f, "\n{text}"))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::machine::tests::some_machine;

    /// Returns a report with three rounds of one stream on the machine's own kernel
    pub(crate) fn report(ways: &[(Way, [f64; 3])]) -> Report {
        let row = |(way, samples): &(Way, [f64; 3])| Row {
            way: *way,
            figures: BTreeMap::from([(Figure::OneStream, samples.iter().copied().collect())]),
            conditions: None,
            missing: None,
        };
        Report {
            machine: some_machine(false),
            rounds: 3,
            ways: ways.iter().map(row).collect(),
            ..Report::default()
        }
    }

    #[test]
    fn report_lists_results_and_missing_paths() {
        let mut report = report(&[
            (Way::KernelVxlan, [4.0, 5.0, 3.0]),
            (Way::SleeveClear, [2.0, 2.5, 1.5]),
            (Way::Control, [4.0, 5.0, 3.0]),
        ]);
        report.ways.push(Row {
            way: Way::Fastdp,
            figures: BTreeMap::new(),
            conditions: None,
            missing: Some("no Open vSwitch".to_owned()),
        });
        let expected = "\
native, Linux 6.1.0, 2 × CPU, load 0.10 at the start, 3 rounds

| throughput              | 1 TCP stream, Gbit/s       |
|-------------------------|----------------------------|
| kernel VXLAN + bridge   | 4.00 (3.00–5.00)           |
| sleeve, clear           | 2.00 (1.50–2.50) **0.50×** |
| control: the same again | 4.00 (3.00–5.00) **1.00×** |

fastdp: no Open vSwitch
";
        assert_eq!(report.to_string(), expected);
    }

    #[test]
    fn report_survives_json_round_trip() {
        let report = report(&[(Way::KernelVxlan, [4.0, 5.0, 3.0])]);
        let text = serde_json::to_string(&report).unwrap();
        assert_eq!(serde_json::from_str::<Report>(&text).unwrap(), report);
        // Reports of earlier versions without names are accepted, too.
        let without = text.replace(r#","names":[],"containers":[]"#, "");
        assert_ne!(without, text);
        assert_eq!(serde_json::from_str::<Report>(&without).unwrap(), report);
    }

    #[test]
    fn ratios_are_withheld_if_the_control_is_off() {
        let noisy = report(&[
            (Way::KernelVxlan, [4.0; 3]),
            (Way::FastdpRelay, [5.64; 3]),
            (Way::Control, [4.3; 3]),
        ]);
        let text = noisy.text(Part::Paths).unwrap();
        assert!(text.contains("5.64 **?**") && !text.contains('×'), "{text}");
    }
}
