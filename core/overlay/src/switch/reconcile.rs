//! Keeps the expected flows equal to their plans: installs missing ones, and corrects or deletes the others.

use std::time::Instant;

use model::bump;
use openvswitch_sys::{Pattern, PortNo, Ufid};

use super::flows::{Installed, Quota};
use super::stages::{Life, Planned, Rules, Stage, pair_key};
use super::{Place, Switch};

/// Number of flows for the peers of rules that are installed at once: heartbeats wait meanwhile
const PEER_FLOWS_PER_TURN: usize = 2048;

impl Switch {
    /// Brings all flows to their plans
    pub(super) fn reconcile_all(&mut self, now: Instant) {
        self.revalidate_where(|_flow| true, now);
        let macs = &self.state.macs;
        let blocks = macs.blocks.keys().map(|block| block.steering_address());
        let stations = Vec::from_iter(macs.iter().map(|(mac, _place, _seen)| mac).chain(blocks));
        for mac in stations {
            self.want_all(self.state.station_samples(mac), now);
        }
        for port in self.state.ports.keys().copied().collect::<Vec<_>>() {
            self.want_all(self.state.port_samples(port), now);
        }
        let peers = self
            .state
            .macs
            .peers()
            .filter_map(|peer| self.state.peer_sample(peer));
        self.want_all(peers.collect(), now);
        self.want_all(self.state.echo_samples(), now);
        self.want_all(self.state.shared_samples(), now);
        self.want_all(self.state.request_samples(), now);
        let nothing = Rules::default();
        let rules = self.state.rules.iter();
        self.missing_peers = rules
            .clone()
            .flat_map(|rules| rules.new_peers(&nothing))
            .collect();
        self.want_all(
            rules
                .flat_map(|rules| rules.new_service_samples(&nothing))
                .collect(),
            now,
        );
        self.install_missing_peers(now);
    }

    /// Installs some of the flows for the peers of rules; until then, their first packets do it
    pub(super) fn install_missing_peers(&mut self, now: Instant) {
        let rest = self.missing_peers.len().saturating_sub(PEER_FLOWS_PER_TURN);
        let due = self.missing_peers.split_off(rest);
        self.missing_peers.shrink_to_fit();
        self.want_all(due.into_iter().map(Stage::peer_sample).collect(), now);
    }

    /// Installs the flows that exist ahead for these packets, and for their like in IPv6
    pub(super) fn want_all(&mut self, samples: Vec<Pattern>, now: Instant) {
        let of_ipv6 = Vec::from_iter(samples.iter().flat_map(|sample| self.state.ipv6_samples(sample)));
        let of_floods = Vec::from_iter(
            samples
                .iter()
                .chain(&of_ipv6)
                .flat_map(|sample| self.state.flood_variants(sample)),
        );
        let samples = samples.into_iter().chain(of_ipv6).chain(of_floods);
        self.install_for(samples, Life::Ahead, Place::Port(PortNo::LOCAL), now);
    }

    /// Installs the flows for those of these packets whose flows have this life
    pub(super) fn install_for(
        &mut self,
        samples: impl IntoIterator<Item = Pattern>,
        life: Life,
        owner: Place,
        now: Instant,
    ) {
        for sample in samples {
            if let Ok(planned) = self.state.plan(&sample)
                && planned.life == life
            {
                self.install(planned, owner, now);
            }
        }
    }

    /// Plans the matching flows again
    pub(super) fn revalidate_where(&mut self, matches: impl FnMut(&Installed) -> bool, now: Instant) {
        for ufid in self.flows.select(matches) {
            self.revalidate(ufid, now);
        }
    }

    /// Plans a flow again, and corrects or deletes it if the result has changed
    pub(super) fn revalidate(&mut self, ufid: Ufid, now: Instant) {
        let Some(flow) = self.flows.get(&ufid).filter(|_flow| !self.is_adopting) else {
            return;
        };
        let stays = |planned: &Planned| {
            // The flow of a way stays when the neighbor is expected elsewhere, since it may not have moved yet. Other
            // flows would burden a quota, or hide the first forbidden packet from the report.
            let is_of_way = planned.pattern.in_port.is_some() && planned.life < Life::Short;
            planned.pattern == flow.pattern
                && planned.life != Life::Never
                && (planned.life <= flow.life || is_of_way)
        };
        match self.state.plan(&flow.pattern).ok().filter(stays) {
            Some(planned) => self.update(ufid, planned, now),
            None => self.delete(ufid),
        }
    }

    /// Installs or corrects the flow of a plan; returns false if there can be none
    pub(super) fn install(&mut self, planned: Planned, owner: Place, now: Instant) -> bool {
        if self.is_adopting || planned.life == Life::Never {
            return false;
        }
        let ufid = planned.pattern.ufid();
        if self.flows.get(&ufid).is_some() {
            self.update(ufid, planned, now);
            return true;
        }
        match Quota::of(&planned.pattern, planned.life, owner) {
            None => bump(&mut self.counters.flows_preinstalled),
            Some(quota) if self.make_room(quota) => {}
            Some(quota) => {
                self.refuse_flow(quota, now);
                return false;
            }
        }
        let flow = Installed {
            pattern: planned.pattern,
            actions: planned.actions,
            life: planned.life,
            owner,
            created: now,
            used: now,
            put: now,
            dumped: None,
        };
        self.flows.insert(ufid, flow);
        self.put(ufid, false, now);
        true
    }

    /// Sends a recorded flow to the kernel
    pub(super) fn put(&mut self, ufid: Ufid, exists: bool, now: Instant) {
        let Some(flow) = self.flows.get_mut(&ufid) else {
            return;
        };
        flow.put = now;
        let stage = Stage::of(&flow.pattern);
        bump(&mut self.counters.flows_put);
        self.flows.send(ufid, stage, exists);
    }

    pub(super) fn delete(&mut self, ufid: Ufid) {
        let stage = self.flows.remove(&ufid).and_then(|flow| Stage::of(&flow.pattern));
        bump(&mut self.counters.flows_deleted);
        self.flows.send(ufid, stage, true);
    }

    /// Returns the port or the peer that a packet or a flow counts for
    pub(super) fn owner(&self, packet: &Pattern) -> Place {
        let key = pair_key(packet);
        if self.state.is_local(key.in_port) {
            return Place::Port(key.in_port);
        }
        // The later stages do not have the tag of the sleeve.
        let by_way = self.state.vni(self.state.way(&key)).ok();
        let by_way = by_way.map(|vni| Place::Peer(vni.source()));
        by_way
            .or_else(|| self.state.macs.place(key.src))
            .unwrap_or(Place::Port(key.in_port))
    }

    fn update(&mut self, ufid: Ufid, planned: Planned, now: Instant) {
        let Some(flow) = self.flows.get(&ufid) else {
            return;
        };
        let has_other_actions = flow.actions != planned.actions;
        if !has_other_actions && flow.life == planned.life {
            return;
        }
        let updated = Installed {
            actions: planned.actions,
            life: planned.life,
            owner: match flow.life {
                Life::Ahead => self.owner(&flow.pattern),
                Life::Lasting | Life::WhileUsed | Life::Short | Life::Never => flow.owner,
            },
            ..*flow
        };
        self.flows.insert(ufid, updated);
        if has_other_actions {
            self.put(ufid, true, now);
        }
    }

    /// Returns the number of flows that a quota allows
    pub(super) const fn limit_of(&self, quota: Quota) -> usize {
        match quota {
            Quota::Traffic(_) => self.config.max_flows / 4,
            Quota::Short(_) => self.config.max_flows / 16,
            Quota::Pairs => self.config.max_flows / 2,
        }
    }

    /// Returns true if a quota allows another flow; if the table is full, deletes a flow of the fullest quota
    fn make_room(&mut self, quota: Quota) -> bool {
        let held = self.flows.count_of(quota);
        if held >= self.limit_of(quota) {
            return false;
        }
        if self.flows.on_demand() < self.config.max_flows {
            return true;
        }
        match self.flows.of_fullest_quota() {
            Some((most, ufid)) if most > held.saturating_add(1) => {
                self.delete(ufid);
                true
            }
            Some(_) | None => false,
        }
    }

    fn refuse_flow(&mut self, quota: Quota, now: Instant) {
        bump(&mut self.counters.flows_refused);
        match quota {
            Quota::Traffic(owner) => self.shortages.flows = Some((owner, now)),
            // Those packets go nowhere, or are limited by their rate.
            Quota::Short(_) => {}
            // Each packet of a pair without a flow would cause a miss.
            Quota::Pairs => self.count_pairs(None, now),
        }
    }
}
