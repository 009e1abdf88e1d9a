//! Runs of the lab: the kernel for each back end, and the number of scenarios at a time.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use clap::ValueEnum;
use parts::Scope;

use crate::build::Workspace;
use crate::command::{output, quoted, run_labeled, run_quietly};
use crate::guest::{Guest, KernelOf, UserMode, WHOLE_RUN};
use crate::report::Reports;
use crate::threads;

/// Number of scenarios at a time in guests, which have one CPU each
const IN_GUESTS: usize = 2;

/// Number of scenarios at a time on this machine's own kernel; they mostly wait
const NATIVE: usize = 3;

/// Number of scenarios with a cluster at a time; each needs a CPU
const CLUSTERS: usize = 2;

/// Priority of the scenarios that check promises about time: other work on this machine has to wait for them
const NICENESS_ALONE: i8 = -19;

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
    /// Parts of names; empty for the whole scope
    pub(crate) filters: &'a [String],
    /// The tier or the part; without one, scenarios run with each back end that they can have
    pub(crate) scope: Option<Scope>,
    /// Back ends of the hosts
    pub(crate) backends: &'a [Backend],
}

impl<'a> Selection<'a> {
    /// Selects a whole tier or part
    pub(crate) const fn of(scope: Scope, backends: &'a [Backend]) -> Self {
        Self {
            filters: &[],
            scope: Some(scope),
            backends,
        }
    }

    /// Selects scenarios by parts of their names
    pub(crate) const fn named(filters: &'a [String], backends: &'a [Backend]) -> Self {
        Self {
            filters,
            scope: None,
            backends,
        }
    }

    /// Returns the kernel of its guests; the quick tests build none
    fn user_mode(self) -> UserMode {
        match self.scope {
            Some(Scope::Quick) => UserMode::Debian,
            Some(Scope::Gate | Scope::Part(_)) | None => UserMode::Own,
        }
    }
}

/// The scenarios of one stage and back end, which several workers share
#[derive(Debug)]
struct Queue<'a> {
    stage: &'a str,
    selection: Selection<'a>,
    backend: Backend,
    /// Directory in which a worker claims a scenario
    claims: PathBuf,
}

/// The output and the priority of a run of the lab
#[derive(Debug, Clone, Copy)]
struct Manner<'a> {
    /// Prefix of each line
    label: &'a str,
    /// None for the usual priority
    niceness: Option<i8>,
}

impl<'a> Manner<'a> {
    const fn labeled(label: &'a str) -> Self {
        Self {
            label,
            niceness: None,
        }
    }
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
        self.one_by_one("early", selection, Manner::labeled("early| "))
    }

    /// Runs the scenarios that pass on a busy machine, several at a time and with all back ends at once
    pub(crate) fn together(&self, selection: Selection<'_>) -> Result<()> {
        let queues = self.queues("together", selection)?;
        let workers = Vec::from_iter(queues.iter().flat_map(|queue| {
            let count = if queue.backend.needs_guest() {
                IN_GUESTS
            } else {
                NATIVE
            };
            std::iter::repeat_n(queue, count)
        }));
        let results = threads::run(workers.len(), |number| self.work(number, workers[number - 1]));
        results.into_iter().collect()
    }

    /// Runs the scenarios with a cluster; each worker begins with one back end, and then helps with the other
    pub(crate) fn clusters(&self, selection: Selection<'_>) -> Result<()> {
        let queues = self.queues("clusters", selection)?;
        let results = threads::run(CLUSTERS, |number| {
            let in_turn = queues.iter().cycle().skip(number - 1).take(queues.len());
            // A thread for each queue, since a guest's stays on one CPU
            let work = |queue| threads::run(1, |_only| self.work(number, queue));
            let results: Vec<_> = in_turn.flat_map(work).collect();
            results.into_iter().collect::<Result<()>>()
        });
        results.into_iter().collect()
    }

    fn queues<'a>(&self, stage: &'a str, selection: Selection<'a>) -> Result<Vec<Queue<'a>>> {
        let create = |&backend: &Backend| {
            Ok(Queue {
                stage,
                selection,
                backend,
                claims: self.reports.queue()?,
            })
        };
        selection.backends.iter().map(create).collect()
    }

    /// Runs the scenarios of a queue that no other worker has claimed
    fn work(&self, number: usize, queue: &Queue<'_>) -> Result<()> {
        if queue.backend.needs_guest() {
            // A guest stays on the CPU that starts it, so each needs its own.
            threads::pin(number)?;
        }
        let mut arguments = self.arguments(queue.backend, queue.selection);
        arguments.push(format!("--stage={}", queue.stage));
        arguments.push(format!("--queue={}", queue.claims.display()));
        let label = format!("{number}| ");
        self.on_usual_kernel(
            queue.backend,
            queue.selection,
            &arguments,
            Manner::labeled(&label),
        )
    }

    /// Runs the scenarios that check promises about time, one after the other
    pub(crate) fn alone(&self, selection: Selection<'_>) -> Result<()> {
        let manner = Manner {
            label: "",
            niceness: Some(NICENESS_ALONE),
        };
        self.one_by_one("alone", selection, manner)
    }

    fn one_by_one(&self, stage: &str, selection: Selection<'_>, manner: Manner<'_>) -> Result<()> {
        let run = |&backend: &Backend| {
            let mut arguments = self.arguments(backend, selection);
            arguments.push(format!("--stage={stage}"));
            self.on_usual_kernel(backend, selection, &arguments, manner)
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
    fn on_usual_kernel(
        &self,
        backend: Backend,
        selection: Selection<'_>,
        arguments: &[String],
        Manner { label, niceness }: Manner<'_>,
    ) -> Result<()> {
        if self.names_for(arguments)?.is_empty() {
            return Ok(());
        }
        if backend.needs_guest() {
            let guest = Guest::new(WHOLE_RUN).with_user_mode(selection.user_mode());
            return guest
                .with_niceness(niceness)
                .labeled(label)
                .run(&self.line(arguments));
        }
        // It stays in this session, so that it gets a Ctrl-C and removes its hosts.
        let mut lab = Command::new("nice");
        lab.arg(format!("--adjustment={}", niceness.unwrap_or(0)));
        run_labeled(lab.arg(&self.lab).args(arguments), label)
    }

    fn arguments(&self, backend: Backend, Selection { filters, scope, .. }: Selection<'_>) -> Vec<String> {
        // Scenarios selected by name also run with a back end that makes no difference to them.
        let share = match (backend, scope) {
            (Backend::Openvswitch, Some(_)) => "--kernel=openvswitch",
            (Backend::Bridge, Some(_)) => "--kernel=plain",
            (Backend::Openvswitch, None) => "--backend=openvswitch",
            (Backend::Bridge, None) => "--backend=bridge",
        };
        let report = format!("--report={}", self.reports.file().display());
        let mut words = vec!["run".to_owned(), share.to_owned(), report];
        words.extend(filters.iter().map(|filter| format!("--filter={filter}")));
        words.extend(scope.map(|scope| format!("--scope={scope}")));
        words
    }

    /// Returns the command line for the shell of a guest
    fn line(&self, arguments: &[String]) -> String {
        let words: Vec<String> = arguments.iter().map(|word| quoted(word)).collect();
        format!("{} {}", quoted(&self.lab.to_string_lossy()), words.join(" "))
    }
}
