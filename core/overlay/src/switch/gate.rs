//! The effect of network policies on a decision.
//!
//! ```text
//!   first flow ─┬─ a frame that the guards of its ports exclude ─────────────────► dropped
//!               ├─ ARP; IPv4 to a group or to the host ── recirc ─► its source ──► as usual
//!               └─ other IPv4 ───────── ct, recirc ─► its connection ─┬─ allowed ─► as usual
//!                                                                     └─ forbidden ─► dropped
//! ```
//! Packets that pass the host are judged by its nftables, which know the real server of a Service.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::Attempt;
use openvswitch_sys::uapi::{
    ETH_P_8021AD, ETH_P_8021Q, ETH_P_ARP, ETH_P_IP, OVS_CS_F_INVALID, OVS_CS_F_NEW, OVS_CS_F_RELATED,
    OVS_CS_F_REPLY_DIR,
};
use openvswitch_sys::{Check, FlowKey, PortNo, PortPrefix, Stage, Tracked, Vlans};
use policy::flow::{self, FIRST_EPHEMERAL_PORT};
use policy::{Guard, Kind};

use super::decide::{State, peer_tags};
use super::{Place, PortRole};

/// The policies for the ports of a datapath
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Guards {
    /// Guards of containers; other ports have none
    pub ports: BTreeMap<PortNo, Arc<Guard>>,
    /// Forbidden connections are reported, and nothing is dropped
    pub audits: bool,
    /// The host cannot judge packets, so isolated containers exchange none with it
    pub closes_host: bool,
}

/// Way of the frames of a key
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Gate {
    Pass,
    /// Pass, and add the connection to conntrack
    Commit,
    Drop,
    /// Drop, because the source is not that of the sender
    Forged,
    /// Look up again with this id
    Recirculate(u32),
    /// Send to the host, which has translated the connection
    Return,
    /// Drop, because the key belongs to no first flow
    Stale,
}

/// Verdict on a tracked packet
struct Judged {
    gate: Gate,
    /// The connection, if it is forbidden and worth a report
    denial: Option<Attempt>,
    /// The widest match with this verdict
    widest: Tracked,
}

impl State {
    /// Returns the way of a key's frames, and a connection to report; removes the ports that must get no copy
    pub(super) fn gate(&self, key: &FlowKey, ports: &mut Vec<PortNo>) -> (Gate, Option<Attempt>) {
        let check = match key.stage {
            Stage::Checked(check) => Some(check),
            Stage::Only | Stage::First(_) | Stage::Delivery { .. } => None,
        };
        let gate = match (self.first_gate(key, ports), check) {
            (gate, None) | (gate @ (Gate::Drop | Gate::Forged), Some(_)) => gate,
            (gate, Some(check)) if gate != Gate::Recirculate(check.id()) => Gate::Stale,
            (_, Some(check)) if self.is_forged(key, check) => Gate::Forged,
            (_, Some(Check::Arp(..) | Check::Source(_))) => Gate::Pass,
            (_, Some(Check::Connection(tracked))) => {
                let judged = self.judge(key, tracked, ports);
                return (judged.gate, judged.denial);
            }
        };
        (gate, None)
    }

    /// Returns the key of the widest flow for a checked packet
    pub(super) fn widest(&self, key: FlowKey) -> FlowKey {
        let Stage::Checked(Check::Connection(tracked)) = key.stage else {
            return key;
        };
        let widest = self.judge(&key, tracked, &mut Vec::new()).widest;
        FlowKey {
            stage: Stage::Checked(Check::Connection(widest)),
            ..key
        }
    }

    /// Returns true if the frames of a key come from a container with another MAC address, or have its tag
    pub(super) fn has_forged_frame(&self, key: &FlowKey) -> bool {
        let sender = self.enforced().and_then(|guards| guards.ports.get(&key.in_port));
        sender.is_some_and(|sender| key.src != sender.mac || self.kind(key) == Kind::Tagged)
    }

    /// Returns true if the frames of a key are for the host itself
    pub(super) fn is_for_host(&self, key: &FlowKey) -> bool {
        Some(key.dst) == self.host_mac
            || matches!(self.macs.place(key.dst), Some(Place::Port(port)) if self.is_host(port))
    }

    pub(super) fn is_host(&self, port: PortNo) -> bool {
        self.ports.get(&port) == Some(&PortRole::Host)
    }

    fn enforced(&self) -> Option<&Guards> {
        self.guards.as_ref().filter(|guards| !guards.audits)
    }

    fn sender(&self, key: &FlowKey) -> Option<&Guard> {
        self.guards.as_ref()?.ports.get(&key.in_port).map(Arc::as_ref)
    }

    /// Returns the container that a unicast frame is for, also if the switch has forgotten its station
    fn receiver(&self, key: &FlowKey) -> Option<(PortNo, &Guard)> {
        let guards = &self.guards.as_ref()?.ports;
        let port = match self.macs.place(key.dst) {
            Some(Place::Port(port)) => port,
            // A frame from a peer is flooded to the ports even then.
            Some(Place::Peer(_)) | None => *guards.iter().find(|(_port, guard)| guard.mac == key.dst)?.0,
        };
        Some((port, guards.get(&port)?))
    }

    fn kind(&self, key: &FlowKey) -> Kind {
        let tags = match key.vlans {
            Vlans::None => 0,
            Vlans::One(_) => 1,
            Vlans::Two(..) => 2,
        };
        let is_from_tap = self.ports.get(&key.in_port) == Some(&PortRole::Tap);
        let own_tags = if is_from_tap { peer_tags(key.vlans) } else { 0 };
        match key.stage.ethertype() {
            _ if tags > own_tags => Kind::Tagged,
            Some(ETH_P_8021Q | ETH_P_8021AD) => Kind::Tagged,
            Some(ETH_P_ARP) => Kind::Arp,
            Some(ETH_P_IP) => Kind::Ipv4,
            Some(_) | None => Kind::Other,
        }
    }

    /// Returns the way by the fields of the first flow
    fn first_gate(&self, key: &FlowKey, ports: &mut Vec<PortNo>) -> Gate {
        let Some(guards) = &self.guards else {
            return Gate::Pass;
        };
        let (kind, sender) = (self.kind(key), self.sender(key));
        let (is_from_host, is_for_host) = (self.is_host(key.in_port), self.is_for_host(key));
        let is_closed = |guard: &Guard| guards.closes_host && kind == Kind::Ipv4 && guard.is_isolated();
        if !guards.audits {
            if self.has_forged_frame(key) {
                return Gate::Forged;
            }
            if sender.is_some_and(|it| !it.may_send(kind, key.dst) || is_for_host && is_closed(it)) {
                return Gate::Drop;
            }
            let may_receive = |guard: &Arc<Guard>| {
                guard.may_receive(kind, key.dst)
                    && !(is_from_host && is_closed(guard))
                    // Of two containers with one MAC address, only the one that is judged gets the frame.
                    && (key.dst.is_group() || self.receiver(key).is_some_and(|(_, it)| std::ptr::eq(it, &**guard)))
            };
            ports.retain(|port| guards.ports.get(port).is_none_or(may_receive));
        }
        let is_tracked = !key.dst.is_group() && !is_from_host && !is_for_host;
        let has_receiver = || ports.iter().any(|port| guards.ports.contains_key(port));
        match kind {
            Kind::Ipv4 if is_tracked && (sender.is_some() || has_receiver()) => {
                Gate::Recirculate(Check::CONNECTION)
            }
            Kind::Ipv4 | Kind::Arp if sender.is_some() && !guards.audits => Gate::Recirculate(Check::SOURCE),
            Kind::Ipv4 | Kind::Arp | Kind::Tagged | Kind::Other => Gate::Pass,
        }
    }

    fn is_forged(&self, key: &FlowKey, check: Check) -> bool {
        let Some(sender) = self.enforced().and_then(|_guards| self.sender(key)) else {
            return false;
        };
        match check {
            // A probe for a duplicate address has no sender.
            Check::Arp(mac, address) => {
                mac != sender.mac || !(address.is_unspecified() || sender.addresses.contains(&address))
            }
            Check::Source(address)
            | Check::Connection(Tracked {
                addresses: [address, _],
                ..
            }) => !sender.addresses.contains(&address),
        }
    }

    fn judge(&self, key: &FlowKey, packet: Tracked, ports: &mut Vec<PortNo>) -> Judged {
        let (sender, receiver) = (self.sender(key), self.receiver(key));
        let ([source, destination], [source_port, destination_port]) = (packet.addresses, packet.ports);
        let is_enforced = self.enforced().is_some();
        let with_bits = |bits: [u8; 2]| Tracked {
            ports: [0, 1].map(|at| PortPrefix::new(packet.ports[at].first(), bits[at])),
            ..packet
        };
        let unjudged = |gate| Judged {
            gate,
            denial: None,
            widest: with_bits([0; 2]),
        };
        if let Some((port, _)) =
            receiver.filter(|(_, it)| is_enforced && !it.addresses.contains(&destination))
        {
            ports.retain(|other| *other != port);
        }
        if packet.is(OVS_CS_F_REPLY_DIR) && !packet.is_direct && self.returns_replies && receiver.is_some() {
            return unjudged(Gate::Return);
        }
        if packet.is(OVS_CS_F_RELATED) && packet.protocol == Attempt::ICMP {
            return unjudged(Gate::Pass);
        }
        // A connection that is older than the policies must not enter conntrack with the server as its client.
        let is_from_server = packet.is(OVS_CS_F_REPLY_DIR)
            || packet.is_midstream
                && source_port.first() < FIRST_EPHEMERAL_PORT
                && destination_port.first() >= FIRST_EPHEMERAL_PORT;
        let receiver = receiver.map(|(_port, guard)| guard);
        let ([client, server], [from, to], port) = match is_from_server {
            true => ([receiver, sender], [destination, source], source_port),
            false => ([sender, receiver], [source, destination], destination_port),
        };
        let attempt = Attempt {
            from,
            to,
            protocol: packet.protocol,
            port: port.first(),
        };
        let verdict = flow::judge(client, server, attempt);
        let mut bits = [u8::from(packet.is_midstream); 2];
        let of_server = &mut bits[usize::from(!is_from_server)];
        *of_server = verdict.port_bits.max(*of_server);
        let is_new = packet.is(OVS_CS_F_NEW) && !packet.is(OVS_CS_F_INVALID) && !is_from_server;
        Judged {
            gate: match (verdict.allows || !is_enforced, is_new) {
                (true, true) => Gate::Commit,
                (true, false) => Gate::Pass,
                (false, _) => Gate::Drop,
            },
            denial: (!verdict.allows && (is_new || is_enforced)).then_some(attempt),
            widest: with_bits(bits),
        }
    }
}
