//! Changed records: sent to some neighbors at once, and announced to the others a little later.
//!
//! In a sparse mesh, the same record would arrive from several neighbors. A peer therefore asks the neighbors whose
//! records it mostly has already to announce only the versions. It requests the records that it lacks, and that
//! neighbor sends them at once from then on (as in Plumtree: Leitão, Pereira, Rodrigues, "Epidemic Broadcast Trees",
//! 2007).

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use model::{PeerName, later};

use super::Mesh;
use crate::digest::Stamp;
use crate::links::Link;
use crate::message::Message;
use crate::output::ConnId;
use crate::records::PeerRecord;
use crate::table::Table;
use crate::wire;

/// Delay of an announcement: most records have arrived from other neighbors by then
const ANNOUNCE: Duration = Duration::from_millis(250);

/// Minimum number of neighbors that send records at once: if one fails, the other is as fast
const MIN_SOURCES: usize = 3;

/// Minimum interval between changes of this host's record, for each peer that gets them: a host that joins a network
/// changes its record with every new neighbor. The first change is sent at once.
const OWN_INTERVAL_PER_PEER: Duration = Duration::from_micros(500);

/// Minimum interval between batches of changes in a large network, for each peer: while many hosts start, each has
/// hundreds of changes a second to forward. The first batch is sent at once.
const BATCH_INTERVAL_PER_PEER: Duration = Duration::from_micros(500);

/// Maximum of that interval
const MAX_BATCH_INTERVAL: Duration = Duration::from_millis(50);

/// Names of records to announce on each connection
pub(super) type Announcements = BTreeMap<ConnId, BTreeSet<PeerName>>;

impl Mesh {
    /// Sends changed records to the neighbors that lack them
    pub(super) fn flush_flood(&mut self, now: Instant) {
        let Some(changes) = self.flood.take_due(now) else {
            return;
        };
        self.count_record_round(now);
        let us = self.config.name;
        let peers = u32::try_from(self.table.len()).unwrap_or(u32::MAX);
        if self.is_large() {
            let pause = BATCH_INTERVAL_PER_PEER
                .saturating_mul(peers)
                .min(MAX_BATCH_INTERVAL);
            self.flood.hold_batch(later(now, pause));
        }
        if changes.contains(us) {
            self.flood
                .hold_own(later(now, OWN_INTERVAL_PER_PEER.saturating_mul(peers)));
        }
        let (neighbors, conns): (Vec<PeerName>, Vec<ConnId>) = self.neighbors.up().unzip();
        let record = |name| self.table.get(name).map(Arc::as_ref);
        let needed = changes.needed_by(&neighbors, us, record);
        // Announcements and requests would cost further writes.
        let may_announce = !self.has_record_rounds(now);
        // Most neighbors get the same records, which are encoded once.
        let mut encoded: BTreeMap<Vec<PeerName>, Vec<Vec<u8>>> = BTreeMap::new();
        for (conn, mut names) in conns.into_iter().zip(needed) {
            if self
                .connections
                .get(&conn)
                .is_some_and(|it| may_announce && it.wants_announcements)
            {
                let announced: Vec<PeerName> = names.extract_if(.., |name| *name != us).collect();
                if !announced.is_empty() {
                    self.announcements.entry(conn).or_default().extend(announced);
                    self.schedule.announce_at(later(now, ANNOUNCE));
                }
            }
            self.counters.records_sent = self.counters.records_sent.saturating_add(names.len() as u64);
            let encoded = encoded.entry(names);
            let encoded = encoded.or_insert_with_key(|names| batches(&self.table, names));
            for bytes in encoded {
                self.send_encoded(conn, bytes);
            }
        }
    }

    /// Sends the known ones of these records in reply
    pub(super) fn send_records(&mut self, conn: ConnId, names: &[PeerName], now: Instant) {
        let mut sent: usize = 0;
        for bytes in batches(&self.table, names) {
            self.send_encoded(conn, &bytes);
            sent = sent.saturating_add(bytes.len());
        }
        self.charge_reply(conn, sent, now);
        let known = names.iter().filter(|name| self.table.get(**name).is_some());
        self.counters.records_sent = self.counters.records_sent.saturating_add(known.count() as u64);
    }

    /// Sends the versions of the records that changed a moment ago
    pub(super) fn announce(&mut self) {
        for (conn, names) in std::mem::take(&mut self.announcements) {
            let known = names
                .into_iter()
                .filter_map(|name| Some((name, self.table.get(name)?.stamp())));
            let stamps: Vec<(PeerName, Stamp)> = known.collect();
            if !stamps.is_empty() {
                self.send_message(conn, &Message::Announce(stamps));
            }
        }
    }

    /// Requests the records that a neighbor announced and that this host lacks
    pub(super) fn handle_announcement(
        &mut self,
        neighbor: (PeerName, ConnId),
        stamps: Vec<(PeerName, Stamp)>,
    ) {
        let mut wanted = Vec::new();
        for (name, stamp) in stamps {
            let known = self.table.get(name).map(|record| record.stamp());
            match known.map_or(Ordering::Greater, |known| stamp.cmp(&known)) {
                Ordering::Greater => wanted.push(name),
                Ordering::Equal => self.has_record(neighbor, name),
                // This host's own announcement follows.
                Ordering::Less => {}
            }
        }
        wanted.sort_unstable();
        wanted.dedup();
        self.request(neighbor.1, wanted);
    }

    /// Requests records from a neighbor, which sends changed ones at once from then on
    pub(super) fn request(&mut self, conn: ConnId, names: Vec<PeerName>) {
        if names.is_empty() {
            return;
        }
        if let Some(connection) = self.connections.get_mut(&conn) {
            connection.announces = false;
        }
        self.send_message(conn, &Message::Want(names));
    }

    /// Notes that a neighbor has the current record of a peer, and needs neither it nor an announcement
    pub(super) fn has_record(&mut self, (neighbor, conn): (PeerName, ConnId), name: PeerName) {
        self.flood.mark_known(name, neighbor);
        if let Some(names) = self.announcements.get_mut(&conn) {
            names.remove(&name);
        }
    }

    /// Asks a neighbor for announcements instead of records, if others are faster
    pub(super) fn consider_announcements(&mut self, conn: ConnId, newer: usize, known: usize) {
        let is_slower = known > newer.saturating_mul(2);
        let sources = self.connections.values();
        let sources = sources.filter(|connection| connection.peer.is_some() && !connection.announces);
        if !is_slower || sources.count() <= MIN_SOURCES {
            return;
        }
        if let Some(connection) = self.connections.get_mut(&conn)
            && !std::mem::replace(&mut connection.announces, true)
        {
            self.send_message(conn, &Message::AnnounceOnly);
        }
    }
}

/// Returns true if a change of a record may end routes that are in use
pub(super) fn takes_away(before: &PeerRecord, after: &PeerRecord) -> bool {
    let is_kept = |(peer, link): (PeerName, Link)| {
        let now = after.connections.get(peer);
        now.is_some_and(|now| now.established >= link.established && now.stopped == link.stopped)
    };
    before.short_id != after.short_id
        || before.disputes != after.disputes
        || !before.connections.iter().all(is_kept)
}

/// Encodes the records of these peers as messages within the size limit
pub(super) fn batches(table: &Table, names: &[PeerName]) -> Vec<Vec<u8>> {
    let mut batches: Vec<(usize, Vec<&PeerRecord>)> = Vec::new();
    for record in names.iter().filter_map(|name| table.get(*name)) {
        let size = record.encoded_bytes();
        match batches.last_mut() {
            Some((bytes, batch)) if bytes.saturating_add(size) <= BATCH => {
                *bytes = bytes.saturating_add(size);
                batch.push(record);
            }
            Some(_) | None => batches.push((size, vec![record])),
        }
    }
    let batches = batches.into_iter();
    batches.map(|(_, batch)| wire::encode_records(&batch)).collect()
}

/// Maximum size of the records in one message, in bytes
const BATCH: usize = 256 * 1024;
