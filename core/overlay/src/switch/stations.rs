//! Stations that appear, move and disappear, and updates of their flows.

use std::time::Instant;

use model::{Mac, bump};

use super::limit::Source;
use super::macs::Learned;
use super::{Event, Place, Switch, SwitchOutput};
use crate::Station;

impl Switch {
    /// Records the location of a station, and updates the flows that depend on it
    pub(super) fn learn(&mut self, mac: Mac, place: Place, seen: Instant) {
        match self.state.macs.learn(mac, place, seen) {
            Learned::Known => self.share(mac),
            Learned::New { evicted } => {
                bump(&mut self.counters.macs_learned);
                self.share(mac);
                if let Some(evicted) = evicted {
                    bump(&mut self.counters.macs_evicted);
                    self.macs_changed(&[evicted], seen);
                }
            }
            Learned::Moved { from } => {
                bump(&mut self.counters.macs_moved);
                self.outputs
                    .push_back(SwitchOutput::Event(Event::MacMoved { mac, from, to: place }));
                self.share(mac);
                self.follow(mac, seen);
            }
        }
    }

    /// Updates the flows from and to a moved station
    ///
    /// Flows beyond the limit are deleted: their next frames install them again, each on its sender's account. So a
    /// station that moves back and forth costs no more than the frames that caused its flows, however many there are.
    fn follow(&mut self, mac: Mac, now: Instant) {
        for ufid in self.flows.of_mac(mac) {
            if self.limits.take(Source::MovedFlow, now) {
                self.reconsider(&ufid, now);
            } else {
                self.delete(&ufid);
            }
        }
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

    /// Updates the table and the flows of stations that moved or disappeared
    pub(super) fn macs_changed(&mut self, macs: &[Mac], now: Instant) {
        for mac in macs {
            self.share(*mac);
            for ufid in self.flows.of_mac(*mac) {
                self.reconsider(&ufid, now);
            }
        }
    }
}
