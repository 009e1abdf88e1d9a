//! Reasons of dropped frames, and their counters.

use std::fmt;

use model::bump;

/// Reason for which a frame was dropped
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DropReason {
    /// Unknown input port
    UnknownPort,
    /// Source address is a group address or zero
    BadSource,
    /// Destination address is zero
    BadDestination,
    /// Destination is in `01:80:c2:00:00:0x`, which bridges do not forward (IEEE 802.1D)
    LinkLocal,
    /// Destination is on the input port
    SamePort,
    /// Frame from the VXLAN port without an IPv4 tunnel or with an id of more than 24 bits
    BadTunnel,
    /// Frame from the TAP without peer tags
    BadTag,
    /// Source peer is this host
    OwnSource,
    /// Source peer is not in the topology
    UnknownSource,
    /// Frame from the VXLAN port, from an address that no neighbor has proved
    UnprovedAddress,
    /// Relayed frame of a neighbor that sends directly
    WrongRelay,
    /// Frame to relay to a peer that is not in the topology
    UnknownDestination,
    /// No route to the peer
    NoRoute,
    /// Next hop without a working path
    NoPath,
    /// Next hop is the neighbor that sent the frame
    Hairpin,
    /// Flooded frame without any other recipient
    Nobody,
    /// Source exceeded the limit of misses
    RateLimited,
}

impl DropReason {
    /// All reasons
    pub const ALL: [Self; 17] = [
        Self::UnknownPort,
        Self::BadSource,
        Self::BadDestination,
        Self::LinkLocal,
        Self::SamePort,
        Self::BadTunnel,
        Self::BadTag,
        Self::OwnSource,
        Self::UnknownSource,
        Self::UnprovedAddress,
        Self::WrongRelay,
        Self::UnknownDestination,
        Self::NoRoute,
        Self::NoPath,
        Self::Hairpin,
        Self::Nobody,
        Self::RateLimited,
    ];
}

impl fmt::Display for DropReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::UnknownPort => "unknown input port",
            Self::BadSource => "source address of a group or zero",
            Self::BadDestination => "destination address zero",
            Self::LinkLocal => "link-local group",
            Self::SamePort => "destination on the same port",
            Self::BadTunnel => "malformed tunnel key",
            Self::BadTag => "no peer tags",
            Self::OwnSource => "from this host itself",
            Self::UnknownSource => "unknown source peer",
            Self::UnprovedAddress => "from an address of no neighbor",
            Self::WrongRelay => "relayed for a peer that sends directly",
            Self::UnknownDestination => "unknown destination peer",
            Self::NoRoute => "no route to the peer",
            Self::NoPath => "no path to the neighbor",
            Self::Hairpin => "back to where it came from",
            Self::Nobody => "nobody to flood to",
            Self::RateLimited => "too many misses",
        })
    }
}

/// Number of dropped frames by reason
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Drops([u64; DropReason::ALL.len()]);

impl Drops {
    /// Counts a frame
    pub fn count(&mut self, reason: DropReason) {
        bump(&mut self.0[reason as usize]);
    }

    /// Returns the number of frames for a reason
    pub const fn of(&self, reason: DropReason) -> u64 {
        self.0[reason as usize]
    }

    /// Returns all reasons with their counts
    pub fn iter(&self) -> impl Iterator<Item = (DropReason, u64)> {
        DropReason::ALL.into_iter().zip(self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_has_its_own_counter() {
        let mut drops = Drops::default();
        for (index, reason) in DropReason::ALL.into_iter().enumerate() {
            assert_eq!(reason as usize, index);
            drops.count(reason);
            assert_eq!(drops.of(reason), 1);
        }
        assert!(drops.iter().all(|(_, count)| count == 1));
    }
}
