//! The configuration of a peer.

use std::collections::BTreeSet;
use std::time::Duration;

use ipnetwork::Ipv4Network;
use model::PeerName;
use replica::Identity;

use crate::time::part;

/// The number of owners that vote: any three may fail at once, and no split leaves two halves
pub const MAX_VOTERS: usize = 7;

/// The configuration of a peer
#[derive(Debug, Clone)]
pub struct Config {
    /// This peer
    pub name: PeerName,
    /// The key pair that signs all that this peer writes
    pub identity: Identity,
    /// The range that addresses are allocated from
    pub range: Ipv4Network,
    /// The way to the first configuration
    pub init: Init,
    /// The number of peers, if `init` does not name it: the targets and this one
    pub expected_peers: usize,
    /// The time after which others take over the addresses of an unreachable peer; never, if `None`
    ///
    /// A twentieth of it has to be longer than the mesh takes to notice a dead peer.
    pub lease: Option<Duration>,
    /// The number of owners that vote, at most [`MAX_VOTERS`], and the same on all peers
    pub voters: usize,
    /// The other durations
    pub timers: Timers,
}

impl Config {
    /// Returns the interval at which contacts are stored
    pub(crate) fn tick(&self) -> Duration {
        self.lease.map_or(self.timers.tick, |lease| part(lease, 20))
    }

    /// Returns the time after which another owner votes in the place of an unreachable one
    pub(crate) fn replace_after(&self) -> Duration {
        let quarter = self.lease.map(|lease| part(lease, 4));
        quarter
            .into_iter()
            .chain([self.timers.replace])
            .min()
            .unwrap_or_default()
    }
}

/// The way to the first configuration
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Init {
    /// The peers agree on it, once more than half of `peers` (or of the expected ones) are connected
    Consensus {
        /// The number of peers
        peers: Option<usize>,
    },
    /// These peers share the range, without a vote
    Seed(BTreeSet<PeerName>),
    /// Other peers decide
    Observer,
}

/// Every other duration of the protocol
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timers {
    /// The wait before a request is repeated, or sent to another peer
    pub retry: Duration,
    /// The longest time that a message takes through the mesh
    pub settle: Duration,
    /// The interval at which contacts are stored without a lease; with one, it is a twentieth of that
    pub tick: Duration,
    /// The time after which another owner votes in the place of an unreachable one, but a quarter of the lease at most
    pub replace: Duration,
}

impl Default for Timers {
    fn default() -> Self {
        Self {
            retry: Duration::from_secs(5),
            settle: Duration::from_secs(1),
            tick: Duration::from_secs(60),
            replace: Duration::from_secs(600),
        }
    }
}
