//! The copy of the cluster's objects, and the updates that make weaved's copy equal to it.

use std::collections::{BTreeMap, BTreeSet};

use api::{ClusterObject, ClusterUpdate};

use super::objects::{Change, Kind};

/// Bytes of the objects in one request; parsed, they take up to twenty times as much on both sides
const PAGE: usize = 32 << 10;

#[derive(Debug, Default)]
pub(super) struct Mirror {
    /// In JSON, which takes a fifth of the memory of maps of labels
    objects: BTreeMap<String, Box<str>>,
    /// Keys that the running list of a kind has not had yet
    unlisted: BTreeMap<Kind, BTreeSet<String>>,
    /// Kinds with a complete list
    listed: BTreeSet<Kind>,
    /// Keys whose objects weaved lacks
    unsent: BTreeSet<String>,
}

impl Mirror {
    pub(super) fn apply(&mut self, kind: Kind, change: Change) {
        match change {
            Change::Begin => {
                let keys = self.objects.keys().filter(|key| key.starts_with(kind.prefix()));
                self.unlisted.insert(kind, keys.cloned().collect());
            }
            Change::Set(key, object) => {
                self.unlisted.get_mut(&kind).map(|unlisted| unlisted.remove(&key));
                self.set(
                    key,
                    object
                        .and_then(|it| serde_json::to_string(&it).ok())
                        .map(Into::into),
                );
            }
            Change::End => {
                self.unlisted
                    .remove(&kind)
                    .into_iter()
                    .flatten()
                    .for_each(|key| self.set(key, None));
                self.listed.insert(kind);
            }
        }
    }

    /// Removes the objects of a kind that is not watched any more
    pub(super) fn forget(&mut self, kind: Kind) {
        self.apply(kind, Change::Begin);
        self.apply(kind, Change::End);
        self.listed.remove(&kind);
    }

    pub(super) fn has_policies(&self) -> bool {
        let mut from_first = self.objects.range(Kind::Policy.prefix().to_owned()..);
        from_first
            .next()
            .is_some_and(|(key, _json)| key.starts_with(Kind::Policy.prefix()))
    }

    /// Returns true unless a list is missing or running: half of one would isolate pods, or open them
    pub(super) fn is_whole(&self) -> bool {
        let needed = if self.has_policies() { 3 } else { 1 };
        self.unlisted.is_empty() && self.listed.contains(&Kind::Policy) && self.listed.len() >= needed
    }

    pub(super) fn has_changes(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Counts all objects as changed
    pub(super) fn resend(&mut self) {
        self.unsent = self.objects.keys().cloned().collect();
    }

    /// Takes as many changes as fit into a request
    pub(super) fn take_update(&mut self) -> ClusterUpdate {
        let (mut update, mut bytes) = (ClusterUpdate::default(), 0);
        while bytes < PAGE
            && let Some(key) = self.unsent.pop_first()
        {
            let json = self.objects.get(&key);
            bytes += key.len() + json.map_or(0, |json| json.len()) + 8;
            update.objects.insert(
                key,
                json.and_then(|json| serde_json::from_str::<ClusterObject>(json).ok()),
            );
        }
        update.continues = self.has_changes();
        update
    }

    fn set(&mut self, key: String, json: Option<Box<str>>) {
        if self.objects.get(&key) != json.as_ref() {
            match json {
                Some(json) => self.objects.insert(key.clone(), json),
                None => self.objects.remove(&key),
            };
            self.unsent.insert(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(mirror: &mut Mirror, kind: Kind, names: &[&str]) {
        mirror.apply(kind, Change::Begin);
        for name in names {
            let object = ClusterObject::Namespace {
                labels: api::Labels::new(),
            };
            mirror.apply(kind, Change::Set(kind.prefix().to_owned() + name, Some(object)));
        }
        assert!(!mirror.is_whole());
        mirror.apply(kind, Change::End);
    }

    #[test]
    fn first_policy_waits_for_pods_and_a_new_list_sends_only_differences() {
        let mut mirror = Mirror::default();
        list(&mut mirror, Kind::Policy, &[]);
        assert!(mirror.is_whole());
        list(&mut mirror, Kind::Policy, &["p"]);
        list(&mut mirror, Kind::Namespace, &["n"]);
        assert!(!mirror.is_whole());
        list(&mut mirror, Kind::Pod, &["a", "b"]);
        assert!(mirror.is_whole() && mirror.take_update().objects.len() == 4);
        list(&mut mirror, Kind::Pod, &["b", "c"]);
        let changes = mirror
            .take_update()
            .objects
            .into_iter()
            .map(|(key, object)| (key, object.is_some()));
        assert_eq!(
            Vec::from_iter(changes),
            [("pod/a".to_owned(), false), ("pod/c".to_owned(), true)]
        );
    }
}
