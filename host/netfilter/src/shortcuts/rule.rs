//! Rules and sets of both nftables and iptables, reduced to what matters for shortcuts.

use super::bits::Values;
use super::obstacle::Cause;

/// Offset in the bytes of all registers
pub(super) type Register = usize;

/// A part of a rule; a condition that fails ends the rule
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    Load(Field, Register),
    /// Writes to the packet
    Store(Field, Register),
    Mask {
        from: Register,
        to: Register,
        mask: Vec<u8>,
        xor: Vec<u8>,
    },
    /// The rest of the rule depends on so many bytes
    Use(Register, usize),
    /// Adds a key to a set
    Insert(Register, String),
    Compare {
        from: Register,
        length: usize,
        any_of: Vec<Values>,
        is_inverted: bool,
    },
    Lookup {
        from: Register,
        set: String,
        is_inverted: bool,
    },
    VerdictMap(Register, String),
    /// A lookup in a set of ipset, whose key has so many parts
    Ipset(u8),
    /// A condition with an open result; without a cause, it is the same for all packets of a lease
    Condition(Option<Cause>),
    /// Anything but counting, logging and a verdict
    Effect,
    Untrack,
    Verdict(Verdict),
}

impl Step {
    /// Returns the steps of a statement that is an obstacle by itself
    pub(super) fn obstacle(cause: Cause) -> Vec<Self> {
        vec![Self::Condition(Some(cause)), Self::Effect]
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Continue,
    Accept,
    /// Drops, rejects, or may do so
    Drop,
    Return,
    Jump(String),
    Goto(String),
}

/// A property of a packet, in the format of nftables
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Field {
    Constant(Vec<u8>),
    Payload {
        layer: Layer,
        offset: usize,
        length: usize,
    },
    EtherType,
    Family,
    Protocol,
    PacketType,
    State,
    InputName,
    OutputName,
    InputIndex,
    OutputIndex,
    InputBridge,
    OutputBridge,
    SourceType,
    DestinationType,
    /// Any value that the packets of a lease share
    Steady,
}

impl Field {
    pub(super) const fn has_source_port(&self) -> bool {
        matches!(
            self,
            Self::Payload {
                layer: Layer::Transport,
                offset: 0..2,
                ..
            }
        )
    }

    pub(super) const fn has_port(&self) -> bool {
        matches!(
            self,
            Self::Payload {
                layer: Layer::Transport,
                offset: 0..4,
                ..
            }
        )
    }

    pub(super) const fn transport(offset: usize, length: usize) -> Self {
        Self::Payload {
            layer: Layer::Transport,
            offset,
            length,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Layer {
    Link,
    Network,
    Transport,
    /// The bytes after the header of TCP or UDP
    Data,
}

/// A set or a map of nftables
#[derive(Debug)]
pub(super) struct Set {
    pub(super) key_length: usize,
    pub(super) has_ranges: bool,
    pub(super) cause: Option<Cause>,
    /// None if the survey holds for any elements; outside a verdict map, each has [`Verdict::Continue`]
    pub(super) elements: Option<Vec<(Values, Verdict)>>,
}
