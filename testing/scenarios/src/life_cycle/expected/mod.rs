//! The expected failures: known faults of the product, each with the steps that show it.
//!
//! An entry matches only its own symptom after its own events, so that it hides no other fault. Its steps are replayed,
//! and an entry that they no longer show is an error: whoever fixes a fault removes its entry.

mod history;

use lab::backend::Backend;

pub(crate) use self::history::History;
use super::model::Model;
use super::step::{ContainerEvent, ContainerId, Step, Way};
use super::symptom::Symptom;

/// A known fault
#[derive(Debug)]
pub(crate) struct ExpectedFailure {
    pub(crate) behavior: &'static str,
    /// The only back end that has it
    pub(crate) backend: Option<Backend>,
    /// Steps that show it on a healthy network; their containers have numbers that no other list has
    pub(crate) steps: &'static str,
    /// The default run replays them; the others take long, or leave damage behind
    pub(crate) is_quick: bool,
    matches: fn(&Symptom, &Scene<'_>) -> bool,
    /// Returns the step by which an operator repairs the damage, so that the walk can go on
    pub(crate) cure: Option<Cure>,
}

type Cure = fn(&Symptom, &Scene<'_>) -> Option<Step>;

/// The circumstances of a symptom
#[derive(Debug, Clone, Copy)]
pub(crate) struct Scene<'a> {
    pub(crate) model: &'a Model,
    pub(crate) history: &'a History,
    pub(crate) backend: Backend,
}

/// All expected failures
pub(crate) const ALL: &[ExpectedFailure] = &[
    ExpectedFailure {
        behavior: "a container on a network with its own subnet stays down if it ends while weaved is away",
        backend: None,
        steps: "start box951 host1 project db active; stop-weaved host1; crash box951; start-weaved host1",
        is_quick: false,
        matches: stays_down,
        cure: Some(|symptom, _scene| {
            Some(Step::Container(
                ContainerEvent::Restart,
                symptom.containers().pop()?,
            ))
        }),
    },
    ExpectedFailure {
        behavior: "a container of the network driver that ends while weaved is away leaves its address in DNS",
        backend: None,
        steps: "start box961 host1 driver db active; stop-weaved host1; remove box961; start-weaved host1",
        is_quick: false,
        matches: is_dead_address,
        cure: None,
    },
];

impl ExpectedFailure {
    /// Returns the entry that explains a symptom
    pub(crate) fn find(symptom: &Symptom, scene: &Scene<'_>) -> Option<&'static Self> {
        let mut entries = ALL.iter().filter(|entry| entry.is_on(scene.backend));
        entries.find(|entry| (entry.matches)(symptom, scene))
    }

    pub(crate) fn is_on(&self, backend: Backend) -> bool {
        self.backend.is_none_or(|only| only == backend)
    }
}

fn stays_down(symptom: &Symptom, scene: &Scene<'_>) -> bool {
    let Symptom::Absent { container, .. } = symptom else {
        return false;
    };
    let spec = scene.model.containers[container].spec;
    spec.way == Way::Project
        && scene.history.ended_unseen.contains(container)
        && scene.history.completed == Some(spec.host)
}

fn is_dead_address(symptom: &Symptom, scene: &Scene<'_>) -> bool {
    let has_left_it = |holder: &ContainerId| {
        let is_of_driver = matches!(
            scene.model.containers[holder].spec.way,
            Way::Driver | Way::Project
        );
        is_of_driver && scene.history.ended_unseen.contains(holder)
    };
    matches!(symptom, Symptom::NameStray { holders, .. } if holders.iter().any(has_left_it))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::life_cycle::generator::clean_up;
    use crate::life_cycle::step::parse_list;
    use crate::life_cycle::symptom::{Connection, Habit, Kind};

    #[test]
    fn steps_of_each_entry_are_possible_after_those_of_the_others() {
        let mut model = Model::new();
        for entry in ALL {
            for step in parse_list(entry.steps).unwrap() {
                assert!(model.allows(step), "{step}");
                model = model.after(step);
            }
            model = clean_up(&model)
                .into_iter()
                .fold(model, |model, step| model.after(step));
        }
    }

    #[test]
    fn no_entry_explains_a_plain_connection_that_fails_or_passes() {
        let steps = "start box1 host1 proxy web active; start box2 host2 driver db active; label box1 job; \
            apply-policy host1 db ingress job all-ports; restart-weaved host2; stop-weaved host2";
        let mut model = Model::new();
        let mut history = History::default();
        for step in parse_list(steps).unwrap() {
            history.record(step, &model);
            model = model.after(step);
        }
        let scene = Scene {
            model: &model,
            history: &history,
            backend: Backend::OpenVswitch,
        };
        let habit = Habit {
            is_busy: true,
            is_fed_by_server: true,
        };
        for route in model.routes() {
            for kind in [Kind::New, Kind::Old(habit)] {
                let connection = Connection {
                    route,
                    kind,
                    lacks_neighbor: false,
                };
                for symptom in [Symptom::Blocked(connection), Symptom::Passed(connection)] {
                    assert!(ExpectedFailure::find(&symptom, &scene).is_none(), "{symptom}");
                }
            }
        }
    }
}
