//! The list of scenarios: each has a gate, and those that the documentation names exist.
//!
//! Not a unit test: one that reads the list would compile all scenarios a second time.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use clap::ValueEnum as _;
use pages::Execution;
use parts::Part;

#[test]
fn each_scenario_is_in_the_default_run_or_in_a_part() {
    let mut gated = selected("", &["early", "together", "clusters", "alone"]);
    for part in Part::value_variants() {
        // xtask has no early stage in a part.
        gated.extend(selected(
            &format!("--part={part}"),
            &["together", "clusters", "alone"],
        ));
    }
    let list = lab("list");
    let mut names = Vec::from_iter(list.lines().skip(1).filter_map(|line| line.split(' ').next()));
    // A name that is listed twice is left over too.
    names.retain(|name| !gated.remove(*name));
    assert_eq!(names, ["snapshot"]);
}

#[test]
fn one_part_checks_all_promised_times() {
    let checked = selected("--part=timed", &["alone"]);
    let list = lab("list");
    let timed = list
        .lines()
        .filter(|line| line.split_whitespace().nth(2) == Some("timed"));
    let timed = timed.map(scenario_of).collect::<BTreeSet<_>>();
    assert!(timed.len() > 50, "{timed:?}");
    assert_eq!(timed, checked.iter().map(|name| scenario_of(name)).collect());
}

#[test]
fn scenarios_named_by_pages_exist() {
    let list = lab("list");
    let names: Vec<&str> = list.lines().map(scenario_of).collect();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    for page in pages::read_all(&root).unwrap() {
        for block in &page.blocks {
            if let Ok(Execution::Scenario(name)) = &block.execution {
                let place = format!("{}:{}", page.path.display(), block.line);
                assert!(names.contains(&name.as_str()), "{place}: {name}");
            }
        }
    }
}

/// Returns the names of the runs in these stages, with the arguments that xtask gives for each back end
fn selected(option: &str, stages: &[&str]) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for stage in stages {
        for kernel in ["openvswitch", "plain"] {
            let lines = lab(&format!(
                "run --dry-run --kernel={kernel} --stage={stage} {option}"
            ));
            names.extend(lines.lines().map(str::to_owned));
        }
    }
    names
}

/// A run's name may end with a version of Docker, as in `docker-run@newest`
fn scenario_of(line: &str) -> &str {
    line.split([' ', '@']).next().unwrap_or(line)
}

fn lab(arguments: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_weave-lab"));
    let output = command
        .args(arguments.split_whitespace())
        .output()
        .expect("weave-lab starts");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}
