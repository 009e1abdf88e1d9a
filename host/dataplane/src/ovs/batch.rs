//! Flow changes and packets, collected for one request to the kernel.

use odp::{Execute, PacketKey};
use openvswitch_sys::{Action, FlowKey, PortNo, Ufid, Upcall};
use overlay::{Command, Switch, SwitchOutput};

/// Flow changes, and packets to send after them; both in order
#[derive(Default)]
pub(super) struct Batch {
    pub(super) flows: Vec<FlowChange>,
    pub(super) packets: Vec<Packet>,
}

pub(super) enum FlowChange {
    Put(FlowKey, Vec<Action>),
    Delete(Ufid),
}

/// A packet to execute actions on
pub(super) struct Packet {
    bytes: Vec<u8>,
    key: Key,
    actions: Vec<Action>,
    hash: Option<u64>,
}

/// Owned [`PacketKey`]
enum Key {
    InPort(PortNo),
    Raw(Vec<u8>),
}

impl Batch {
    /// Appends the flow changes that the switch has decided
    pub(super) fn append_outputs(&mut self, switch: &mut Switch) {
        while let Some(output) = switch.poll_output() {
            match output {
                SwitchOutput::Command(Command::PutFlow(key, actions)) => {
                    self.flows.push(FlowChange::Put(key, actions));
                }
                SwitchOutput::Command(Command::DeleteFlow(ufid)) => self.flows.push(FlowChange::Delete(ufid)),
                SwitchOutput::Event(event) => log::debug!("{event:?}"),
            }
        }
    }
}

impl Packet {
    /// Creates a packet of this host
    pub(super) const fn new(bytes: Vec<u8>, in_port: PortNo, actions: Vec<Action>) -> Self {
        Self {
            bytes,
            key: Key::InPort(in_port),
            actions,
            hash: None,
        }
    }

    /// Copies the packet of an upcall
    pub(super) fn from_upcall(upcall: &Upcall<'_>, actions: Vec<Action>) -> Self {
        Self {
            bytes: upcall.packet.to_vec(),
            key: Key::Raw(upcall.raw_key.to_vec()),
            actions,
            hash: upcall.hash,
        }
    }

    pub(super) fn execute(&self) -> Execute<'_> {
        let key = match &self.key {
            Key::InPort(port) => PacketKey::InPort(*port),
            Key::Raw(bytes) => PacketKey::Raw(bytes),
        };
        Execute {
            packet: &self.bytes,
            key,
            actions: &self.actions,
            hash: self.hash,
        }
    }
}
