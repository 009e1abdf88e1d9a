//! Network policies, from the names of devices to the numbers of ports.

use std::sync::Arc;
use std::time::Instant;

use odp::{Dpif, FlowTable, Upcalls};
use overlay::{Guards, PortRole};
use policy::Guard;

use super::Worker;
use crate::backend::{Enforcement, Refused};

impl<D: Dpif + FlowTable, U: Upcalls> Worker<D, U> {
    /// Replaces the policies, also in the kernel
    pub(in crate::ovs) fn set_policies(&mut self, enforcement: Option<Enforcement>, now: Instant) {
        self.enforcement = enforcement;
        self.update_guards(now);
        self.switch.end_adoption(now);
        self.flush(now);
    }

    /// Returns the numbers of forbidden packets
    pub(in crate::ovs) fn refused(&self) -> Refused {
        let refusals = self.switch.refusals();
        Refused {
            denied: refusals.denied + self.traffic.denied,
            forged: refusals.forged,
        }
    }

    /// Gives the switch the guards of the present ports
    pub(super) fn update_guards(&mut self, now: Instant) {
        let guards = self.enforcement.as_ref().map(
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
        if let Some(reports) = self.enforcement.as_ref().and_then(|it| it.denials.as_ref()) {
            for attempt in denials {
                let _counted_anyway = reports.try_send(attempt);
            }
        }
    }
}
