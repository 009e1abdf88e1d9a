//! The messages that announce the replicated state, and its summary.

use std::collections::BTreeSet;

use model::PeerName;
use replica::MAX_PART_BYTES;
use replica::encoding::encode;

use crate::cluster::Cluster;
use crate::decision::{Heir, signers};
use crate::owner::Owner;
use crate::record::Record;
use crate::register::Piece;
use crate::wire::{Body, MAX_PIECES_PER_PART, Part, Summary, buckets};

/// Encodes a part with the keys of the peers that signed anything in it
pub(super) fn part(cluster: &Cluster, body: Body) -> Vec<u8> {
    let signers: BTreeSet<PeerName> = match &body {
        Body::Nothing | Body::Records(_) => BTreeSet::new(),
        Body::Space(pieces) => pieces.iter().map(|piece| piece.register.writer.name).collect(),
        Body::Ledger(ledger) => signers(&ledger.decisions, &ledger.forced),
    };
    let me = cluster.me().name;
    let key = |name: PeerName| {
        let own = (name == me).then(|| cluster.local().key());
        own.or_else(|| cluster.peers().keys().known(name))
            .map(|key| (name, key))
    };
    encode(&Part {
        range: cluster.config().range,
        sender: me,
        keys: signers.into_iter().filter_map(key).collect(),
        body,
    })
}

pub(super) fn space_parts(cluster: &Cluster, pieces: &[Piece]) -> Vec<Vec<u8>> {
    let parts = pieces.chunks(MAX_PIECES_PER_PART);
    parts
        .map(|pieces| part(cluster, Body::Space(pieces.to_vec())))
        .collect()
}

pub(super) fn ledger_part(cluster: &Cluster) -> Vec<u8> {
    part(cluster, Body::Ledger(cluster.membership().ledger()))
}

pub(super) fn record_parts<'a>(cluster: &Cluster, records: impl Iterator<Item = &'a Record>) -> Vec<Vec<u8>> {
    let mut parts: Vec<(usize, Vec<Record>)> = Vec::new();
    for record in records {
        let len = encode(record).len();
        match parts.last_mut() {
            Some((total, part)) if total.saturating_add(len) < MAX_PART_BYTES / 2 => {
                *total = total.saturating_add(len);
                part.push(record.clone());
            }
            Some(_) | None => parts.push((len, vec![record.clone()])),
        }
    }
    let parts = parts.into_iter();
    parts
        .map(|(_, records)| part(cluster, Body::Records(records)))
        .collect()
}

pub(super) fn summary(cluster: &Cluster) -> Summary {
    let membership = cluster.membership();
    let removed: Vec<(Owner, Heir)> = membership.removed().iter().collect();
    let forced = membership.forced_removals();
    let forced: Vec<(Owner, Owner)> = forced.map(|removal| (removal.owner, removal.signer)).collect();
    let mut ledger = [0; 16];
    let mut hasher = blake3::Hasher::new();
    hasher.update(&encode(&(membership.configuration(), removed, forced)));
    hasher.finalize_xof().fill(&mut ledger);
    let stamp = |record: &Record| (record.owner, record.created, record.version);
    Summary {
        range: cluster.config().range,
        space: buckets(cluster.range())
            .map(|span| cluster.space().digest(span))
            .collect(),
        ledger,
        lineage: membership.lineage(),
        records: cluster.records().iter().map(stamp).collect(),
    }
}
