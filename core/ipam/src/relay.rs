//! The part of a host that allocates no addresses: it passes the replicated state on.
//!
//! A relay verifies and merges like every peer, but has no record. So it is no owner, voter or heir, and stores
//! nothing. It takes the range from its neighbors.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use ipnetwork::Ipv4Network;
use model::PeerName;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use replica::encoding::encode;
use replica::{Identity, Keys, Malformed, Replica};

use crate::config::{Config, Init, MAX_VOTERS, Timers};
use crate::machine::Ipam;
use crate::output::Output;
use crate::wire::{Body, Part, Summary};

/// The lease by which a relay tells that it may have missed decisions; it has no addresses to lose
const LEASE: Duration = Duration::from_secs(24 * 3600);

/// The prefix lengths of ranges that have addresses to allocate
const PREFIXES: std::ops::RangeInclusive<u8> = 0..=30;

/// A copy of the replicated state on a host that does not use it
///
/// After each message of a neighbor, the driver calls [`Relay::follow`]; after every call that takes `&mut self`,
/// [`Relay::take_sync_request`] and `Exchange::flood`.
#[derive(Debug)]
pub struct Relay {
    name: PeerName,
    identity: Identity,
    unix_ms: u64,
    rng: StdRng,
    reachable: BTreeSet<PeerName>,
    /// None until a neighbor has shown a range
    copy: Option<Ipam>,
    /// The neighbor whose message is handled, and its range once that was read
    sender: Option<PeerName>,
    shown: Cell<Option<Shown>>,
    neighbors: BTreeMap<PeerName, Shown>,
}

/// The range in the summary of a neighbor
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Shown {
    range: Ipv4Network,
    /// The neighbor has a record, so it is no relay
    allocates: bool,
}

impl Relay {
    /// Creates a relay that knows no range; `unix_ms` is the time of day
    pub const fn new(name: PeerName, identity: Identity, unix_ms: u64, rng: StdRng) -> Self {
        Self {
            name,
            identity,
            unix_ms,
            rng,
            reachable: BTreeSet::new(),
            copy: None,
            sender: None,
            shown: Cell::new(None),
            neighbors: BTreeMap::new(),
        }
    }

    /// Returns the range whose state passes
    pub fn range(&self) -> Option<Ipv4Network> {
        self.copy.as_ref().map(Ipam::range)
    }

    /// Returns the state that passes
    pub const fn copy(&self) -> Option<&Ipam> {
        self.copy.as_ref()
    }

    /// Names the neighbor whose message is handled next
    pub const fn listen_to(&mut self, neighbor: PeerName) {
        self.sender = Some(neighbor);
    }

    /// Follows the range of most neighbors that allocate, or else the latest one of another relay; returns true if
    /// the range changed
    pub fn follow(&mut self, now: Instant) -> bool {
        let (Some(neighbor), Some(shown)) = (self.sender.take(), self.shown.take()) else {
            return false;
        };
        let is_news = self.neighbors.insert(neighbor, shown) != Some(shown);
        let users = |range| {
            let allocates = true;
            let all = self.neighbors.values();
            all.filter(|other| **other == Shown { range, allocates }).count()
        };
        let is_followed = self.range().is_none_or(|own| {
            own != shown.range && (users(shown.range) > users(own) || (is_news && users(own) == 0))
        });
        if is_followed {
            self.begin(shown.range, now);
        }
        is_followed
    }

    /// Forgets the range of a disconnected neighbor
    pub fn down(&mut self, neighbor: PeerName) {
        self.neighbors.remove(&neighbor);
    }

    /// Updates the peers that the mesh reaches
    pub fn reachable(&mut self, peers: &BTreeSet<PeerName>, now: Instant) {
        self.reachable.clone_from(peers);
        if let Some(copy) = &mut self.copy {
            copy.reachable(peers, now);
        }
    }

    /// Reacts to all inputs; returns true if the state should soon be compared with all neighbors
    pub fn take_sync_request(&mut self) -> bool {
        let outputs = std::iter::from_fn(|| self.copy.as_mut()?.poll_output());
        outputs.filter(|output| *output == Output::Compare).count() > 0
    }

    /// Does what is due
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.poll_timeout().is_some_and(|due| due <= now)
            && let Some(copy) = &mut self.copy
        {
            copy.handle_timeout(now);
        }
    }

    /// Returns when to call [`Relay::handle_timeout`]
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.copy.as_ref()?.poll_timeout()
    }

    fn begin(&mut self, range: Ipv4Network, now: Instant) {
        let config = Config {
            name: self.name,
            identity: self.identity.clone(),
            range,
            init: Init::Observer,
            expected_peers: 1,
            lease: Some(LEASE),
            voters: MAX_VOTERS,
            timers: Timers::default(),
        };
        let mut copy = Ipam::passive(config, self.unix_ms, StdRng::from_rng(&mut self.rng), now);
        copy.reachable(&self.reachable, now);
        self.copy = Some(copy);
    }
}

impl Replica for Relay {
    fn take_changes(&mut self) -> Vec<Vec<u8>> {
        self.copy.as_mut().map(Ipam::take_changes).unwrap_or_default()
    }

    fn summary(&self) -> Vec<u8> {
        let without_range = || {
            encode(&Summary {
                range: Ipv4Addr::UNSPECIFIED.into(),
                space: vec![],
                ledger: [0; 16],
                lineage: None,
                records: vec![],
            })
        };
        self.copy.as_ref().map_or_else(without_range, Ipam::summary)
    }

    fn missing(&self, summary: &[u8]) -> Result<Vec<Vec<u8>>, Malformed> {
        let Summary { range, records, .. } = Summary::parse(summary)?;
        if !PREFIXES.contains(&range.prefix()) {
            return Ok(vec![]);
        }
        let allocates = records.iter().any(|(owner, ..)| Some(owner.name) == self.sender);
        self.shown.set(Some(Shown { range, allocates }));
        let Some(copy) = &self.copy else {
            return Ok(vec![]);
        };
        let mut parts = copy.missing(summary)?;
        if range == copy.range() {
            // The neighbor reports an earlier range of this relay until it receives a part with the present one.
            parts.push(encode(&Part {
                range,
                sender: self.name,
                keys: vec![],
                body: Body::Nothing,
            }));
        }
        Ok(parts)
    }

    fn merge(
        &mut self,
        sender: PeerName,
        part: &[u8],
        keys: &dyn Keys,
        now: Instant,
    ) -> Result<Option<Vec<u8>>, Malformed> {
        match &mut self.copy {
            Some(copy) => copy.merge(sender, part, keys, now),
            None => Part::parse(part).map(|_unused| None),
        }
    }
}
