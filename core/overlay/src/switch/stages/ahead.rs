//! Sample packets for the flows that exist before their first packet.
//!
//! A sample that the present settings give no such flow is ignored, so these lists need not know the settings.

use std::net::Ipv4Addr;

use model::{Mac, ShortId};
use openvswitch_sys::uapi::{ETH_P_ARP, ETH_P_IP, OVS_CS_F_NEW};
use openvswitch_sys::{Masked, Pattern, PortNo};

use super::connections::{established_samples, finish_samples, state_sample};
use super::{Audience, Exit, Lane, Stage};
use crate::switch::decide::State;
use crate::switch::ingress::Way;
use crate::switch::{ECHO, Place};

impl State {
    /// Returns the samples from and to a station
    pub(in crate::switch) fn station_samples(&self, mac: Mac) -> Vec<Pattern> {
        let to = |lane| Stage::Destination(lane).pattern().to(mac).of_type(ETH_P_IP);
        let from = |way: Way| {
            let mut packet = way.narrow(Stage::Source.pattern());
            packet.src = Some(mac);
            packet
        };
        let mut samples = Vec::new();
        match self.macs.place(mac) {
            None => {}
            Some(Place::Peer(peer)) => {
                samples.extend([Lane::Cleared, Lane::Open, Lane::Isolated].map(to));
                if let Some(sent) = &self.expected_way(peer).map(from) {
                    match self.distrusts_ipv6_of(sent) {
                        true => samples.extend([sent.of_type(ETH_P_IP), sent.of_type(ETH_P_ARP)]),
                        false => samples.push(*sent),
                    }
                }
            }
            Some(Place::Port(port)) => {
                let guard = self.guard(port);
                let addresses = guard.iter().flat_map(|guard| &guard.addresses);
                for address in addresses.chain([&Ipv4Addr::UNSPECIFIED]) {
                    let sent = from(Way::of_port(port));
                    let received = [Lane::Cleared, Lane::Open, Lane::Isolated, Lane::Tunnel].map(to);
                    let packets = [sent.of_type(ETH_P_IP), sent.of_type(ETH_P_ARP)];
                    samples.extend(packets.into_iter().chain(received).map(|mut packet| {
                        packet.arp_sender = Some(mac);
                        packet.ip_src = Masked::exact(address.to_bits());
                        packet.ip_dst = packet.ip_src;
                        packet
                    }));
                }
                samples.push(to(Lane::Tunnel).of_type(ETH_P_ARP));
                samples.extend(established_samples(Stage::Finish(Exit::Judged)).map(|packet| packet.to(mac)));
            }
        }
        samples
    }

    /// Returns the sample of the broadcasts of a peer
    pub(in crate::switch) fn peer_sample(&self, peer: ShortId) -> Option<Pattern> {
        let way = self.expected_way(peer)?;
        let lane = if way.tunnel.is_some() {
            Lane::Tunnel
        } else {
            Lane::Sleeve(peer)
        };
        Some(broadcast(lane, way))
    }

    /// Returns the samples of the echoes of neighbors, which must return even if weaved ends before the first
    pub(in crate::switch) fn echo_samples(&self) -> Vec<Pattern> {
        let neighbors = self.paths.keys().filter_map(|name| self.routes.short_id(*name));
        let ways = neighbors.filter_map(|peer| self.expected_way(peer));
        let echo = |way: Way| {
            let mut packet = way.narrow(Stage::Source.pattern()).to(ECHO);
            packet.src = Some(Mac::ZERO);
            packet
        };
        ways.filter(|way| way.tunnel.is_some()).map(echo).collect()
    }

    /// Returns the samples of a port that do not depend on its stations
    pub(in crate::switch) fn port_samples(&self, port: PortNo) -> Vec<Pattern> {
        let mut samples = self.request_flood_samples(port);
        if !self.is_local(port) {
            return samples;
        }
        let way = Way::of_port(port);
        samples.extend(finish_samples(Exit::Port(port)));
        samples.extend([0, OVS_CS_F_NEW].map(|state| way.narrow(state_sample(Stage::Sender, state))));
        samples.push(broadcast(Lane::Cleared, way));
        samples
    }

    /// Returns the samples of the flows that all stations share
    pub(in crate::switch) fn shared_samples(&self) -> Vec<Pattern> {
        let mut samples = vec![Stage::Tree.pattern()];
        for group in self.groups() {
            samples.extend(Audience::ALL.map(|audience| Stage::Ports(audience, group).pattern()));
        }
        samples.extend([Exit::Any, Exit::Judged].into_iter().flat_map(finish_samples));
        samples
    }
}

fn broadcast(lane: Lane, way: Way) -> Pattern {
    let pattern = way.narrow(Stage::Destination(lane).pattern());
    pattern.to(Mac::BROADCAST).of_type(ETH_P_ARP)
}
