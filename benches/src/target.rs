//! Performance targets.

mod list;

use self::list::targets;
use crate::figure::Figure;
use crate::path::Way;
use crate::report::Report;
use crate::series::Series;
use crate::table::Table;
use crate::traffic::{Layout, ShapeCosts};

/// Kernel of a target
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    /// With Open vSwitch
    OpenVswitch,
    /// With a bridge
    Bridge,
    /// The machine's own kernel
    Native,
    /// Every measured kernel; the worst result counts
    Everywhere,
}

/// A bound
#[derive(Debug, Clone, Copy)]
enum Bound {
    AtLeast(f64),
    AtMost(f64),
}

/// Source of the values to judge, one per round
enum Source {
    /// The first path relative to the second
    Ratio(Way, Way, Figure),
    /// The cost of the shape with this name, relative to flannel's layout
    Shape(&'static str),
    Other(fn(&Report) -> Option<Series>),
}

impl Source {
    fn values(&self, report: &Report) -> Option<Series> {
        match self {
            Self::Ratio(way, to, figure) => Some(
                report
                    .series(*way, *figure)?
                    .ratios_to(report.series(*to, *figure)?),
            ),
            Self::Shape(name) => Some(Series::from_iter(report.shape(name)?.ratio(Layout::Weaved))),
            Self::Other(values) => values(report),
        }
    }

    /// Returns false if other load of the machine changed the control too much
    fn is_judged(&self, report: &Report) -> bool {
        let figure = match self {
            Self::Ratio(_, _, figure) => figure,
            Self::Shape(name) => return report.shape(name).is_some_and(ShapeCosts::is_steady),
            Self::Other(_) => return true,
        };
        let control = report.control(*figure).and_then(|ratios| ratios.middle_half());
        control.is_none_or(|(low, high)| low >= 1.0 - TOLERANCE && high <= 1.0 + TOLERANCE)
    }
}

/// Largest deviation of a path from itself in the same round, in half of the rounds
const TOLERANCE: f64 = 0.1;

struct Target {
    what: String,
    place: Place,
    measured: Source,
    bound: Bound,
    aim: Option<f64>,
    unit: &'static str,
}

/// Returns a table of all measured targets with their verdicts
///
/// The median determines the verdict. Throughput is judged only if the control of the same run is steady. If the bound
/// is inside the interquartile range, another run may give another verdict, which the table notes.
pub fn table(reports: &[Report]) -> Table {
    let mut table = Table::new([
        "target",
        "kernel",
        "bound",
        "aim",
        "median",
        "interquartile range",
        "",
    ]);
    for target in targets() {
        let Some((place, measured)) = target.find(reports) else {
            continue;
        };
        let unit = target.unit;
        let (sign, bound) = match target.bound {
            Bound::AtLeast(bound) => ("≥", bound),
            Bound::AtMost(bound) => ("≤", bound),
        };
        let aim = target
            .aim
            .map_or_else(|| "–".to_owned(), |aim| format!("{aim}{unit}"));
        let decimals = if measured.median < 1000.0 { 2 } else { 0 };
        let number = |value: f64| format!("{value:.decimals$}");
        let (low, high) = measured.middle_half;
        let spread = match low < high {
            true => format!("{}–{}", number(low), number(high)),
            false => "–".to_owned(),
        };
        table.row([
            target.what.clone(),
            place.to_owned(),
            format!("{sign} {bound}{unit}"),
            aim,
            format!("{}{unit}", number(measured.median)),
            spread,
            target.verdict(&measured),
        ]);
    }
    table
}

/// Relevant values of the rounds
#[derive(Debug, Clone, Copy)]
struct Measured {
    median: f64,
    middle_half: (f64, f64),
    is_judged: bool,
}

impl Target {
    /// Returns the relevant values, and the kernel
    fn find(&self, reports: &[Report]) -> Option<(&'static str, Measured)> {
        let measured = reports.iter().filter(|report| self.is_about(report));
        let numbers = measured.filter_map(|report| {
            let rounds = self.measured.values(report)?;
            let measured = Measured {
                median: rounds.median()?,
                middle_half: rounds.middle_half()?,
                is_judged: self.measured.is_judged(report),
            };
            Some((report.machine.place(), measured))
        });
        match self.bound {
            Bound::AtLeast(_) => numbers.min_by(|one, other| one.1.median.total_cmp(&other.1.median)),
            Bound::AtMost(_) => numbers.max_by(|one, other| one.1.median.total_cmp(&other.1.median)),
        }
    }

    fn is_about(&self, report: &Report) -> bool {
        match self.place {
            Place::OpenVswitch => report.has_open_vswitch,
            Place::Bridge => !report.has_open_vswitch,
            Place::Native => !report.machine.is_guest,
            Place::Everywhere => true,
        }
    }

    fn verdict(&self, measured: &Measured) -> String {
        if !measured.is_judged {
            return "not judged: the control varied too much".to_owned();
        }
        let (low, high) = measured.middle_half;
        let (bound, holds, worse) = match self.bound {
            Bound::AtLeast(bound) => (bound, measured.median >= bound, low),
            Bound::AtMost(bound) => (bound, measured.median <= bound, high),
        };
        // An aim is reached only if most rounds reach it, not just the median.
        let reaches_aim = self.aim.is_some_and(|aim| match self.bound {
            Bound::AtLeast(_) => worse >= aim,
            Bound::AtMost(_) => worse <= aim,
        });
        let verdict = match (holds, reaches_aim) {
            (false, _) => "**not met**",
            (true, true) => "met, aim too",
            (true, false) => "met",
        };
        let is_unclear = low < bound && bound < high;
        format!("{verdict}{}", if is_unclear { ", within the noise" } else { "" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::idle::Idle;
    use crate::names::tests::sample;
    use crate::report::tests::report;

    #[test]
    fn lists_only_measured_targets() {
        let ways = [
            (Way::KernelVxlan, [10.0, 10.0, 10.0]),
            (Way::SleeveClear, [3.0, 4.0, 3.9]),
            (Way::SleeveEncrypted, [1.0, 1.0, 5.0]),
        ];
        let text = table(&[report(&ways)]).to_string();
        let lines: Vec<&str> = text.lines().skip(2).collect();
        assert_eq!(lines.len(), 2, "{text}");
        let has = |line: usize, cells: [&str; 3]| {
            let found: Vec<&str> = lines[line].split('|').map(str::trim).collect();
            assert_eq!(found[5..8], cells, "{text}");
        };
        has(0, ["0.39×", "0.30–0.40", "met, within the noise"]);
        has(1, ["0.10×", "0.10–0.50", "**not met**, within the noise"]);
    }

    #[test]
    fn checks_response_time_and_rate_of_dns() {
        let mut report = report(&[]);
        report.names = [0.2, 0.4, 0.3].map(|p95| sample(p95, 30_000)).to_vec();
        let text = table(&[report]).to_string();
        let lines: Vec<&str> = text.lines().skip(2).collect();
        assert_eq!(lines.len(), 2, "{text}");
        let has = |line: usize, cells: [&str; 2]| {
            let found: Vec<&str> = lines[line].split('|').map(str::trim).collect();
            assert_eq!([found[5], found[7]], cells, "{text}");
        };
        has(0, ["0.30 ms", "met"]);
        has(1, ["15000/s", "**not met**"]);
    }

    #[test]
    fn checks_idle_memory_without_and_with_a_password() {
        let idle = |resident, with_password| Idle {
            resident_mb: [9.0, 9.0, 9.0, resident],
            with_password,
            ..Idle::default()
        };
        let mut report = report(&[]);
        report.rest = Some(idle(11.5, Some(Box::new(idle(13.0, None)))));
        let text = table(&[report]).to_string();
        let has = |value, verdict| {
            text.lines()
                .any(|line| line.contains(value) && line.contains(verdict))
        };
        assert!(
            has("| 11.50 MB", "| met") && has("| 1.50 MB", "not met"),
            "{text}"
        );
    }

    #[test]
    fn aim_is_reached_if_most_rounds_reach_it() {
        let ways = |samples| [(Way::KernelVxlan, [10.0; 3]), (Way::SleeveClear, samples)];
        let verdict = |samples| table(&[report(&ways(samples))]).to_string();
        assert!(verdict([5.0, 6.0, 7.0]).contains("met, aim too"));
        assert!(!verdict([4.0, 6.0, 7.0]).contains("aim too"));
    }

    #[test]
    fn throughput_is_not_judged_on_a_machine_with_other_load() {
        let verdict = |control| {
            let ways = [
                (Way::KernelVxlan, [10.0; 3]),
                (Way::SleeveClear, [5.0; 3]),
                (Way::Control, control),
            ];
            table(&[report(&ways)]).to_string()
        };
        assert!(verdict([9.5, 10.0, 10.8]).contains("| met"));
        assert!(verdict([6.0, 10.0, 14.0]).contains("not judged"));
    }
}
