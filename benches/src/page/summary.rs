//! The opening of the page of benchmarks: weaved beside flannel, plain routing and wireguard-go.

use crate::figure::Figure;
use crate::path::Way;
use crate::plot::{self, Bar};
use crate::report::Report;
use crate::traffic::{Layout, OF_OLDEST_KERNEL};

/// Shapes of the comparisons
const POOL: &str = "pool-policies";
const NEW_CONNECTIONS: &str = "new-policies";
const POOL_WITHOUT_ACCELERATOR: &str = "off-pool-policies";

/// Returns six sentences, without those whose figures are missing or withheld
pub(super) fn sentences(runs: &[Report]) -> Vec<String> {
    let sentence = |opening: &str, shape| Some(format!("{opening}\n{}.", comparison(runs, shape)?));
    let sentences = [
        applications(runs),
        sentence(
            "Through a Service and under policies, a request on a pool of slow connections takes",
            POOL,
        ),
        sentence("On a new connection, it takes", NEW_CONNECTIONS),
        sentence(
            "Without the accelerator, as before Linux 6.1, the pool takes",
            POOL_WITHOUT_ACCELERATOR,
        ),
        runs.iter().find_map(encryption),
        memory(runs),
    ];
    sentences.into_iter().flatten().collect()
}

/// Returns an SVG image of the same comparisons
pub(super) fn chart(runs: &[Report]) -> String {
    let shapes = [(POOL, "a pool"), (NEW_CONNECTIONS, "new connections")];
    let kernel_paths = traffic_runs(runs).into_iter().flatten();
    let costs = kernel_paths.flat_map(|run| shapes.map(|(shape, label)| cost_panel(run, shape, label)));
    plot::image(costs.chain([runs.iter().find_map(encryption_panel)]).flatten())
}

/// Returns the runs that have measured the shapes of traffic: with Open vSwitch, and with a bridge
pub(super) fn traffic_runs(runs: &[Report]) -> [Option<&Report>; 2] {
    [true, false].map(|has_open_vswitch| {
        runs.iter()
            .filter(|run| run.shape(OF_OLDEST_KERNEL).is_none())
            .find(|run| run.has_open_vswitch == has_open_vswitch && !run.traffic.is_empty())
    })
}

/// The clock of the guest for these shapes counts instructions
const fn unit_of_cost(run: &Report) -> &'static str {
    if run.machine.is_guest {
        "instructions"
    } else {
        "CPU time"
    }
}

fn applications(runs: &[Report]) -> Option<String> {
    let [_open_vswitch, bridge] = traffic_runs(runs);
    let ratio = |shape| bridge?.shape(shape)?.steady_ratio(Layout::Weaved);
    Some(format!(
        "With a bridge, through a Service and under policies, a request to Redis takes {:.2}× the CPU time that it \
         takes with\nflannel's layout, and one to nginx {:.2}×. A byte of iperf3 takes {:.2}×.",
        ratio("redis-policies")?,
        ratio("nginx-policies")?,
        ratio("iperf")?
    ))
}

fn comparison(runs: &[Report], shape: &str) -> Option<String> {
    let [open_vswitch, bridge] =
        traffic_runs(runs).map(|run| run?.shape(shape)?.steady_ratio(Layout::Weaved));
    Some(format!(
        "{:.2}× the instructions of flannel's layout with Open vSwitch, and {:.2}× its CPU time with a bridge",
        open_vswitch?, bridge?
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

fn cost_panel(run: &Report, shape: &str, label: &str) -> Option<(String, Vec<Bar>)> {
    let layouts = [
        (Layout::Weaved, "weaved, with policies"),
        (Layout::Routed, "plain routing"),
        (Layout::Flowtable, "flannel's layout, flowtable"),
        (Layout::Flannel, "flannel's layout"),
    ];
    let costs = run.shape(shape)?;
    let bars = layouts.into_iter().filter_map(|(layout, name)| {
        let ratio = costs.steady_ratio(layout)?;
        Some(Bar {
            label: name.to_owned(),
            range: [ratio; 3],
            is_weaved: layout == Layout::Weaved,
            text: format!("{ratio:.2}×"),
        })
    });
    let backend = run.backend();
    let title = format!(
        "{backend}, {label} to a Service: {}, lower is better",
        unit_of_cost(run)
    );
    Some((title, bars.collect()))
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
