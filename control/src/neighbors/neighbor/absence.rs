//! A neighbor without a connection, whose path stays in use for as long as something proves it.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use overlay::{Health, Inputs};

use super::Neighbor;
use crate::neighbors::heartbeat_frame::echo_frame;
use crate::neighbors::{Absence, Output, Path, Settings};
use crate::tunnels::StoredTunnel;

impl Neighbor {
    /// Handles the end of a connection that may return
    pub(in crate::neighbors) fn hold(&mut self, absence: Absence, now: Instant) {
        self.held_since = Some(now);
        // The connection of a dead host can time out just before its paths, whose loss then ends the hold.
        if absence == Absence::Silence && !self.echoes.are_returned(now) {
            return;
        }
        if absence != Absence::Restart && self.last_path.is_overloaded(now) {
            // TCP gives up on such a link before the heartbeats do, so they go on.
            return;
        }
        self.chooser.hold();
        self.release = None;
        self.probes.freeze();
        self.last_path.forget_overload();
        if absence == Absence::Restart {
            // The sleeve's threads keep the frames until the neighbor offers a key.
            self.session.remove_sealer();
        }
        // Otherwise the keys stay in use: the neighbor may still count the connection as up, and needs replies to keep
        // its path.
    }

    /// Turns a new neighbor into one of the previous run, whose path returns with the first echo
    pub(in crate::neighbors) fn restore(&mut self, mtu: u16, now: Instant) {
        self.restored_mtu = Some(mtu);
        // The status shows the reason that the hold freezes.
        self.choose_restored(Health::Unproven, now);
        self.hold(Absence::Restart, now);
        // The neighbor has no key for them.
        while self.probes.poll_transmit().is_some() {}
    }

    /// Returns what the next run needs to restore the path; none unless that is fastdp
    pub(in crate::neighbors) fn tunnel(&self, short_id: model::ShortId) -> Option<StoredTunnel> {
        let Some(Path::Fastdp {
            udp_port,
            remote,
            mtu,
            ..
        }) = self.published
        else {
            return None;
        };
        Some(StoredTunnel {
            short_id,
            local: self.params.ends.local,
            remote,
            udp_port,
            mtu,
            relays: self.params.remote.relays,
        })
    }

    /// Handles an echo that the neighbor's kernel returned
    pub(in crate::neighbors) fn handle_echo(&mut self, now: Instant) {
        self.echoes.handle_echo(now);
        if let Some(mtu) = self.restored_mtu
            && self.proved.is_none()
        {
            // Only this process can seal an echo, and it has sent them to this address alone.
            self.proved = Some(self.fastdp.remote());
            let health = Health::Up {
                mtu: Some(mtu),
                rtt: None,
            };
            self.choose_restored(health, now);
        }
    }

    /// Chooses the path to a neighbor of the previous run, whose probes know nothing before a handshake
    fn choose_restored(&mut self, fastdp: Health, now: Instant) {
        let inputs = Inputs {
            fastdp,
            there: true,
            vxlan_port: self.params.vxlan_port,
            ..Inputs::default()
        };
        let _held = self.chooser.update(inputs, now);
        let _compared_by_path = self.chooser.release(now);
        self.chooser.hold();
    }

    /// Slows heartbeats and echoes down, so that the delays of this host do not pass for an absence of the neighbor
    pub(in crate::neighbors) fn set_pace(&mut self, pace: Duration) {
        self.probes.set_pace(pace);
        self.echoes.pace = pace;
    }

    /// Sends echoes to the neighbor's kernel
    pub(super) fn poll_echoes(&mut self, outputs: &mut VecDeque<Output>, now: Instant) {
        let is_held = self.held_since.is_some() || self.release.is_some();
        self.echoes
            .set_silent(is_held || self.probes.is_fastdp_silent(now), now);
        if self.sends_echoes()
            && let Some(body) = self.echoes.poll(now)
        {
            outputs.push_back(self.fastdp_output(self.fastdp.remote(), echo_frame(&body)));
        }
    }

    /// Returns true if frames take the kernel's path, or did so in the previous run
    pub(super) const fn sends_echoes(&self) -> bool {
        self.probes.fastdp.is_some()
            && (self.restored_mtu.is_some() || matches!(self.published, Some(Path::Fastdp { .. })))
    }

    /// Returns true if the hold of this neighbor has to be extended
    pub(super) fn forwards_without_connection(&self, settings: &Settings, now: Instant) -> bool {
        let is_in_grace = |since| now.saturating_duration_since(since) < settings.stop_grace;
        if self.needs_handshake || !self.held_since.is_some_and(is_in_grace) {
            return false;
        }
        (self.sends_echoes() && self.echoes.are_returned(now)) || self.last_path.is_overloaded(now)
    }

    pub(in crate::neighbors) const fn is_connected(&self) -> bool {
        self.held_since.is_none()
    }

    /// Returns true if heartbeats prove a path, and show no overload
    pub(in crate::neighbors) fn is_sound(&self, now: Instant) -> bool {
        self.chooser.choice().path.is_some() && !self.last_path.is_overloaded(now)
    }

    /// Reports an overload for as long as it lasts, and its end
    pub(super) fn report_overload(&mut self, outputs: &mut VecDeque<Output>, now: Instant) {
        let was_overloaded = std::mem::replace(&mut self.is_overloaded, self.last_path.is_overloaded(now));
        if was_overloaded || self.is_overloaded {
            outputs.push_back(Output::Overloaded(self.peer, self.is_overloaded));
        }
    }

    /// Decides whether a path that heartbeats rule out stays in use
    pub(super) fn follow_last_path(&mut self, now: Instant) {
        let traffic = api::Traffic::from(&self.session.traffic);
        self.last_path
            .observe(&self.probes, traffic.received_packets, now);
        let is_there = self.is_connected() && !self.detour.has_standby || self.last_path.is_overloaded(now);
        self.last_path.update(
            self.chooser.choice(),
            &self.probes,
            is_there && !self.detour.exists(),
            now,
        );
        self.probes.insist_on(self.last_path.kind());
    }
}
