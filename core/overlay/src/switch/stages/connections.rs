//! The stage after conntrack: new connections are committed, and the host's translations are reverted.
//!
//! kube-proxy translates the address of a Service on the host of the client, and the server answers the client
//! directly. With `--kubernetes`, the datapath therefore applies the NAT of the host's conntrack table to each packet
//! between containers. It commits their own connections to that table too, with [`DIRECT_MARK`]: otherwise one with
//! the ports of an earlier connection to a Service would be taken for that.
//!
//! These flows must exist before their first packet. conntrack deletes an entry whose first reply is a reset, and only
//! the packet still refers to it; an upcall loses that reference, and with it the translation.

use openvswitch_sys::check::{DIRECT_MARK, SYN};
use openvswitch_sys::uapi::{ETH_P_IP, OVS_CS_F_NEW, OVS_CS_F_REPLY_DIR, OVS_CS_F_SRC_NAT};
use openvswitch_sys::{Action, Masked, Pattern, PortNo};

use super::{Exit, Lane, Life, Planned, Stage, Version};
use crate::DropReason;
use crate::switch::PortRole;
use crate::switch::decide::State;

pub(super) const ICMP: u8 = 1;
pub(super) const TCP: u8 = 6;
pub(super) const SCTP: u8 = 132;
/// ICMP, TCP, UDP and SCTP, whose first packets have their flows ahead
const USUAL_PROTOCOLS: [u8; 4] = [ICMP, TCP, 17, SCTP];

impl State {
    /// Returns the actions that lead to [`Stage::Finish`]; `needs_lookup` if conntrack has not seen the packet yet
    pub(super) fn finish(&self, exit: Exit, needs_lookup: bool) -> Vec<Action> {
        let conntrack = match self.returns_replies {
            true => Some(Action::translate()),
            false => needs_lookup.then_some(Action::Conntrack),
        };
        conntrack
            .into_iter()
            .chain([Stage::Finish(exit).step()])
            .collect()
    }

    /// Returns the action that adds a direct connection to conntrack
    pub(super) fn commit(&self) -> Action {
        match self.returns_replies {
            true => Action::commit_and_translate(),
            false => Action::Commit,
        }
    }

    pub(super) fn finish_flow(&self, exit: Exit, packet: &Pattern) -> Result<Planned, DropReason> {
        let onward = match exit {
            Exit::Port(port) if self.ports.get(&port) == Some(&PortRole::Container) => Action::Output(port),
            Exit::Port(_) => return Err(DropReason::UnknownPort),
            Exit::Any | Exit::Judged => Stage::Destination(Lane::Cleared).step(),
        };
        if !self.tracks() || exit == Exit::Judged && self.guards.is_none() {
            return Ok(Planned::in_passing(vec![onward]));
        }
        let mut pattern = Stage::Finish(exit).pattern().of_type(ETH_P_IP);
        let mut has = |flag: u32| {
            pattern.ct_state = packet.ct_state.widened(pattern.ct_state.mask() | flag);
            pattern.ct_state.value() & flag != 0
        };
        if has(OVS_CS_F_NEW) {
            return Ok(self.new_connection_flow(pattern, exit, onward, packet));
        }
        if !self.returns_replies || !has(OVS_CS_F_REPLY_DIR) {
            return Ok(Planned::new(pattern, vec![onward], Life::Ahead));
        }
        let is_direct = packet.ct_mark.value() & DIRECT_MARK != 0;
        // The reply of a Service has got the address of the Service as its source.
        let is_complete = is_direct || has(OVS_CS_F_SRC_NAT);
        pattern.ct_mark = packet.ct_mark.widened(DIRECT_MARK);
        Ok(match (is_complete, self.host_mac) {
            (true, _) => Planned::new(pattern, vec![onward], Life::Ahead),
            // IPVS keeps its translations to itself.
            (false, Some(host)) => {
                let to_host = vec![Action::SetDestination(host), Action::Output(PortNo::LOCAL)];
                Planned::new(pattern, to_host, Life::Ahead)
            }
            (false, None) => return Err(DropReason::UnknownPort),
        })
    }

    /// Only its first segment tells who the client of a connection is, so no later one enters it into conntrack
    fn new_connection_flow(
        &self,
        mut pattern: Pattern,
        exit: Exit,
        onward: Action,
        packet: &Pattern,
    ) -> Planned {
        let committing = vec![self.commit(), onward.clone()];
        if let Exit::Port(_) = exit {
            let actions = match self.returns_replies {
                true => committing,
                false => vec![Stage::Finish(Exit::Any).step()],
            };
            return Planned::new(pattern, actions, Life::Ahead);
        }
        let protocol = packet.protocol.value();
        pattern.protocol = Masked::exact(protocol);
        if protocol == TCP {
            pattern.tcp_flags = packet.tcp_flags.widened(SYN);
        }
        let is_midstream = protocol == TCP && pattern.tcp_flags.value() == 0;
        let actions = match (is_midstream, exit) {
            (false, _) => committing,
            (true, Exit::Judged) => vec![Stage::Refused.step()],
            (true, Exit::Any | Exit::Port(_)) => vec![onward],
        };
        let is_usual = USUAL_PROTOCOLS.contains(&protocol) || protocol == Version::of(packet).icmp();
        Planned::new(
            pattern,
            actions,
            if is_usual { Life::Ahead } else { Life::Lasting },
        )
    }
}

/// Returns a packet for each flow that a stage may have ahead
pub(super) fn finish_samples(exit: Exit) -> Vec<Pattern> {
    let sample = |state, mark| {
        let mut packet = Stage::Finish(exit).pattern().of_type(ETH_P_IP);
        packet.ct_state = Masked::exact(state);
        packet.ct_mark = Masked::exact(mark);
        packet
    };
    let new = |protocol, flags| {
        let mut packet = sample(OVS_CS_F_NEW, 0);
        packet.protocol = Masked::exact(protocol);
        packet.tcp_flags = Masked::exact(flags);
        packet
    };
    let mut samples = vec![
        sample(0, 0),
        sample(OVS_CS_F_REPLY_DIR, DIRECT_MARK),
        sample(OVS_CS_F_REPLY_DIR, 0),
        sample(OVS_CS_F_REPLY_DIR | OVS_CS_F_SRC_NAT, 0),
        new(TCP, SYN),
    ];
    samples.extend(USUAL_PROTOCOLS.map(|protocol| new(protocol, 0)));
    samples
}
