//! The samples of each shape, and their table.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::counters::Shares;
use super::network::Layout;
use super::shape::shapes;
use crate::control;
use crate::series::Series;
use crate::table::Table;

/// Costs of a request with its reply: nanoseconds of CPU time, or instructions
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct ShapeCosts {
    pub(crate) shape: String,
    /// Client, server, and the kernel between them
    pub(super) ends: BTreeMap<Layout, Series>,
    /// Both weaveds, with all that they do meanwhile
    pub(super) daemons: Series,
    /// Share of a core that they take without the traffic
    pub(super) resting_rate: f64,
    pub(super) requests_per_second: Series,
    pub(super) shares: Shares,
}

impl ShapeCosts {
    /// Returns the cost of a layout relative to flannel's; none if the control is off
    pub(crate) fn steady_ratio(&self, layout: Layout) -> Option<f64> {
        self.ratio(layout).filter(|_ratio| self.is_steady())
    }

    /// Returns the ratio of the means: a median would leave out the work that weaved does every few seconds
    pub(crate) fn ratio(&self, layout: Layout) -> Option<f64> {
        let mut cost = self.ends.get(&layout)?.mean()?;
        if layout == Layout::Weaved {
            cost += self.added_by_daemons()?;
        }
        Some(cost / self.reference()?)
    }

    /// Returns false if other load has changed the control; instructions have none
    pub(crate) fn is_steady(&self) -> bool {
        let both = self
            .ends
            .get(&Layout::Control)
            .zip(self.ends.get(&Layout::Flannel));
        both.is_none_or(|(again, first)| control::is_steady(&again.ratios_to(first)))
    }

    /// Returns a line for progress reports, which has the ratios even if the control is off
    pub(super) fn progress(&self) -> String {
        let ratios = self
            .ends
            .keys()
            .map(|layout| format!("{layout:?} {:.3}", self.ratio(*layout).unwrap_or_default()));
        format!(
            "{}; daemons {:.3}, past the switch {}",
            Vec::from_iter(ratios).join(", "),
            self.ratio_of_daemons().unwrap_or_default(),
            percent(self.shares.past_switch)
        )
    }

    fn reference(&self) -> Option<f64> {
        self.ends.get(&Layout::Flannel)?.mean()
    }

    fn ratio_of_daemons(&self) -> Option<f64> {
        Some(self.added_by_daemons()? / self.reference()?)
    }

    /// Returns the cost of the daemons above their resting rate
    fn added_by_daemons(&self) -> Option<f64> {
        let resting = self.resting_rate * 1e9 / self.requests_per_second.mean()?;
        Some((self.daemons.mean()? - resting).max(0.0))
    }

    /// Returns the ratio of weaved with all CPU time of the daemons
    fn gross_ratio(&self) -> Option<f64> {
        Some((self.ends.get(&Layout::Weaved)?.mean()? + self.daemons.mean()?) / self.reference()?)
    }

    /// Returns the ratio of a layout as tables show it; none if the layout is not measured
    pub(crate) fn cell(&self, layout: Layout) -> Option<String> {
        self.ends
            .contains_key(&layout)
            .then(|| control::shown(self.steady_ratio(layout)))
    }
}

/// Returns the table, without the columns that no row has
pub(crate) fn table(rows: &[ShapeCosts], counts_instructions: bool) -> Option<Table> {
    type Cell = fn(&ShapeCosts) -> Option<String>;
    let (title, reference) = match counts_instructions {
        true => (
            "instructions, relative to flannel's layout",
            "flannel's, 1000 a request",
        ),
        false => (
            "CPU time, relative to flannel's layout",
            "flannel's, µs a request",
        ),
    };
    let mut columns: Vec<(&str, Cell)> = vec![
        ("weaved", |row| Some(format!("**{}**", row.cell(Layout::Weaved)?))),
        ("of that, daemons", |row| {
            Some(format!("{:.2}", row.ratio_of_daemons()?))
        }),
        ("at rest, % of a core", |row| {
            Some(format!("{:.1}", row.resting_rate * 100.0))
        }),
        ("with that", |row| {
            Some(control::shown(row.gross_ratio().filter(|_ratio| row.is_steady())))
        }),
        ("past the switch", |row| Some(percent(row.shares.past_switch))),
        ("past VXLAN", |row| row.shares.past_vxlan.map(percent)),
        ("flowtable", |row| row.cell(Layout::Flowtable)),
        ("plain routing", |row| row.cell(Layout::Routed)),
        ("control", |row| row.cell(Layout::Control)),
        (reference, |row| Some(format!("{:.1}", row.reference()? / 1e3))),
        ("requests/s", |row| {
            Some(format!("{:.0}", row.requests_per_second.mean()?))
        }),
        ("`--shape`", |row| Some(format!("`{}`", row.shape))),
    ];
    columns.retain(|(_heading, cell)| rows.iter().any(|row| cell(row).is_some()));
    let mut table = Table::new(
        [title]
            .into_iter()
            .chain(columns.iter().map(|(heading, _cell)| *heading)),
    );
    for shape in shapes() {
        for row in rows.iter().filter(|row| row.shape == shape.name) {
            let cells = columns
                .iter()
                .map(|(_heading, cell)| cell(row).unwrap_or_else(|| "–".to_owned()));
            table.row([shape.label()].into_iter().chain(cells));
        }
    }
    (!rows.is_empty()).then_some(table)
}

/// Returns the reason if the table lacks a rival
pub(crate) fn skipped_rival(rows: &[ShapeCosts]) -> Option<String> {
    let is_skipped = !rows.first()?.ends.contains_key(&Layout::Flowtable);
    is_skipped.then(|| "The layout with a flowtable is skipped: this kernel has no flowtables.\n".to_owned())
}

fn percent(share: f64) -> String {
    format!("{:.0} %", share * 100.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::tests::report;
    use crate::target;

    fn pool(control: f64) -> ShapeCosts {
        let costs = [
            (Layout::Weaved, 47.0),
            (Layout::Flannel, 100.0),
            (Layout::Control, control),
        ];
        ShapeCosts {
            shape: "pool".to_owned(),
            ends: costs
                .map(|(layout, cost)| (layout, Series::from_iter([cost; 3])))
                .into(),
            daemons: Series::from_iter([5.0, 35.0, 5.0]),
            resting_rate: 0.5,
            requests_per_second: Series::from_iter([1e8; 3]),
            ..ShapeCosts::default()
        }
    }

    #[test]
    fn rare_work_of_the_daemons_counts_above_their_resting_rate() {
        assert_eq!(pool(100.0).gross_ratio(), Some(0.62));
        assert_eq!(pool(100.0).steady_ratio(Layout::Weaved), Some(0.57));
        assert_eq!(pool(100.0).steady_ratio(Layout::Control), Some(1.0));
    }

    #[test]
    fn shape_is_judged_by_the_bound_of_its_back_end_if_the_control_is_steady() {
        for (has_open_vswitch, control, verdict) in [
            (false, 100.0, "| met"),
            (true, 100.0, "not met"),
            (false, 110.0, "not judged"),
        ] {
            let mut report = report(&[]);
            report.has_open_vswitch = has_open_vswitch;
            report.traffic = vec![pool(control)];
            let text = target::table(&[report]).to_string();
            assert!(text.lines().count() == 3 && text.contains(verdict), "{text}");
        }
    }
}
