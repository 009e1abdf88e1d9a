//! Addresses from the records of peers.

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use model::{PeerName, later};
use rand::RngExt;

use super::entry::{Entry, Evidence, State};
use super::place::Place;
use super::{Targets, jitter};
use crate::records::{MAX_ADDRESSES, MAX_PEERS, PeerRecord};

/// Address in a record, and the peer that lists it
///
/// Several peers can list the same address. It is dialed for the first in this order: for a disconnected one,
/// if there is one, because otherwise a member could hide the addresses of others. Of several, the one that
/// lists the fewest addresses gets it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Claim {
    address: SocketAddr,
    is_up: bool,
    listed: usize,
    peer: PeerName,
}

impl Targets {
    /// Updates the addresses from the records of peers; `own` are this host's addresses
    pub(crate) fn discover<'a>(
        &mut self,
        own: &[SocketAddr],
        peers: impl Iterator<Item = &'a PeerRecord>,
        is_up: impl Fn(PeerName) -> bool,
        is_pick: impl Fn(PeerName) -> bool,
        now: Instant,
    ) {
        let peers: Vec<&PeerRecord> = peers.filter(|record| record.name != self.us).collect();
        let claims = claims(own, &peers, is_up);
        let (us, courtesy) = (self.us, self.timers.courtesy);
        // The higher name waits for a dial by the other side, unless this side alone selected the other.
        let patience = |peer| {
            if us > peer && !is_pick(peer) {
                courtesy
            } else {
                Duration::ZERO
            }
        };
        let mut changed = Vec::new();
        let mut new = Vec::new();
        // Both are in the order of addresses.
        let mut claims = claims.into_iter().peekable();
        for (place, entry) in &mut self.entries {
            let Place::Address(address) = place else {
                break;
            };
            new.extend(std::iter::from_fn(|| {
                claims.next_if(|claim| claim.address < *address)
            }));
            let claim = claims.next_if(|claim| claim.address == *address);
            let was_advertised = std::mem::replace(&mut entry.advertised, claim.is_some());
            let Some(claim) = claim else {
                continue;
            };
            let due = later(now, patience(claim.peer).saturating_add(jitter(&mut self.rng)));
            if !claim.is_up && entry.peer != Some(claim.peer) {
                entry.reassign(claim.peer, due);
                changed.push(place.clone());
            } else if !claim.is_up && (!was_advertised || matches!(entry.state, State::Connected { .. })) {
                // The peer is back, perhaps with half of the network, or selected, perhaps just after it was given up.
                entry.connect_directly(due);
                entry.dial_soon(due, &self.timers);
                changed.push(place.clone());
            }
        }
        for place in changed {
            self.update(&place);
        }
        new.extend(claims);
        for claim in new {
            let due = later(now, patience(claim.peer).saturating_add(jitter(&mut self.rng)));
            self.add(claim, due, now);
        }
        if self.entries.len() >= MAX_ENTRIES {
            for entry in self.entries.values_mut() {
                entry.remembered = None;
            }
        }
        self.retain(|entry| entry.is_wanted(now));
    }

    /// Adds an address that was not known, if there is room
    fn add(&mut self, claim: Claim, due: Instant, now: Instant) {
        if self.entries.len() >= MAX_ENTRIES {
            return;
        }
        let mut entry = Entry::new(Some(claim.peer), due, &self.timers);
        entry.advertised = true;
        entry.tie_breaker = self.rng.random();
        if claim.is_up {
            entry.connected(Evidence::Reported, now);
        }
        let place = Place::Address(claim.address);
        self.entries.insert(place.clone(), entry);
        self.update(&place);
    }
}

/// Returns the addresses in these records in ascending order, each with the peer for which it is dialed
fn claims(own: &[SocketAddr], peers: &[&PeerRecord], is_up: impl Fn(PeerName) -> bool) -> Vec<Claim> {
    let total = peers
        .iter()
        .fold(0_usize, |sum, record| sum.saturating_add(record.addresses.len()));
    let limit_per_peer = if total > MAX_ADVERTISED {
        MIN_PER_PEER
    } else {
        MAX_ADDRESSES
    };
    let mut claims = Vec::with_capacity(total.min(MAX_ADVERTISED));
    for record in peers {
        let is_up = is_up(record.name);
        let dialable = record
            .addresses
            .iter()
            .filter(|address| is_dialable(**address, own));
        claims.extend(dialable.take(limit_per_peer).map(|address| Claim {
            address: *address,
            is_up,
            listed: record.addresses.len(),
            peer: record.name,
        }));
    }
    claims.sort_unstable();
    claims.dedup_by_key(|claim| claim.address);
    claims
}

/// Maximum number of addresses kept from the records of peers
const MAX_ADVERTISED: usize = 16384;

/// Number of addresses of each peer that always have room
const MIN_PER_PEER: usize = MAX_ADVERTISED / MAX_PEERS;

/// Maximum number of addresses, including those that once led to a neighbor
pub(super) const MAX_ENTRIES: usize = 2 * MAX_ADVERTISED;

/// Returns true if another host's address can mean that host from here
pub(crate) fn is_dialable(address: SocketAddr, own: &[SocketAddr]) -> bool {
    let reachable = match address.ip() {
        IpAddr::V4(ip) => {
            !(ip.is_unspecified() || ip.is_multicast() || ip.is_broadcast() || ip.is_link_local())
        }
        // A link-local address is meaningless without its interface.
        IpAddr::V6(ip) => !(ip.is_unspecified() || ip.is_multicast() || ip.is_unicast_link_local()),
    };
    let same_host = !address.ip().is_loopback() || own.iter().any(|own| own.ip().is_loopback());
    reachable && same_host && address.port() != 0 && !own.contains(&address)
}
