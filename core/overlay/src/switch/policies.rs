//! Changes of network policies, and the reports of forbidden packets.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use api::Attempt;
use model::{Mac, bump};
use openvswitch_sys::{Pattern, PortNo};
use policy::{FrameFault, Ipv6Attempt, TrieSet};

use super::gate::Guards;
use super::limit::Source;
use super::stages::{Rules, Stage, Version, arp_broadcaster, is_flood};
use super::{Place, Switch};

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
    ipv6_denials: Vec<Ipv6Attempt>,
    /// Some of the frames that have not passed a port, since the last [`Switch::take_refused_frames`]
    frames: Vec<(PortNo, FrameFault)>,
    /// Some of the segments of unknown connections, since the last [`Switch::take_unseen`]
    unseen: Vec<[SocketAddr; 2]>,
}

impl Switch {
    /// Replaces the policies; none if the network has none
    pub fn set_guards(&mut self, guards: Option<Guards>, now: Instant) {
        if self.state.guards == guards {
            return;
        }
        let rules = Version::ALL.map(|version| {
            let before = &self.state.rules[version as usize];
            Rules::compile(guards.as_ref(), version, before, self.config.preinstall_limit)
        });
        let old_rules = std::mem::replace(&mut self.state.rules, rules);
        let old_guards = std::mem::replace(&mut self.state.guards, guards);
        if self.is_adopting {
            return;
        }
        for ufid in self
            .flows
            .select_on_demand(|pattern| Stage::of(pattern) == Some(Stage::Refused))
        {
            self.delete(ufid);
        }
        match (&old_guards, &self.state.guards) {
            (Some(old), Some(new)) if old.has_settings_of(new) => {
                let ports = self.state.ports.keys().copied();
                let changed = ports.filter(|port| {
                    Version::ALL
                        .iter()
                        .any(|version| old.ports_for(*version).get(port) != new.ports_for(*version).get(port))
                        || old.foreign.contains(port) != new.foreign.contains(port)
                        || old.second_macs.get(port) != new.second_macs.get(port)
                });
                let mut changed: BTreeSet<PortNo> = changed.collect();
                let senders = old.checked_senders().zip(new.checked_senders());
                let senders =
                    Vec::from_iter(senders.into_iter().flat_map(|(old, new)| old.differences(&new)));
                if old.given != new.given {
                    // The flows that exist ahead for the own MAC address of a container do not depend on these.
                    let has_foreign_mac = |port: &&PortNo| {
                        let own = new.ports.get(port).map(|guard| guard.mac);
                        self.state
                            .macs
                            .at(Place::Port(**port))
                            .any(|mac| Some(mac) != own)
                    };
                    changed.extend(new.foreign.iter().filter(has_foreign_mac));
                    let may_be_foreign = |pattern: &Pattern| {
                        matches!(Stage::of(pattern), Some(Stage::Source | Stage::Destination(_)))
                    };
                    let on_demand = self.flows.select_on_demand(may_be_foreign);
                    on_demand.into_iter().for_each(|ufid| self.revalidate(ufid, now));
                }
                self.guards_changed(&changed, &old_rules, now);
                for mac in senders {
                    self.refresh_station(mac, now);
                }
            }
            (Some(_) | None, _) => self.reconcile_all(now),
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

    /// Like [`Self::take_denials`], for IPv6
    pub fn take_ipv6_denials(&mut self) -> Vec<Ipv6Attempt> {
        std::mem::take(&mut self.refusals.ipv6_denials)
    }

    /// Returns the frames that have not passed the port of a container since the last call, or would not have
    pub fn take_refused_frames(&mut self) -> Vec<(PortNo, FrameFault)> {
        std::mem::take(&mut self.refusals.frames)
    }

    /// Returns the sources and destinations of the segments for which conntrack has had no connection
    pub fn take_unseen(&mut self) -> Vec<[SocketAddr; 2]> {
        std::mem::take(&mut self.refusals.unseen)
    }

    pub(super) fn report_frame(&mut self, port: PortNo, fault: FrameFault) {
        // An interface that is being attached has no addresses yet.
        if self.state.guard(port).is_none_or(|guard| guard.mac == Mac::ZERO) {
            return;
        }
        if fault.is_forgery() {
            bump(&mut self.refusals.forged);
        }
        if self.refusals.frames.len() < MAX_DENIALS {
            self.refusals.frames.push((port, fault));
        }
    }

    /// Returns false if the sender of the segment is above the rate of reports
    pub(super) fn report_unseen(&mut self, ends: [SocketAddr; 2], owner: Place, now: Instant) -> bool {
        let is_reported = self.limits.take(Source::Denials(owner), now);
        if is_reported && self.refusals.unseen.len() < MAX_DENIALS {
            self.refusals.unseen.push(ends);
        }
        is_reported
    }

    /// Counts a forbidden packet; returns false if its sender is above the rate of reports
    pub(super) fn report_denial(&mut self, attempt: Attempt, owner: Place, now: Instant) -> bool {
        let is_reported = self.count_denial(owner, now);
        if is_reported && self.refusals.denials.len() < MAX_DENIALS {
            self.refusals.denials.push(attempt);
        }
        is_reported
    }

    pub(super) fn report_ipv6_denial(&mut self, attempt: Ipv6Attempt, owner: Place, now: Instant) -> bool {
        let is_reported = self.count_denial(owner, now);
        if is_reported && self.refusals.ipv6_denials.len() < MAX_DENIALS {
            self.refusals.ipv6_denials.push(attempt);
        }
        is_reported
    }

    fn count_denial(&mut self, owner: Place, now: Instant) -> bool {
        bump(&mut self.refusals.denied);
        self.limits.take(Source::Denials(owner), now)
    }

    /// Updates the flows of ports with other guards, and the stages of rules
    fn guards_changed(&mut self, ports: &BTreeSet<PortNo>, before: &[Rules; 2], now: Instant) {
        let versions = || self.state.rules.iter().zip(before);
        let is_affected = |pattern: &Pattern| {
            let is_replaced = Stage::of(pattern)
                .is_some_and(|stage| versions().any(|(rules, before)| rules.is_replaced(before, stage)));
            let port = pattern.in_port.or_else(|| Stage::of(pattern)?.port());
            let is_of_port = port.is_some_and(|port| ports.contains(&port));
            is_replaced || is_of_port || is_flood(pattern) && arp_broadcaster(pattern).is_none()
        };
        // The flows ahead grow with the network. A container of another host changes only its own among them.
        let affected = match ports.is_empty() && versions().all(|(rules, before)| rules.has_stages_of(before))
        {
            true => self.flows.select_on_demand(is_affected),
            false => self.flows.select(|flow| is_affected(&flow.pattern)),
        };
        let services = versions()
            .flat_map(|(rules, before)| rules.new_service_samples(before))
            .collect();
        let changed_peers =
            BTreeSet::from_iter(versions().flat_map(|(rules, before)| rules.changed_peers(before)));
        let new_peers = BTreeSet::from_iter(versions().flat_map(|(rules, before)| rules.new_peers(before)));
        self.missing_peers.extend(new_peers);
        for ufid in affected {
            self.revalidate(ufid, now);
        }
        for peer in changed_peers {
            let sample = Stage::peer_sample(peer);
            for packet in self.state.ipv6_samples(&sample).into_iter().chain([sample]) {
                if let Ok(planned) = self.state.plan(&packet) {
                    self.revalidate(planned.pattern.ufid(), now);
                }
            }
            self.missing_peers.push(peer);
        }
        self.want_all(services, now);
        self.install_missing_peers(now);
        for port in ports {
            // Other rules alone do not change which flows a port has.
            if before[Version::Ipv4 as usize].of_sender(*port).is_some() != self.state.is_isolated(*port) {
                self.want_all(self.state.port_samples(*port), now);
            }
            for mac in self.state.macs.at(Place::Port(*port)).collect::<Vec<_>>() {
                self.refresh_station(mac, now);
            }
        }
    }
}

impl Guards {
    /// Returns true if both agree in all that affects the flows of every port
    fn has_settings_of(&self, other: &Self) -> bool {
        let twins = |guards: &Self| guards.ipv6.as_ref().map(|ipv6| Arc::clone(&ipv6.twins));
        self.audits == other.audits
            && self.passes_multicast == other.passes_multicast
            && self.closes_host == other.closes_host
            && twins(self) == twins(other)
            && self.checked_senders().is_some() == other.checked_senders().is_some()
    }

    pub(super) fn checked_senders(&self) -> Option<TrieSet<Mac>> {
        let ipv6 = self.ipv6.as_ref()?;
        Some(ipv6.more_senders.with(ipv6.checked_senders.as_ref()?))
    }
}
