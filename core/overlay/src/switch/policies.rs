//! Changes of network policies, and the misses of their checks.
//!
//! A forbidden packet gets no flow, so that each is reported. Only above a rate does it get one, until the next dump.

use std::collections::BTreeSet;
use std::time::Instant;

use api::Attempt;
use model::{Mac, bump};
use openvswitch_sys::{Action, Check, FlowKey, PortNo, Stage, Ufid, UpcallKey};

use super::gate::{Gate, Guards};
use super::limit::Source;
use super::{Place, Switch, Verdict};
use crate::DropReason;

/// Maximum number of denials that wait to be taken
const MAX_DENIALS: usize = 1024;

/// Packets that policies have forbidden; those that a flow has dropped are missing
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Refusals {
    /// Number of packets of forbidden connections
    pub denied: u64,
    /// Number of frames with a foreign source
    pub forged: u64,
    /// Some of these connections, since the last [`Switch::take_denials`]
    denials: Vec<Attempt>,
}

impl Switch {
    /// Replaces the policies; none if the network has none
    pub fn set_guards(&mut self, guards: Option<Guards>, now: Instant) {
        let before = std::mem::replace(&mut self.state.guards, guards);
        let changed: Option<BTreeSet<PortNo>> = match (&before, &self.state.guards) {
            (None, None) => return,
            (Some(old), Some(new)) if (old.audits, old.closes_host) == (new.audits, new.closes_host) => {
                let ports = self.state.ports.keys().copied();
                Some(
                    ports
                        .filter(|port| old.ports.get(port) != new.ports.get(port))
                        .collect(),
                )
            }
            (Some(_) | None, _) => None,
        };
        if changed.as_ref().is_some_and(BTreeSet::is_empty) {
            return;
        }
        self.review_adopted(|_key| true, now);
        let is_changed = |port: &PortNo| changed.as_ref().is_none_or(|changed| changed.contains(port));
        let affected = self.flows.select(|flow| {
            is_changed(&flow.key.in_port)
                || matches!(self.state.macs.place(flow.key.dst), Some(Place::Port(port)) if is_changed(&port))
        });
        for ufid in affected {
            self.reconsider(&ufid, now);
        }
        self.reconsider_floods(now);
    }

    /// Handles an upcall for a packet that a first flow has recirculated for a check
    pub fn checked_miss(&mut self, key: &UpcallKey, check: Check, now: Instant) -> Verdict {
        bump(&mut self.counters.misses);
        let exact = FlowKey {
            stage: Stage::Checked(check),
            ..key.flow_key()
        };
        let owner = self.state.owner(&exact);
        if !self.limits.take(Source::At(owner), now) {
            return self.refuse(DropReason::RateLimited);
        }
        let key = self.state.widest(exact);
        if let Some(flow) = self.flows.get(&key.ufid()).filter(|flow| flow.adopted) {
            return Verdict::once(flow.actions.clone());
        }
        let decision = self.state.decide(&key);
        if decision.is_forged {
            return self.forged(&key, now);
        }
        if let Some(reason) = decision.reason {
            self.counters.drops.count(reason);
        }
        let mut is_reported = false;
        if decision.denial.is_some() {
            bump(&mut self.refusals.denied);
            is_reported = self.limits.take(Source::Denials(owner), now);
            if is_reported && self.refusals.denials.len() < MAX_DENIALS {
                // Only the packet's own key has its port.
                self.refusals.denials.extend(self.state.decide(&exact).denial);
            }
        }
        let install = decision.cacheable && !is_reported && self.remember(&key, owner, &decision, now);
        Verdict {
            actions: decision.actions,
            further: decision.further,
            install: install.then_some(key),
            dropped: decision.reason,
        }
    }

    /// Returns the counters of forbidden packets
    pub const fn refusals(&self) -> &Refusals {
        &self.refusals
    }

    /// Returns the forbidden connections since the last call
    pub fn take_denials(&mut self) -> Vec<Attempt> {
        std::mem::take(&mut self.refusals.denials)
    }

    /// Drops a frame with a foreign source; it gets no flow, since there is no end of such sources
    pub(super) fn forged(&mut self, key: &FlowKey, now: Instant) -> Verdict {
        let guard = self
            .state
            .guards
            .as_ref()
            .and_then(|guards| guards.ports.get(&key.in_port));
        // An interface that is being attached has no addresses yet.
        if guard.is_some_and(|guard| guard.mac != Mac::ZERO) {
            bump(&mut self.refusals.forged);
        }
        match self
            .limits
            .take(Source::UnknownMacs(Place::Port(key.in_port)), now)
        {
            true => Verdict::once(Vec::new()),
            false => self.refuse(DropReason::RateLimited),
        }
    }

    /// Deletes the flows of forbidden connections, so that their next packets are reported again
    pub(super) fn delete_denials(&mut self) {
        let denying = self.flows.select(|flow| {
            matches!(flow.key.stage, Stage::Checked(Check::Connection(_)))
                && !flow.adopted
                && self
                    .state
                    .gate(&flow.key, &mut self.local_outputs(&flow.actions))
                    .1
                    .is_some()
        });
        denying.iter().for_each(|ufid| self.delete(ufid));
    }

    /// Takes from adopted flows what the policies forbid; that needs no path to a neighbor
    pub(super) fn review_adopted(&mut self, is_due: impl Fn(&FlowKey) -> bool, now: Instant) {
        let is_reviewed = |key: &FlowKey| !matches!(key.stage, Stage::Delivery { .. }) && is_due(key);
        for ufid in self.flows.select(|flow| flow.adopted && is_reviewed(&flow.key)) {
            self.review(ufid, now);
        }
    }

    fn review(&mut self, ufid: Ufid, now: Instant) {
        let Some(flow) = self.flows.get(&ufid) else { return };
        let (key, mut actions) = (flow.key, flow.actions.clone());
        let mut ports = self.local_outputs(&actions);
        // The port of a checked or delivered packet is not in the actions of its first flow.
        let recirculation = actions.iter().find_map(|action| match action {
            Action::Recirculate(id) => Some(*id),
            Action::Output(_)
            | Action::SetTunnel(_)
            | Action::PushVlan(_)
            | Action::PopVlan
            | Action::Userspace { .. }
            | Action::CheckPktLen { .. }
            | Action::Conntrack
            | Action::Commit
            | Action::SetDestination(_)
            | Action::Other(..) => None,
        });
        ports.extend(recirculation.filter(|id| *id < Check::SOURCE).map(PortNo));
        let before = ports.clone();
        let is_valid = match (self.state.gate(&key, &mut ports).0, recirculation) {
            (_, Some(Check::SOURCE | Check::CONNECTION)) => self.state.guards.is_some(),
            (Gate::Pass, Some(_delivery)) => ports == before,
            (Gate::Pass | Gate::Commit | Gate::Return, None) => !actions.is_empty(),
            (_, _) => false,
        };
        if !is_valid || !self.state.is_staged_right(&key) {
            return self.delete(&ufid);
        }
        if ports != before
            && let Some(flow) = self.flows.get_mut(&ufid)
        {
            let lost = before.iter().filter(|port| !ports.contains(port));
            let lost: Vec<Action> = lost.map(|port| Action::Output(*port)).collect();
            actions.retain(|action| !lost.contains(action));
            (flow.actions, flow.put) = (actions.clone(), now);
            self.put(key, actions);
        }
    }

    fn local_outputs(&self, actions: &[Action]) -> Vec<PortNo> {
        let port = |action: &Action| {
            if let Action::Output(port) = action {
                Some(*port)
            } else {
                None
            }
        };
        actions
            .iter()
            .filter_map(port)
            .filter(|port| self.state.is_local(*port))
            .collect()
    }
}
