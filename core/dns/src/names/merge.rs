//! Exchange of zones with neighbors.

use std::collections::BTreeMap;
use std::time::Instant;

use model::PeerName;
use replica::{Binding, Keys, Malformed, Replica};

use super::{MAX_UNREACHABLE_ORIGINS, Names};
use crate::assembly::{Progress, join};
use crate::budget::Refused;
use crate::copies::ZoneCopy;
use crate::message::{
    BorrowedEntry, Delta, Header, Snapshot, ZoneUpdate, decode, decode_summary, encode_summary,
};
use crate::peer_zone::{AppliedChanges, PeerZone};
use crate::proof::Proof;
use crate::version::Version;

impl Names {
    /// Outbids a version of the own zone that is later than the current one: an earlier run of this peer, which it
    /// does not remember, had a greater epoch
    fn outbid(&mut self, header: &Header) -> Result<(), Refused> {
        if header.version <= self.own.version {
            return Ok(());
        }
        if header.proof.key != self.identity.key() {
            return Err(Refused::OtherKey);
        }
        if !header.proof.holds(self.name, header.version) {
            return Err(Refused::Signature);
        }
        self.own.version.epoch = header.version.next_epoch().ok_or(Refused::Epoch)?;
        self.announced = None;
        Ok(())
    }

    /// Returns true if the version is new and the proof is valid
    fn check(&mut self, header: &Header, keys: &dyn Keys) -> Result<bool, Refused> {
        let Header {
            origin,
            version,
            proof,
        } = header;
        // The zone of a new or recently lost peer may arrive before the mesh reports it as reachable.
        let is_expected = self.others.get(*origin).is_some() || keys.has_record(*origin);
        if !self.reachable.contains(origin) && !is_expected {
            if self.unreachable_origins.len() < MAX_UNREACHABLE_ORIGINS {
                self.unreachable_origins.insert(*origin);
            }
            return Err(Refused::Unreachable);
        }
        let known = self.others.get(*origin);
        let is_same_key = known.is_none_or(|known| known.proof.key == proof.key);
        if is_same_key && known.is_some_and(|known| known.zone.version >= *version) {
            return Ok(false);
        }
        match keys.binding(*origin, &proof.key) {
            Binding::Bound => {}
            Binding::Unknown if is_same_key => {}
            Binding::Unknown | Binding::Other => return Err(Refused::OtherKey),
        }
        if !proof.holds(*origin, *version) {
            return Err(Refused::Signature);
        }
        if !is_same_key && let Some(before) = self.others.remove(*origin) {
            self.remove_from_index(&before);
        }
        Ok(true)
    }

    /// Notes the present version of a zone; if the copy has it, the names of a returned peer resolve again
    fn confirm(&mut self, header: &Header, now: Instant) {
        let Some(copy) = self
            .others
            .get_mut(header.origin)
            .filter(|copy| copy.zone.version == header.version)
        else {
            return;
        };
        copy.confirmed_at = now;
        if copy.doubted_until.take().is_some() {
            self.stale.insert(header.origin);
            self.update_index(now);
        }
    }

    fn merge_delta(
        &mut self,
        sender: PeerName,
        delta: Delta<BorrowedEntry<'_>>,
        now: Instant,
    ) -> Result<bool, Problem> {
        let Header {
            origin,
            version,
            proof,
        } = delta.header;
        let fresh = PeerZone::new(version.epoch);
        let base = match self.others.get(origin) {
            // A delta from 0 that did not lead to the signed digest before is applied to an empty zone instead.
            Some(ZoneCopy {
                zone, needs_snapshot, ..
            }) if zone.version.epoch == version.epoch && !(*needs_snapshot && delta.from == 0) => {
                if zone.version.sequence < delta.from {
                    self.has_gap = true;
                    return Ok(false);
                }
                zone
            }
            Some(_) | None if delta.from == 0 => &fresh,
            Some(_) | None => {
                // A zone for which there was no room would come whole after each of its changes, and in vain.
                self.has_gap = !self.refused.contains_key(&Refused::NoRoom);
                return Ok(false);
            }
        };
        let is_fresh = std::ptr::eq(base, &raw const fresh);
        let step = match base.step(delta.parse()?) {
            Ok(step) => step,
            Err(refused) => {
                if refused == Refused::Digest {
                    self.others.mark_needs_snapshot(origin);
                }
                return Err(refused.into());
            }
        };
        if is_fresh {
            let mut zone = fresh;
            zone.apply(step);
            return self.replace(sender, origin, zone, proof, now);
        }
        let introducer = self.others.introducer(origin, sender);
        self.make_room(origin, introducer, step.weight())?;
        let AppliedChanges { added, removed } = self.others.apply(origin, introducer, step, proof);
        if self.others.get(origin).is_some_and(|copy| copy.is_indexed) {
            self.zone.insert_all(added.iter());
            self.zone.remove_all(removed.iter());
        }
        self.assemblies.discard_known(origin, version);
        Ok(true)
    }

    fn merge_snapshot(
        &mut self,
        sender: PeerName,
        snapshot: Snapshot<BorrowedEntry<'_>>,
        bytes: &[u8],
        now: Instant,
    ) -> Result<bool, Problem> {
        let Snapshot {
            header,
            piece,
            pieces,
            ..
        } = snapshot;
        let snapshot = snapshot.parse()?;
        if pieces == 1 {
            let zone = PeerZone::from_snapshot(header.version, snapshot.entries.into_iter().collect())?;
            return self.replace_signed(sender, header, zone, now);
        }
        match self.assemblies.put(sender, header, (piece, pieces), bytes, now)? {
            Progress::Incomplete => Ok(false),
            Progress::Complete(pieces) => {
                let zone = PeerZone::from_snapshot(header.version, join(&pieces)?)?;
                // Pieces were not forwarded, since they could not be verified: compare with the neighbors instead.
                self.needs_sync |= self.replace_signed(sender, header, zone, now)?;
                Ok(false)
            }
        }
    }

    fn replace_signed(
        &mut self,
        sender: PeerName,
        header: Header,
        zone: PeerZone,
        now: Instant,
    ) -> Result<bool, Problem> {
        if zone.digest() != header.proof.digest {
            return Err(Refused::Digest.into());
        }
        self.replace(sender, header.origin, zone, header.proof, now)
    }

    /// Inserts or replaces the copy of a zone
    fn replace(
        &mut self,
        sender: PeerName,
        origin: PeerName,
        zone: PeerZone,
        proof: Proof,
        now: Instant,
    ) -> Result<bool, Problem> {
        let introducer = self.others.introducer(origin, sender);
        self.make_room(origin, introducer, zone.weight())?;
        self.assemblies.discard_known(origin, zone.version);
        let before = self.others.get(origin);
        let since = before.and_then(|before| before.unreachable_since);
        let unreachable_since = (!self.reachable.contains(&origin)).then(|| since.unwrap_or(now));
        let is_early = unreachable_since.is_some() && before.is_none_or(|before| before.is_early);
        if unreachable_since.is_none() {
            self.zone.insert_all(zone.entries().values());
        }
        let copy = ZoneCopy {
            zone,
            introducer,
            proof,
            unreachable_since,
            doubted_until: None,
            confirmed_at: now,
            is_early,
            is_indexed: unreachable_since.is_none(),
            needs_snapshot: false,
        };
        if let Some(before) = self.others.put(origin, copy) {
            self.remove_from_index(&before);
        }
        Ok(true)
    }

    /// Evicts copies to make room for an origin's zone
    fn make_room(&mut self, origin: PeerName, introducer: PeerName, weight: usize) -> Result<(), Refused> {
        let evicted = self
            .others
            .make_room(origin, introducer, weight)
            .ok_or(Refused::NoRoom)?;
        for copy in &evicted {
            if copy.unreachable_since.is_none() {
                self.refuse(Refused::NoRoom);
            }
            self.remove_from_index(copy);
        }
        Ok(())
    }
}

/// Reason for ignoring a message
#[derive(Debug)]
enum Problem {
    Malformed(Malformed),
    Refused(Refused),
}

impl From<Malformed> for Problem {
    fn from(malformed: Malformed) -> Self {
        Self::Malformed(malformed)
    }
}

impl From<Refused> for Problem {
    fn from(refused: Refused) -> Self {
        Self::Refused(refused)
    }
}

impl Replica for Names {
    fn take_changes(&mut self) -> Vec<Vec<u8>> {
        let Version { epoch, sequence } = self.own.version;
        match self.announced.replace(sequence) {
            Some(announced) if announced == sequence => Vec::new(),
            announced => self.own_updates(announced.map(|sequence| Version { epoch, sequence })),
        }
    }

    fn take_gap(&mut self) -> bool {
        std::mem::take(&mut self.has_gap)
    }

    fn summary(&self) -> Vec<u8> {
        let own = std::iter::once((self.name, self.own.version));
        let versions: BTreeMap<PeerName, Version> = own.chain(self.others.versions()).collect();
        encode_summary(&versions.into_iter().collect())
    }

    fn missing(&self, summary: &[u8]) -> Result<Vec<Vec<u8>>, Malformed> {
        let theirs: BTreeMap<PeerName, Version> = decode_summary(summary)?.into_iter().collect();
        let lacks = |origin: PeerName, version: Version| theirs.get(&origin).copied() < Some(version);
        let mut messages = Vec::new();
        if lacks(self.name, self.own.version) {
            messages.extend(self.own_updates(theirs.get(&self.name).copied()));
        }
        for (origin, ZoneCopy { zone, proof, .. }) in self.others.shared() {
            if lacks(origin, zone.version) {
                messages.extend(zone.updates_since(origin, *proof, theirs.get(&origin).copied()));
            }
        }
        Ok(messages)
    }

    fn merge(
        &mut self,
        sender: PeerName,
        message: &[u8],
        keys: &dyn Keys,
        now: Instant,
    ) -> Result<Option<Vec<u8>>, Malformed> {
        let update = decode(message)?;
        let header = *update.header();
        let merged = if header.origin == self.name {
            self.outbid(&header).map(|()| false).map_err(Problem::from)
        } else {
            match self.check(&header, keys) {
                Ok(true) => match update {
                    ZoneUpdate::Delta(delta) => self.merge_delta(sender, delta, now),
                    ZoneUpdate::Snapshot(snapshot) => self.merge_snapshot(sender, snapshot, message, now),
                },
                Ok(false) => Ok(false),
                Err(refused) => Err(refused.into()),
            }
        };
        match merged {
            Ok(is_news) => {
                // Another sender of the known version may be just as outdated as this peer.
                if is_news || sender == header.origin {
                    self.confirm(&header, now);
                }
                Ok(is_news.then(|| message.to_vec()))
            }
            Err(Problem::Malformed(malformed)) => Err(malformed),
            Err(Problem::Refused(refused)) => {
                self.refuse(refused);
                match refused {
                    // A neighbor verifies the signature before it forwards a message.
                    Refused::Signature => Err(Malformed("names: invalid signature")),
                    Refused::Unreachable
                    | Refused::OtherKey
                    | Refused::Digest
                    | Refused::OriginFull
                    | Refused::NoRoom
                    | Refused::NoRoomToWait
                    | Refused::Epoch => Ok(None),
                }
            }
        }
    }
}
