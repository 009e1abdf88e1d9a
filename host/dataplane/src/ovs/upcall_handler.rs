//! Handles single upcalls: heartbeats, flow misses, and frames too long for their path.

use std::collections::BTreeMap;
use std::time::Instant;

use control::{
    Fastdp, HEARTBEAT_ETHERTYPE, HeartbeatDrop, HeartbeatFilter, IncomingHeartbeat, TopologyRoutes,
};
use model::{Mac, PeerName, ShortId, Vni};
use openvswitch_sys::uapi::{OVS_CS_F_TRACKED, OVS_KEY_ATTR_CT_STATE};
use openvswitch_sys::{Action, Attrs, Pattern, TunnelKey, Upcall, UpcallCommand, Vlans};
use overlay::{Routes as _, Switch};
use path::headers::ETHERNET;
use path::heartbeat::Heartbeat;
use path::too_big::{TooBig, too_big};
use tokio::sync::mpsc;

use super::batch::Batch;
use super::counters::Counters;
use crate::Event;

/// The part of the worker that upcalls read and change
pub(super) struct UpcallHandler<'a> {
    pub(super) switch: &'a mut Switch,
    pub(super) routes: &'a TopologyRoutes,
    pub(super) fastdp: &'a BTreeMap<PeerName, Fastdp>,
    pub(super) control: &'a mpsc::Sender<Event>,
    pub(super) batch: &'a mut Batch,
    pub(super) counters: &'a mut Counters,
    pub(super) mtu: u16,
    pub(super) now: Instant,
}

impl UpcallHandler<'_> {
    pub(super) fn handle(&mut self, upcall: &Upcall<'_>) {
        match upcall.command {
            UpcallCommand::Miss => match (is_heartbeat(upcall), upcall.key.tunnel) {
                (true, Some(tunnel)) => self.heartbeat(upcall, tunnel),
                (false, Some(tunnel)) if self.is_own_echo(upcall, tunnel) => self.echo(upcall, tunnel),
                (true | false, _) => self.miss(upcall),
            },
            UpcallCommand::Action => {
                if let Some(cookie) = upcall.cookie().filter(|cookie| Switch::is_oversize(*cookie)) {
                    self.oversize(upcall, cookie);
                } else if upcall.cookie().is_some_and(Switch::is_steered_request) {
                    let request = Pattern::of_packet(Attrs::new(upcall.raw_key));
                    if let Some(actions) = self.switch.request_steered(&request, self.now) {
                        self.send_on(upcall, &actions);
                    }
                }
            }
        }
    }

    fn heartbeat(&mut self, upcall: &Upcall<'_>, tunnel: TunnelKey) {
        let source: ShortId = Vni::truncated(tunnel.id as u32).source();
        let (peer, beat) = match self.check(source, upcall, |fastdp| &fastdp.heartbeat_filter) {
            Ok(authentic) => authentic,
            Err(reason) => return self.counters.heartbeats.count(reason),
        };
        let heartbeat = IncomingHeartbeat {
            peer,
            from: tunnel.src,
            beat,
            frame_len: upcall.packet.len(),
        };
        if self.control.try_send(Event::Heartbeat(heartbeat)).is_err() {
            self.counters.heartbeats_unread += 1;
        }
    }

    /// Checks a heartbeat with the filter of a neighbor
    fn check(
        &self,
        neighbor: ShortId,
        upcall: &Upcall<'_>,
        filter: fn(&Fastdp) -> &HeartbeatFilter,
    ) -> Result<(PeerName, Heartbeat), HeartbeatDrop> {
        let peer = self.routes.peer(neighbor).ok_or(HeartbeatDrop::UnknownPeer)?;
        let fastdp = self.fastdp.get(&peer).ok_or(HeartbeatDrop::UnknownPeer)?;
        let body = upcall.packet.get(ETHERNET..).unwrap_or_default();
        Ok((peer, filter(fastdp).check(body, self.now)?))
    }

    /// Returns whether a neighbor's kernel has sent back an echo of this host
    fn is_own_echo(&self, upcall: &Upcall<'_>, tunnel: TunnelKey) -> bool {
        let is_echo = upcall.key.src == Mac::ZERO && upcall.key.dst == overlay::ECHO;
        is_echo && Vni::truncated(tunnel.id as u32).source() == self.routes.own_short_id()
    }

    fn echo(&mut self, upcall: &Upcall<'_>, tunnel: TunnelKey) {
        let neighbor = Vni::truncated(tunnel.id as u32).destination();
        match self.check(neighbor, upcall, |fastdp| &fastdp.echo_filter) {
            Ok((peer, _beat)) if self.control.try_send(Event::Echo(peer)).is_err() => {
                self.counters.heartbeats_unread += 1;
            }
            Ok(_sent) => {}
            Err(reason) => self.counters.heartbeats.count(reason),
        }
    }

    fn miss(&mut self, upcall: &Upcall<'_>) {
        let packet = Pattern::of_packet(Attrs::new(upcall.raw_key));
        let verdict = self.switch.packet_missed(&packet, self.now);
        if let Some(reason) = verdict.dropped {
            log::trace!("{packet}: {reason}");
        }
        let lists = std::iter::once(&verdict.actions).chain(&verdict.further);
        for actions in lists.filter(|list| !list.is_empty()) {
            self.send_on(upcall, actions);
        }
    }

    /// Has the kernel execute actions on the packet of an upcall
    fn send_on(&mut self, upcall: &Upcall<'_>, actions: &[Action]) {
        let tags = match upcall.key.vlans {
            Vlans::None => 0,
            Vlans::One(_) => 4,
            Vlans::Two(..) => 8,
        };
        let state = Attrs::new(upcall.raw_key).u32(OVS_KEY_ATTR_CT_STATE);
        let is_tracked = state.is_some_and(|state| state & OVS_CS_F_TRACKED != 0);
        // The kernel segments a packet before an upcall, so only conntrack makes one this long.
        match is_tracked && upcall.packet.len() > ETHERNET + tags + usize::from(self.mtu) {
            true => self.batch.packets.push_reassembled(upcall, self.mtu, actions),
            false => self.batch.packets.push_upcall(upcall, actions),
        }
    }

    fn oversize(&mut self, upcall: &Upcall<'_>, cookie: u64) {
        let key = &upcall.key;
        let Ok(outcome) = self.switch.oversize(key.in_port, key.dst, cookie, self.now) else {
            return;
        };
        let answer = match &outcome.reply {
            Some(_) => too_big(upcall.packet, outcome.mtu),
            None => TooBig::MayFragment,
        };
        match (answer, outcome.reply, outcome.fragment) {
            (TooBig::Reply(reply), Some(actions), _) => {
                self.counters.oversize_answered += 1;
                self.batch.packets.push(&reply, key.in_port, &actions);
            }
            (TooBig::MayFragment, _, Some(actions)) => {
                self.counters.oversize_fragmented += 1;
                self.send_on(upcall, &actions);
            }
            (TooBig::Reply(_) | TooBig::MayFragment | TooBig::Nothing, _, _) => {
                self.counters.oversize_dropped += 1;
            }
        }
    }
}

fn is_heartbeat(upcall: &Upcall<'_>) -> bool {
    let key = &upcall.key;
    key.src == Mac::ZERO && key.dst == Mac::ZERO && key.ethertype == Some(HEARTBEAT_ETHERTYPE)
}
