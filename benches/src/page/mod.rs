//! The page of measured figures, `docs/benchmarks.md`, and the runs from which it is generated.

mod sections;
mod summary;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use jiff::Timestamp;
use jiff::tz::Offset;
use serde_json::Value;

use self::sections::SECTIONS;
use crate::report::{Part, Report};
use crate::table::Table;
use crate::traffic::{OF_OLDEST_KERNEL, shape_names};

/// File with the runs, one in each line
const RUNS: &str = "benchmarks.json";

const CHART: &str = "comparison.svg";

const LEGEND: &str = "\
The hosts are network namespaces on one machine, so the figures show the cost of software, without a NIC or a wire.
A cell has the median and, in parentheses, the lowest and the highest sample. A question mark replaces a ratio whose
[control](measuring.md#controls) shows more than 5 % of noise. Each table names its back end and its [run](#runs).
A *guest* has one CPU and slow system calls, so compare its figures only with each other.
[Measuring](measuring.md) has the methods, and shows how to print the remaining results from
[the samples](benchmarks.json).
";

/// Adds runs of a command to those in the directory `docs`, and rewrites the page and its chart
///
/// Each part of a new run replaces the same part of earlier runs on that kind of kernel. The other parts stay, and
/// the page names the version that each describes.
pub fn publish(docs: &Path, new: Vec<Report>, command: &str) -> Result<()> {
    let path = docs.join(RUNS);
    let mut runs = if path.exists() { read(&path)? } else { Vec::new() };
    for mut run in new {
        command.clone_into(&mut run.command);
        if run.machine.is_guest {
            // In User Mode Linux, the controls of most of these times are off.
            run.remove(Part::Paths);
        }
        for row in &mut run.ways {
            // The reason has output of programs, with paths of the machine.
            row.missing = row.missing.take().map(|_why| "samples are missing".to_owned());
        }
        add(&mut runs, run);
    }
    let write = |name: &str, text: String| {
        fs::write(docs.join(name), text).with_context(|| format!("cannot write {name}"))
    };
    write(RUNS, compact(&runs)?)?;
    // The page shows the rounded samples.
    let files = files(&read(&path)?);
    files.into_iter().try_for_each(|(name, text)| write(name, text))
}

fn read(path: &Path) -> Result<Vec<Report>> {
    let text = fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    serde_json::from_str(&text).with_context(|| format!("{} is not a list of runs", path.display()))
}

fn add(runs: &mut Vec<Report>, new: Report) {
    let kind_of_kernel = |run: &Report| (run.machine.is_guest, run.shape(OF_OLDEST_KERNEL).is_some());
    for run in runs
        .iter_mut()
        .filter(|run| kind_of_kernel(run) == kind_of_kernel(&new))
    {
        // A run of a few shapes stands beside the one that has the others.
        let has_other_shapes = shape_names()
            .into_iter()
            .any(|shape| run.shape(shape).is_some() && new.shape(shape).is_none());
        let replaced = new
            .parts()
            .filter(|(part, _text)| *part != Part::Traffic || !has_other_shapes);
        replaced.for_each(|(part, _text)| run.remove(part));
    }
    runs.push(new);
    runs.retain(|run| run.parts().next().is_some());
    runs.sort_by_key(|run| run.machine.is_guest);
}

/// Returns JSON with a line for each run, and five digits of each sample
fn compact(runs: &[Report]) -> Result<String> {
    fn round(value: &mut Value) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(round),
            Value::Object(fields) => fields.values_mut().for_each(round),
            Value::Number(number) if number.is_f64() => {
                let rounded = number
                    .as_f64()
                    .and_then(|exact| format!("{exact:.4e}").parse::<f64>().ok());
                *value = rounded.into();
            }
            Value::Number(_) | Value::Null | Value::Bool(_) | Value::String(_) => {}
        }
    }
    let mut lines = Vec::new();
    for run in runs {
        let mut value = serde_json::to_value(run)?;
        round(&mut value);
        lines.push(value.to_string());
    }
    Ok(format!("[{}]\n", lines.join(",\n")))
}

/// Returns the names and texts of the generated files
fn files(runs: &[Report]) -> [(&'static str, String); 2] {
    [("benchmarks.md", page(runs)), (CHART, summary::chart(runs))]
}

fn page(runs: &[Report]) -> String {
    let sentences = summary::sentences(runs);
    let headlines = Vec::from_iter(sentences.iter().map(|sentence| sentence.replace('\n', "\n  ")));
    let mut page = format!(
        "# Benchmarks\n\n- {}\n\n![weaved beside flannel, plain routing and wireguard-go]({CHART})\n\n{}\n\n{LEGEND}",
        headlines.join("\n- "),
        subject(runs),
    );
    page.push_str(&sections::applications(runs));
    page.push_str(&sections::paths(runs));
    page.extend(SECTIONS.iter().map(|section| section.text(runs)));
    let others: BTreeSet<&str> = runs
        .iter()
        .flat_map(|run| &run.machine.versions)
        .filter(|(program, _version)| *program != "weaved")
        .map(|(_program, version)| version.as_str())
        .collect();
    format!(
        "{page}\n## Runs\n\n{}\nThe runs used these programs:\n\n- {}\n",
        conditions(runs),
        Vec::from_iter(others).join("\n- ")
    )
}

/// Returns a sentence for each build of weaved that the runs have measured
fn subject(runs: &[Report]) -> String {
    let mut builds: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (number, run) in (1_usize..).zip(runs) {
        let build = format!("{} in the profile {}", run.machine.weaved(), run.machine.profile);
        builds.entry(build).or_default().push(number.to_string());
    }
    let sentence = |(build, numbers): (&String, &Vec<String>)| match builds.len() {
        1 => format!("All figures describe {build}."),
        _ => format!("- Run {}: {build}.", numbers.join(", ")),
    };
    Vec::from_iter(builds.iter().map(sentence)).join("\n")
}

/// Returns a table with a row for each run
fn conditions(runs: &[Report]) -> Table {
    let mut table = Table::new(["run", "command", "day", "machine"]);
    for (number, run) in (1..).zip(runs) {
        let machine = &run.machine;
        let time = Timestamp::from_second(machine.time.cast_signed()).unwrap_or_default();
        table.row([
            format!("{number}"),
            format!("`{}`", run.command),
            Offset::UTC.to_datetime(time).date().to_string(),
            machine.to_string(),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::names::tests::sample;
    use crate::path::Way;
    use crate::report::tests::report;

    #[test]
    fn page_is_current() {
        for (name, text) in files(&read(&docs().join(RUNS)).unwrap()) {
            assert!(
                fs::read_to_string(docs().join(name)).unwrap() == text,
                "docs/{name} differs from docs/{RUNS}; `cargo xtask bench --render` rewrites it"
            );
        }
    }

    #[test]
    fn figures_of_readme_are_on_page() {
        let readme = fs::read_to_string(docs().join("../README.md")).unwrap();
        let section = readme
            .split("\n## ")
            .find_map(|text| text.strip_prefix("Speed\n"));
        let mut figures = numbers(section.expect("the README has a section Speed"));
        let page = numbers(&fs::read_to_string(docs().join("benchmarks.md")).unwrap());
        figures.retain(|figure| !page.contains(figure));
        assert!(
            figures.is_empty(),
            "docs/benchmarks.md lacks {figures:?} of the README"
        );
    }

    #[test]
    fn finds_numbers_except_ranges() {
        let text = "7.55 (5.19–9.19) **0.53×** with 10,000 names, and 3.";
        assert_eq!(numbers(text), ["7.55", "0.53", "10000", "3"]);
    }

    #[test]
    fn run_replaces_only_its_parts_on_its_kernel() {
        let paths = report(&[(Way::KernelVxlan, [4.0; 3])]);
        let mut names = report(&[]);
        names.names = vec![sample(0.1, 1000)];
        let (mut both, mut guest) = (paths.clone(), paths.clone());
        both.names = vec![sample(0.2, 2000)];
        guest.machine.is_guest = true;

        let mut runs = vec![both, guest.clone()];
        add(&mut runs, names.clone());
        assert_eq!(runs, [paths.clone(), names.clone(), guest.clone()]);
        add(&mut runs, paths.clone());
        assert_eq!(runs, [names, paths, guest]);
    }

    #[test]
    fn sections_of_an_earlier_version_stay_under_its_name() {
        let mut later = report(&[]);
        later.names = vec![sample(0.1, 1000)];
        later
            .machine
            .versions
            .insert("weaved".to_owned(), "weaved 9.0.0 (0123456789ab)".to_owned());

        let mut runs = vec![report(&[(Way::KernelVxlan, [4.0; 3])])];
        runs[0]
            .machine
            .versions
            .insert("weaved".to_owned(), "weaved 8.0.0".to_owned());
        add(&mut runs, later);
        let page = page(&runs);
        for expected in ["- Run 1: weaved 8.0.0 ", "- Run 2: weaved 9.0.0 "] {
            assert!(page.contains(expected), "{page}");
        }
        assert!(subject(&runs[1..]).starts_with("All figures describe weaved 9.0.0 "));
    }

    #[test]
    fn page_has_all_sections_and_shapes() {
        let runs = read(&docs().join(RUNS)).unwrap();
        for shape in shape_names() {
            assert!(runs.iter().any(|run| run.shape(shape).is_some()), "{shape}");
        }
        assert_eq!(summary::sentences(&runs).len(), 6);
        for section in &SECTIONS {
            let text = section.text(&runs);
            for label in section.rows {
                assert!(
                    text.contains(&format!("| {label} ")),
                    "no run has the row {label:?}"
                );
            }
        }
        let page = page(&runs);
        for unwanted in ["missing", "≤", "≥", "release before"] {
            assert!(!page.contains(unwanted), "the page has {unwanted:?}");
        }
    }

    fn docs() -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs")
    }

    /// Returns the numbers of a text, without those of ranges, which would match many a figure by chance
    fn numbers(text: &str) -> Vec<String> {
        let words = text.split(|c: char| !c.is_ascii_digit() && !".,–".contains(c));
        let words = words.map(|word| word.trim_matches(['.', ',']).replace(',', ""));
        words
            .filter(|word| !word.is_empty() && !word.contains('–'))
            .collect()
    }
}
