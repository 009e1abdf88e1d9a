//! Neighbors: peers that are connected, or held for a while after their disconnection.
//!
//! Peers with a direct path on demand are *unlisted*: only [`Neighbors::any`] and [`Neighbors::unlisted`] return them.

mod state;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use model::{Deadlines, NickName, PeerName, Uid, later};
use replica::IdentityKey;

use crate::admission::Precedence;
use crate::config::{Held, Timers};
use crate::connection::Kind;
use crate::links::Link;
use crate::message::Hello;
use crate::output::{ConnId, DownReason};

pub(crate) use state::{Change, State};

/// Peer with an existing or held connection
#[derive(Debug)]
pub(crate) struct Neighbor {
    pub(crate) state: State,
    /// Information from its Hello; none yet in this run if the peer was held through this host's restart
    pub(crate) info: Option<PeerInfo>,
    /// Remote address of the connection
    pub(crate) remote: SocketAddr,
    /// Address to dial
    pub(crate) dial: SocketAddr,
    pub(crate) outbound: bool,
    /// Deadline for confirming a data path that was up before this host's restart
    confirm: Option<Instant>,
    /// This host's record lists the connection
    pub(crate) is_listed: bool,
    /// The peer accepts frames whether or not the topology has the connection
    pub(crate) is_ready: bool,
    relaying: Relaying,
    /// Its link loses most packets, but not all
    pub(crate) is_overloaded: bool,
}

/// Use of a neighbor as a relay
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Relaying {
    Yes,
    /// Its weaved has ended, so routes avoid it
    Avoided,
    /// It is back, and has its paths to all its neighbors again at this time
    From(Instant),
}

/// Time that a returning neighbor needs for the paths to all of its own
const RECOVERY: Duration = Duration::from_secs(2);

/// Least gain for which a hold is renewed, so that a thousand returns at once do not each move all deadlines
const RENEWAL: Duration = Duration::from_secs(1);

/// Information from a neighbor's Hello, and its connection
#[derive(Debug, Clone)]
pub(crate) struct PeerInfo {
    pub(crate) key: IdentityKey,
    pub(crate) nickname: NickName,
    pub(crate) uid: Uid,
    pub(crate) epoch: u64,
    pub(crate) encrypted: bool,
    pub(crate) connection: Precedence,
    /// This host's addresses as seen by both ends of the connection
    pub(crate) our_addresses: [SocketAddr; 2],
    /// Address of this host's sleeve, if the neighbor sees it at another one than expected
    pub(crate) our_sleeve: Option<SocketAddr>,
    /// The connection is carried, and a NAT changes the port of one of both sleeves
    pub(crate) is_remapped: bool,
}

/// Connection on which a peer introduced itself
pub(crate) struct Arrival<'a> {
    pub(crate) conn: ConnId,
    pub(crate) hello: &'a Hello,
    pub(crate) info: PeerInfo,
    pub(crate) remote: SocketAddr,
    pub(crate) outbound: bool,
}

/// All neighbors
#[derive(Debug, Default)]
pub(crate) struct Neighbors {
    all: BTreeMap<PeerName, Neighbor>,
    /// Time of the next change of each neighbor without a further event; [`Neighbors::schedule`] updates it
    deadlines: Deadlines<PeerName>,
}

impl Neighbors {
    /// Creates the neighbors from before a restart
    pub(crate) fn held(before: &[Held], timers: &Timers, now: Instant) -> Self {
        let hold = |held: &Held| (held.peer, Neighbor::held(held, timers, now));
        let mut neighbors = Self {
            all: before.iter().map(hold).collect(),
            deadlines: Deadlines::default(),
        };
        before.iter().for_each(|held| neighbors.schedule(held.peer));
        neighbors
    }

    /// Adds a peer with a direct path from before a restart; returns false if it is a neighbor
    pub(crate) fn hold_unlisted(&mut self, held: &Held, timers: &Timers, now: Instant) -> bool {
        if self.all.contains_key(&held.peer) {
            return false;
        }
        let neighbor = Neighbor {
            is_listed: false,
            is_ready: true,
            ..Neighbor::held(held, timers, now)
        };
        self.all.insert(held.peer, neighbor);
        self.schedule(held.peer);
        true
    }

    /// Returns true if the deadlines are those of the neighbors
    #[cfg(test)]
    pub(crate) fn has_all_deadlines(&self) -> bool {
        let is_right = |(peer, neighbor): (&PeerName, &Neighbor)| {
            self.deadlines.get(peer) == neighbor.deadline().map(|(due, _)| due)
        };
        self.all.iter().all(is_right) && self.deadlines.len() <= self.all.len()
    }

    /// Updates the deadline of a neighbor after a change
    fn schedule(&mut self, peer: PeerName) {
        let due = self.all.get(&peer).and_then(Neighbor::deadline);
        self.deadlines.set(peer, due.map(|(due, _reason)| due));
    }

    /// Adds a welcomed peer, or its new connection; returns true if it was a neighbor already
    pub(crate) fn arrive(&mut self, arrival: Arrival<'_>, timers: &Timers, now: Instant) -> bool {
        let Arrival {
            conn,
            hello,
            info,
            remote,
            outbound,
        } = arrival;
        let dial = if outbound && !conn.is_carried() {
            remote
        } else {
            SocketAddr::new(remote.ip(), hello.control_port)
        };
        let before = self.all.remove(&hello.name);
        let fresh = State::Up {
            conn,
            established: false,
        };
        let confirm = match &before {
            Some(Neighbor {
                info: None, state, ..
            }) => state.established().then(|| later(now, timers.restart_grace)),
            Some(Neighbor { confirm, .. }) => *confirm,
            None => None,
        };
        let state = match &before {
            Some(neighbor) => neighbor.state.next(Change::Hello(conn)).unwrap_or(fresh),
            None => fresh,
        };
        let relaying = match before.as_ref().map(|neighbor| neighbor.relaying) {
            Some(Relaying::Avoided) => Relaying::From(later(now, RECOVERY)),
            Some(relaying @ (Relaying::Yes | Relaying::From(_))) => relaying,
            None => Relaying::Yes,
        };
        self.all.insert(
            hello.name,
            Neighbor {
                state,
                is_listed: info.connection.kind == Kind::Listed,
                is_ready: before.as_ref().is_some_and(|neighbor| neighbor.is_ready),
                relaying,
                is_overloaded: before.as_ref().is_some_and(|neighbor| neighbor.is_overloaded),
                info: Some(info),
                remote,
                dial,
                outbound,
                confirm,
            },
        );
        self.schedule(hello.name);
        if before.as_ref().is_some_and(Neighbor::is_awaited_since_start) {
            self.renew_earlier_holds(later(now, timers.restart_grace));
        }
        before.is_some()
    }

    /// Holds the neighbors from before this host's restart until then: a busy host takes them back one by one
    fn renew_earlier_holds(&mut self, renewed: Instant) {
        for (peer, neighbor) in &mut self.all {
            if neighbor.is_awaited_since_start()
                && let State::Held { until, .. } = &mut neighbor.state
                && later(*until, RENEWAL) <= renewed
            {
                *until = renewed;
                self.deadlines.set(*peer, Some(renewed));
            }
        }
    }

    /// Returns the end of the last wait for a neighbor from before this host's restart, or for its path
    pub(crate) fn restart_deadline(&self) -> Option<Instant> {
        let deadline = |neighbor: &Neighbor| match neighbor.state {
            State::Held {
                until,
                stopped: false,
                ..
            } if neighbor.is_awaited_since_start() => Some(until),
            State::Held { .. } | State::Up { .. } => neighbor.confirm,
        };
        self.all.values().filter_map(deadline).max()
    }

    /// Applies a change; returns the states before and after it, or the reason why the neighbor is down
    pub(crate) fn change(
        &mut self,
        peer: PeerName,
        change: Change,
    ) -> Option<(State, Result<State, DownReason>)> {
        let neighbor = self.all.get_mut(&peer)?;
        let before = neighbor.state;
        if matches!(change, Change::Path(_)) {
            neighbor.confirm = None;
        }
        if change == Change::Recovered {
            neighbor.relaying = Relaying::Yes;
        }
        let after = match neighbor.is_overloaded {
            true => before.next_under_overload(change),
            false => before.next(change),
        };
        match after {
            Ok(state) => neighbor.state = state,
            Err(_) => {
                self.all.remove(&peer);
            }
        }
        self.schedule(peer);
        Some((before, after))
    }

    /// Notes whether the link to a neighbor loses most packets
    pub(crate) fn set_overloaded(&mut self, peer: PeerName, is_overloaded: bool) {
        if let Some(neighbor) = self.all.get_mut(&peer) {
            neighbor.is_overloaded = is_overloaded;
        }
    }

    /// Has routes avoid a held neighbor until a moment after its return
    pub(crate) fn avoid(&mut self, peer: PeerName) {
        if let Some(neighbor) = self.all.get_mut(&peer) {
            neighbor.relaying = Relaying::Avoided;
        }
    }

    /// Takes a connected neighbor off the list; returns its connection
    pub(crate) fn unlist(&mut self, peer: PeerName) -> Option<ConnId> {
        let neighbor = self.all.get_mut(&peer).filter(|neighbor| neighbor.is_listed)?;
        let conn = neighbor.state.conn()?;
        neighbor.info.as_mut()?.connection.kind = Kind::Direct;
        neighbor.is_listed = false;
        neighbor.is_ready |= neighbor.state.established();
        Some(conn)
    }

    /// Notes that a peer accepts frames; returns true if this is new
    pub(crate) fn set_ready(&mut self, peer: PeerName) -> bool {
        let neighbor = self.all.get_mut(&peer);
        neighbor.is_some_and(|neighbor| !std::mem::replace(&mut neighbor.is_ready, true))
    }

    /// Notes the address at which a neighbor sees this host's sleeve
    pub(crate) fn set_our_sleeve(&mut self, peer: PeerName, address: SocketAddr) {
        if let Some(info) = self.all.get_mut(&peer).and_then(|it| it.info.as_mut()) {
            info.our_sleeve = Some(address);
        }
    }

    pub(crate) fn remove(&mut self, peer: PeerName) -> Option<Neighbor> {
        self.deadlines.set(peer, None);
        self.all.remove(&peer)
    }

    /// Returns the changes that are due: expired holds, paths not confirmed after a restart, and recovered relays
    pub(crate) fn take_due(&mut self, now: Instant) -> Vec<(PeerName, Change)> {
        let due = self.deadlines.take_due(now).into_iter();
        let change = |peer| {
            let neighbor = self.all.get(&peer)?;
            let change = match neighbor.state {
                State::Held { .. } => Change::GraceOver,
                State::Up { .. } if neighbor.confirm.is_some_and(|due| due <= now) => Change::Path(false),
                State::Up { .. } => Change::Recovered,
            };
            Some((peer, change))
        };
        due.filter_map(change).collect()
    }

    pub(crate) fn timeout(&self) -> Option<(Instant, &'static str)> {
        let (_, peer) = self.deadlines.first()?;
        self.any(*peer)?.deadline()
    }

    /// Extends the deadlines by the time for which this process was suspended and could not notice returning
    /// peers
    pub(crate) fn extend_deadlines(&mut self, late: Duration) {
        for peer in self.deadlines.keys().copied().collect::<Vec<_>>() {
            let Some(neighbor) = self.all.get_mut(&peer) else {
                continue;
            };
            if let State::Held { until, .. } = &mut neighbor.state {
                *until = later(*until, late);
            }
            if let Some(confirm) = &mut neighbor.confirm {
                *confirm = later(*confirm, late);
            }
            self.schedule(peer);
        }
    }

    pub(crate) fn get(&self, peer: PeerName) -> Option<&Neighbor> {
        self.any(peer).filter(|neighbor| neighbor.is_listed)
    }

    /// Returns a neighbor, listed or not
    pub(crate) fn any(&self, peer: PeerName) -> Option<&Neighbor> {
        self.all.get(&peer)
    }

    /// Returns the connection with a neighbor, listed or not
    pub(crate) fn conn(&self, peer: PeerName) -> Option<ConnId> {
        self.any(peer)?.state.conn()
    }

    pub(crate) fn len(&self) -> usize {
        self.iter().count()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (PeerName, &Neighbor)> {
        self.with_listing(true)
    }

    /// Returns the peers with a direct path on demand
    pub(crate) fn unlisted(&self) -> impl Iterator<Item = (PeerName, &Neighbor)> {
        self.with_listing(false)
    }

    fn with_listing(&self, is_listed: bool) -> impl Iterator<Item = (PeerName, &Neighbor)> {
        let all = self.all.iter().map(|(peer, neighbor)| (*peer, neighbor));
        all.filter(move |(_, neighbor)| neighbor.is_listed == is_listed)
    }

    /// Returns the connected neighbors
    pub(crate) fn up(&self) -> impl Iterator<Item = (PeerName, ConnId)> {
        self.iter()
            .filter_map(|(peer, neighbor)| Some((peer, neighbor.state.conn()?)))
    }

    /// Returns true if a neighbor proved this key
    pub(crate) fn has_key(&self, key: &IdentityKey) -> bool {
        let infos = self.iter().filter_map(|(_, neighbor)| neighbor.info.as_ref());
        infos.map(|info| &info.key).any(|known| known == key)
    }

    /// Returns true if the peer is connected
    pub(crate) fn is_up(&self, peer: PeerName) -> bool {
        self.get(peer)
            .is_some_and(|neighbor| neighbor.state.conn().is_some())
    }
}

impl Neighbor {
    /// Creates a neighbor from before a restart
    fn held(held: &Held, timers: &Timers, now: Instant) -> Self {
        Self {
            state: State::Held {
                until: later(now, timers.restart_grace),
                established: true,
                silent: false,
                stopped: false,
            },
            info: None,
            remote: held.address,
            dial: held.address,
            outbound: true,
            confirm: None,
            is_listed: true,
            is_ready: false,
            relaying: Relaying::Yes,
            is_overloaded: false,
        }
    }

    /// Returns true for a neighbor from before this host's restart that has not connected in this run
    const fn is_awaited_since_start(&self) -> bool {
        self.info.is_none()
    }

    /// Returns the neighbor as the next start needs it
    pub(crate) const fn to_hold(&self, peer: PeerName) -> Held {
        let address = self.dial;
        Held { peer, address }
    }

    /// Returns the time of the next change without a further event, and its reason
    fn deadline(&self) -> Option<(Instant, &'static str)> {
        if let State::Held { until, .. } = self.state {
            return Some((until, "restart grace"));
        }
        let recovered = match self.relaying {
            Relaying::From(at) => Some((at, "relay after restart")),
            Relaying::Yes | Relaying::Avoided => None,
        };
        let confirm = self.confirm.map(|at| (at, "path after restart"));
        confirm.into_iter().chain(recovered).min()
    }

    /// Returns the neighbor's entry in this host's record
    pub(crate) const fn link(&self) -> Link {
        Link {
            address: self.remote,
            outbound: self.outbound,
            established: self.state.established(),
            stopped: self.state.stopped() || !matches!(self.relaying, Relaying::Yes),
        }
    }
}
