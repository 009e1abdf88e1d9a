//! A walk: each step happens in the model and on the hosts, and then both have to agree.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use lab::backend::Backend;
use lab::topology::Lab;
use lab::wait::scaled;

use super::checks::Checks;
use super::driver::{Driver, PATIENCE};
use super::expected::{ExpectedFailure, History, Scene};
use super::generator::clean_up;
use super::model::Model;
use super::step::{HostEvent, HostId, Step, parse_list};
use super::symptom::Symptom;

/// Time for the answers in the first look of a check, and in the later ones
const FIRST_LOOK: Duration = Duration::from_millis(400);
const LATER_LOOK: Duration = Duration::from_millis(1500);

/// Pause between two looks
const PAUSE: Duration = Duration::from_millis(200);

/// Time after which a check could outlast the five minutes for which peers keep a host without weaved
const STOP_GRACE: Duration = Duration::from_secs(150);

/// Time for which the last check of a replay watches for its symptom: a forbidden packet is late on a busy machine
const WATCHING: Duration = Duration::from_secs(15);

/// Number of symptoms that a failure prints
const PRINTED_SYMPTOMS: usize = 12;

/// Settings of a walk
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rules {
    /// Time for which a symptom has to last before it counts as an expected failure, and not as a slow machine
    pub(crate) confirmation: Duration,
    /// Time for the network to follow a step
    pub(crate) deadline: Duration,
    /// No failure is expected
    pub(crate) is_strict: bool,
    /// Each step is printed with its time
    pub(crate) is_traced: bool,
}

/// A difference from the model that no expected failure explains
#[derive(Debug)]
pub(crate) struct Failure {
    /// The steps since the start of the hosts, without cures; the last one has failed
    pub(crate) steps: Vec<Step>,
    pub(crate) symptoms: Vec<Symptom>,
    is_status_ok: bool,
}

/// Hosts and their model
#[derive(Debug)]
pub(crate) struct Walk<'lab> {
    rules: Rules,
    backend: Backend,
    model: Model,
    history: History,
    checks: Checks,
    driver: Driver<'lab>,
    steps: Vec<Step>,
    /// Hosts that have been apart from the others since their addresses were last contested
    returned: BTreeSet<HostId>,
    /// Last time at which all hosts ran weaved
    all_ran: Instant,
    /// Behaviors of the expected failures that have been met
    met: BTreeSet<&'static str>,
    /// Behavior of the one that the next check is to meet
    awaited: Option<&'static str>,
}

/// Symptoms with the entries that explain them
type Explained = Vec<(&'static ExpectedFailure, Symptom)>;

impl<'lab> Walk<'lab> {
    /// Creates the hosts for these steps in an empty lab
    pub(crate) fn create(lab: &'lab mut Lab, steps: &[Step], rules: Rules) -> Result<Self> {
        let backend = Backend::of_this_run();
        Ok(Self {
            rules,
            backend,
            model: Model::new(),
            history: History::default(),
            checks: Checks::new(backend),
            driver: Driver::create(lab, steps)?,
            steps: Vec::new(),
            returned: BTreeSet::new(),
            all_ran: Instant::now(),
            met: BTreeSet::new(),
            awaited: None,
        })
    }

    /// Does the steps; a difference from the model is a [`Failure`]
    pub(crate) fn follow(&mut self, steps: &[Step]) -> Result<()> {
        for &step in steps {
            // A cure may have taken its container or its host.
            if self.model.allows(step) {
                self.steps.push(step);
                self.take(step)?;
            } else {
                println!("left out, since it is not possible now: {step}");
            }
        }
        Ok(())
    }

    /// Does the steps of an expected failure, which have to show it, and leads back to an empty network
    pub(crate) fn replay(&mut self, entry: &ExpectedFailure) -> Result<()> {
        let mut steps = parse_list(entry.steps)?;
        let last = steps.pop();
        self.follow(&steps)?;
        self.awaited = Some(entry.behavior);
        self.follow(last.as_slice())?;
        let end = Instant::now() + scaled(self.rules.deadline);
        while !self.met.contains(entry.behavior) {
            ensure!(
                Instant::now() < end,
                "this no longer fails, so remove it from the expected failures: {}",
                entry.behavior
            );
            self.take(Step::Wait(1))?;
        }
        self.follow(&clean_up(&self.model))?;
        self.met.clear();
        Ok(())
    }

    fn take(&mut self, step: Step) -> Result<()> {
        let begun = Instant::now();
        let symptoms = self.perform(step).map_err(|error| self.error(&error))?;
        let performed = begun.elapsed();
        let (mut explained, unexplained) = self.explain(symptoms);
        if !unexplained.is_empty() {
            return Err(self.failure(unexplained).into());
        }
        self.report(&explained);
        if explained.is_empty() {
            explained = self.check()?;
        }
        self.awaited = None;
        if self.rules.is_traced {
            println!(
                "{step}: {performed:.1?}, checked in {:.1?}",
                begun.elapsed() - performed
            );
        }
        let cures = self.cures(&explained);
        if cures.is_empty() {
            let paths = self.driver.wait_for_paths(&self.model);
            paths.map_err(|error| self.error(&error))?;
        }
        for cure in cures {
            if self.model.allows(cure) {
                self.take(cure)?;
            }
        }
        Ok(())
    }

    fn perform(&mut self, step: Step) -> Result<Vec<Symptom>> {
        let next = self.model.after(step);
        let before = std::mem::replace(&mut self.model, next);
        if before.hosts.values().all(|host| host.runs_weaved) {
            self.all_ran = Instant::now();
        }
        if let Step::Host(
            HostEvent::Reconnect | HostEvent::PowerOn | HostEvent::LoseState | HostEvent::Replace,
            host,
        ) = step
        {
            self.returned.insert(host);
        }
        self.history.record(step, &before);
        self.checks.traffic.prepare_step(&self.model);
        let symptoms = self.driver.perform(step, &before)?;
        if self.all_ran.elapsed() > STOP_GRACE {
            self.model.end_stop_grace();
        }
        Ok(symptoms)
    }

    /// Waits until the network agrees with the model; returns the symptoms of expected failures
    fn check(&mut self) -> Result<Explained> {
        let mut explained =
            self.settle(|walk, patience| walk.checks.look(&mut walk.driver, &walk.model, patience))?;
        while self.model.is_whole()
            && self.cures(&explained).is_empty()
            && let Some(host) = self.returned.pop_first()
        {
            explained.extend(self.settle(|walk, _patience| walk.driver.contest_address(host))?);
        }
        Ok(explained)
    }

    /// Repeats a look until it has no symptoms but lasting ones of expected failures, and returns those
    fn settle(&mut self, look: impl Fn(&mut Self, Duration) -> Result<Vec<Symptom>>) -> Result<Explained> {
        let end = Instant::now() + scaled(self.rules.deadline);
        let end_of_watch = Instant::now() + scaled(WATCHING);
        let mut first_seen = BTreeMap::new();
        let mut patience = FIRST_LOOK;
        loop {
            let begun = Instant::now();
            let symptoms =
                look(self, patience).unwrap_or_else(|error| vec![Symptom::Error(format!("{error:#}"))]);
            let (explained, unexplained) = self.explain(symptoms);
            first_seen
                .retain(|behavior, _since| explained.iter().any(|(entry, _)| entry.behavior == *behavior));
            let mut are_confirmed = true;
            for (entry, _symptom) in &explained {
                let since = *first_seen.entry(entry.behavior).or_insert(begun);
                let is_familiar = entry.cure.is_none() && self.met.contains(entry.behavior);
                are_confirmed &= is_familiar || since.elapsed() >= scaled(self.rules.confirmation);
            }
            let is_late = begun >= end;
            let is_missing = |behavior| !first_seen.contains_key(behavior) && begun < end_of_watch;
            let is_complete = are_confirmed && !self.awaited.is_some_and(is_missing);
            if unexplained.is_empty() && (is_complete || is_late) {
                self.report(&explained);
                return Ok(explained);
            }
            if is_late {
                return Err(self.failure(unexplained).into());
            }
            patience = LATER_LOOK;
            std::thread::sleep(PAUSE);
        }
    }

    fn explain(&self, symptoms: Vec<Symptom>) -> (Explained, Vec<Symptom>) {
        let mut explained = Vec::new();
        let mut unexplained = Vec::new();
        for symptom in symptoms {
            match ExpectedFailure::find(&symptom, &self.scene()).filter(|_| !self.rules.is_strict) {
                Some(entry) => explained.push((entry, symptom)),
                None => unexplained.push(symptom),
            }
        }
        (explained, unexplained)
    }

    /// Prints each expected failure the first time
    fn report(&mut self, explained: &Explained) {
        for (entry, symptom) in explained {
            if self.met.insert(entry.behavior) {
                let is_ok = self.driver.is_status_ok(&self.model);
                let status = if is_ok { "ok" } else { "degraded" };
                println!(
                    "expected failure at step {}: {}",
                    self.steps.len(),
                    entry.behavior
                );
                println!("  {symptom}; the status is {status}");
            }
        }
    }

    fn cures(&self, explained: &Explained) -> Vec<Step> {
        let scene = self.scene();
        let mut cures = Vec::new();
        for (entry, symptom) in explained {
            let cure = entry.cure.and_then(|cure| cure(symptom, &scene));
            cures.extend(cure.filter(|cure| !cures.contains(cure)));
        }
        cures
    }

    fn scene(&self) -> Scene<'_> {
        Scene {
            model: &self.model,
            history: &self.history,
            backend: self.backend,
        }
    }

    fn error(&self, error: &anyhow::Error) -> Failure {
        self.failure(vec![Symptom::Error(format!("{error:#}"))])
    }

    fn failure(&self, symptoms: Vec<Symptom>) -> Failure {
        Failure {
            steps: self.steps.clone(),
            symptoms,
            is_status_ok: self.driver.is_status_ok(&self.model),
        }
    }
}

impl Rules {
    pub(crate) const DEFAULT: Self = Self {
        confirmation: Duration::from_secs(3),
        deadline: PATIENCE,
        is_strict: false,
        is_traced: false,
    };
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let last = self.steps.last().map(Step::to_string).unwrap_or_default();
        write!(f, "the check fails after step {}, {last}:", self.steps.len())?;
        for symptom in self.symptoms.iter().take(PRINTED_SYMPTOMS) {
            write!(f, "\n  {symptom}")?;
        }
        if self.symptoms.len() > PRINTED_SYMPTOMS {
            write!(f, "\n  and {} more", self.symptoms.len() - PRINTED_SYMPTOMS)?;
        }
        if self.is_status_ok {
            write!(
                f,
                "\na second failure: the status is ok on all hosts whose weaved runs"
            )?;
        }
        Ok(())
    }
}

impl std::error::Error for Failure {}
