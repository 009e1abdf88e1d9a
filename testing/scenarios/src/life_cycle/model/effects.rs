//! The effects of steps on the model.

use std::collections::BTreeSet;

use super::{ContainerState, HostState, Link, Model, Phase, Policies};
use crate::life_cycle::step::{
    ContainerEvent, ContainerId, Duty, HOSTS, HostEvent, HostId, Isolation, Rule, Spec, Step, Way,
};

impl Model {
    /// Returns the state after a step that it [allows](Self::allows), once the hosts have exchanged what they can
    pub(crate) fn after(&self, step: Step) -> Self {
        let mut next = self.clone();
        // The check of this state has sent packets.
        next.acquainted.extend(self.talking_pairs());
        match step {
            Step::Start(container, spec) => next.start(container, spec),
            Step::Container(event, container) => next.apply_to_container(event, container),
            Step::Damage(container) => next.flush_neighbors(container),
            Step::Label(container, app) => next.container(container).app = app,
            Step::AddName(container, alias) => next.container(container).aliases.extend([alias]),
            Step::RemoveName(container, alias) => {
                next.container(container).aliases.retain(|own| *own != alias)
            }
            Step::ApplyPolicy(host, isolation, rule) => next.change_policy(host, isolation, Some(rule)),
            Step::DeletePolicy(host, isolation) => next.change_policy(host, isolation, None),
            Step::SetService(service, container) => next.services.extend([(service, container)]),
            Step::DeleteService(service) => next.services.retain(|other, _server| *other != service),
            Step::Advertise(host) => next.host(host).is_router = true,
            Step::Host(event, host) => next.apply_to_host(event, host),
            Step::Wait(_) => {}
        }
        next.converge();
        next
    }

    fn change_policy(&mut self, host: HostId, isolation: Isolation, rule: Option<Rule>) {
        self.policies.rules.remove(&isolation);
        self.policies.rules.extend(rule.map(|rule| (isolation, rule)));
        self.policies.version += 1;
        self.host(host).policies = self.policies.clone();
    }

    fn start(&mut self, container: ContainerId, spec: Spec) {
        if spec.way == Way::Reserved
            && let Some(former) = self.holder()
        {
            self.end(former, Phase::Displaced, false);
        }
        let state = ContainerState {
            spec,
            phase: Phase::Running,
            app: spec.app,
            aliases: BTreeSet::new(),
            duty: spec.duty,
            ends: 0,
            address_changes: 0,
            has_recorded_address: true,
        };
        self.containers.insert(container, state);
        self.host(spec.host).has_addresses |= !spec.way.is_of_project() && spec.way != Way::Reserved;
    }

    fn apply_to_container(&mut self, event: ContainerEvent, container: ContainerId) {
        let spec = self.containers[&container].spec;
        let phase = match event {
            ContainerEvent::Restart => Phase::Running,
            ContainerEvent::Crash if spec.way.is_docker() => Phase::Waiting,
            ContainerEvent::Crash | ContainerEvent::Remove => Phase::Removed,
        };
        // An address is held only for a while.
        let keeps_address = spec.way == Way::Proxy && self.is_served(spec);
        self.end(container, phase, keeps_address);
    }

    fn end(&mut self, container: ContainerId, phase: Phase, keeps_address: bool) {
        let state = self.container(container);
        state.phase = phase;
        state.aliases.clear();
        state.ends += 1;
        state.address_changes += u32::from(!keeps_address || !state.has_recorded_address);
        state.has_recorded_address = true;
        self.flush_neighbors(container);
        for host in self.hosts.values_mut() {
            host.former_labels.extend(host.labels.remove_entry(&container));
        }
    }

    /// The kernel empties the ARP cache of an interface that loses its last address
    fn flush_neighbors(&mut self, container: ContainerId) {
        self.acquainted
            .retain(|(one, other)| *one != container && *other != container);
    }

    fn apply_to_host(&mut self, event: HostEvent, host: HostId) {
        for state in self.containers.values_mut() {
            state.duty = Duty::Active;
        }
        let residents = self.containers.iter();
        let residents =
            residents.filter(|(_, state)| state.spec.host == host && state.phase != Phase::Removed);
        let residents: Vec<ContainerId> = residents.map(|(container, _state)| *container).collect();
        match event {
            HostEvent::StopWeaved | HostEvent::KillWeaved => self.host(host).runs_weaved = false,
            HostEvent::StartWeaved | HostEvent::RestartWeaved => self.start_weaved(host),
            HostEvent::StopAgent | HostEvent::KillAgent => self.host(host).runs_agent = false,
            HostEvent::StartAgent => self.host(host).runs_agent = true,
            HostEvent::CutOff => self.host(host).is_cut_off = true,
            HostEvent::FollowAdvice => self.host(host).has_followed_advice = true,
            HostEvent::Reconnect => {
                let state = self.host(host);
                state.is_cut_off = false;
                // The others may refuse the removals, and with them its addresses.
                state.has_addresses &= !std::mem::take(&mut state.has_followed_advice);
            }
            HostEvent::PowerOff => self.power_off(host, &residents),
            HostEvent::Destroy => {
                self.power_off(host, &residents);
                self.host(host).is_destroyed = true;
            }
            HostEvent::DamageState => {
                self.host(host).has_damaged_state = true;
                self.forget_state(host);
                for container in residents {
                    let state = self.container(container);
                    state.app = state.spec.app;
                    state.address_changes += 1;
                }
            }
            HostEvent::PowerOn => {
                let state = self.host(host);
                state.is_on = true;
                state.runs_agent = true;
                state.has_damaged_state = false;
                self.start_weaved(host);
            }
            HostEvent::LoseState => {
                self.forget_state(host);
                for container in residents {
                    let state = self.container(container);
                    state.aliases.clear();
                    state.has_recorded_address = false;
                }
            }
            HostEvent::Replace => {
                for container in residents {
                    self.end(container, Phase::Removed, false);
                }
                *self.host(host) = HostState::new(false);
            }
        }
    }

    fn start_weaved(&mut self, host: HostId) {
        self.host(host).runs_weaved = true;

        self.host(host).labels.clear();
        self.host(host).former_labels.clear();
    }

    fn power_off(&mut self, host: HostId, residents: &[ContainerId]) {
        let state = self.host(host);
        state.is_on = false;
        state.runs_weaved = false;
        state.runs_agent = false;
        for container in residents {
            let state = &self.containers[container];
            let keeps_address = state.spec.way == Way::Proxy && state.phase == Phase::Running;
            let phase = match state.spec.way.is_docker() {
                true => Phase::Waiting,
                false => Phase::Removed,
            };
            self.end(*container, phase, keeps_address);
        }
    }

    fn forget_state(&mut self, host: HostId) {
        let state = self.host(host);
        state.has_addresses = false;
        state.is_router = false;
        state.policies = Policies::default();
    }

    /// Does what the programs do by themselves: they connect, start containers, and exchange policies and labels
    pub(super) fn converge(&mut self) {
        for one in HOSTS {
            for other in one.others().filter(|other| one < *other) {
                let link = self.next_link(one, other);
                self.links.insert((one, other), link);
            }
        }
        let all: Vec<ContainerId> = self.containers.keys().copied().collect();
        for container in all {
            let state = &self.containers[&container];
            if state.phase == Phase::Waiting && self.is_served(state.spec) {
                self.container(container).phase = Phase::Running;
            }
        }
        let pairs = HOSTS.into_iter().flat_map(|one| HOSTS.map(|other| (one, other)));
        let connected: Vec<_> = pairs
            .filter(|(one, other)| self.link(*one, *other) == Link::Up)
            .collect();
        for &(listener, speaker) in &connected {
            self.hear_policies(listener, speaker);
        }
        for &(listener, speaker) in &connected {
            self.hear_labels(listener, speaker);
        }
    }

    fn next_link(&self, one: HostId, other: HostId) -> Link {
        let ends = [&self.hosts[&one], &self.hosts[&other]];
        if ends.iter().any(|end| !end.is_on || end.is_cut_off) {
            return Link::Down;
        }
        if ends.iter().all(|end| end.runs_weaved) {
            return Link::Up;
        }
        match self.links.get(&(one, other)) {
            Some(Link::Up | Link::Kept) => Link::Kept,
            Some(Link::Unknown | Link::Down) | None => Link::Unknown,
        }
    }

    fn hear_policies(&mut self, listener: HostId, speaker: HostId) {
        let policies = self.hosts[&speaker].policies.clone();
        if policies.version > self.hosts[&listener].policies.version {
            self.host(listener).policies = policies;
        }
    }

    fn hear_labels(&mut self, listener: HostId, speaker: HostId) {
        // A host tells only the labels that its policies read.
        let are_told = !self.hosts[&speaker].policies.rules.is_empty();
        let residents: Vec<ContainerId> = self
            .all_running()
            .filter(|container| self.host_of(*container) == speaker)
            .collect();
        for container in residents {
            let app = self.containers[&container].app;
            self.host(listener).former_labels.remove(&container);
            let labels = &mut self.host(listener).labels;
            labels.remove(&container);
            labels.extend(are_told.then_some((container, app)));
        }
    }

    fn host(&mut self, host: HostId) -> &mut HostState {
        self.hosts.get_mut(&host).expect("a step has a known host")
    }

    fn container(&mut self, container: ContainerId) -> &mut ContainerState {
        let state = self.containers.get_mut(&container);
        state.expect("a step has a known container")
    }
}
