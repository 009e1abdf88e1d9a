//! The exchange of the table with neighbors.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use model::PeerName;

use super::section::{Head, Rank, Update};
use super::{AUTHOR_TOPICS, Section, TOTAL_BYTES, TOTAL_SECTIONS, Table};
use crate::encoding::{encode, parse};
use crate::{Binding, Keys, Malformed, Replica};

/// The number of sections of earlier runs that one run outbids: a copy of this host would do the same forever
const MAX_OUTBIDS: usize = 4 * AUTHOR_TOPICS;

impl Replica for Table {
    fn take_changes(&mut self) -> Vec<Vec<u8>> {
        let unsent = std::mem::take(&mut self.unsent).into_iter();
        unsent
            .filter_map(|(topic, earlier)| {
                Some(self.section(self.name, &topic)?.update_from(earlier.as_deref()))
            })
            .collect()
    }

    fn summary(&self) -> Vec<u8> {
        encode(&Vec::from_iter(
            self.replicated()
                .map(|section| (section.head.id(), section.head.rank())),
        ))
    }

    fn missing(&self, summary: &[u8]) -> Result<Vec<Vec<u8>>, Malformed> {
        let theirs: Vec<(u64, Rank)> = parse(summary).ok_or(Malformed("no summary of the table"))?;
        let theirs = BTreeMap::from_iter(theirs);
        let newer = self
            .replicated()
            .filter(|section| theirs.get(&section.head.id()) < Some(&section.head.rank()));
        Ok(newer.map(|section| section.update_from(None)).collect())
    }

    fn merge(
        &mut self,
        _sender: PeerName,
        part: &[u8],
        keys: &dyn Keys,
        _now: Instant,
    ) -> Result<Option<Vec<u8>>, Malformed> {
        Ok(self.accept(Update::parse(part)?, keys))
    }

    fn take_gap(&mut self) -> bool {
        std::mem::take(&mut self.has_gap)
    }
}

impl Table {
    fn replicated(&self) -> impl Iterator<Item = &Section> {
        self.sections
            .values()
            .map(Arc::as_ref)
            .filter(|section| self.is_replicated(&section.head))
    }

    /// Takes an update; returns what it has changed here
    fn accept(&mut self, update: Update, keys: &dyn Keys) -> Option<Vec<u8>> {
        let head = update.head.clone();
        if !self.is_replicated(&head) {
            self.was_early = true;
            return None;
        }
        if !self.supersedes(&head, keys) || !head.is_signed() {
            return None;
        }
        if head.author == self.name {
            self.outbid(&head);
            return None;
        }
        let known = self.section(head.author, &head.topic);
        let Some(section) = update.apply(known) else {
            // An earlier change is missing here. If it has found no room, the whole section would find none either.
            self.has_gap = !self.crowded_out.contains(&head.author);
            return None;
        };
        if !self.has_room(&section, known) {
            self.crowded_out.insert(head.author);
            return None;
        }
        // Neighbors mostly have the same version as this host, even if the whole section has come.
        let news = section.update_from(known);
        self.crowded_out.remove(&head.author);
        self.insert(section);
        self.announce(&head.topic);
        Some(news)
    }

    /// Returns true if a head, once its signature holds, takes the place of the known one
    fn supersedes(&self, head: &Head, keys: &dyn Keys) -> bool {
        let known = self.section(head.author, &head.topic).map(|known| &known.head);
        let is_next = known.is_none_or(|known| known.key == head.key && known.rank() < head.rank());
        if head.author == self.name {
            return head.key == self.identity.key() && is_next;
        }
        match keys.binding(head.author, &head.key) {
            Binding::Bound => is_next || known.is_some_and(|known| known.key != head.key),
            // A name of release 0.1.0 does not follow from its key, and a newcomer has never met that member.
            Binding::Unknown => is_next && !self.reaches(head.author),
            Binding::Other => false,
        }
    }

    fn has_room(&self, section: &Section, known: Option<&Section>) -> bool {
        let growth = section.weight().saturating_sub(known.map_or(0, Section::weight));
        self.fits_its_author(section)
            && (growth == 0 || self.bytes.saturating_add(growth) <= TOTAL_BYTES)
            && (known.is_some() || self.sections.len() < TOTAL_SECTIONS)
    }

    /// Replaces a section of an earlier run, whose last writes the disk has lost, with the present entries
    fn outbid(&mut self, head: &Head) {
        if self.outbids < MAX_OUTBIDS {
            self.outbids = self.outbids.saturating_add(1);
            self.sign_again(&head.topic, head.lifetime, head.version);
            // Neighbors have a version that this host does not know.
            self.unsent.insert(head.topic.clone(), None);
        }
    }
}
