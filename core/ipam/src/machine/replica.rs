//! The exchange of the replicated state with neighbors.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Instant;

use ipnetwork::Ipv4Network;
use model::PeerName;
use replica::encoding::encode;
use replica::{Keys, Malformed, Replica};

use super::{Ipam, parts};
use crate::output::Event;
use crate::owner::Owner;
use crate::range::Span;
use crate::record::Record;
use crate::register::Piece;
use crate::wire::{Body, Part, Summary, buckets};

/// The number of peers with another range that are noted
const MAX_OTHER_RANGES: usize = 64;

impl Replica for Ipam {
    fn take_changes(&mut self) -> Vec<Vec<u8>> {
        // Who hears of a vote, or of an heir, has to have heard of the addresses before.
        let cluster = &mut self.cluster;
        let spans = cluster.outbox().take_spans().into_iter();
        let histories = cluster.outbox().take_histories().into_iter();
        let superseded = histories.flat_map(|span| cluster.ownership().superseded().within(span));
        let mut pieces: Vec<Piece> = superseded.collect();
        pieces.sort_by_key(|piece| piece.register);
        pieces.extend(spans.flat_map(|span| cluster.space().within(span)));
        let mut parts = parts::space_parts(cluster, &pieces);
        let announce = cluster.outbox().take_announce();
        let ledger = announce.ledger.then(|| parts::ledger_part(cluster));
        let own = cluster.records().get(cluster.me()).filter(|_| announce.record);
        let record = parts::record_parts(cluster, own.into_iter());
        if cluster.membership().next_slot().index > 1 {
            parts.extend(ledger.into_iter().chain(record));
        } else {
            // Others follow the first configuration if the record of a founder names its lineage.
            parts.extend(record.into_iter().chain(ledger));
        }
        parts
    }

    fn summary(&self) -> Vec<u8> {
        self.summary
            .get_or_init(|| encode(&parts::summary(&self.cluster)))
            .clone()
    }

    fn missing(&self, summary: &[u8]) -> Result<Vec<Vec<u8>>, Malformed> {
        let theirs = Summary::parse(summary)?;
        if theirs.range != self.cluster.config().range {
            return Ok(vec![parts::part(&self.cluster, Body::Nothing)]);
        }
        let ours = parts::summary(&self.cluster);
        let spans = buckets(self.cluster.range()).zip(ours.space.iter().enumerate());
        let differ = spans.filter(|(_, (n, digest))| theirs.space.get(*n) != Some(*digest));
        let differ: Vec<Span> = differ.map(|(span, _)| span).collect();
        // What leads from an earlier owner to the present one comes first.
        let superseded = differ
            .iter()
            .flat_map(|span| self.cluster.ownership().superseded().within(*span));
        let present = differ.iter().flat_map(|span| self.cluster.space().within(*span));
        // Other unsigned registers follow from the configuration.
        let is_sent = |piece: &Piece| piece.signed.is_some() || piece.register.lineage.is_migrated();
        let mut pieces: Vec<Piece> = superseded.chain(present).filter(is_sent).collect();
        pieces.sort_by_key(|piece| piece.register);
        let space = parts::space_parts(&self.cluster, &pieces);
        let ledger = (theirs.ledger != ours.ledger).then(|| parts::ledger_part(&self.cluster));
        let there: BTreeMap<Owner, _> = theirs
            .records
            .iter()
            .map(|(owner, created, version)| (*owner, (Reverse(*created), *version)))
            .collect();
        let newer = |record: &&Record| {
            let stamp = there.get(&record.owner);
            stamp.is_none_or(|stamp| *stamp < record.stamp())
        };
        let records = parts::record_parts(&self.cluster, self.cluster.records().iter().filter(newer));
        if theirs.lineage == ours.lineage {
            // Again after the ledger: what heirs took is taken over once it is known whose heirs they are.
            let again = if ledger.is_some() { space.clone() } else { vec![] };
            let parts = space.into_iter().chain(ledger).chain(again).chain(records);
            return Ok(parts.collect());
        }
        // They take nothing of an order of things before they have heard of it, and of whom it is.
        Ok(records.into_iter().chain(ledger).chain(space).collect())
    }

    fn merge(
        &mut self,
        neighbor: PeerName,
        part: &[u8],
        keys: &dyn Keys,
        now: Instant,
    ) -> Result<Option<Vec<u8>>, Malformed> {
        let Part {
            range,
            sender,
            keys: hints,
            body,
        } = Part::parse(part)?;
        if range != self.cluster.config().range {
            self.note_other_range(sender, range);
            self.react_soon(now);
            return Ok(None);
        }
        self.other_ranges.remove(&sender);
        let news = match body {
            Body::Nothing => None,
            Body::Space(pieces) => {
                let news = self.cluster.merge_pieces(&pieces, &hints, keys, now);
                (!news.is_empty()).then_some(Body::Space(news))
            }
            Body::Ledger(ledger) => {
                let news = self.cluster.merge_ledger(&ledger, &hints, keys, now);
                news.then_some(Body::Ledger(ledger))
            }
            Body::Records(records) => {
                let news = self.cluster.merge_records(records, keys, now);
                (!news.is_empty()).then_some(Body::Records(news))
            }
        };
        self.cluster.blame(neighbor, now);
        if news.is_some()
            || self.cluster.local().lost_state().is_some()
            || self.cluster.outbox().has_changes()
        {
            self.react_soon(now);
        } else {
            self.cluster.advance(now);
        }
        let part = news.map(|body| Part {
            range,
            sender,
            keys: hints,
            body,
        });
        Ok(part.map(|part| encode(&part)))
    }
}

impl Ipam {
    /// Notes the range of a peer that allocates from another one
    fn note_other_range(&mut self, peer: PeerName, range: Ipv4Network) {
        let is_known = self.other_ranges.get(&peer) == Some(&range);
        let is_full = self.other_ranges.len() >= MAX_OTHER_RANGES && !self.other_ranges.contains_key(&peer);
        if !is_known && !is_full {
            self.other_ranges.insert(peer, range);
            self.cluster.outbox().event(Event::OtherRange { peer, range });
        }
    }
}
