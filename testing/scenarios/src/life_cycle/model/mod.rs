//! The network as the manual describes it.
//!
//! The model is pure, and knows no fault of the product. This file has its state, [`preconditions`] the steps that are
//! possible, [`effects`] what they change, and [`promises`] what it expects of packets and names.

mod effects;
mod preconditions;
pub(crate) mod promises;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use super::step::{Alias, App, ContainerId, Duty, HOSTS, HostId, Isolation, Rule, ServiceId, Spec, Way};

/// State of the network
#[derive(Debug, Clone)]
pub(crate) struct Model {
    pub(crate) hosts: BTreeMap<HostId, HostState>,
    /// All containers, also removed ones
    pub(crate) containers: BTreeMap<ContainerId, ContainerState>,
    pub(crate) policies: Policies,
    /// The server of each Service
    pub(crate) services: BTreeMap<ServiceId, ContainerId>,
    /// Links between two hosts, the lower one first
    links: BTreeMap<(HostId, HostId), Link>,
    /// Pairs of containers that have exchanged packets, the lower one first
    acquainted: BTreeSet<(ContainerId, ContainerId)>,
}

/// State of a host
#[derive(Debug, Clone)]
pub(crate) struct HostState {
    pub(crate) is_on: bool,
    pub(crate) is_cut_off: bool,
    pub(crate) runs_weaved: bool,
    pub(crate) runs_agent: bool,
    pub(crate) has_damaged_state: bool,
    is_destroyed: bool,
    /// It advertises the route to the outside server
    is_router: bool,
    /// Its operator has followed the advice since it was cut off
    has_followed_advice: bool,
    /// It surely owns free addresses of the default subnet
    has_addresses: bool,
    /// The policies that it has heard of
    policies: Policies,
    /// The labels that it has heard of
    labels: BTreeMap<ContainerId, App>,
    /// The labels of containers that have ended since; one that returns may have the address that its rules still list
    former_labels: BTreeMap<ContainerId, App>,
}

/// State of a container
#[derive(Debug, Clone)]
pub(crate) struct ContainerState {
    pub(crate) spec: Spec,
    pub(crate) phase: Phase,
    /// The label that policies read
    pub(crate) app: App,
    pub(crate) aliases: BTreeSet<Alias>,
    pub(crate) duty: Duty,
    /// Number of its ends; each one takes its network namespace
    pub(crate) ends: u32,
    /// Number of the events after which it may have another address
    pub(crate) address_changes: u32,
    /// Its weaved remembers that it gave it the address
    has_recorded_address: bool,
}

/// Phase of a container
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    Running,
    /// Its restart policy starts it once its host runs weaved and weave-docker
    Waiting,
    /// It still exists, but another container has taken its reserved address
    Displaced,
    Removed,
}

/// The policies of the network at some time
#[derive(Debug, Clone, Default)]
pub(crate) struct Policies {
    /// Number of changes until then
    version: u32,
    pub(crate) rules: BTreeMap<Isolation, Rule>,
}

/// State of the link between two hosts
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Link {
    /// Both run weaved, and reach each other
    Up,
    /// It was up when a weaved ended, and the kernels go on
    Kept,
    /// The hosts reach each other, but nothing is promised until both run weaved
    Unknown,
    /// A host is cut off, or has no power
    Down,
}

impl Model {
    /// Returns a healthy network without containers
    pub(crate) fn new() -> Self {
        let mut model = Self {
            hosts: HOSTS
                .into_iter()
                .map(|host| (host, HostState::new(true)))
                .collect(),
            containers: BTreeMap::new(),
            policies: Policies::default(),
            services: BTreeMap::new(),
            links: BTreeMap::new(),
            acquainted: BTreeSet::new(),
        };
        model.converge();
        model
    }

    /// Ends the time for which peers keep a host whose weaved is away
    pub(crate) fn end_stop_grace(&mut self) {
        for link in self.links.values_mut().filter(|link| **link == Link::Kept) {
            *link = Link::Unknown;
        }
    }

    /// Returns the state of a container if it runs
    pub(crate) fn running(&self, container: ContainerId) -> Option<&ContainerState> {
        let state = self.containers.get(&container);
        state.filter(|state| state.phase == Phase::Running)
    }

    /// Returns the containers that run
    pub(crate) fn all_running(&self) -> impl Iterator<Item = ContainerId> {
        let all = self.containers.keys().copied();
        all.filter(|container| self.running(*container).is_some())
    }

    pub(crate) fn host_of(&self, container: ContainerId) -> HostId {
        self.containers[&container].spec.host
    }

    /// Returns the link between two hosts; that of a host with itself is up while its weaved runs
    pub(crate) fn link(&self, one: HostId, other: HostId) -> Link {
        match (one == other, self.hosts[&one].runs_weaved) {
            (true, true) => Link::Up,
            (true, false) => Link::Kept,
            (false, _) => self.links[&sim::link(one, other)],
        }
    }

    /// Returns true if all hosts run weaved and reach each other
    pub(crate) fn is_whole(&self) -> bool {
        self.links.values().all(|link| *link == Link::Up)
    }

    /// Returns true if no fault lasts
    pub(crate) fn is_healthy(&self) -> bool {
        self.is_whole()
            && self.hosts.values().all(|host| host.runs_agent)
            && self.displaced().next().is_none()
    }

    /// Returns the former holders of the reserved address that still exist
    pub(crate) fn displaced(&self) -> impl Iterator<Item = ContainerId> {
        let all = self.containers.keys().copied();
        all.filter(|container| self.containers[container].phase == Phase::Displaced)
    }

    /// Returns the container that has the reserved address
    fn holder(&self) -> Option<ContainerId> {
        self.all_running()
            .find(|container| self.containers[container].spec.way == Way::Reserved)
    }

    /// Returns true if a host reaches another one, and no kernel keeps an address for a weaved that is away
    fn can_take_over(&self, host: HostId) -> bool {
        self.hosts.values().all(|state| state.runs_weaved || !state.is_on)
            && host.others().any(|other| self.link(host, other) == Link::Up)
    }

    /// Returns true if the programs run that serve such a container
    pub(crate) fn is_served(&self, spec: Spec) -> bool {
        let host = &self.hosts[&spec.host];
        host.runs_weaved && (host.runs_agent || !spec.way.is_docker())
    }
}

impl HostState {
    fn new(has_addresses: bool) -> Self {
        Self {
            is_on: true,
            is_cut_off: false,
            runs_weaved: true,
            runs_agent: true,
            has_damaged_state: false,
            is_destroyed: false,
            is_router: false,
            has_followed_advice: false,
            has_addresses,
            policies: Policies::default(),
            labels: BTreeMap::new(),
            former_labels: BTreeMap::new(),
        }
    }
}
