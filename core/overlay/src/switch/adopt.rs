//! Dumps of the kernel's flows: adoption at the start, later expiry and repair.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use model::{bump, later};
use openvswitch_sys::{Action, FlowKey, Ufid};

use super::decide::{Depends, Target};
use super::flows::Installed;
use super::replies::is_delivery;
use super::{Place, PortRole, Switch};

/// Flow in a dump
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SeenFlow {
    /// Id; all flows of the switch have one
    pub ufid: Option<Ufid>,
    /// Key, if the switch may have installed the flow
    pub key: Option<FlowKey>,
    /// Actions
    pub actions: Vec<Action>,
    /// Time since its last frame; `None` if it never matched one
    pub used_ago: Option<Duration>,
}

impl Switch {
    /// Processes a complete dump of the kernel's flows, which was requested at `requested`
    ///
    /// Flows in use refresh the stations of their sources; idle flows are deleted. Unknown flows are adopted before
    /// [`Switch::settle`] and deleted afterwards. A missing flow is forgotten, so that its next frame installs it
    /// again; a changed flow is repaired.
    pub fn flows_seen(&mut self, dump: impl IntoIterator<Item = SeenFlow>, requested: Instant, now: Instant) {
        let mut missing: BTreeMap<Ufid, ()> = self
            .flows
            .iter()
            .filter(|(_, flow)| later(flow.put, IN_FLIGHT) < requested)
            .map(|(ufid, _)| (*ufid, ()))
            .collect();
        for seen in dump {
            let used = seen.used_ago.and_then(|ago| requested.checked_sub(ago));
            let ours = seen.key.zip(seen.ufid).filter(|(key, ufid)| key.ufid() == *ufid);
            let Some((key, ufid)) = ours else {
                self.foreign(seen.ufid);
                continue;
            };
            missing.remove(&ufid);
            if self.flows.get(&ufid).is_none() {
                self.unknown_flow(ufid, key, seen.actions, used, requested, now);
            } else {
                self.known_flow(&ufid, &seen.actions, used, requested, now);
            }
        }
        for ufid in missing.into_keys() {
            bump(&mut self.counters.flows_repaired);
            self.flows.remove(&ufid);
        }
        self.delete_idle(now);
        self.delete_denials();
        self.install_all_deliveries(now);
    }

    /// Ends the protection of adopted flows
    ///
    /// Call it when every neighbor has reconnected or timed out; without adopted flows, at once.
    pub fn settle(&mut self, now: Instant) {
        if std::mem::replace(&mut self.settled, true) {
            return;
        }
        for ufid in std::mem::take(&mut self.foreign) {
            self.delete(&ufid);
        }
        let departed: Vec<_> = self
            .state
            .macs
            .peers()
            .filter(|id| self.state.routes.peer(*id).is_none())
            .collect();
        let mut gone = vec![];
        for id in departed {
            gone.extend(self.state.macs.forget_place(Place::Peer(id)));
        }
        self.macs_changed(&gone, now);
        for ufid in self.flows.select(|flow| flow.adopted) {
            self.flows.release(ufid);
            self.reconsider(&ufid, now);
        }
    }

    /// Returns true after [`Switch::settle`]
    pub const fn is_settled(&self) -> bool {
        self.settled
    }

    fn foreign(&mut self, ufid: Option<Ufid>) {
        // A flow without an id cannot be deleted; the counter makes it visible.
        bump(&mut self.counters.flows_foreign);
        match ufid {
            Some(ufid) if self.settled => self.delete(&ufid),
            Some(ufid) if self.foreign.len() < self.config.max_flows => {
                self.foreign.insert(ufid);
            }
            Some(_) | None => {}
        }
    }

    fn unknown_flow(
        &mut self,
        ufid: Ufid,
        key: FlowKey,
        mut actions: Vec<Action>,
        used: Option<Instant>,
        requested: Instant,
        now: Instant,
    ) {
        if self.settled || self.flows.len() >= self.config.max_flows {
            self.foreign(Some(ufid));
            return;
        }
        bump(&mut self.counters.flows_adopted);
        // The netlink socket of the previous process is closed, or its id is reused.
        if self
            .state
            .oversize_pid
            .is_some_and(|pid| redirect(&mut actions, pid))
        {
            self.put(key, actions.clone());
        }
        // A group's flow floods unless it drops, in any version of weaved.
        let floods = key.dst.is_group() && !actions.is_empty();
        self.flows.insert(
            ufid,
            Installed {
                key,
                actions,
                depends: Depends {
                    source: None,
                    target: if floods { Target::Tree } else { Target::Here },
                },
                adopted: true,
                used: used.unwrap_or(now),
                created: now,
                put: now,
                owner: self.state.owner(&key),
            },
        );
        // A flow that was never used was still installed for a frame, and idle flows are deleted.
        if let Some(used) = used.or_else(|| requested.checked_sub(self.config.flow_idle)) {
            self.learn_from_flow(&key, used);
        }
    }

    fn known_flow(
        &mut self,
        ufid: &Ufid,
        actions: &[Action],
        used: Option<Instant>,
        requested: Instant,
        now: Instant,
    ) {
        let Some(flow) = self.flows.get_mut(ufid) else {
            return;
        };
        let key = flow.key;
        if let Some(used) = used {
            flow.used = flow.used.max(used);
        }
        let changed = !flow.adopted && flow.actions != actions && later(flow.put, IN_FLIGHT) < requested;
        let repaired = changed.then(|| {
            flow.put = now;
            flow.actions.clone()
        });
        // Repair first: learning from the flow may change or delete it.
        if let Some(actions) = repaired {
            bump(&mut self.counters.flows_repaired);
            self.put(key, actions);
        }
        if let Some(used) = used {
            self.learn_from_flow(&key, used);
        }
    }

    /// Learns the location of a flow's source from the last use of the flow
    fn learn_from_flow(&mut self, key: &FlowKey, used: Instant) {
        let Some(place) = self.source_place(key) else {
            return;
        };
        match (self.state.macs.place(key.src), self.state.macs.seen(key.src)) {
            (Some(known), _) if known == place => self.learn(key.src, place, used),
            // If two adopted flows disagree, the one used last is right; an upcall is better evidence than any
            // older flow.
            (Some(_), Some(seen)) if seen >= used => {}
            (Some(_), _) if self.settled => {}
            (Some(_) | None, _) => self.learn(key.src, place, used),
        }
    }

    /// Returns the location of a flow's source; unlike for a frame, its peer may still be unknown
    fn source_place(&self, key: &FlowKey) -> Option<Place> {
        match self.state.ports.get(&key.in_port)? {
            _ if key.src.is_group() || key.src == model::Mac::ZERO => None,
            PortRole::Container | PortRole::Host => Some(Place::Port(key.in_port)),
            PortRole::Vxlan | PortRole::Tap => {
                let vni = self.state.vni(key).ok()?;
                let own = self.state.routes.own_short_id();
                (vni.destination() == own && vni.source() != own).then(|| Place::Peer(vni.source()))
            }
        }
    }

    fn delete_idle(&mut self, now: Instant) {
        let crowded = self.flows.len() > (self.config.max_flows / 4).saturating_mul(3);
        let idle = if crowded {
            self.config.flow_idle_crowded
        } else {
            self.config.flow_idle
        };
        let settled = self.settled;
        let old = self.flows.select(|flow| {
            (settled || !flow.adopted)
                && !is_delivery(&flow.key)
                && now.saturating_duration_since(flow.used) > idle
        });
        for ufid in old {
            self.delete(&ufid);
        }
    }
}

/// Redirects frames that are too long for their path to this netlink port id; returns true if that changed the
/// actions
fn redirect(actions: &mut [Action], to: u32) -> bool {
    let mut changed = false;
    for action in actions {
        match action {
            Action::CheckPktLen { greater, .. } => changed |= redirect(greater, to),
            Action::Userspace { pid, .. } => changed |= std::mem::replace(pid, to) != to,
            Action::Output(_)
            | Action::SetTunnel(_)
            | Action::PushVlan(_)
            | Action::PopVlan
            | Action::Conntrack
            | Action::Commit
            | Action::Recirculate(_)
            | Action::SetDestination(_)
            | Action::Other(..) => {}
        }
    }
    changed
}

/// Maximum time until the kernel has executed a command: an earlier dump may not show its effect
const IN_FLIGHT: Duration = Duration::from_secs(1);
