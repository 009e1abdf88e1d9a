//! VXLAN ports, which exist only while a neighbor may use them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use nix::errno::Errno;
use openvswitch_sys::PortNo;

use crate::backend::RETRY;

/// Existing and failing VXLAN ports, by the UDP port that they receive on and send to
#[derive(Debug)]
pub(super) struct Tunnels {
    /// UDP port on which this host receives
    own: u16,
    /// True if any neighbor can ever use fastdp
    is_possible: bool,
    ports: BTreeMap<u16, PortNo>,
    /// UDP ports whose VXLAN ports cannot be created, with the cause
    failing: BTreeMap<u16, Errno>,
    retry_at: Option<Instant>,
}

impl Tunnels {
    pub(super) const fn new(own: u16, is_possible: bool) -> Self {
        Self {
            own,
            is_possible,
            ports: BTreeMap::new(),
            failing: BTreeMap::new(),
            retry_at: None,
        }
    }

    pub(super) fn port_added(&mut self, udp_port: u16, port: PortNo) {
        self.ports.insert(udp_port, port);
    }

    pub(super) fn port_removed(&mut self, port: PortNo) {
        self.ports.retain(|_, tunnel| *tunnel != port);
    }

    /// Returns the VXLAN port that sends to this UDP port, which may differ between neighbors
    pub(super) fn port(&self, udp_port: u16) -> Option<PortNo> {
        self.ports.get(&udp_port).copied()
    }

    /// Returns the VXLAN port on which this host receives
    pub(super) fn listening_port(&self) -> Option<PortNo> {
        self.port(self.own)
    }

    /// Returns the ports to remove, where `needed` are the UDP ports of the neighbors that may use fastdp
    ///
    /// Ports of an earlier process stay until its flows are reconciled, unless no neighbor can ever use them.
    pub(super) fn surplus(&self, needed: &BTreeSet<u16>, is_reconciled: bool) -> Vec<PortNo> {
        let required = self.required(needed);
        let surplus = self
            .ports
            .iter()
            .filter(|(udp_port, _)| !required.contains(udp_port));
        let is_removable = is_reconciled || !self.is_possible;
        surplus.filter(|_| is_removable).map(|(_, port)| *port).collect()
    }

    /// Returns the UDP ports for which to create a VXLAN port
    pub(super) fn missing(&mut self, needed: &BTreeSet<u16>, now: Instant) -> Vec<u16> {
        let required = self.required(needed);
        self.failing.retain(|udp_port, _| required.contains(udp_port));
        let is_retry_due = self.retry_at.is_none_or(|at| at <= now);
        let missing = required.into_iter().filter(|udp_port| {
            !self.ports.contains_key(udp_port) && (is_retry_due || !self.failing.contains_key(udp_port))
        });
        missing.collect()
    }

    /// Records an attempt to create a port; returns whether its outcome differs from the last
    pub(super) fn record_attempt(&mut self, udp_port: u16, failure: Option<Errno>, now: Instant) -> bool {
        let Some(errno) = failure else {
            return self.failing.remove(&udp_port).is_some();
        };
        self.retry_at = Some(now + RETRY);
        self.failing.insert(udp_port, errno) != failure
    }

    /// Returns the UDP ports that other programs or devices have
    pub(super) fn taken(&self) -> BTreeSet<u16> {
        let taken = self
            .failing
            .iter()
            .filter(|(_, errno)| **errno == Errno::EADDRINUSE);
        taken.map(|(udp_port, _)| *udp_port).collect()
    }

    /// Returns any other cause for which a neighbor with this UDP port lacks a VXLAN port
    pub(super) fn refusal(&self, udp_port: u16) -> Option<Errno> {
        let mut causes = [self.own, udp_port]
            .into_iter()
            .filter_map(|port| self.failing.get(&port).copied());
        causes.find(|errno| *errno != Errno::EADDRINUSE)
    }

    fn required(&self, needed: &BTreeSet<u16>) -> BTreeSet<u16> {
        let mut required = needed.clone();
        if !required.is_empty() {
            required.insert(self.own);
        }
        required
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: u16 = 6784;
    const OTHER: u16 = 7000;

    fn tunnels(is_possible: bool, existing: &[u16]) -> Tunnels {
        let mut tunnels = Tunnels::new(OWN, is_possible);
        for udp_port in existing {
            tunnels.port_added(*udp_port, PortNo(u32::from(*udp_port)));
        }
        tunnels
    }

    #[test]
    fn ports_exist_only_while_a_neighbor_needs_them() {
        let now = Instant::now();
        let none = BTreeSet::new();
        let needed = BTreeSet::from([OTHER]);
        let mut empty = tunnels(true, &[]);
        assert!(empty.missing(&none, now).is_empty());
        assert_eq!(
            empty.missing(&needed, now),
            [OWN, OTHER],
            "the own port to receive on"
        );
        let mut both = tunnels(true, &[OWN, OTHER]);
        assert!(both.missing(&needed, now).is_empty());
        assert_eq!(both.surplus(&needed, true), []);
        assert_eq!(both.surplus(&BTreeSet::from([OWN]), true), [PortNo(7000)]);
        assert_eq!(both.surplus(&none, true), [PortNo(6784), PortNo(7000)]);
        both.port_removed(PortNo(7000));
        assert_eq!(both.port(OTHER), None);
        assert_eq!(both.port(OWN), Some(PortNo(6784)));
    }

    #[test]
    fn an_adopted_port_stays_until_flows_are_reconciled_if_a_neighbor_can_use_it() {
        let none = BTreeSet::new();
        assert_eq!(tunnels(true, &[OWN]).surplus(&none, false), []);
        assert_eq!(tunnels(false, &[OWN]).surplus(&none, false), [PortNo(6784)]);
    }

    #[test]
    fn only_a_port_in_use_is_reported_as_one() {
        let mut tunnels = tunnels(true, &[]);
        tunnels.record_attempt(OWN, Some(Errno::EADDRINUSE), Instant::now());
        assert_eq!((tunnels.taken(), tunnels.refusal(OTHER)), ([OWN].into(), None));
        assert!(tunnels.record_attempt(OWN, Some(Errno::EOPNOTSUPP), Instant::now()));
        assert_eq!(
            (tunnels.taken(), tunnels.refusal(OTHER)),
            ([].into(), Some(Errno::EOPNOTSUPP))
        );
    }

    #[test]
    fn a_failure_is_reported_once_and_the_port_is_tried_again() {
        let now = Instant::now();
        let needed = BTreeSet::from([OWN]);
        let mut tunnels = tunnels(true, &[]);
        assert!(tunnels.record_attempt(OWN, Some(Errno::EADDRINUSE), now));
        assert!(!tunnels.record_attempt(OWN, Some(Errno::EADDRINUSE), now));
        assert!(tunnels.missing(&needed, now).is_empty());
        assert_eq!(tunnels.taken().len(), 1);
        assert_eq!(tunnels.missing(&needed, now + RETRY), [OWN]);
        assert!(tunnels.record_attempt(OWN, None, now));
        assert!(tunnels.taken().is_empty());
        assert!(tunnels.record_attempt(OWN, Some(Errno::EADDRINUSE), now));
        assert!(tunnels.missing(&BTreeSet::new(), now).is_empty());
        assert!(tunnels.taken().is_empty(), "no neighbor needs the port");
    }
}
