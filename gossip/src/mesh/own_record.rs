//! This host's record, and the time at which each change is published.
//!
//! Every host verifies every version. So in a large network, a connection with a peer that frames reach through others
//! waits for further changes before it is listed. Its two ends use it meanwhile, like a direct path.

use std::time::{Duration, Instant};

use ipnetwork::IpNetwork;
use log::warn;
use model::{PeerName, ShortId, bump, later};
use replica::Signature;

use super::Mesh;
use super::flooding::takes_away;
use super::records::{addresses, advertised};
use crate::config::Config;
use crate::digest::Stamp;
use crate::links::Link;
use crate::neighbors::Neighbors;
use crate::pins::Pins;
use crate::records::{COUNTER_LIMIT, PeerRecord};
use crate::short_ids;

/// Time for which such connections wait, for each peer of the network
const WAIT_PER_PEER: Duration = Duration::from_millis(50);

/// Maximum of that time
const MAX_WAIT: Duration = Duration::from_secs(10);

/// Maximum time for which the connection with a peer without a route waits for a round: its path and the records of
/// its other neighbors arrive meanwhile
const FIRST_WAIT: Duration = Duration::from_millis(500);

/// Variable parts of this host's record, except its neighbors
#[derive(Debug)]
pub(super) struct OwnRecord {
    pub(super) short_id: ShortId,
    pub(super) epoch: u64,
    version: u64,
    /// The published record may be outdated
    stale: bool,
    /// Time of the first new connection that the published record lacks
    waits_since: Option<Instant>,
    /// A neighbor has lost a connection, and may need one of these
    is_needed: bool,
    /// Newest record of this host's name that was not written by this run
    claim: Option<Stamp>,
    /// Networks whose addresses only this host's containers can reach; they are not advertised
    internal: Vec<IpNetwork>,
    /// Claims by other peers on this host's short id
    pub(super) id_conflict: short_ids::Conflict,
}

impl OwnRecord {
    pub(super) fn new(short_id: ShortId, epoch: u64) -> Self {
        Self {
            short_id,
            epoch,
            version: 1,
            stale: false,
            waits_since: None,
            is_needed: false,
            claim: None,
            internal: Vec::new(),
            id_conflict: short_ids::Conflict::default(),
        }
    }

    /// Builds this host's record, without signature
    pub(super) fn record(&self, config: &Config, neighbors: &Neighbors, pins: &Pins) -> PeerRecord {
        let links = neighbors.iter().map(|(peer, neighbor)| (peer, neighbor.link()));
        PeerRecord {
            name: config.name,
            key: config.identity.key(),
            nickname: config.nickname.clone(),
            uid: config.uid,
            epoch: self.epoch,
            version: self.version,
            short_id: self.short_id,
            addresses: advertised(addresses(neighbors), &self.internal),
            connections: links.collect(),
            disputes: pins.disputes(),
            signature: Signature::default(),
        }
    }

    /// Moves epoch and version past a record that an earlier run of this host signed
    pub(super) fn advance_beyond(&mut self, claim: Stamp) {
        if (claim.epoch, claim.version) >= (self.epoch, self.version) {
            (self.epoch, self.version) = (claim.epoch, claim.version);
            self.advance();
        }
    }

    /// Advances to the next version
    fn advance(&mut self) {
        self.version = self.version.saturating_add(1);
        if self.version >= COUNTER_LIMIT {
            self.version = 1;
            self.epoch = self.epoch.saturating_add(1).min(COUNTER_LIMIT - 1);
        }
    }
}

impl Mesh {
    /// Marks this host's record as possibly outdated; changes within a short time are published together
    pub(super) fn own_changed(&mut self, now: Instant) {
        self.own.stale = true;
        self.schedule.own_changed(&self.config.timers, now);
        self.schedule.routes_stale(&self.config.timers, now);
    }

    /// Excludes addresses in these networks from this host's record: only its own containers reach it there
    pub fn set_internal_networks(&mut self, networks: Vec<IpNetwork>, now: Instant) {
        if self.own.internal != networks {
            self.own.internal = networks;
            self.own_changed(now);
            self.report_failures();
        }
    }

    /// Signs this host's record if it changed, and sends it to all neighbors after a delay
    pub(super) fn publish(&mut self, delay: Duration, now: Instant) {
        self.schedule.own_record = None;
        if !std::mem::take(&mut self.own.stale) {
            return;
        }
        let mut record = self.own.record(&self.config, &self.neighbors, &self.pins);
        let known = self.table.get(record.name);
        let (since, is_needed) = (
            self.own.waits_since.take(),
            std::mem::take(&mut self.own.is_needed),
        );
        if known.is_some_and(|known| known.has_same_content(&record)) {
            return;
        }
        let is_urgent = known.is_none_or(|known| takes_away(known, &record));
        if let Some(known) = known.filter(|_| !is_urgent && !is_needed) {
            let since = since.unwrap_or(now);
            let due = later(since, self.wait_for(known, &record, now));
            if now < due {
                (self.own.stale, self.own.waits_since) = (true, Some(since));
                self.schedule.own_record = Some(due);
                return;
            }
        }
        if known.is_some_and(|known| known.stamp() >= record.stamp()) {
            self.own.advance();
            (record.epoch, record.version) = (self.own.epoch, self.own.version);
        }
        let delay = delay.max(self.record_delay(is_urgent, now));
        record.sign(&self.config.identity);
        let change = (record.name, record.encoded_bytes());
        self.table.merge(record, None, now);
        self.flood.push(change, None, delay, now);
        self.schedule.routes_stale(&self.config.timers, now);
    }

    /// Returns the time for which a change that takes nothing away waits for further ones
    fn wait_for(&self, before: &PeerRecord, after: &PeerRecord, now: Instant) -> Duration {
        if !self.is_large() || before.stamp() != after.stamp() {
            return Duration::ZERO;
        }
        let is_spare = |(peer, link): (PeerName, Link)| {
            let before = before.connections.get(peer);
            before.is_some_and(|before| before.established == link.established)
                || self.topology.unicast(peer).is_some()
        };
        if !after.connections.iter().all(is_spare) {
            return self.until_round(now).min(FIRST_WAIT);
        }
        let peers = u32::try_from(self.present_hosts()).unwrap_or(u32::MAX);
        WAIT_PER_PEER.saturating_mul(peers).min(MAX_WAIT)
    }

    /// Publishes the connections that wait
    pub(super) fn stop_waiting(&mut self, now: Instant) {
        if self.own.waits_since.is_some() {
            self.own.is_needed = true;
            self.own_changed(now);
        }
    }

    /// Handles a record of this host's name that was not written by this run
    pub(super) fn consider_claim(&mut self, claim: Stamp, now: Instant) {
        let ours = self.table.get(self.config.name).map(|record| record.stamp());
        if ours.is_none_or(|ours| claim <= ours) {
            return;
        }
        self.own.claim = self.own.claim.max(Some(claim));
        self.schedule.refute_soon(now);
    }

    /// Publishes a record that is newer than the newest claim on this host's name
    pub(super) fn refute(&mut self, now: Instant) {
        let Some(claim) = self.own.claim.take() else {
            return;
        };
        warn!(
            "peers have a newer record of {} than this host: the stored state is older than the last run",
            self.config.name
        );
        bump(&mut self.counters.refutations);
        self.own.advance_beyond(claim);
        self.own.stale = true;
        self.publish(Duration::ZERO, now);
    }
}
