//! Network policies, from the names of devices to the numbers of ports.

use std::sync::Arc;
use std::time::Instant;

use odp::{Dpif, FlowTable, Upcalls};
use overlay::{Guards, Ipv6Guards, PortRole};
use policy::{Guard, Ipv6Rules, Notice, Sources};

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
        let guards = self.enforcement.as_ref().map(|enforcement| {
            let Enforcement { plan, rulebook, .. } = enforcement;
            let mut guards = Guards {
                audits: plan.audits,
                closes_host: enforcement.closes_host,
                given: Arc::clone(&rulebook.given),
                members: rulebook.members.clone(),
                passes_multicast: rulebook.passes_multicast,
                ..Guards::default()
            };
            for (port, (name, role)) in &self.ports {
                let sources = rulebook.sources_of(name);
                if *role != PortRole::Container || sources == Sources::Any {
                    continue;
                }
                guards
                    .second_macs
                    .extend(rulebook.second_macs.get(name.as_str()).map(|mac| (*port, *mac)));
                let is_awaited = !plan.audits && name.starts_with(link::HOST_END_PREFIX);
                let closed = || is_awaited.then(|| Arc::new(Guard::closed()));
                let guard = plan.guards.get(name).cloned().or_else(closed);
                guards.ports.extend(guard.map(|guard| (*port, guard)));
                guards
                    .foreign
                    .extend((sources == Sources::Foreign).then_some(*port));
            }
            guards.ipv6 = rulebook.ipv6.as_ref().map(|ipv6| self.ipv6_guards(ipv6, &guards));
            guards
        });
        self.switch.set_guards(guards, now);
    }

    fn ipv6_guards(&self, rules: &Ipv6Rules, ipv4: &Guards) -> Ipv6Guards {
        let mut ports = ipv4.ports.clone();
        for (port, guard) in &mut ports {
            if let Some(for_ipv6) = self
                .ports
                .get(port)
                .and_then(|(name, _role)| rules.plan.guards.get(name))
            {
                *guard = Arc::clone(for_ipv6);
            }
        }
        Ipv6Guards {
            twins: Arc::clone(&rules.twins),
            ports,
            checked_senders: rules.checked_senders.clone(),
            more_senders: rules.more_senders.clone(),
            members: rules.members.clone(),
        }
    }

    pub(super) fn report_denials(&mut self) {
        let of_ipv6 = self
            .switch
            .take_ipv6_denials()
            .into_iter()
            .map(Notice::DeniedIpv6);
        let denials = self.switch.take_denials();
        let (frames, unseen) = (self.switch.take_refused_frames(), self.switch.take_unseen());
        let Some(enforcement) = &self.enforcement else {
            return;
        };
        if let Some(reports) = &enforcement.denials {
            for attempt in denials {
                let _counted_anyway = reports.try_send(attempt);
            }
        }
        let frames = frames.into_iter().filter_map(|(port, fault)| {
            let device = self.ports.get(&port)?.0.clone();
            Some(Notice::Frame { device, fault })
        });
        let unseen = unseen.into_iter();
        let unseen = unseen.map(|[source, destination]| Notice::Unseen { source, destination });
        if let Some(reports) = &enforcement.notices {
            for notice in frames.chain(unseen).chain(of_ipv6) {
                let _next_packet_repeats_it = reports.try_send(notice);
            }
        }
    }
}
