//! Repairs since the start, and current problems.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use api::{Problem, ProblemKind, Repair, RepairKind};

/// Minimum interval between log lines about repairs of the same subject
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Number of repairs and current problems, shared by all tasks that repair
#[derive(Debug, Clone, Default)]
pub struct Repairs(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    counts: BTreeMap<RepairKind, u64>,
    latest: BTreeMap<RepairKind, (String, Instant)>,
    logged: BTreeMap<(RepairKind, String), Instant>,
    problems: BTreeMap<(ProblemKind, String), String>,
}

impl Repairs {
    /// Counts and logs a repair; `found` is the fault of the subject
    pub fn done(&self, kind: RepairKind, subject: impl Display, found: &str) {
        let (subject, now) = (subject.to_string(), Instant::now());
        let mut state = self.lock();
        *state.counts.entry(kind).or_default() += 1;
        state.latest.insert(kind, (format!("{subject} {found}"), now));
        state.logged.retain(|_what, logged| now < *logged + LOG_INTERVAL);
        let is_new = state.logged.insert((kind, subject.clone()), now).is_none();
        drop(state);
        if is_new {
            log::warn!("{subject} {found}; weaved restored it");
        }
    }

    /// Returns the latest repair of each kind
    pub fn latest(&self) -> Vec<Repair> {
        let state = self.lock();
        let repairs = state.latest.iter().map(|(kind, (message, at))| Repair {
            kind: *kind,
            message: message.clone(),
            age_s: at.elapsed().as_secs(),
        });
        repairs.collect()
    }

    /// Sets or clears the problem of a subject
    pub fn set_problem(&self, kind: ProblemKind, subject: impl Display, problem: Option<String>) {
        let key = (kind, subject.to_string());
        let mut state = self.lock();
        match problem {
            Some(message) => {
                let is_new = state.problems.get(&key) != Some(&message);
                if is_new {
                    log::error!("{}: {message}", key.1);
                    state.problems.insert(key, message);
                }
            }
            None => {
                if state.problems.remove(&key).is_some() {
                    log::info!("{}: the problem is solved", key.1);
                }
            }
        }
    }

    /// Removes problems of this kind whose subject does not exist any more
    pub fn retain_problems(&self, kind: ProblemKind, is_there: impl Fn(&str) -> bool) {
        let mut state = self.lock();
        state
            .problems
            .retain(|(of, subject), _message| *of != kind || is_there(subject));
    }

    /// Returns the number of repairs by kind
    pub fn counts(&self) -> BTreeMap<RepairKind, u64> {
        self.lock().counts.clone()
    }

    /// Returns the current problems
    pub fn problems(&self) -> Vec<Problem> {
        let state = self.lock();
        let problem = |((kind, subject), message): (&(ProblemKind, String), &String)| Problem {
            kind: *kind,
            subject: subject.clone(),
            message: message.clone(),
        };
        state.problems.iter().map(problem).collect()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_problem_until_it_is_cleared() {
        let repairs = Repairs::default();
        let set = |problem: Option<&str>| {
            repairs.set_problem(ProblemKind::Container, "c1", problem.map(str::to_owned));
        };
        set(None);
        assert_eq!(repairs.problems(), []);
        set(Some("cut off"));
        set(Some("cut off for another reason"));
        let problems = repairs.problems();
        assert_eq!(problems.len(), 1);
        assert_eq!(problems[0].message, "cut off for another reason");
        set(None);
        assert_eq!(repairs.problems(), []);
    }

    #[test]
    fn removes_problems_of_removed_subjects() {
        let repairs = Repairs::default();
        for (kind, subject) in [
            (ProblemKind::Container, "c1"),
            (ProblemKind::Container, "c2"),
            (ProblemKind::Tap, "c1"),
        ] {
            repairs.set_problem(kind, subject, Some("cut off".to_owned()));
        }
        repairs.retain_problems(ProblemKind::Container, |subject| subject == "c2");
        let left: Vec<_> = repairs
            .problems()
            .into_iter()
            .map(|left| (left.kind, left.subject))
            .collect();
        assert_eq!(
            left,
            [
                (ProblemKind::Tap, "c1".to_owned()),
                (ProblemKind::Container, "c2".to_owned())
            ]
        );
    }

    #[test]
    fn counts_each_repair() {
        let repairs = Repairs::default();
        for _time in 0..3 {
            repairs.done(RepairKind::Port, "vethwepl1", "was down");
        }
        assert_eq!(repairs.counts(), BTreeMap::from([(RepairKind::Port, 3)]));
    }
}
