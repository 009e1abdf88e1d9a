//! The opening of the page of benchmarks: weaved beside flannel, plain routing and wireguard-go.

use crate::figure::Figure;
use crate::path::Way;
use crate::plot::{self, Bar};
use crate::pods::accelerator::{self, Layout, Load};
use crate::report::Report;

/// Returns five sentences, without those whose figures are missing or withheld
pub(crate) fn sentences(runs: &[Report]) -> Vec<String> {
    let [open_vswitch, bridge] = busy_flows(runs);
    let with_open_vswitch = |load| open_vswitch.and_then(|run| comparison(run, load));
    let sentences = [
        with_open_vswitch(Load::Trip).map(|cost| {
            format!("With Open vSwitch, a short request and its reply on a busy connection take\n{cost}.")
        }),
        with_open_vswitch(Load::Stream).map(|cost| format!("There, 60 kB in each direction take\n{cost}.")),
        bridge
            .and_then(|run| comparison(run, Load::Trip))
            .map(|cost| format!("With a bridge, the short request takes\n{cost}.")),
        runs.iter().find_map(encryption),
        memory(runs),
    ];
    sentences.into_iter().flatten().collect()
}

/// Returns an SVG image of the same comparisons
pub(crate) fn chart(runs: &[Report]) -> String {
    let loads = [(Load::Trip, "64 B and back"), (Load::Stream, "60 kB and back")];
    let kernel_paths = busy_flows(runs).into_iter().flatten();
    let costs = kernel_paths.flat_map(|run| loads.map(|(load, label)| cost_panel(run, load, label)));
    plot::image(costs.chain([runs.iter().find_map(encryption_panel)]).flatten())
}

/// Returns the runs that have measured busy flows: with Open vSwitch, and with a bridge
fn busy_flows(runs: &[Report]) -> [Option<&Report>; 2] {
    [true, false].map(|has_open_vswitch| {
        runs.iter()
            .find(|run| run.has_open_vswitch == has_open_vswitch && !run.accelerator.is_empty())
    })
}

/// The clock of the guest for busy flows counts instructions
const fn unit_of_cost(run: &Report) -> &'static str {
    if run.machine.is_guest {
        "instructions"
    } else {
        "CPU time"
    }
}

fn comparison(run: &Report, load: Load) -> Option<String> {
    let unit = unit_of_cost(run);
    let relative_to = |rival| accelerator::ratio(&run.accelerator, Layout::On, rival, load);
    Some(format!(
        "{:.2}× the {unit} of flannel's layout, and {:.2}× the {unit} of plain routing",
        relative_to(Layout::Flannel)?,
        relative_to(Layout::Routed)?
    ))
}

fn encryption(run: &Report) -> Option<String> {
    let gigabits = |way| run.series(way, Figure::OneStream)?.median();
    Some(format!(
        "With a password, one TCP stream reaches {:.1} Gbit/s where wireguard-go reaches {:.1},\n\
         and a round trip takes {:.2}× its time.",
        gigabits(Way::SleeveEncrypted)?,
        gigabits(Way::WireguardGo)?,
        run.ratio_between(Way::SleeveEncrypted, Way::WireguardGo, Figure::Exchange)?
    ))
}

fn memory(runs: &[Report]) -> Option<String> {
    let plain = runs.iter().filter_map(|run| run.rest.as_ref());
    let encrypted = plain.clone().filter_map(|idle| idle.with_password.as_deref());
    let most = plain
        .chain(encrypted)
        .map(|idle| idle.resident_mb[3])
        .reduce(f64::max)?;
    Some(format!(
        "An idle weaved with three peers takes up to {most:.1} MB of memory."
    ))
}

fn cost_panel(run: &Report, load: Load, label: &str) -> Option<(String, Vec<Bar>)> {
    let layouts = [
        (Layout::On, "weaved"),
        (Layout::Routed, "plain routing"),
        (Layout::Flannel, "flannel's layout"),
    ];
    let bars = layouts.into_iter().map(|(layout, name)| {
        let ratio = accelerator::ratio(&run.accelerator, layout, Layout::Flannel, load)?;
        Some(Bar {
            label: name.to_owned(),
            range: [ratio; 3],
            is_weaved: layout == Layout::On,
            text: format!("{ratio:.2}×"),
        })
    });
    let backend = run.backend();
    let title = format!("{backend}, {label}: {}, lower is better", unit_of_cost(run));
    Some((title, bars.collect::<Option<_>>()?))
}

fn encryption_panel(run: &Report) -> Option<(String, Vec<Bar>)> {
    let ways = [
        (Way::SleeveEncrypted, "weaved with a password"),
        (Way::WireguardGo, "wireguard-go"),
    ];
    let bars = ways.into_iter().map(|(way, name)| {
        let series = run.series(way, Figure::OneStream)?;
        let median = series.median()?;
        Some(Bar {
            label: name.to_owned(),
            range: [series.low()?, median, series.high()?],
            is_weaved: way.is_weaved(),
            text: format!("{median:.1} Gbit/s"),
        })
    });
    let title = "One encrypted TCP stream: median and range of the throughput, higher is better";
    Some((title.to_owned(), bars.collect::<Option<_>>()?))
}
