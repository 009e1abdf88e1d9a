//! The interface of release 0.3.0, which describes packets and flows by the keys of pairs of stations.

use std::time::{Duration, Instant};

use openvswitch_sys::{Action, Check, FlowKey, Pattern, Stage, Ufid, UpcallKey};

use super::{DumpedFlow, Switch, Verdict};

/// Flow in a dump; [`DumpedFlow`] also describes those of stages
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SeenFlow {
    /// Id; all flows of the switch have one
    pub ufid: Option<Ufid>,
    /// Key, if the flow has one of a pair of stations
    pub key: Option<FlowKey>,
    /// Actions
    pub actions: Vec<Action>,
    /// Time since its last frame; `None` if it never matched one
    pub used_ago: Option<Duration>,
}

impl Switch {
    /// Calls [`Switch::packet_missed`] for a frame in the first stage
    pub fn miss(&mut self, key: &UpcallKey, now: Instant) -> Verdict {
        let mut packet = Pattern::from(&key.flow_key());
        packet.recirc_id = Pattern::after(0).recirc_id;
        packet.ethertype = key.ethertype;
        self.packet_missed(&packet, now)
    }

    /// Calls [`Switch::packet_missed`] for a packet that a flow of release 0.3.0 has recirculated for a check
    pub fn checked_miss(&mut self, key: &UpcallKey, check: Check, now: Instant) -> Verdict {
        let checked = FlowKey {
            stage: Stage::Checked(check),
            ..key.flow_key()
        };
        self.packet_missed(&Pattern::from(&checked), now)
    }

    /// Calls [`Switch::flow_seen`] for each flow of a complete dump, and then [`Switch::dump_ended`]
    pub fn flows_seen(&mut self, dump: impl IntoIterator<Item = SeenFlow>, requested: Instant, now: Instant) {
        for seen in dump {
            let key = seen.key.filter(|key| Some(key.ufid()) == seen.ufid);
            let flow = DumpedFlow {
                ufid: seen.ufid,
                pattern: key.as_ref().map(Pattern::from),
                key,
                actions: seen.actions,
                used_ago: seen.used_ago,
            };
            self.flow_seen(flow, requested, now);
        }
        self.dump_ended(requested, now);
    }

    /// Returns the adopted flows for pairs of stations; [`Switch::expected_flows`] has all flows
    pub fn flows(&self) -> impl Iterator<Item = (&FlowKey, &[Action])> {
        self.pair_flows
            .values()
            .map(|(key, actions)| (key, actions.as_slice()))
    }
}
