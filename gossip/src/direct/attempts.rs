//! Attempts to connect to a peer for a direct path, and the waits after failures.
//!
//! An attempt dials the addresses of the peer one after the other, without waiting for the end of a dial. The first TCP
//! connection wins. If there is none, other peers carry the connection.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use model::{Deadlines, PeerName, Uid, later};

use super::obstacle::Obstacle;
use super::paths::IDLE;
use crate::output::{ConnId, DialId};

/// Head start of a dial before the next way to the peer is tried
const HEAD_START: Duration = Duration::from_millis(250);

/// Wait after the first failure; it doubles with each further one
const FIRST_WAIT: Duration = Duration::from_secs(1);

/// Maximum wait after a failure
const MAX_WAIT: Duration = Duration::from_secs(120);

/// First wait between attempts to reach a held peer, which is back after a restart
const FIRST_HELD_WAIT: Duration = Duration::from_millis(125);

/// Maximum of that wait
const MAX_HELD_WAIT: Duration = Duration::from_secs(2);

/// Attempts in progress, and failed ones
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    running: BTreeMap<PeerName, Attempt>,
    /// Time of the next step of each attempt; none while it waits for a handshake
    steps: Deadlines<PeerName>,
    dials: BTreeMap<DialId, PeerName>,
    setbacks: BTreeMap<PeerName, Setback>,
}

#[derive(Debug)]
struct Attempt {
    /// Addresses that were not dialed yet
    addresses: VecDeque<SocketAddr>,
    dials: BTreeSet<DialId>,
    /// Connection in its handshake
    conn: Option<ConnId>,
    is_carried: bool,
}

/// Latest failure to get a path to a peer
#[derive(Debug)]
struct Setback {
    obstacle: Obstacle,
    /// Run of the peer at that time
    uid: Option<Uid>,
    failures: u32,
    retry_at: Instant,
    /// Time of the latest frames for the peer
    wanted_at: Instant,
}

/// Next step of an attempt
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    /// Dial the address, and call [`Attempts::dialing`]
    Dial(SocketAddr),
    /// Connect by way of other peers, and call [`Attempts::handshaking`]
    Carry,
    /// All ways have failed
    GiveUp,
}

impl Attempts {
    /// Returns the number of attempts in progress
    pub(crate) fn len(&self) -> usize {
        self.running.len()
    }

    pub(crate) fn is_running(&self, peer: PeerName) -> bool {
        self.running.contains_key(&peer)
    }

    /// Returns true if a TCP connection to the peer may result at any moment
    pub(crate) fn is_dialing(&self, peer: PeerName) -> bool {
        let is_active = |attempt: &Attempt| attempt.conn.is_some() || !attempt.dials.is_empty();
        let attempt = self.running.get(&peer);
        attempt.is_some_and(|attempt| !attempt.is_carried && is_active(attempt))
    }

    /// Starts an attempt at this time, in place of any other
    pub(crate) fn start(&mut self, peer: PeerName, addresses: Vec<SocketAddr>, at: Instant) {
        self.stop(peer);
        let attempt = Attempt {
            addresses: addresses.into(),
            dials: BTreeSet::new(),
            conn: None,
            is_carried: false,
        };
        self.running.insert(peer, attempt);
        self.steps.set(peer, Some(at));
    }

    /// Ends the attempt; results of its dials are not needed
    pub(crate) fn stop(&mut self, peer: PeerName) {
        self.steps.set(peer, None);
        for dial in self.running.remove(&peer).into_iter().flat_map(|it| it.dials) {
            self.dials.remove(&dial);
        }
    }

    /// Returns the steps that are due
    pub(crate) fn take_due(&mut self, now: Instant) -> Vec<(PeerName, Action)> {
        let step = |peer| {
            let attempt = self.running.get_mut(&peer)?;
            let action = match attempt.addresses.pop_front() {
                Some(address) => Action::Dial(address),
                None if std::mem::replace(&mut attempt.is_carried, true) => Action::GiveUp,
                None => Action::Carry,
            };
            Some((peer, action))
        };
        self.steps.take_due(now).into_iter().filter_map(step).collect()
    }

    pub(crate) fn timeout(&self) -> Option<Instant> {
        self.steps.first().map(|(due, _)| due)
    }

    pub(crate) fn dialing(&mut self, peer: PeerName, dial: DialId, now: Instant) {
        if let Some(attempt) = self.running.get_mut(&peer) {
            attempt.dials.insert(dial);
            self.dials.insert(dial, peer);
            self.steps.set(peer, Some(later(now, HEAD_START)));
        }
    }

    /// Records the end of a dial; returns its peer if it succeeded and its connection is needed
    pub(crate) fn dialed(&mut self, dial: DialId, is_connected: bool, now: Instant) -> Option<PeerName> {
        let peer = self.dials.remove(&dial)?;
        let attempt = self.running.get_mut(&peer)?;
        attempt.dials.remove(&dial);
        if !is_connected && attempt.conn.is_none() {
            self.steps.set(peer, Some(now));
        }
        // A late TCP connection is still better than a carried one.
        (is_connected && (attempt.conn.is_none() || attempt.is_carried)).then_some(peer)
    }

    pub(crate) fn handshaking(&mut self, peer: PeerName, conn: ConnId) {
        if let Some(attempt) = self.running.get_mut(&peer) {
            attempt.conn = Some(conn);
            self.steps.set(peer, None);
        }
    }

    /// Records the end of a connection, after which the next way is tried; returns false if no attempt waits for it
    pub(crate) fn closed(&mut self, peer: PeerName, conn: ConnId, now: Instant) -> bool {
        let attempt = self.running.get_mut(&peer);
        let was_awaited = attempt.is_some_and(|attempt| attempt.conn.take_if(|it| *it == conn).is_some());
        if was_awaited {
            self.steps.set(peer, Some(now));
        }
        was_awaited
    }

    /// Ends the attempt, and records why this run of the peer has no path
    pub(crate) fn fail(&mut self, peer: PeerName, uid: Option<Uid>, obstacle: Obstacle, now: Instant) {
        self.stop(peer);
        let before = self.setbacks.get(&peer).filter(|before| before.uid == uid);
        let failures = before.map_or(0, |before| before.failures);
        let setback = Setback {
            obstacle,
            uid,
            failures: failures.saturating_add(1),
            retry_at: later(now, doubled(FIRST_WAIT, failures).min(MAX_WAIT)),
            wanted_at: now,
        };
        self.setbacks.insert(peer, setback);
    }

    /// Returns the wait until the next attempt to reach a held peer
    pub(crate) fn held_wait(failures: u32) -> Duration {
        doubled(FIRST_HELD_WAIT, failures).min(MAX_HELD_WAIT)
    }

    /// Notes frames for this run of a peer; returns true unless the last failure is too recent for another attempt
    pub(crate) fn want(&mut self, peer: PeerName, uid: Uid, now: Instant) -> bool {
        let setback = self.setbacks.get_mut(&peer);
        let Some(setback) = setback.filter(|setback| setback.uid == Some(uid)) else {
            return true;
        };
        setback.wanted_at = now;
        setback.retry_at <= now && !setback.obstacle.lasts_for_run()
    }

    /// Returns the latest obstacle, while there are frames for the peer
    pub(crate) fn obstacle(&self, peer: PeerName, now: Instant) -> Option<Obstacle> {
        let setback = self.setbacks.get(&peer)?;
        (now < later(setback.wanted_at, IDLE)).then_some(setback.obstacle)
    }

    /// Forgets the failures of a peer
    pub(crate) fn forget(&mut self, peer: PeerName) {
        self.setbacks.remove(&peer);
    }

    /// Ends all waits: earlier failures may no longer apply
    pub(crate) fn retry_soon(&mut self, now: Instant) {
        for setback in self.setbacks.values_mut() {
            // Each attach changes the devices of this host, so the next wait is as long as without this.
            setback.retry_at = setback.retry_at.min(later(now, FIRST_WAIT));
        }
    }
}

fn doubled(time: Duration, times: u32) -> Duration {
    time.saturating_mul(2_u32.saturating_pow(times))
}
