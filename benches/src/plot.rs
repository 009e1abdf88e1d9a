//! Charts: throughput with a bar for each path, and the cost of networks with a bar for each size.

use std::fmt::Write as _;

use crate::figure::Figure;
use crate::report::{Report, Row};
use crate::scale::Scale;

/// Returns an SVG image with the throughput of one TCP stream over each path
pub fn throughput(reports: &[Report]) -> String {
    let panels = reports.iter().map(|report| (title(report), ways(report)));
    image(panels.filter(|(_title, bars)| !bars.is_empty()))
}

/// Returns an SVG image with the costs of networks of different sizes
pub fn scale(networks: &[Scale]) -> String {
    type Value = fn(&Scale) -> f64;
    let figures: [(&str, Value); 4] = [
        ("Resident memory of a weaved, MB", |it| it.resident_mb[0]),
        ("CPU time of an idle host, percent of a core", |it| {
            it.idle_cpu_percent / it.hosts as f64
        }),
        ("Data sent by an idle host, KB/s", |it| it.idle_bytes_per_s / 1e3),
        ("All hosts started at once, until all agree, seconds", |it| {
            it.start_s
        }),
    ];
    image(figures.into_iter().map(|(title, value)| {
        let bars = networks.iter().map(|network| {
            let value = value(network);
            Bar {
                label: format!("{} hosts", network.hosts),
                range: [value; 3],
                is_weaved: true,
                text: format!("{value:.2}"),
            }
        });
        (title.to_owned(), bars.collect())
    }))
}

/// Bar from zero to the middle one of three values
pub(crate) struct Bar {
    pub(crate) label: String,
    /// Lowest, median and highest value
    pub(crate) range: [f64; 3],
    pub(crate) is_weaved: bool,
    pub(crate) text: String,
}

fn title(report: &Report) -> String {
    format!(
        "One TCP stream, Gbit/s: median, lowest–highest of {} rounds. {}, Linux {}",
        report.rounds,
        report.machine.place(),
        report.machine.kernel
    )
}

/// Returns a bar for each path of one kernel
fn ways(report: &Report) -> Vec<Bar> {
    let bar = |row: &Row| {
        let series = row.figures.get(&Figure::OneStream)?;
        let median = series.median()?;
        let ratio = report.ratio(row, Figure::OneStream);
        let ratio = ratio.map_or_else(String::new, |ratio| format!(" ({ratio:.2}×)"));
        Some(Bar {
            label: row.way.label().to_owned(),
            range: [series.low()?, median, series.high()?],
            is_weaved: row.way.is_weaved(),
            text: format!("{median:.2}{ratio}"),
        })
    };
    report.ways.iter().filter_map(bar).collect()
}

/// Returns an image with a titled panel for each list of bars
pub(crate) fn image(panels: impl Iterator<Item = (String, Vec<Bar>)>) -> String {
    let mut body = String::new();
    let mut top = MARGIN;
    for (title, bars) in panels {
        top = panel(&mut body, &title, &bars, top) + MARGIN;
    }
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {top}\" font-family=\"sans-serif\" \
         font-size=\"13\">\n<rect width=\"100%\" height=\"100%\" fill=\"#ffffff\"/>\n{body}</svg>\n"
    )
}

/// Draws a panel, starting at `top`; returns its lower end
fn panel(body: &mut String, title: &str, bars: &[Bar], top: f64) -> f64 {
    let most = bars
        .iter()
        .map(|bar| bar.range[2])
        .fold(f64::MIN_POSITIVE, f64::max);
    let at = |value: f64| LABELS + value / most * (WIDTH - LABELS - VALUES);
    let title = format!("<tspan font-weight=\"bold\">{}</tspan>", escaped(title));
    text(body, MARGIN, top + 14.0, "start", &title);
    let mut middle = top + 28.0 + ROW / 2.0;
    for bar in bars {
        let [low, median, high] = bar.range;
        let color = if bar.is_weaved { "#1b7f79" } else { "#9aa5b1" };
        text(body, LABELS - 8.0, middle + 4.0, "end", &escaped(&bar.label));
        rectangle(body, LABELS, middle - 9.0, at(median) - LABELS, 18.0, color);
        if low < high {
            // The range: a thin line from the lowest to the highest value.
            rectangle(body, at(low), middle - 1.0, at(high) - at(low), 2.0, "#1f2933");
        }
        text(body, at(high) + 8.0, middle + 4.0, "start", &bar.text);
        middle += ROW;
    }
    middle - ROW / 2.0
}

fn rectangle(body: &mut String, x: f64, y: f64, width: f64, height: f64, color: &str) {
    let _infallible = writeln!(
        body,
        "<rect x=\"{x:.1}\" y=\"{y:.1}\" width=\"{width:.1}\" height=\"{height:.1}\" fill=\"{color}\"/>"
    );
}

fn text(body: &mut String, x: f64, y: f64, anchor: &str, text: &str) {
    let _infallible = writeln!(
        body,
        "<text x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"{anchor}\" fill=\"#1f2933\">{text}</text>"
    );
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}

const WIDTH: f64 = 860.0;
const MARGIN: f64 = 16.0;
/// Left end of the bars
const LABELS: f64 = 230.0;
/// Space to the right of the longest bar
const VALUES: f64 = 130.0;
const ROW: f64 = 28.0;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::path::Way;
    use crate::report::tests::report;

    #[test]
    fn length_of_bar_is_proportional_to_median() {
        let ways = [
            (Way::KernelVxlan, [4.0, 8.0, 6.0]),
            (Way::SleeveClear, [3.0, 3.0, 3.0]),
            (Way::Control, [4.0, 8.0, 6.0]),
        ];
        let svg = throughput(&[report(&ways)]);
        // 8 of 8 would be 500 wide.
        assert!(svg.contains("x=\"230.0\" y=\"49.0\" width=\"375.0\""), "{svg}");
        assert!(svg.contains("x=\"230.0\" y=\"77.0\" width=\"187.5\""), "{svg}");
        assert!(svg.contains(">3.00 (0.50×)<"), "{svg}");
    }
}
