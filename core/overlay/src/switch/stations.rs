//! Stations that appear, move and disappear, and updates of their flows.

use std::time::Instant;

use model::{Mac, bump};
use openvswitch_sys::PortNo;

use super::macs::Learned;
use super::stages::Stage;
use super::{Event, Place, Switch, SwitchOutput};
use crate::Station;

impl Switch {
    /// Sets the MAC address of the interface at the other end of a port, and installs its flows
    ///
    /// The station stays for as long as the port. It still follows its frames if they come from elsewhere.
    pub fn set_endpoint(&mut self, port: PortNo, mac: Mac, now: Instant) {
        if !self.state.is_local(port) || mac.is_group() {
            return;
        }
        // A muted endpoint is no station: its MAC address has moved to another host.
        if mac == Mac::ZERO {
            return self.remove_endpoint(port, now);
        }
        let before = self.state.endpoints.insert(port, mac);
        if before == Some(mac) {
            return;
        }
        self.state.macs.pinned = self.state.endpoints.values().copied().collect();
        let place = Place::Port(port);
        let former = Vec::from_iter(before.filter(|former| self.state.macs.place(*former) == Some(place)));
        self.state.macs.forget(&former);
        self.learn(mac, place, now);
        self.stations_changed(&[former, vec![mac]].concat(), now);
    }

    fn remove_endpoint(&mut self, port: PortNo, now: Instant) {
        self.state.endpoints.remove(&port);
        self.state.macs.pinned = self.state.endpoints.values().copied().collect();
        let stations = Vec::from_iter(self.state.macs.at(Place::Port(port)));
        self.state.macs.forget(&stations);
        self.stations_changed(&stations, now);
    }

    /// Sets the MAC address of the host's own port, to which the replies of IPVS return
    pub fn set_host_mac(&mut self, mac: Mac, now: Instant) {
        self.set_endpoint(PortNo::LOCAL, mac, now);
        if self.state.host_mac.replace(mac) == Some(mac) {
            return;
        }
        self.revalidate_where(
            |flow| matches!(Stage::of(&flow.pattern), Some(Stage::Finish(_))),
            now,
        );
        self.want_all(self.state.shared_samples(), now);
        for port in self.state.ports.keys().copied().collect::<Vec<_>>() {
            self.want_all(self.state.port_samples(port), now);
        }
    }

    /// Records the location of a station, and updates the flows that depend on it
    pub(super) fn learn(&mut self, mac: Mac, place: Place, seen: Instant) {
        if self.is_settled_by_block(mac, place) {
            return;
        }
        match self.state.macs.learn(mac, place, seen) {
            Learned::Known => self.share(mac),
            Learned::New { evicted } => {
                bump(&mut self.counters.macs_learned);
                if evicted.is_some() {
                    bump(&mut self.counters.macs_evicted);
                    self.shortages.stations = Some(seen);
                }
                self.stations_changed(&Vec::from_iter(evicted.into_iter().chain([mac])), seen);
            }
            Learned::Moved { from } => {
                bump(&mut self.counters.macs_moved);
                let moved = Event::MacMoved { mac, from, to: place };
                self.outputs.push_back(SwitchOutput::Event(moved));
                // Their next frames install them again, each on its sender's account. So a station that moves back
                // and forth costs no more than the frames that caused its flows, however many there are.
                for ufid in self.flows.of_mac(mac) {
                    if !self.is_adopting && self.flows.get(&ufid).is_some_and(|flow| flow.quota().is_some()) {
                        self.delete(ufid);
                    }
                }
                self.stations_changed(&[mac], seen);
            }
        }
    }

    /// Removes the stations that have been silent longest, while there are many
    pub(super) fn relieve_stations(&mut self, now: Instant) {
        let excess = self.state.macs.len().saturating_sub(self.config.max_macs / 4);
        if excess == 0 {
            return;
        }
        let is_endpoint = |mac: Mac, place: Place| matches!(place, Place::Port(port) if self.state.endpoints.get(&port) == Some(&mac));
        let mut silent: Vec<(Instant, Mac)> = self
            .state
            .macs
            .iter()
            .filter(|(mac, place, _seen)| !is_endpoint(*mac, *place))
            .filter(|(_mac, _place, seen)| now.saturating_duration_since(*seen) > self.config.mac_age)
            .map(|(mac, _place, seen)| (seen, mac))
            .collect();
        silent.sort_unstable();
        let gone: Vec<Mac> = silent.into_iter().take(excess).map(|(_seen, mac)| mac).collect();
        self.state.macs.forget(&gone);
        self.stations_changed(&gone, now);
    }

    /// Updates the table of the sleeve's threads and the flows, after stations have appeared, moved or disappeared
    pub(super) fn stations_changed(&mut self, macs: &[Mac], now: Instant) {
        for mac in macs {
            self.review_block_of(*mac, now);
        }
        let others = self.update_shared_ports(macs);
        for mac in macs.iter().chain(&others) {
            self.share(*mac);
            self.refresh_station(*mac, now);
        }
        for mac in macs {
            match self.state.macs.place(*mac) {
                Some(Place::Peer(peer)) if self.state.macs.seen(*mac).is_some() => self.meet(peer, now),
                Some(Place::Port(_)) => {}
                Some(Place::Peer(_)) | None => self.return_to_endpoint(*mac, now),
            }
        }
    }

    /// Brings the flows from and to a station to their plans
    pub(super) fn refresh_station(&mut self, mac: Mac, now: Instant) {
        if self.is_adopting {
            return;
        }
        for ufid in self.flows.of_mac(mac) {
            self.revalidate(ufid, now);
        }
        self.want_all(self.state.station_samples(mac), now);
    }

    /// Gives a station that is nowhere else back to the endpoint with its address
    fn return_to_endpoint(&mut self, mac: Mac, now: Instant) {
        let mut endpoints = self.state.endpoints.iter();
        let port = endpoints.find_map(|(port, own)| (*own == mac).then_some(*port));
        // In a full table, it would replace a station that may be an endpoint as well.
        if let Some(port) = port.filter(|_port| self.state.macs.len() < self.config.max_macs) {
            self.learn(mac, Place::Port(port), now);
        }
    }

    /// Notes which ports have several stations; returns the stations of those for which that has changed
    fn update_shared_ports(&mut self, changed: &[Mac]) -> Vec<Mac> {
        let state = &mut self.state;
        let new_ports = changed.iter().filter_map(|mac| match state.macs.place(*mac)? {
            Place::Port(port) => Some(port),
            Place::Peer(_) => None,
        });
        let candidates: Vec<PortNo> = new_ports.chain(state.shared_ports.iter().copied()).collect();
        let mut affected = Vec::new();
        for port in candidates {
            let has_changed = match state.macs.count_at(Place::Port(port)) > 1 {
                true => state.shared_ports.insert(port),
                false => state.shared_ports.remove(&port),
            };
            if has_changed {
                affected.extend(state.macs.at(Place::Port(port)));
            }
        }
        affected
    }

    /// Copies a station to the table of the sleeve's threads
    fn share(&self, mac: Mac) {
        let tick = |seen: Instant| seen.saturating_duration_since(self.start).as_secs() as u32;
        match (self.state.macs.place(mac), self.state.macs.seen(mac)) {
            (Some(Place::Port(_)), Some(seen)) => {
                self.shared.learn(mac, Station::Local, tick(seen));
            }
            (Some(Place::Peer(id)), Some(seen)) => {
                self.shared.learn(mac, Station::Peer(id), tick(seen));
            }
            (None, _) | (_, None) => self.shared.forget(mac),
        }
    }
}
