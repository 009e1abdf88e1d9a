//! Changes of the directories, and the requests that the flows cannot judge alone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use model::{Mac, later};
use openvswitch_sys::uapi::ETH_P_ARP;
use openvswitch_sys::{Action, Pattern, PortNo};

use super::limit::Source;
use super::stages::{COPY_OF_REQUEST, Life, RequestSide, Target, Targets, is_for_groups, target_of};
use super::{Place, Stage, Switch};
use crate::steering::{HostDirectory, Listeners, PortDirectory};

/// Time within which a request counts as repeated; Linux repeats one after a second
const REPETITION: Duration = Duration::from_secs(3);

/// Maximum number of remembered requests; further ones are flooded
const MAX_RECENT: usize = 16_384;

/// The directories, and the targets of requests that follow from them
#[derive(Debug, Default)]
pub(super) struct Steering {
    pub(super) hosts: Arc<HostDirectory>,
    pub(super) ports: PortDirectory<PortNo>,
    /// By [`RequestSide`]
    pub(super) targets: [Targets; 2],
}

/// The time of the last request by its sender, Ethernet type and target
#[derive(Debug, Default)]
pub(super) struct RecentRequests {
    times: BTreeMap<(Option<Mac>, Option<u16>, u32), Instant>,
    swept_at: Option<Instant>,
}

impl RecentRequests {
    fn is_repeated(&mut self, request: &Pattern, now: Instant) -> bool {
        let is_recent = |time: Instant| now < later(time, REPETITION);
        if !self.swept_at.is_some_and(is_recent) {
            self.swept_at = Some(now);
            self.times.retain(|_request, time| is_recent(*time));
        }
        let key = (request.src, request.ethertype, target_of(request));
        self.times.len() >= MAX_RECENT || self.times.insert(key, now).is_some_and(is_recent)
    }
}

impl Switch {
    /// Replaces the addresses and groups of the other hosts
    pub fn set_host_directory(&mut self, hosts: Arc<HostDirectory>, now: Instant) {
        let Some(steering) = &mut self.state.steering else {
            return;
        };
        let before = std::mem::replace(&mut steering.hosts, Arc::clone(&hosts));
        if before.owners != hosts.owners {
            self.retarget(now);
        }
        if before.listeners != hosts.listeners {
            self.follow_listeners(now);
        }
    }

    /// Replaces the addresses and groups of this host's ports
    pub fn set_port_directory(&mut self, ports: PortDirectory<PortNo>, now: Instant) {
        let Some(steering) = &mut self.state.steering else {
            return;
        };
        let before = std::mem::replace(&mut steering.ports, ports.clone());
        if before.holders != ports.holders {
            self.retarget(now);
        }
        if before.prefix != ports.prefix {
            self.reconcile_all(now);
        } else if before.listeners != ports.listeners {
            self.follow_listeners(now);
        }
    }

    /// Has the kernel flood all multicast; call it before weaved ends, since nobody follows the joins then
    pub fn flood_all_groups(&mut self, now: Instant) {
        let Some(steering) = &mut self.state.steering else {
            return;
        };
        steering.ports.listeners = Listeners::default();
        Arc::make_mut(&mut steering.hosts).listeners = Listeners::default();
        let patterns = self.flows.iter().map(|(_ufid, flow)| &flow.pattern);
        let samples = Vec::from_iter(patterns.flat_map(|pattern| self.state.group_samples(pattern)));
        self.revalidate_where(|flow| is_for_groups(&flow.pattern), now);
        for sample in samples {
            if let Ok(planned) = self.state.plan(&sample) {
                self.install(planned, self.owner(&sample), now);
            }
        }
    }

    /// Returns true if [`Switch::request_steered`] handles an `Action` upcall with this user data
    pub const fn is_steered_request(cookie: u64) -> bool {
        cookie == COPY_OF_REQUEST
    }

    /// Takes the copy of a request that a flow has steered; returns the actions if it has to be flooded as well
    ///
    /// Flows can neither compare the sender of gratuitous ARP with its target, nor recognize a repetition.
    pub fn request_steered(&mut self, request: &Pattern, now: Instant) -> Option<Vec<Action>> {
        if !request.dst().is_group() || !self.limits.take(Source::At(self.owner(request)), now) {
            return None;
        }
        let steering = self.state.steering.as_ref()?;
        // Gratuitous ARP comes from its own target, and a probe for a duplicate address from none.
        let is_for_all = request.ethertype == Some(ETH_P_ARP)
            && [request.ip_dst.value(), 0].contains(&request.ip_src.value());
        // The owner may be dead, or a bridge, which floods no request for an address that it lacks.
        let (_prefix, target) = steering.targets[RequestSide::Own as usize].find(target_of(request));
        let may_be_lost = matches!(target, Target::Host(_));
        (is_for_all || may_be_lost && self.recent_requests.is_repeated(request, now))
            .then(|| vec![Stage::Flood.step()])
    }

    /// Lets the input of a flow for groups reach the other known groups too, in case weaved is killed
    pub(super) fn provide_joined_groups(&mut self, flow: &Pattern, owner: Place, now: Instant) {
        self.install_for(self.state.joined_group_samples(flow), Life::Lasting, owner, now);
    }

    fn follow_listeners(&mut self, now: Instant) {
        let mut senders = BTreeMap::new();
        for (_ufid, flow) in self
            .flows
            .iter()
            .filter(|(_ufid, flow)| is_for_groups(&flow.pattern))
        {
            // Flows that differ only in their group stand for one sender.
            senders.insert(flow.pattern.to(Mac::BROADCAST).ufid(), (flow.pattern, flow.owner));
        }
        self.revalidate_where(|flow| is_for_groups(&flow.pattern), now);
        for (flow, owner) in senders.into_values() {
            self.provide_joined_groups(&flow, owner, now);
        }
    }

    /// The kernel reuses the number of a port at once
    pub(super) fn forget_steered_port(&mut self, port: PortNo, now: Instant) {
        if let Some(steering) = &self.state.steering {
            let others = steering.ports.renamed(|other| (*other != port).then_some(*other));
            self.set_port_directory(others, now);
        }
    }

    /// Updates the flows of only those prefixes whose target has changed
    fn retarget(&mut self, now: Instant) {
        let Some(steering) = &mut self.state.steering else {
            return;
        };
        let mut changed = Vec::new();
        for (side, owners) in [
            (RequestSide::Own, steering.hosts.owners.as_slice()),
            (RequestSide::Arrived, &[]),
        ] {
            let targets = &mut steering.targets[side as usize];
            let before = std::mem::replace(targets, Targets::new(owners, &steering.ports));
            let gone = BTreeSet::from_iter(before.prefixes_beyond(Some(targets)));
            let new = BTreeSet::from_iter(targets.prefixes_beyond(Some(&before)));
            changed.extend(
                gone.symmetric_difference(&new)
                    .flat_map(|(prefix, _target)| side.patterns(*prefix)),
            );
        }
        for pattern in &changed {
            self.revalidate(pattern.ufid(), now);
        }
        self.want_all(changed, now);
    }
}
