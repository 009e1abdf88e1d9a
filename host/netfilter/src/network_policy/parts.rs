//! The parts of a table that stay from one plan to the next; an attach then builds only the rules of its container.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use crate::tables::Table;

/// A part for each address or port, with all that it is built from
#[derive(Debug)]
pub(super) struct Parts<Key, Input> {
    own: BTreeMap<Key, (Input, Arc<Table>)>,
    shared: SharedParts,
}

/// The parts inside those, by a digest of all that they depend on
///
/// Containers with equal rules share them.
#[derive(Debug, Default)]
pub(super) struct SharedParts(BTreeMap<String, Weak<Table>>);

impl<Key, Input> Default for Parts<Key, Input> {
    fn default() -> Self {
        Self {
            own: BTreeMap::new(),
            shared: SharedParts::default(),
        }
    }
}

impl<Key: Ord, Input: PartialEq> Parts<Key, Input> {
    /// Returns the parts for these inputs; it builds those whose input has changed, and forgets all others
    pub(super) fn update(
        &mut self,
        inputs: impl IntoIterator<Item = (Key, Input)>,
        mut build: impl FnMut(&Key, &Input, &mut SharedParts) -> Table,
    ) -> Vec<Arc<Table>> {
        let with_part = |(key, input)| {
            let part = match self.own.get(&key) {
                Some((known, part)) if *known == input => Arc::clone(part),
                Some(_) | None => Arc::new(build(&key, &input, &mut self.shared)),
            };
            (key, (input, part))
        };
        self.own = inputs.into_iter().map(with_part).collect();
        self.shared.0.retain(|_digest, part| part.strong_count() > 0);
        self.own.values().map(|(_input, part)| Arc::clone(part)).collect()
    }
}

impl SharedParts {
    /// Adds the part with this digest to a table, and returns it; if there is none yet, `build` fills an empty table
    pub(super) fn add(
        &mut self,
        table: &mut Table,
        digest: &str,
        build: impl FnOnce(&mut Table),
    ) -> Arc<Table> {
        let part = self.0.get(digest).and_then(Weak::upgrade).unwrap_or_else(|| {
            let mut part = Table::default();
            build(&mut part);
            let part = Arc::new(part);
            self.0.insert(digest.to_owned(), Arc::downgrade(&part));
            part
        });
        table.parts.push(Arc::clone(&part));
        part
    }
}
