//! The replicated records, read and stored once for each version.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use policy::{HostReport, Policies, Policy, Record, Snapshot, Subject};
use store::{Slot, Store};

use super::events::Change;

#[derive(Debug, Default)]
pub(super) struct Records {
    known: Arc<Snapshot>,
    pub(super) policies: Arc<Policies>,
    /// The keys of the labels that they read
    pub(super) label_keys: BTreeSet<String>,
    /// Changes of policies that wait for their event
    pub(super) changes: Vec<Change>,
    is_started: bool,
}

impl Records {
    /// Returns true if a policy of the network exists, or was deleted
    pub(super) fn has_history(&self) -> bool {
        matches!(self.known.records.keys().next(), Some(Subject::Policy(_)))
    }

    /// Follows the changes since the last snapshot
    pub(super) fn update(&mut self, snapshot: &Arc<Snapshot>, store: &Store) {
        if Arc::ptr_eq(&self.known, snapshot) {
            return;
        }
        let before = &std::mem::replace(&mut self.known, Arc::clone(snapshot)).records;
        let gone = before
            .keys()
            .filter(|subject| !snapshot.records.contains_key(subject));
        let new = snapshot
            .records
            .iter()
            .filter(|(subject, record)| before.get(subject) != Some(record));
        let changes = gone
            .map(|subject| (subject, None))
            .chain(new.map(|(subject, it)| (subject, Some(it))));
        let mut entries = Vec::new();
        let mut have_policies_changed = false;
        for (subject, record) in changes {
            let body = record
                .map(|record| record.body.as_str())
                .filter(|body| !body.is_empty());
            let key = match subject {
                Subject::Policy(name) => {
                    let earlier = before.get(subject).map_or("", |earlier| &earlier.body);
                    let is_change = |record: &&Arc<Record>| self.is_started && record.body != earlier;
                    self.changes.extend(record.filter(is_change).map(|record| Change {
                        record: Arc::clone(record),
                        replaces: !earlier.is_empty(),
                        since: Instant::now(),
                    }));
                    let policy =
                        body.map(|body| Policy::new(&serde_json::from_str(body).unwrap_or_default()));
                    set(Arc::make_mut(&mut self.policies), name, policy.map(Arc::new));
                    have_policies_changed = true;
                    name.to_string()
                }
                Subject::Host(peer) => peer.to_string(),
            };
            entries.push((key, record.map(Arc::as_ref)));
        }
        if have_policies_changed {
            self.label_keys = HostReport::keys_of(&self.policies);
        }
        if !std::mem::replace(&mut self.is_started, true) && !entries.is_empty() {
            // Most of the first snapshot comes from the disk.
            let stored: BTreeMap<_, Record> = store.map_entries(Slot::POLICIES).flatten().collect();
            entries.retain(|(key, record)| stored.get(key) != *record);
        }
        if !entries.is_empty() {
            store.put_entries(Slot::POLICIES, &entries).later();
        }
    }
}

fn set<K: Ord + Clone, V>(map: &mut BTreeMap<K, V>, key: &K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key.clone(), value),
        None => map.remove(key),
    };
}
