//! weave-bench: measurements of whole paths between two hosts, compared with the kernel's own VXLAN.
//!
//! All paths exist from the start, and each round measures each once, so that other load of the machine affects all
//! equally.
#![forbid(unsafe_code)]
// This program prints its results.
#![allow(clippy::print_stdout, clippy::print_stderr)]

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use benches::figure::Measure;
use benches::path::Way;
use benches::plan::Plan;
use benches::report::Report;
use benches::table::Table;
use benches::{page, plot, run, scale, target, traffic};
use clap::builder::PossibleValuesParser;
use clap::{Parser, Subcommand};
use lab::topology::Lab;

/// Measures every path between two hosts, and the resources of weaved
#[derive(Debug, Parser)]
#[command(name = "weave-bench", version, after_help = EXAMPLES, args_conflicts_with_subcommands = true)]
struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    /// Number of rounds
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: Option<u16>,
    /// Run two rounds of short measurements
    #[arg(long)]
    quick: bool,
    /// Measure only this path, and the kernel's VXLAN for comparison; can be repeated
    #[arg(long, value_name = "WAY", value_delimiter = ',')]
    only: Vec<Way>,
    /// Run only this measurement; can be repeated
    #[arg(long, value_name = "WHAT", value_delimiter = ',')]
    measure: Vec<Measure>,
    /// Also measure boringtun, with this program
    #[arg(long, value_name = "PROGRAM")]
    boringtun: Option<PathBuf>,
    /// Also write every sample to this file
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start networks of many hosts on this machine, and measure how soon they agree and what they cost
    Scale {
        /// Numbers of hosts, 10 to 250 each
        #[arg(long, value_name = "COUNT,...", value_delimiter = ',', default_values_t = [25, 40, 100, 200],
            value_parser = clap::value_parser!(u8).range(10..=250))]
        hosts: Vec<u8>,
        /// Also start networks of 100 hosts or more with the release before, from the directory WEAVE_RELEASES
        #[arg(long)]
        with_previous: bool,
        /// Connect the hosts in a ring, so that few of them have relays, as in a guest
        #[arg(long, conflicts_with = "with_previous")]
        ring: bool,
        /// Give every other host a bridge, and the rest Open vSwitch
        #[arg(long, conflicts_with = "with_previous")]
        mixed: bool,
        /// Write the results to this file
        #[arg(long, value_name = "FILE")]
        json: Option<PathBuf>,
        /// Write a chart of the results to this file
        #[arg(long, value_name = "FILE")]
        svg: Option<PathBuf>,
    },
    /// Measure what the start of a container beside 110 others costs real hosts, and who gets its ARP and multicast
    FullHosts {
        /// Numbers of hosts, 3 to 250 each
        #[arg(long, value_name = "COUNT,...", value_delimiter = ',', default_values_t = [3, 40], value_parser = clap::value_parser!(u8).range(3..=250))]
        hosts: Vec<u8>,
    },
    /// Measure the memory of three hosts while a container is replaced each second
    Churn {
        /// Duration
        #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..=10_080))]
        minutes: u32,
    },
    /// Measure one weaved with 110 containers among simulated peers with as many each
    Simulated {
        /// Numbers of peers, 9 to 1000 each
        #[arg(long, value_name = "COUNT,...", value_delimiter = ',', default_values_t = [9, 1000], value_parser = clap::value_parser!(u16).range(9..=1000))]
        peers: Vec<u16>,
    },
    /// Measure pools, new connections and real applications: on a bridge, and in a guest with Open vSwitch
    #[command(aliases = ["accelerator", "instructions"])]
    Traffic {
        /// Measure only this shape; can be repeated
        #[arg(long, value_name = "SHAPE", value_delimiter = ',', value_parser = PossibleValuesParser::new(traffic::shape_names()))]
        shape: Vec<String>,
        /// Number of samples of each shape, of one second each
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..=100))]
        rounds: u16,
        /// Write the results to this file
        #[arg(long, value_name = "FILE")]
        json: Option<PathBuf>,
    },
    /// Show the results of runs, and compare them with the targets
    Report {
        /// Files written by --json, or docs/benchmarks.json
        #[arg(required = true)]
        runs: Vec<PathBuf>,
        /// Write all results into this file
        #[arg(long, value_name = "FILE")]
        json: Option<PathBuf>,
        /// Write a chart of throughput to this file
        #[arg(long, value_name = "FILE")]
        svg: Option<PathBuf>,
    },
    /// Add runs to benchmarks.json in a directory, and generate benchmarks.md and its chart
    Publish {
        /// Directory of the documentation
        docs: PathBuf,
        /// Files written by --json
        #[arg(requires = "command")]
        runs: Vec<PathBuf>,
        /// Command line that repeats the runs
        #[arg(long)]
        command: Option<String>,
    },
}

const EXAMPLES: &str = "\
Examples:
  weave-bench --quick
  weave-bench --only fastdp --measure packets --measure round-trips
  weave-bench --measure setups
  weave-bench --measure names --quick
  weave-bench --json native.json
  weave-bench traffic --shape pool-policies,dns
  weave-bench scale --hosts 100
  weave-bench report native.json guest.json --svg throughput.svg
  cargo xtask guest \"$PWD/target/debug/weave-bench\"    on a kernel with Open vSwitch

Root only. The measured programs are those in the directory WEAVE_BIN_DIR, or else beside this one.";

fn main() -> ExitCode {
    match run(&Args::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("weave-bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(args: &Args) -> Result<()> {
    match &args.command {
        None => measure(args),
        Some(Command::Scale {
            hosts,
            with_previous,
            ring,
            mixed,
            json,
            svg,
        }) => {
            let setup = scale::Setup::new(*ring, *mixed);
            scale(hosts, &setup, *with_previous, json.as_deref(), svg.as_deref())
        }
        Some(Command::FullHosts { hosts }) => print_table(|log| scale::full_hosts::measure(hosts, log)),
        Some(Command::Churn { minutes }) => print_table(|log| scale::churn::measure(*minutes, log)),
        Some(Command::Simulated { peers }) => print_table(|log| scale::simulated::measure(peers, log)),
        Some(Command::Traffic { shape, rounds, json }) => measure_traffic(shape, *rounds, json.as_deref()),
        Some(Command::Report { runs, json, svg }) => show(&read(runs)?, json.as_deref(), svg.as_deref()),
        Some(Command::Publish { docs, runs, command }) => {
            page::publish(docs, read(runs)?, command.as_deref().unwrap_or_default())
        }
    }
}

fn measure(args: &Args) -> Result<()> {
    prepare_lab()?;
    let plan = if args.quick { Plan::quick() } else { Plan::full() };
    let plan = plan
        .rounds(args.rounds)
        .boringtun(args.boringtun.clone())
        .only(&args.only)
        .measuring(&args.measure);
    let report = run::run(&plan, |line| eprintln!("{line}"))?;
    write(args.json.as_deref(), serde_json::to_string_pretty(&report)?)?;
    show(&[report], None, None)
}

fn measure_traffic(shapes: &[String], rounds: u16, json: Option<&Path>) -> Result<()> {
    prepare_lab()?;
    let report = traffic::measure(shapes, rounds, |line| eprintln!("{line}"))?;
    write(json, serde_json::to_string_pretty(&report)?)?;
    show(&[report], None, None)
}

fn scale(
    hosts: &[u8],
    setup: &scale::Setup,
    with_previous: bool,
    json: Option<&Path>,
    svg: Option<&Path>,
) -> Result<()> {
    prepare_lab()?;
    let mut report = Report::here(1);
    for count in hosts {
        let log = |line: &str| eprintln!("{line}");
        let mut network = scale::measure(&mut Lab::new()?, *count, setup, log)?;
        network.growth = scale::measure_growth(&mut Lab::new()?, *count, setup)?;
        if with_previous && *count >= 100 {
            log("the release before");
            network.previous = Some(scale::measure_previous(&mut Lab::new()?, *count)?);
        }
        report.networks.push(network);
        // A larger network may fail.
        println!("\n{}", scale::table(&report.networks));
        write(json, serde_json::to_string_pretty(&report)?)?;
    }
    write(svg, plot::scale(&report.networks))
}

fn print_table(measure: impl FnOnce(fn(&str)) -> Result<Table>) -> Result<()> {
    prepare_lab()?;
    print!("{}", measure(|line| eprintln!("{line}"))?);
    Ok(())
}

fn prepare_lab() -> Result<()> {
    lab::namespace::sweep_dead()?;
    lab::signals::clean_up_on_signals()
}

fn show(reports: &[Report], json: Option<&Path>, svg: Option<&Path>) -> Result<()> {
    for report in reports {
        println!("{report}");
    }
    print!("{}", target::table(reports));
    write(json, serde_json::to_string_pretty(reports)?)?;
    write(svg, plot::throughput(reports))
}

/// Reads files that each have one run, or a list of runs
fn read(files: &[PathBuf]) -> Result<Vec<Report>> {
    let mut runs = Vec::new();
    for path in files {
        let text =
            std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
        let parsed = match text.trim_start().starts_with('[') {
            true => serde_json::from_str(&text),
            false => serde_json::from_str(&text).map(|run| vec![run]),
        };
        runs.extend(parsed.with_context(|| format!("{} is not a result of weave-bench", path.display()))?);
    }
    Ok(runs)
}

/// Writes a file, if the operator named one
fn write(path: Option<&Path>, text: String) -> Result<()> {
    let Some(path) = path else { return Ok(()) };
    std::fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}
