//! The benchmark: every path between two hosts, on kernels with and without Open vSwitch.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::ValueEnum;
use clap::builder::PossibleValuesParser;

use crate::build::{self, BENCH, Profile, Workspace};
use crate::command::{cargo, is_installed, quoted, run};
use crate::guest::Guest;
use crate::setup::{Needed, setup_with};
use crate::stage::Stages;
use crate::test::has_open_vswitch;

/// Selection and thoroughness of the measurements
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Run two short rounds, in less than two minutes
    #[arg(long)]
    quick: bool,
    /// Number of rounds; each round measures every path once
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=100))]
    rounds: Option<u16>,
    /// Kernel to measure on; by default both if this machine's own has no Open vSwitch: the guest then measures the
    /// paths that need it, and the machine's own kernel the sleeve
    #[arg(long, value_name = "KERNEL")]
    kernel: Option<Kernel>,
    /// Measure only this path, and the kernel's VXLAN for comparison; can be repeated
    #[arg(long, value_name = "WAY", value_parser = PossibleValuesParser::new(WAYS.map(|way| way.0)))]
    only: Vec<String>,
    /// Also measure boringtun; cargo builds it first, which takes minutes
    #[arg(long)]
    with_boringtun: bool,
    /// Measure the time-critical components instead: time, and number of instructions (with valgrind)
    #[arg(long, conflicts_with_all = ["quick", "rounds", "kernel", "only", "with_boringtun", "json", "svg"])]
    pieces: bool,
    /// Measure networks of many hosts on this machine instead, with these numbers of hosts
    #[arg(long, value_name = "COUNT,...", num_args = 0..=1, require_equals = true, default_missing_value = "25,50,100,200",
        conflicts_with_all = ["quick", "rounds", "kernel", "only", "with_boringtun", "pieces"])]
    scale: Option<String>,
    /// Write every sample, the machine, its kernels and versions to this file
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Write the chart of throughput to this file [default: target/bench/throughput-KERNEL.svg]
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
}

const EXAMPLES: &str = "\
Examples:
  cargo xtask bench --quick                        a short run
  cargo xtask bench --json result.json             precise results: seven rounds, about ten minutes
  cargo xtask bench --only sleeve-encrypted --only wireguard-go --kernel native
  cargo xtask bench --pieces                       components only, no network
  cargo xtask bench --scale                        networks of 25, 50, 100 and 200 hosts
  cargo xtask bench --scale=100

To repeat a single measurement after `cargo xtask bench` has built the program:
  cargo xtask guest \"$PWD/target/release/weave-bench\" --only fastdp --measure packets --measure setups";

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Kernel {
    /// This machine's own kernel
    Native,
    /// A guest's kernel, with Open vSwitch
    Guest,
    /// Both, one after the other
    Both,
}

/// Kernels that measure a path if both are used
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum On {
    /// The path does not need Open vSwitch: the guest is slower, and its system calls take a hundred times as long
    Native,
    /// The path needs Open vSwitch
    Guest,
    /// Other paths are compared with this one
    Both,
}

/// The paths of `weave-bench`
const WAYS: [(&str, On); 11] = [
    ("underlay", On::Both),
    ("kernel-vxlan", On::Both),
    ("fastdp", On::Guest),
    ("fastdp-zero-csum", On::Guest),
    ("fastdp-relay", On::Guest),
    ("fastdp-mixed", On::Guest),
    ("fastdp-bridge", On::Native),
    ("sleeve-clear", On::Native),
    ("sleeve-encrypted", On::Native),
    (WIREGUARD_GO, On::Both),
    (BORINGTUN, On::Native),
];

/// Paths and measurements of a quick run in the guest if both kernels are used: only those that need Open vSwitch
const FIRST_LOOK: ([&str; 3], [&str; 7]) = (
    ["kernel-vxlan", "fastdp", "fastdp-relay"],
    [
        "stream",
        "packets",
        "round-trips",
        "first",
        "newcomers",
        "flood",
        "setups",
    ],
);

const WIREGUARD_GO: &str = "wireguard-go";
const BORINGTUN: &str = "boringtun";

const PACKAGES: &[Needed] = &[
    (
        "wireguard-go",
        "wireguard-go",
        "WireGuard in user space, for comparison",
    ),
    ("wg", "wireguard-tools", "configures it"),
];

const PIECES_PACKAGES: &[Needed] = &[("valgrind", "valgrind", "counts instructions")];

/// Installs requirements, builds, measures and reports
pub(crate) fn bench(args: &Args) -> Result<()> {
    let workspace = Workspace::find()?;
    let mut stages = Stages::default();
    if args.pieces {
        return pieces(&workspace, &mut stages);
    }
    stages.run("setup", || setup_with(PACKAGES))?;
    stages.run("release build", || {
        build::programs(Profile::Release, &["weaved", "weavectl", BENCH])
    })?;
    let files = workspace.directory("bench")?;
    if let Some(hosts) = &args.scale {
        let svg = args.svg.clone().unwrap_or_else(|| files.join("scale.svg"));
        let mut bench = Command::new(workspace.program(Profile::Release, BENCH));
        bench.args(["scale", "--hosts", hosts]).arg("--svg").arg(&svg);
        if let Some(json) = &args.json {
            bench.arg("--json").arg(json);
        }
        stages.run("networks of many hosts", || run(&mut bench))?;
        println!("\nchart: {}", svg.display());
        stages.summary();
        return Ok(());
    }
    let boringtun = args.with_boringtun.then(|| {
        let root = files.join("tools");
        let built = stages.run("build of boringtun", || install(&root, "boringtun-cli", "0.7.1"));
        if let Err(error) = built {
            println!("boringtun will not be measured: {error:#}");
        }
        root.join("bin/boringtun-cli")
    });
    let bench = workspace.program(Profile::Release, BENCH);
    let mut runs = Vec::new();
    for kernel in args.kernels() {
        let Some(mut words) = args.words(kernel) else {
            continue;
        };
        if let Some(program) = &boringtun {
            words.push(format!("--boringtun={}", program.display()));
        }
        let result = files.join(format!("{}.json", kernel.name()));
        words.push(format!("--json={}", result.display()));
        stages.run(kernel.headline(), || match kernel {
            Kernel::Guest => {
                let line: Vec<String> = words.iter().map(|word| quoted(word)).collect();
                let line = format!("{} {}", quoted(&bench.to_string_lossy()), line.join(" "));
                Guest::new(args.limit()).run(&line)
            }
            Kernel::Native | Kernel::Both => run(Command::new(&bench).args(&words)),
        })?;
        runs.push((kernel.name(), result));
    }
    ensure!(
        !runs.is_empty(),
        "none of the selected paths is measured on that kernel"
    );
    let names: Vec<&str> = runs.iter().map(|(name, _result)| *name).collect();
    let svg = args.svg.clone();
    let svg = svg.unwrap_or_else(|| files.join(format!("throughput-{}.svg", names.join("-"))));
    stages.run("report", || report(&bench, &runs, args.json.as_deref(), &svg))?;
    println!("\nchart: {}", svg.display());
    stages.summary();
    Ok(())
}

fn report(bench: &Path, runs: &[(&str, PathBuf)], json: Option<&Path>, svg: &Path) -> Result<()> {
    let mut command = Command::new(bench);
    command
        .arg("report")
        .args(runs.iter().map(|(_name, result)| result));
    command.arg("--svg").arg(svg);
    if let Some(json) = json {
        command.arg("--json").arg(json);
    }
    run(&mut command)
}

impl Args {
    fn kernels(&self) -> Vec<Kernel> {
        match self.kernel {
            Some(Kernel::Both) => vec![Kernel::Native, Kernel::Guest],
            Some(one) => vec![one],
            None if has_open_vswitch() => vec![Kernel::Native],
            None => vec![Kernel::Native, Kernel::Guest],
        }
    }

    /// Returns the arguments of `weave-bench` on this kernel; none if it has nothing to measure there
    fn words(&self, kernel: Kernel) -> Option<Vec<String>> {
        let is_divided = self.kernels().len() > 1;
        let is_wanted = |name: &str| self.only.is_empty() || self.only.iter().any(|only| only == name);
        let is_measured = |(name, on): &(&str, On)| {
            let here = !is_divided
                || match kernel {
                    Kernel::Guest if self.quick => FIRST_LOOK.0.contains(name),
                    Kernel::Guest => *on != On::Native,
                    Kernel::Native | Kernel::Both => *on != On::Guest,
                };
            here && is_wanted(name) && (*name != BORINGTUN || self.with_boringtun)
        };
        let ways: Vec<&str> = WAYS
            .iter()
            .filter(|way| is_measured(way))
            .map(|way| way.0)
            .collect();
        if ways.is_empty() {
            return None;
        }
        let mut words: Vec<String> = ways.iter().map(|way| format!("--only={way}")).collect();
        words.extend(self.quick.then(|| "--quick".to_owned()));
        if self.quick && is_divided && kernel == Kernel::Guest {
            words.extend(FIRST_LOOK.1.iter().map(|measure| format!("--measure={measure}")));
        }
        words.extend(self.rounds.map(|rounds| format!("--rounds={rounds}")));
        Some(words)
    }

    /// Returns the time limit of the guest, several times the expected time
    fn limit(&self) -> Duration {
        Duration::from_secs(10 * 60) + Duration::from_secs(3 * 60) * u32::from(self.rounds.unwrap_or(7))
    }
}

impl Kernel {
    const fn name(self) -> &'static str {
        match self {
            Self::Native | Self::Both => "native",
            Self::Guest => "guest",
        }
    }

    const fn headline(self) -> &'static str {
        match self {
            Self::Native | Self::Both => "on this machine's own kernel",
            Self::Guest => "in a guest, on a kernel with Open vSwitch",
        }
    }
}

/// Measures time with divan, and instructions with valgrind
fn pieces(workspace: &Workspace, stages: &mut Stages) -> Result<()> {
    stages.run("setup", || setup_with(PIECES_PACKAGES))?;
    let root = workspace.directory("bench")?.join("tools");
    stages.run("build of gungraun's runner", || {
        install(&root, "gungraun-runner", GUNGRAUN)
    })?;
    stages.run("time", || run(cargo().args(["bench", "--package", "benches"])))?;
    stages.run("instructions", || {
        let mut bench = cargo();
        bench.args(["bench", "--package", "benches", "--bench", "instructions"]);
        run(bench.env("GUNGRAUN_RUNNER", root.join("bin/gungraun-runner")))
    })?;
    stages.summary();
    Ok(())
}

/// The runner must have the library's version
const GUNGRAUN: &str = "0.20.0";

/// Builds a program from the registry, unless it exists
fn install(root: &Path, package: &str, version: &str) -> Result<()> {
    ensure!(
        is_installed("cc"),
        "no C compiler found, which is needed for linking"
    );
    run(cargo()
        .args([
            "install",
            "--quiet",
            "--locked",
            package,
            "--version",
            version,
            "--root",
        ])
        .arg(root))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        args: Args,
    }

    fn args(line: &[&str]) -> Args {
        Line::try_parse_from([&["bench"], line].concat()).unwrap().args
    }

    #[test]
    fn splits_measurements_between_both_kernels() {
        let both = args(&["--kernel=both", "--only=fastdp", "--only=wireguard-go"]);
        assert_eq!(both.words(Kernel::Native).unwrap(), ["--only=wireguard-go"]);
        assert_eq!(
            both.words(Kernel::Guest).unwrap(),
            ["--only=fastdp", "--only=wireguard-go"]
        );
        for (way, kernel) in [
            ("sleeve-clear", Kernel::Guest),
            ("fastdp-bridge", Kernel::Guest),
            ("fastdp-mixed", Kernel::Native),
        ] {
            let only = format!("--only={way}");
            let args = args(&["--kernel=both", &only]);
            assert_eq!(args.words(kernel), None, "{way}");
            let other = match kernel {
                Kernel::Guest => Kernel::Native,
                Kernel::Native | Kernel::Both => Kernel::Guest,
            };
            assert_eq!(args.words(other), Some(vec![only]), "{way}");
        }
    }

    #[test]
    fn quick_run_in_guest_measures_only_kernel_paths() {
        let words = args(&["--kernel=both", "--quick"]).words(Kernel::Guest).unwrap();
        assert!(words.contains(&"--only=fastdp-relay".to_owned()), "{words:?}");
        assert!(words.contains(&"--measure=setups".to_owned()), "{words:?}");
        let native = ["--only=underlay", "--only=wireguard-go", "--measure=names"];
        assert!(
            !words.iter().any(|word| native.contains(&word.as_str())),
            "{words:?}"
        );
    }

    #[test]
    fn single_kernel_measures_all_selected_paths() {
        let guest = args(&["--kernel=guest", "--only=sleeve-clear", "--quick", "--rounds=7"]);
        assert_eq!(
            guest.words(Kernel::Guest).unwrap(),
            ["--only=sleeve-clear", "--quick", "--rounds=7"]
        );
        let all = args(&["--kernel=guest"]);
        assert_eq!(all.words(Kernel::Guest).unwrap().len(), WAYS.len() - 1);
    }
}
