//! The states on the auxiliary channels, behind one trait. Each keeps its own bytes on the wire.

use std::collections::BTreeSet;
use std::time::Instant;

use ipam::{Holders, Relay};
use model::PeerName;
use policy::Shared;
use replica::Replica;
use replica::table::Table;

use crate::ipv6::Ipv6Hosts;
use crate::networks::Registry;

/// A replica that is silent until some host uses it
pub(crate) trait State: Replica {
    /// Its content, as messages name it
    const SUBJECT: &'static str;

    fn is_unused(&self) -> bool;

    /// Returns true, once, if it should soon be compared with all neighbors
    fn needs_sync(&mut self) -> bool;

    /// Updates the peers that the mesh reaches
    fn follow_mesh(&mut self, peers: &BTreeSet<PeerName>, now: Instant);

    fn next_timer(&self) -> Option<Instant> {
        None
    }

    fn run_timers(&mut self, _now: Instant) {}

    /// Returns true if a message of this neighbor shows that some host uses the state
    fn before_message(&mut self, _from: PeerName) -> bool {
        true
    }

    /// Returns true if the message has made the state start over
    fn after_message(&mut self, _now: Instant) -> bool {
        false
    }

    fn forget_neighbor(&mut self, _neighbor: PeerName) {}
}

impl State for Table {
    const SUBJECT: &'static str = "the replicated table";

    fn is_unused(&self) -> bool {
        self.is_empty()
    }

    fn needs_sync(&mut self) -> bool {
        self.take_sync_request()
    }

    fn follow_mesh(&mut self, peers: &BTreeSet<PeerName>, now: Instant) {
        self.set_reachable(peers, now);
    }

    fn next_timer(&self) -> Option<Instant> {
        self.poll_timeout()
    }

    fn run_timers(&mut self, now: Instant) {
        self.handle_timeout(now);
    }
}

impl State for Holders {
    const SUBJECT: &'static str = "addresses";

    fn is_unused(&self) -> bool {
        self.is_empty()
    }

    fn needs_sync(&mut self) -> bool {
        self.take_sync_request()
    }

    fn follow_mesh(&mut self, peers: &BTreeSet<PeerName>, _now: Instant) {
        self.reachable(peers);
    }
}

impl State for Registry {
    const SUBJECT: &'static str = "networks";

    fn is_unused(&self) -> bool {
        self.is_empty()
    }

    fn needs_sync(&mut self) -> bool {
        self.take_sync_request()
    }

    fn follow_mesh(&mut self, peers: &BTreeSet<PeerName>, _now: Instant) {
        self.set_reachable(peers);
    }
}

impl State for Ipv6Hosts {
    const SUBJECT: &'static str = "IPv6 addresses";

    fn is_unused(&self) -> bool {
        self.is_empty()
    }

    fn needs_sync(&mut self) -> bool {
        self.take_sync_request()
    }

    fn follow_mesh(&mut self, peers: &BTreeSet<PeerName>, _now: Instant) {
        self.set_reachable(peers);
    }
}

impl State for Shared {
    const SUBJECT: &'static str = "policies";

    fn is_unused(&self) -> bool {
        self.is_empty()
    }

    fn needs_sync(&mut self) -> bool {
        self.take_sync_request()
    }

    fn follow_mesh(&mut self, peers: &BTreeSet<PeerName>, now: Instant) {
        self.set_reachable(peers, now);
    }

    fn next_timer(&self) -> Option<Instant> {
        self.poll_timeout()
    }

    fn run_timers(&mut self, now: Instant) {
        self.handle_timeout(now);
    }
}

impl State for Relay {
    const SUBJECT: &'static str = "addresses";

    fn is_unused(&self) -> bool {
        self.range().is_none()
    }

    fn needs_sync(&mut self) -> bool {
        self.take_sync_request()
    }

    fn follow_mesh(&mut self, peers: &BTreeSet<PeerName>, now: Instant) {
        self.reachable(peers, now);
    }

    fn next_timer(&self) -> Option<Instant> {
        self.poll_timeout()
    }

    fn run_timers(&mut self, now: Instant) {
        self.handle_timeout(now);
    }

    /// It has nothing to compare before a neighbor has shown its range
    fn before_message(&mut self, from: PeerName) -> bool {
        self.listen_to(from);
        false
    }

    fn after_message(&mut self, now: Instant) -> bool {
        self.follow(now)
    }

    fn forget_neighbor(&mut self, neighbor: PeerName) {
        self.down(neighbor);
    }
}
