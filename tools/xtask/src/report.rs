//! Results of scenarios, collected from all parts of a run and printed at its end.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;
use tempfile::TempDir;

use crate::build::Workspace;
use crate::skips;

const RESULTS: &str = "results";
const QUEUES: &str = "queues";

/// Number of listed slow scenarios
const SLOWEST: usize = 8;

/// Number of repeated lines of a failure; the complete text is in the output of the scenario
const REASON: usize = 12;

/// Files that parallel runs of scenarios share: results and claims; removed on drop
#[derive(Debug)]
pub(crate) struct Reports {
    directory: TempDir,
    count: AtomicU32,
}

/// The result of a scenario, as written by `weave-lab run --report`
#[derive(Debug, Deserialize)]
struct Report {
    scenario: String,
    backend: String,
    outcome: Outcome,
    seconds: f32,
    reason: Vec<String>,
}

impl Report {
    fn name(&self) -> String {
        format!("{} ({})", self.scenario, self.backend)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Outcome {
    Passed,
    Failed,
    Skipped,
}

impl Reports {
    /// Creates an empty directory for the files
    pub(crate) fn create(workspace: &Workspace) -> Result<Self> {
        let directory = TempDir::with_prefix_in("reports-", workspace.scratch()?)?;
        let results = directory.path().join(RESULTS);
        fs::create_dir_all(&results).with_context(|| format!("cannot create {}", results.display()))?;
        Ok(Self {
            directory,
            count: AtomicU32::new(0),
        })
    }

    /// Returns the path of an unused result file
    pub(crate) fn file(&self) -> PathBuf {
        self.directory.path().join(RESULTS).join(self.next().to_string())
    }

    /// Creates an empty directory in which parallel runs claim scenarios
    pub(crate) fn queue(&self) -> Result<PathBuf> {
        let queue = self.directory.path().join(QUEUES).join(self.next().to_string());
        fs::create_dir_all(&queue).with_context(|| format!("cannot create {}", queue.display()))?;
        Ok(queue)
    }

    fn next(&self) -> u32 {
        self.count.fetch_add(1, Ordering::Relaxed)
    }

    /// Prints the slowest and the skipped scenarios and, last, the failed ones with their reasons
    ///
    /// Fails if there is no result, or an unexpected skip.
    pub(crate) fn conclude(&self) -> Result<()> {
        let mut reports = Vec::new();
        for entry in fs::read_dir(self.directory.path().join(RESULTS))? {
            reports.extend(read(&entry?.path())?);
        }
        ensure!(
            !reports.is_empty(),
            "no scenario ran; weave-lab list has their names"
        );
        let skipped = reports.iter().filter(|report| report.outcome == Outcome::Skipped);
        let verdict = skips::are_expected(skipped.map(Report::name));
        print!("{}", summary(reports));
        verdict
    }
}

fn read(path: &Path) -> Result<Vec<Report>> {
    let text = fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    // A killed run may leave an incomplete line.
    let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    let parsed = lines.map(|line| serde_json::from_str(line).context("a report has invalid JSON"));
    parsed.collect()
}

fn summary(mut reports: Vec<Report>) -> String {
    reports.sort_by(|a, b| b.seconds.total_cmp(&a.seconds));
    let count = |outcome| reports.iter().filter(|report| report.outcome == outcome).count();
    let mut lines = vec![format!(
        "{} passed, {} failed, {} skipped",
        count(Outcome::Passed),
        count(Outcome::Failed),
        count(Outcome::Skipped)
    )];
    for report in reports.iter().take(SLOWEST) {
        lines.push(format!("{:>7.1} s  {}", report.seconds, report.name()));
    }
    let of = |outcome| reports.iter().filter(move |report| report.outcome == outcome);
    for report in of(Outcome::Skipped) {
        lines.push(format!("skipped {}: {}", report.name(), report.reason.join(" ")));
    }
    for report in of(Outcome::Failed) {
        lines.push(format!("FAILED {} ({:.1} s)", report.name(), report.seconds));
        let reason = report.reason.iter().take(REASON);
        lines.extend(reason.map(|line| format!("    {line}")));
    }
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_ends_with_failures_and_reasons() {
        let lines = r#"{"scenario":"line","backend":"bridge","outcome":"failed","seconds":3.25,"reason":["lost 3","seen: 4"]}
{"scenario":"cut","backend":"bridge","outcome":"passed","seconds":9.0,"reason":[]}
{"scenario":"expose","backend":"bridge","outcome":"skipped","seconds":0.0,"reason":["no","nft"]}
"#;
        let reports = lines.lines().map(|line| serde_json::from_str(line).unwrap());
        let expected = "\
1 passed, 1 failed, 1 skipped
    9.0 s  cut (bridge)
    3.2 s  line (bridge)
    0.0 s  expose (bridge)
skipped expose (bridge): no nft
FAILED line (bridge) (3.2 s)
    lost 3
    seen: 4
";
        assert_eq!(summary(reports.collect()), expected);
    }
}
