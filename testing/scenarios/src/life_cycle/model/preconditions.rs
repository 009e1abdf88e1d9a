//! The steps that are possible in a state of the model.

use super::{ContainerState, Link, Model, Phase};
use crate::life_cycle::step::{ContainerEvent, Direction, HostEvent, HostId, Ports, Spec, Step, Way};

impl Model {
    /// Returns true if the step is possible now, and the manual says that it succeeds
    pub(crate) fn allows(&self, step: Step) -> bool {
        let is_managed = |container| {
            self.running(container)
                .is_some_and(|state| self.is_served(state.spec))
        };
        let has_alias = |container, alias| self.containers[&container].aliases.contains(&alias);
        match step {
            Step::Start(container, spec) => !self.containers.contains_key(&container) && self.can_start(spec),
            Step::Container(ContainerEvent::Remove, container)
                if self.displaced().any(|stale| stale == container) =>
            {
                true
            }
            Step::Container(event, container) => self
                .running(container)
                .is_some_and(|state| self.allows_for_container(event, state.spec)),
            Step::Damage(container) => is_managed(container),
            Step::Label(container, app) => is_managed(container) && self.containers[&container].app != app,
            Step::AddName(container, alias) => is_managed(container) && !has_alias(container, alias),
            Step::RemoveName(container, alias) => is_managed(container) && has_alias(container, alias),
            Step::ApplyPolicy(host, isolation, rule) => {
                let has_meaning = rule.ports != Ports::AllAndSite || isolation.direction == Direction::Egress;
                has_meaning
                    && self.has_latest_policies(host)
                    && self.policies.rules.get(&isolation) != Some(&rule)
            }
            Step::DeletePolicy(host, isolation) => {
                self.has_latest_policies(host) && self.policies.rules.contains_key(&isolation)
            }
            Step::SetService(service, container) => {
                let server = self.running(container);
                server.is_some_and(|state| !state.spec.way.is_of_project())
                    && self.services.get(&service) != Some(&container)
            }
            Step::DeleteService(service) => self.services.contains_key(&service),
            Step::Host(event, host) => self.hosts.contains_key(&host) && self.allows_for_host(event, host),
            Step::Advertise(host) => {
                self.is_whole() && self.hosts.get(&host).is_some_and(|state| !state.is_router)
            }
            Step::Wait(_) => true,
        }
    }

    fn can_start(&self, spec: Spec) -> bool {
        let Some(host) = self.hosts.get(&spec.host) else {
            return false;
        };
        if spec.way == Way::Reserved {
            return self.can_claim(spec.host);
        }
        let is_settled = |other| self.hosts[&other].is_destroyed || self.link(spec.host, other) == Link::Up;
        // A host that is cut off may give the project another subnet.
        let gets_address =
            spec.host.others().all(is_settled) || (host.has_addresses && !spec.way.is_of_project());
        gets_address && self.is_served(spec) && (spec.host.has_docker() || !spec.way.is_docker())
    }

    fn can_claim(&self, host: HostId) -> bool {
        // The first claim makes the reservation, of which all hosts have to hear.
        let is_known = self.is_whole()
            || self
                .containers
                .values()
                .any(|state| state.spec.way == Way::Reserved);
        let is_out_of_reach = |holder| self.link(host, self.host_of(holder)) == Link::Down;
        is_known && self.can_take_over(host) && self.holder().is_none_or(is_out_of_reach)
    }

    fn allows_for_container(&self, event: ContainerEvent, spec: Spec) -> bool {
        // Without its driver, Docker waits for a quarter of a minute in each call.
        let can_end = !spec.way.is_docker() || self.hosts[&spec.host].runs_agent;
        match event {
            ContainerEvent::Restart => self.can_start(spec),
            ContainerEvent::Remove => can_end,
            ContainerEvent::Crash => match spec.way {
                Way::Attach | Way::Reserved => true,
                // Its runtime would call DEL, as for a removal.
                Way::Cni | Way::Podman => false,
                Way::Proxy | Way::Driver | Way::Project => {
                    can_end && (self.hosts[&spec.host].has_addresses || self.is_whole())
                }
            },
        }
    }

    fn allows_for_host(&self, event: HostEvent, host: HostId) -> bool {
        let state = &self.hosts[&host];
        let are_all_there = self.hosts.values().all(|other| other.is_on && !other.is_cut_off);
        let do_others_run = host.others().all(|other| self.hosts[&other].runs_weaved);
        match event {
            _ if state.is_destroyed => false,
            HostEvent::StopWeaved | HostEvent::KillWeaved | HostEvent::RestartWeaved => state.runs_weaved,
            HostEvent::StartWeaved => state.is_on && !state.runs_weaved,
            HostEvent::StopAgent | HostEvent::KillAgent => host.has_docker() && state.runs_agent,
            HostEvent::StartAgent => host.has_docker() && state.is_on && !state.runs_agent,
            HostEvent::CutOff => are_all_there,
            HostEvent::FollowAdvice => state.is_cut_off && state.runs_weaved && !state.has_followed_advice,
            HostEvent::Reconnect => state.is_cut_off,
            HostEvent::PowerOff => {
                are_all_there && (state.has_addresses || !self.has_docker_containers(host))
            }
            HostEvent::DamageState => !state.is_on && !state.has_damaged_state && self.is_known_without(host),
            HostEvent::PowerOn => !state.is_on && (do_others_run || !state.has_damaged_state),
            HostEvent::LoseState | HostEvent::Replace | HostEvent::Destroy => self.is_whole(),
        }
    }

    fn has_docker_containers(&self, host: HostId) -> bool {
        let is_there = |state: &ContainerState| state.spec.host == host && state.phase != Phase::Removed;
        let mut all = self.containers.values();
        all.any(|state| is_there(state) && state.spec.way.is_docker())
    }

    /// Returns true if another host has the latest policies
    fn is_known_without(&self, host: HostId) -> bool {
        let mut others = host.others();
        others.any(|other| self.hosts[&other].policies.version == self.policies.version)
    }

    /// Only such a host changes policies, so no two changes compete
    fn has_latest_policies(&self, host: HostId) -> bool {
        let state = self.hosts.get(&host);
        state.is_some_and(|state| state.runs_weaved && state.policies.version == self.policies.version)
    }
}
