//! The events of a walk by which expected failures are recognized.

use std::collections::BTreeSet;

use crate::life_cycle::model::Model;
use crate::life_cycle::step::{ContainerId, HostEvent, HostId, Step};

/// The events so far
#[derive(Debug, Default)]
pub(crate) struct History {
    /// Containers of Docker that have ended while their weaved was away
    pub(super) ended_unseen: BTreeSet<ContainerId>,
    /// The host whose weaved or weave-docker the last step has started
    pub(super) completed: Option<HostId>,
}

impl History {
    /// Adds a step, which happens in this state
    pub(crate) fn record(&mut self, step: Step, model: &Model) {
        self.completed = None;
        if let Step::Container(_event, container) = step {
            let spec = model.containers[&container].spec;
            if spec.way.is_docker() && !model.hosts[&spec.host].runs_weaved {
                self.ended_unseen.insert(container);
            }
        }
        if let Step::Host(HostEvent::StartWeaved | HostEvent::StartAgent, host) = step {
            self.completed = Some(host);
        }
    }
}
