//! Runs of the lab: the kernel for each back end, and the number of scenarios at a time.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use clap::ValueEnum;
use parts::Part;

use crate::build::Workspace;
use crate::command::{output, quoted, run_labeled, run_quietly};
use crate::guest::{Guest, KernelOf, WHOLE_RUN};
use crate::report::Reports;
use crate::threads;

/// Number of scenarios at a time in guests, which have one CPU each
const IN_GUESTS: usize = 2;

/// Number of scenarios at a time on this machine's own kernel; they mostly wait
const NATIVE: usize = 3;

/// The kernel's switch on the hosts of scenarios
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Backend {
    /// A datapath of Open vSwitch
    Openvswitch,
    /// A Linux bridge with VXLAN devices
    Bridge,
}

impl Backend {
    /// Returns this back end, or both
    pub(crate) fn selected(only: Option<Self>) -> &'static [Self] {
        match only {
            Some(Self::Openvswitch) => &[Self::Openvswitch],
            Some(Self::Bridge) => &[Self::Bridge],
            None => Self::value_variants(),
        }
    }

    fn needs_guest(self) -> bool {
        self == Self::Openvswitch && !has_open_vswitch()
    }
}

/// Returns true if this machine's own kernel has Open vSwitch; loads the module as weaved would
pub(crate) fn has_open_vswitch() -> bool {
    let _no_module = run_quietly(Command::new("modprobe").arg("openvswitch"));
    Path::new("/sys/module/openvswitch").exists()
}

/// Scenarios to run
#[derive(Debug, Clone, Copy)]
pub(crate) struct Selection<'a> {
    /// Parts of names; empty for a whole run
    pub(crate) filters: &'a [String],
    /// A part of the slow tests, in place of the default run
    pub(crate) part: Option<Part>,
    /// Back ends of the hosts
    pub(crate) backends: &'a [Backend],
}

/// Runs of the lab, with one report for all
#[derive(Debug)]
pub(crate) struct Runs {
    lab: PathBuf,
    reports: Reports,
}

impl Runs {
    pub(crate) fn create(workspace: &Workspace) -> Result<Self> {
        Ok(Self {
            lab: workspace.program("weave-lab"),
            reports: Reports::create(workspace)?,
        })
    }

    /// Returns the names of the selected scenarios, once for each back end
    pub(crate) fn names(&self, selection: Selection<'_>) -> Result<Vec<String>> {
        let mut names = Vec::new();
        for &backend in selection.backends {
            names.extend(self.names_for(&self.arguments(backend, selection))?);
        }
        Ok(names)
    }

    fn names_for(&self, arguments: &[String]) -> Result<Vec<String>> {
        let lines = output(Command::new(&self.lab).args(arguments).arg("--dry-run"))?;
        Ok(lines.lines().map(str::to_owned).collect())
    }

    /// Runs the scenarios that need most of a CPU, one after the other
    pub(crate) fn early(&self, selection: Selection<'_>) -> Result<()> {
        self.one_by_one("early", selection, "early| ")
    }

    /// Runs the scenarios that pass on a busy machine, several at a time and with all back ends at once
    pub(crate) fn together(&self, selection: Selection<'_>) -> Result<()> {
        self.at_once("together", selection, |backend| {
            if backend.needs_guest() { IN_GUESTS } else { NATIVE }
        })
    }

    /// Runs the scenarios with a cluster, one at a time for each back end
    pub(crate) fn clusters(&self, selection: Selection<'_>) -> Result<()> {
        self.at_once("clusters", selection, |_backend| 1)
    }

    fn at_once(&self, stage: &str, selection: Selection<'_>, count: fn(Backend) -> usize) -> Result<()> {
        let mut workers = Vec::new();
        for &backend in selection.backends {
            let queue = format!("--queue={}", self.reports.queue()?.display());
            workers.extend(vec![(backend, queue); count(backend)]);
        }
        let results = threads::run(workers.len(), |number| {
            let (backend, queue) = &workers[number - 1];
            if backend.needs_guest() {
                // A guest stays on the CPU that starts it, so each needs its own.
                threads::pin(number)?;
            }
            let mut arguments = self.arguments(*backend, selection);
            arguments.extend([format!("--stage={stage}"), queue.clone()]);
            self.on_usual_kernel(*backend, &arguments, &format!("{number}| "))
        });
        results.into_iter().collect()
    }

    /// Runs the scenarios that check promises about time, one after the other
    pub(crate) fn alone(&self, selection: Selection<'_>) -> Result<()> {
        self.one_by_one("alone", selection, "")
    }

    fn one_by_one(&self, stage: &str, selection: Selection<'_>, label: &str) -> Result<()> {
        let run = |&backend: &Backend| {
            let mut arguments = self.arguments(backend, selection);
            arguments.push(format!("--stage={stage}"));
            self.on_usual_kernel(backend, &arguments, label)
        };
        let results: Vec<_> = selection.backends.iter().map(run).collect();
        results.into_iter().collect()
    }

    /// Runs scenarios in parallel virtual machines, one for each back end; they check promises about time
    pub(crate) fn on_kernel_of(&self, release: KernelOf, selection: Selection<'_>) -> Result<()> {
        release.fetch()?;
        let results = threads::run(selection.backends.len(), |number| {
            let guest = Guest::new(WHOLE_RUN).labeled(&format!("{} {number}| ", release.name()));
            let arguments = self.arguments(selection.backends[number - 1], selection);
            guest
                .with_kernel_of(Some(release))
                .run(&format!("WEAVE_LAB_ALONE=1 {}", self.line(&arguments)))
        });
        results.into_iter().collect()
    }

    /// Prints the results of all runs; fails if there is none, or an unexpected skip
    pub(crate) fn conclude(&self) -> Result<()> {
        self.reports.conclude()
    }

    /// Runs the lab on this machine's kernel or, if that lacks the back end, in User Mode Linux
    fn on_usual_kernel(&self, backend: Backend, arguments: &[String], label: &str) -> Result<()> {
        match backend.needs_guest() {
            _ if self.names_for(arguments)?.is_empty() => Ok(()),
            true => Guest::new(WHOLE_RUN).labeled(label).run(&self.line(arguments)),
            false => run_labeled(Command::new(&self.lab).args(arguments), label),
        }
    }

    fn arguments(&self, backend: Backend, Selection { filters, part, .. }: Selection<'_>) -> Vec<String> {
        // Scenarios selected by name also run with a back end that makes no difference to them.
        let share = match (backend, filters) {
            (Backend::Openvswitch, []) => "--kernel=openvswitch",
            (Backend::Bridge, []) => "--kernel=plain",
            (Backend::Openvswitch, [_, ..]) => "--backend=openvswitch",
            (Backend::Bridge, [_, ..]) => "--backend=bridge",
        };
        let report = format!("--report={}", self.reports.file().display());
        let mut words = vec!["run".to_owned(), share.to_owned(), report];
        words.extend(filters.iter().map(|filter| format!("--filter={filter}")));
        words.extend(part.map(|part| format!("--part={part}")));
        words
    }

    /// Returns the command line for the shell of a guest
    fn line(&self, arguments: &[String]) -> String {
        let words: Vec<String> = arguments.iter().map(|word| quoted(word)).collect();
        format!("{} {}", quoted(&self.lab.to_string_lossy()), words.join(" "))
    }
}
