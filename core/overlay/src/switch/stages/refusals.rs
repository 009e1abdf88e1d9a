//! The flows for frames that policies do not let pass a port.
//!
//! An audit has the same patterns and findings as the enforcement, and differs only in the actions.

use std::net::Ipv4Addr;

use openvswitch_sys::{Masked, Pattern, PortNo};
use policy::{FrameFault, Given, Guard};

use super::rules::prefixes::{Span, Stride};
use super::{Life, Planned};
use crate::switch::decide::State;

impl Planned {
    /// Adds the report of a fault, which the end of its flow repeats
    pub(super) fn reporting(self, port: PortNo, fault: FrameFault) -> Self {
        let refusal = self.refusal.or(Some((port, fault)));
        Self { refusal, ..self }.at_most(Life::Short)
    }
}

impl State {
    /// Turns the flow that would pass a frame into the one that refuses it
    pub(super) fn refusing(&self, mut passing: Planned, port: PortNo, fault: FrameFault) -> Planned {
        if self.enforced().is_some() {
            passing.actions.clear();
        }
        passing.reporting(port, fault)
    }
}

/// Returns the source and the destination of an IPv4 packet
pub(super) fn addresses(packet: &Pattern) -> [Ipv4Addr; 2] {
    [packet.ip_src, packet.ip_dst].map(|address| Ipv4Addr::from_bits(address.value()))
}

/// Limits a pattern to the packets whose addresses are given or foreign like those of this one
///
/// A router passes packets of any number of addresses, which so share some flows.
pub(super) fn narrow_to_alike(pattern: &mut Pattern, packet: &Pattern, guard: &Guard, given: &Given) {
    let given = given.sets();
    [pattern.ip_src, pattern.ip_dst] = addresses(packet).map(|address| {
        if given.addresses.contains(&address) || guard.addresses.contains(&address) {
            return Masked::exact(address.to_bits());
        }
        let own = || guard.addresses.iter().copied();
        let below = own()
            .filter(|own| *own < address)
            .chain(given.addresses.below(address))
            .max();
        let above = own()
            .filter(|own| *own > address)
            .chain(given.addresses.above(address))
            .min();
        let gap = Span {
            first: below.map_or(0, |below| below.to_bits().saturating_add(1)),
            last: above.map_or(u32::MAX, |above| above.to_bits().saturating_sub(1)),
        };
        Masked::new(
            address.to_bits(),
            Stride::Bit.prefix_around(address.to_bits(), gap),
        )
    });
}
