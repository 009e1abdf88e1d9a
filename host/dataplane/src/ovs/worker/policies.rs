//! Network policies, from the names of devices to the numbers of ports.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use odp::{Dpif, FlowMatch, Upcalls};
use openvswitch_sys::{Check, Flow, Stage, Ufid};
use overlay::{Guards, PortRole};
use policy::Guard;

use super::Worker;
use crate::backend::{Enforcement, Refused};

/// Policies of the datapath, and the packets that its flows have dropped for them
#[derive(Debug, Default)]
pub(super) struct Policies {
    pub(super) enforcement: Option<Enforcement>,
    dropped: u64,
    /// Counters of the dropping flows in the last dump
    counted: BTreeMap<Ufid, u64>,
}

impl Policies {
    /// Adds the counters of a complete dump
    pub(super) fn record(&mut self, flows: &[Flow]) {
        let counter = |flow: &Flow| {
            let is_checked = matches!(&flow.matches, FlowMatch::Canonical(key)
                if matches!(key.stage, Stage::Checked(Check::Connection(_))));
            Some((
                flow.ufid.filter(|_| is_checked)?,
                flow.stats.packets,
                flow.actions.is_empty(),
            ))
        };
        let before = std::mem::take(&mut self.counted);
        for (ufid, packets, drops) in flows.iter().filter_map(counter) {
            if drops {
                let last = before.get(&ufid).copied().unwrap_or(0);
                self.dropped += packets.checked_sub(last).unwrap_or(packets);
                self.counted.insert(ufid, packets);
            }
        }
    }
}

impl<D: Dpif, U: Upcalls> Worker<D, U> {
    /// Replaces the policies, also in the kernel
    pub(in crate::ovs) fn set_policies(&mut self, enforcement: Option<Enforcement>, now: Instant) {
        self.policies.enforcement = enforcement;
        self.update_guards(now);
        self.take_outputs();
        self.read_traffic_before_changes(now);
        self.flush();
    }

    /// Returns the numbers of forbidden packets
    pub(in crate::ovs) fn refused(&mut self, now: Instant) -> Refused {
        self.read_traffic(now);
        let refusals = self.switch.refusals();
        Refused {
            denied: refusals.denied + self.policies.dropped,
            forged: refusals.forged,
        }
    }

    /// Gives the switch the guards of the present ports
    pub(super) fn update_guards(&mut self, now: Instant) {
        let guards = self.policies.enforcement.as_ref().map(
            |Enforcement {
                 plan, closes_host, ..
             }| {
                let containers = self
                    .ports
                    .iter()
                    .filter(|(_, (_, role))| *role == PortRole::Container);
                let ports = containers.filter_map(|(port, (name, _role))| {
                    let is_awaited = !plan.audits && name.starts_with(link::HOST_END_PREFIX);
                    let closed = || is_awaited.then(|| Arc::new(Guard::closed()));
                    Some((*port, plan.guards.get(name).cloned().or_else(closed)?))
                });
                Guards {
                    ports: ports.collect(),
                    audits: plan.audits,
                    closes_host: *closes_host,
                }
            },
        );
        self.switch.set_guards(guards, now);
    }

    pub(super) fn report_denials(&mut self) {
        let denials = self.switch.take_denials();
        if let Some(reports) = self
            .policies
            .enforcement
            .as_ref()
            .and_then(|it| it.denials.as_ref())
        {
            for attempt in denials {
                let _counted_anyway = reports.try_send(attempt);
            }
        }
    }
}
