//! A walk: each step happens in the model and on the hosts, and then both have to agree.

use std::collections::BTreeSet;
use std::fmt;
use std::time::{Duration, Instant};

use anyhow::Result;
use lab::backend::Backend;
use lab::requirement::allow_open_files;
use lab::topology::Lab;
use lab::wait::scaled;

use super::checks::Checks;
use super::driver::{Driver, PATIENCE};
use super::model::Model;
use super::step::{HostEvent, HostId, Step};
use super::symptom::Symptom;

/// Time for the answers in the first look of a check, and in the later ones
const FIRST_LOOK: Duration = Duration::from_millis(400);
const LATER_LOOK: Duration = Duration::from_millis(1500);

/// Pause between two looks
const PAUSE: Duration = Duration::from_millis(200);

/// Time after which a check could outlast the five minutes for which peers keep a host without weaved
const STOP_GRACE: Duration = Duration::from_secs(150);

/// This process has both ends of old and new connections between all pairs; nine containers need more than 1,024
const OPEN_FILES: u64 = 4096;

/// Number of symptoms that a failure prints
const PRINTED_SYMPTOMS: usize = 12;

/// Settings of a walk
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rules {
    /// Time for the network to follow a step
    pub(crate) deadline: Duration,
    /// Each step is printed with its time
    pub(crate) is_traced: bool,
}

/// A difference from the model
#[derive(Debug)]
pub(crate) struct Failure {
    /// The steps since the start of the hosts; the last one has failed
    pub(crate) steps: Vec<Step>,
    pub(crate) symptoms: Vec<Symptom>,
    is_status_ok: bool,
}

/// Hosts and their model
#[derive(Debug)]
pub(crate) struct Walk<'lab> {
    rules: Rules,
    model: Model,
    checks: Checks,
    driver: Driver<'lab>,
    steps: Vec<Step>,
    /// Hosts that have been apart from the others since their addresses were last contested
    returned: BTreeSet<HostId>,
    /// Last time at which all hosts ran weaved
    all_ran: Instant,
}

impl<'lab> Walk<'lab> {
    /// Creates the hosts for these steps in an empty lab
    pub(crate) fn create(lab: &'lab mut Lab, steps: &[Step], rules: Rules) -> Result<Self> {
        allow_open_files(OPEN_FILES)?;
        Ok(Self {
            rules,
            model: Model::new(),
            checks: Checks::new(Backend::of_this_run()),
            driver: Driver::create(lab, steps)?,
            steps: Vec::new(),
            returned: BTreeSet::new(),
            all_ran: Instant::now(),
        })
    }

    /// Does the steps; a difference from the model is a [`Failure`]
    pub(crate) fn follow(&mut self, steps: &[Step]) -> Result<()> {
        for &step in steps {
            // A list from a variable may have any steps.
            if self.model.allows(step) {
                self.steps.push(step);
                self.take(step)?;
            } else {
                println!("left out, since it is not possible now: {step}");
            }
        }
        Ok(())
    }

    fn take(&mut self, step: Step) -> Result<()> {
        let begun = Instant::now();
        let symptoms = self.perform(step).map_err(|error| self.error(&error))?;
        let performed = begun.elapsed();
        if !symptoms.is_empty() {
            return Err(self.failure(symptoms).into());
        }
        self.check()?;
        if self.rules.is_traced {
            println!(
                "{step}: {performed:.1?}, checked in {:.1?}",
                begun.elapsed() - performed
            );
        }
        let paths = self.driver.wait_for_paths(&self.model);
        Ok(paths.map_err(|error| self.error(&error))?)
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
        self.checks.traffic.prepare_step(&self.model);
        let symptoms = self.driver.perform(step, &before)?;
        if self.all_ran.elapsed() > STOP_GRACE {
            self.model.end_stop_grace();
        }
        Ok(symptoms)
    }

    /// Waits until the network agrees with the model
    fn check(&mut self) -> Result<()> {
        self.settle(|walk, patience| walk.checks.look(&mut walk.driver, &walk.model, patience))?;
        while self.model.is_whole()
            && let Some(host) = self.returned.pop_first()
        {
            self.settle(|walk, _patience| walk.driver.contest_address(host))?;
        }
        if self.model.is_healthy() {
            self.settle(|walk, _patience| walk.driver.false_alarms())?;
        }
        Ok(())
    }

    /// Repeats a look until it has no symptoms
    fn settle(&mut self, look: impl Fn(&mut Self, Duration) -> Result<Vec<Symptom>>) -> Result<()> {
        let end = Instant::now() + scaled(self.rules.deadline);
        let mut patience = FIRST_LOOK;
        loop {
            let is_late = Instant::now() >= end;
            let symptoms =
                look(self, patience).unwrap_or_else(|error| vec![Symptom::Error(format!("{error:#}"))]);
            if symptoms.is_empty() {
                return Ok(());
            }
            if is_late {
                return Err(self.failure(symptoms).into());
            }
            patience = LATER_LOOK;
            std::thread::sleep(PAUSE);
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
        deadline: PATIENCE,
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
