//! The events of a walk by which expected failures are recognized.

use std::collections::BTreeSet;

use crate::life_cycle::model::Model;
use crate::life_cycle::step::{ContainerId, HostEvent, HostId, Step};

/// The events so far
#[derive(Debug, Default)]
pub(crate) struct History {
    /// Containers of Docker that have ended while their weaved was away
    pub(super) ended_unseen: BTreeSet<ContainerId>,
    /// Hosts that have removed their peers while they were cut off, and still have that state
    pub(super) removers: BTreeSet<HostId>,
    /// The host that the last step has started with a damaged state
    pub(super) started_afresh: Option<HostId>,
    /// The host whose weaved or weave-docker the last step has started
    pub(super) completed: Option<HostId>,
}

impl History {
    /// Adds a step, which happens in this state
    pub(crate) fn record(&mut self, step: Step, model: &Model) {
        self.started_afresh = None;
        self.completed = None;
        if let Step::Container(_event, container) = step {
            let spec = model.containers[&container].spec;
            if spec.way.is_docker() && !model.hosts[&spec.host].runs_weaved {
                self.ended_unseen.insert(container);
            }
        }
        if let Step::Host(event, host) = step {
            self.record_for_host(event, host, model);
        }
    }

    fn record_for_host(&mut self, event: HostEvent, host: HostId, model: &Model) {
        match event {
            HostEvent::StartWeaved | HostEvent::StartAgent => self.completed = Some(host),
            HostEvent::PowerOn => self.started_afresh = model.hosts[&host].has_damaged_state.then_some(host),
            HostEvent::LoseState | HostEvent::Replace | HostEvent::DamageState => {
                self.removers.remove(&host);
            }
            HostEvent::FollowAdvice => self.removers.extend([host]),
            HostEvent::RestartWeaved
            | HostEvent::StopWeaved
            | HostEvent::KillWeaved
            | HostEvent::StopAgent
            | HostEvent::KillAgent
            | HostEvent::CutOff
            | HostEvent::Reconnect
            | HostEvent::PowerOff => {}
        }
    }
}
