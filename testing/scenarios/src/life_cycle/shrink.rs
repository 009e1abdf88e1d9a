//! The search for a shorter list of steps that still fails.

use super::model::Model;
use super::step::{ContainerId, Step};

/// Returns the shortest list that it finds
///
/// `suspects` are the containers of the failure. `fails` runs a list, and returns its steps up to the failure, if there
/// is one. The search ends when no single step can go, or `may_go_on` says so.
pub(crate) fn shrink(
    steps: &[Step],
    suspects: &[ContainerId],
    mut fails: impl FnMut(&[Step]) -> Option<Vec<Step>>,
    may_go_on: impl Fn() -> bool,
) -> Vec<Step> {
    let mut shortest = steps.to_vec();
    let mut tried = vec![shortest.clone()];
    let mut shorten = |shortest: &mut Vec<Step>, keeps: &dyn Fn(usize, Step) -> bool| {
        let kept = shortest
            .iter()
            .enumerate()
            .filter(|(at, step)| keeps(*at, **step));
        let candidate = possible(kept.map(|(_at, step)| *step));
        if candidate.is_empty() || tried.contains(&candidate) || !may_go_on() {
            return false;
        }
        let failing = fails(&candidate);
        tried.push(candidate);
        failing.map(|failing| *shortest = failing).is_some()
    };

    // A run takes long, so the likeliest guesses come first: other containers do not matter, nor do earlier faults.
    let is_about_suspects = |step: Step| {
        step.container()
            .is_none_or(|container| suspects.contains(&container))
    };
    let last_fault = start_of_last_fault(steps);
    let is_recent = |at, step| at >= last_fault || !matches!(step, Step::Host(..));
    if !shorten(&mut shortest, &|at, step| {
        is_about_suspects(step) && is_recent(at, step)
    }) {
        shorten(&mut shortest, &|_at, step| is_about_suspects(step));
    }

    let mut size = shortest.len().div_ceil(2);
    while size > 0 {
        let mut first = 0;
        while first < shortest.len() {
            let left_out = first..first + size;
            if !shorten(&mut shortest, &|at, _step| !left_out.contains(&at)) {
                first += size;
            }
        }
        size /= 2;
    }
    shortest
}

/// Returns the steps without those that have lost their preconditions
fn possible(steps: impl Iterator<Item = Step>) -> Vec<Step> {
    let mut model = Model::new();
    let mut kept = Vec::new();
    for step in steps {
        if model.allows(step) {
            model = model.after(step);
            kept.push(step);
        }
    }
    kept
}

/// Returns the position of the last step that began on a whole network
fn start_of_last_fault(steps: &[Step]) -> usize {
    let mut model = Model::new();
    let mut last = 0;
    for (at, step) in steps.iter().enumerate() {
        if model.is_whole() {
            last = at;
        }
        model = model.after(*step);
    }
    last
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::life_cycle::step::{format_list, parse_list};

    const LONG: &str = "start box1 host1 attach web active; start box2 host2 cni db active; cut-off host3; \
        label box2 job; reconnect host3; add-name box1 shop; wait 3; stop-weaved host1; remove box2; crash box1";

    /// Fails if box1 crashes while its weaved is stopped
    fn fails(steps: &[Step]) -> Option<Vec<Step>> {
        let text = format_list(steps);
        (text.contains("stop-weaved host1") && text.ends_with("crash box1")).then(|| steps.to_vec())
    }

    #[test]
    fn keeps_only_the_steps_that_the_failure_needs() {
        for suspects in [&[ContainerId(1)][..], &[ContainerId(2)], &[]] {
            let shortest = shrink(&parse_list(LONG).unwrap(), suspects, fails, || true);
            let expected = "start box1 host1 attach web active; stop-weaved host1; crash box1";
            assert_eq!(format_list(&shortest), expected);
        }
    }

    #[test]
    fn returns_the_best_list_so_far_when_the_time_is_over() {
        let runs = Cell::new(0);
        let counted = |steps: &[Step]| {
            runs.set(runs.get() + 1);
            fails(steps)
        };
        let shortest = shrink(&parse_list(LONG).unwrap(), &[ContainerId(1)], counted, || {
            runs.get() < 1
        });
        assert_eq!((runs.get(), shortest.len()), (1, 5));
    }
}
