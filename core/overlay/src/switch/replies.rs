//! Replies that return through the host, for connections that the host has translated.
//!
//! kube-proxy translates the address of a Service on the host of the client. The server answers the client directly,
//! and only that host can revert the translation. So each IPv4 packet for a container first looks for its connection
//! in the host's conntrack table, and a reply goes to the host instead. The datapath adds no entry to that table.
//!
//! ```text
//!   first flow ── ct, recirc(port) ──► delivery flow ──┬─ a reply ──► the host ──► the port
//!                                                      └─ otherwise ─────────────► the port
//! ```
//! The two delivery flows of a port exist as long as the port, so that they need no miss.

use std::time::Instant;

use model::Mac;
use openvswitch_sys::uapi::{ETH_P_8021Q, ETH_P_ARP, ETH_P_IP};
use openvswitch_sys::{Action, FlowKey, PortNo, Stage, Vlans};

use super::decide::{Decision, State};
use super::echo::is_echo;
use super::{Command, Place, PortRole, Switch, SwitchOutput, Verdict};
use crate::DropReason;

/// Ethernet types of the flows that are installed before their first frame
pub(super) const USUAL_TYPES: [u16; 2] = [ETH_P_IP, ETH_P_ARP];

impl Switch {
    /// Sets the MAC address of the host's own port, to which replies return
    pub fn set_host_mac(&mut self, mac: Mac, now: Instant) {
        if self.state.host_mac.replace(mac) == Some(mac) {
            return;
        }
        for ufid in self.flows.select(|flow| is_delivery(&flow.key)) {
            // Also an adopted flow must not send to a former address.
            self.flows.release(ufid);
            self.reconsider(&ufid, now);
        }
        self.install_all_deliveries(now);
        if self.state.guards.is_some() {
            self.reconsider_all(now);
        }
    }

    /// Installs the missing delivery flows of all ports
    pub(super) fn install_all_deliveries(&mut self, now: Instant) {
        if self.state.returns_replies {
            for port in self.state.ports.keys().copied().collect::<Vec<_>>() {
                self.install_deliveries(port, now);
            }
        }
    }

    /// Installs the missing delivery flows of a port
    pub(super) fn install_deliveries(&mut self, port: PortNo, now: Instant) {
        for key in [false, true].map(|is_reply| FlowKey::delivery(port, is_reply)) {
            let decision = self.state.decide(&key);
            if decision.cacheable
                && self.flows.get(&key.ufid()).is_none()
                && self.remember(&key, Place::Port(port), &decision, now)
            {
                let put = Command::PutFlow(key, decision.actions);
                self.outputs.push_back(SwitchOutput::Command(put));
            }
        }
    }

    /// Handles a recirculated packet whose delivery flow another program has deleted
    pub(super) fn missed_delivery(&mut self, key: FlowKey, now: Instant) -> Verdict {
        let decision = self.state.decide(&key);
        if let Some(reason) = decision.reason {
            return self.refuse(reason);
        }
        let install = decision.cacheable && self.remember(&key, Place::Port(key.in_port), &decision, now);
        Verdict {
            actions: decision.actions,
            further: vec![],
            install: install.then_some(key),
            dropped: None,
        }
    }
}

impl State {
    /// Returns the key in the stage that frames of this Ethernet type start in
    ///
    /// It does not depend on the location of a station, so a flow keeps its key when one moves.
    pub(super) fn staged(&self, key: FlowKey, ethertype: u16) -> FlowKey {
        let is_staged = self.may_be_returned(&key) || self.guards.is_some() && !is_echo(&key);
        let stage = match is_staged {
            true => Stage::First(ethertype),
            false => Stage::Only,
        };
        FlowKey { stage, ..key }
    }

    /// Returns true if replies among the frames of a key have to go to the host
    fn may_be_returned(&self, key: &FlowKey) -> bool {
        self.returns_replies
            && !key.dst.is_group()
            && !is_echo(key)
            && match (self.ports.get(&key.in_port), key.vlans) {
                (Some(PortRole::Container | PortRole::Vxlan), Vlans::None) => true,
                (Some(PortRole::Tap), Vlans::One(_)) => true,
                (Some(PortRole::Tap), Vlans::Two(outer, _)) => outer.tpid != ETH_P_8021Q,
                (Some(_) | None, _) => false,
            }
    }

    /// Returns false for a key that the kernel refuses, or of a run with another setting
    pub(super) fn is_staged_right(&self, key: &FlowKey) -> bool {
        if let Stage::Checked(_) = key.stage {
            return self.guards.is_some() && self.widest(*key) == *key;
        }
        key.stage.fits_a_flow() && self.staged(*key, key.stage.ethertype().unwrap_or(ETH_P_IP)) == *key
    }

    /// Replaces the output of an IPv4 packet to a container with the way through conntrack
    pub(super) fn ask_conntrack(&self, key: &FlowKey, actions: &mut Vec<Action>) {
        if key.stage == Stage::First(ETH_P_IP)
            && self.may_be_returned(key)
            && let Some(&Action::Output(port)) = actions.last()
            && self.ports.get(&port) == Some(&PortRole::Container)
        {
            actions.pop();
            actions.extend([Action::Conntrack, Action::Recirculate(port.0)]);
        }
    }

    /// Decides the actions of a delivery flow
    pub(super) fn delivery(&self, port: PortNo, is_reply: bool) -> Decision {
        if self.ports.get(&port) != Some(&PortRole::Container) {
            return Decision::drop(DropReason::UnknownPort, false);
        }
        let actions = match is_reply {
            false => Some(vec![Action::Output(port)]),
            true => self.to_host(),
        };
        match actions {
            Some(actions) => Decision::here(actions, self.returns_replies),
            None => Decision::drop(DropReason::UnknownPort, false),
        }
    }

    /// Returns the actions for a reply that returns through the host, once its MAC address is known
    pub(super) fn to_host(&self) -> Option<Vec<Action>> {
        Some(vec![
            Action::SetDestination(self.host_mac?),
            Action::Output(PortNo::LOCAL),
        ])
    }
}

pub(super) const fn is_delivery(key: &FlowKey) -> bool {
    matches!(key.stage, Stage::Delivery { .. })
}
