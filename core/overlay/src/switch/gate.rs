//! The effect of network policies on the plain decision.
//!
//! Packets that pass the host are judged by its nftables, which know the real server of a Service.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::Attempt;
use openvswitch_sys::uapi::{
    ETH_P_8021AD, ETH_P_8021Q, ETH_P_ARP, ETH_P_IP, OVS_CS_F_INVALID, OVS_CS_F_NEW, OVS_CS_F_RELATED,
    OVS_CS_F_REPLY_DIR,
};
use openvswitch_sys::{Check, FlowKey, PortNo, Stage, Tracked};
use policy::flow::{self, FIRST_EPHEMERAL_PORT};
use policy::{Guard, Kind};

use super::Place;
use super::decide::State;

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

/// Verdict on a packet of a connection
pub(super) struct Judged {
    pub(super) passes: bool,
    /// The connection, if it is forbidden and worth a report
    pub(super) denial: Option<Attempt>,
    /// Numbers of the leading bits of the source and the destination port that the verdict depends on
    pub(super) port_bits: [u8; 2],
}

impl State {
    /// Returns the policies, unless there are none or they only report
    pub(super) fn enforced(&self) -> Option<&Guards> {
        self.guards.as_ref().filter(|guards| !guards.audits)
    }

    pub(super) fn enforced_guard(&self, port: PortNo) -> Option<&Guard> {
        self.enforced()?.ports.get(&port).map(Arc::as_ref)
    }

    /// Returns true if a port loses the frames that no policy can allow
    pub(super) fn is_isolated(&self, port: PortNo) -> bool {
        self.enforced_guard(port).is_some_and(Guard::is_isolated)
    }

    /// Returns true if the frames of a key come from a container with another MAC address, or have its tag
    pub(super) fn has_forged_frame(&self, key: &FlowKey) -> bool {
        let sender = self.enforced_guard(key.in_port);
        sender.is_some_and(|sender| key.src != sender.mac || self.kind(key) == Kind::Tagged)
    }

    /// Returns false if the policies drop the frames of a key; otherwise removes the ports that must get no copy
    ///
    /// Only a key with a [`Check`] is judged by its addresses and its connection.
    pub(super) fn gate(&self, key: &FlowKey, ports: &mut Vec<PortNo>) -> bool {
        let Some(guards) = self.enforced() else {
            return true;
        };
        let kind = self.kind(key);
        let receiver = self.receiving_port(key);
        let is_from_host = self.is_host(key.in_port);
        let is_for_host = receiver.is_some_and(|port| self.is_host(port));
        let is_closed = |guard: &Guard| guards.closes_host && kind == Kind::Ipv4 && guard.is_isolated();
        let may_send = |guard: &Guard| guard.may_send(kind, key.dst) && !(is_for_host && is_closed(guard));
        if self.has_forged_frame(key) || !self.enforced_guard(key.in_port).is_none_or(may_send) {
            return false;
        }
        ports.retain(|port| {
            self.enforced_guard(*port).is_none_or(|guard| {
                // A flood to an unknown station would pass the rules of its receiver by.
                let is_addressed = key.dst.is_group() || receiver == Some(*port);
                is_addressed && guard.may_receive(kind, key.dst) && !(is_from_host && is_closed(guard))
            })
        });
        let Stage::Checked(check) = key.stage else {
            return true;
        };
        if self.is_forged(key, check) {
            return false;
        }
        match check {
            Check::Connection(packet) if !key.dst.is_group() && !is_from_host && !is_for_host => {
                let [_source, destination] = packet.addresses;
                let guard = receiver.and_then(|port| self.enforced_guard(port));
                guard.is_none_or(|guard| guard.addresses.contains(&destination))
                    && self.judge(key, packet).passes
            }
            Check::Connection(_) | Check::Arp(..) | Check::Source(_) => true,
        }
    }

    /// Judges a packet by the rules of those of its ends that are on this host
    pub(super) fn judge(&self, key: &FlowKey, packet: Tracked) -> Judged {
        if packet.is(OVS_CS_F_RELATED) && packet.protocol == Attempt::ICMP {
            return Judged {
                passes: true,
                denial: None,
                port_bits: [0; 2],
            };
        }
        let guard = |port: PortNo| self.guards.as_ref()?.ports.get(&port).map(Arc::as_ref);
        let sender = guard(key.in_port);
        let receiver = self.receiving_port(key).and_then(guard);
        let [source, destination] = packet.addresses;
        let [source_port, destination_port] = packet.ports.map(|port| port.first());
        // In a connection that is older than conntrack, only the ports tell which end is the server.
        let has_ports_of_reply =
            source_port < FIRST_EPHEMERAL_PORT && destination_port >= FIRST_EPHEMERAL_PORT;
        let is_from_server = packet.is(OVS_CS_F_REPLY_DIR) || packet.is_midstream && has_ports_of_reply;
        let attempt = |from, to, port| Attempt {
            from,
            to,
            protocol: packet.protocol,
            port,
        };
        let (client, server, attempt) = match is_from_server {
            true => (receiver, sender, attempt(destination, source, source_port)),
            false => (sender, receiver, attempt(source, destination, destination_port)),
        };
        let verdict = flow::judge(client, server, attempt);
        // The highest bit of both ports has decided the direction of such a packet.
        let client_bits = u8::from(packet.is_midstream);
        let server_bits = verdict.port_bits.max(client_bits);
        let is_enforced = self.enforced().is_some();
        let is_new = packet.is(OVS_CS_F_NEW) && !packet.is(OVS_CS_F_INVALID) && !is_from_server;
        Judged {
            passes: verdict.allows || !is_enforced,
            // An audit reports a connection once.
            denial: (!verdict.allows && (is_new || is_enforced)).then_some(attempt),
            port_bits: match is_from_server {
                true => [server_bits, client_bits],
                false => [client_bits, server_bits],
            },
        }
    }

    fn receiving_port(&self, key: &FlowKey) -> Option<PortNo> {
        match self.macs.place(key.dst)? {
            Place::Port(port) => Some(port),
            Place::Peer(_) => None,
        }
    }

    fn kind(&self, key: &FlowKey) -> Kind {
        match key.stage.ethertype() {
            _ if key.vlans != self.way(key).peer_tags => Kind::Tagged,
            Some(ETH_P_8021Q | ETH_P_8021AD) => Kind::Tagged,
            Some(ETH_P_ARP) => Kind::Arp,
            Some(ETH_P_IP) => Kind::Ipv4,
            Some(_) | None => Kind::Other,
        }
    }

    fn is_forged(&self, key: &FlowKey, check: Check) -> bool {
        let Some(sender) = self.enforced_guard(key.in_port) else {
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
}
