//! The chains and sets in which two contents of a table differ.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::content::{Chain, Table};

/// Two contents without parts, and without what both have
#[derive(Debug)]
pub(super) struct Change {
    pub(super) old: Table,
    pub(super) new: Table,
}

impl Change {
    /// Compares two contents; a part that both have costs only a look at its names
    pub(super) fn between(old: &Table, new: &Table) -> Self {
        let of_old: BTreeSet<_> = old.parts.iter().map(Arc::as_ptr).collect();
        let common = new.parts.iter().map(Arc::as_ptr);
        let common: BTreeSet<_> = common.filter(|part| of_old.contains(part)).collect();
        let is_common = |part: &Arc<Table>| common.contains(&Arc::as_ptr(part));
        let mut change = Self {
            old: old.joined_with(|part| !is_common(part)),
            new: new.joined_with(|part| !is_common(part)),
        };
        remove_equal(&mut change.old.chains, &mut change.new.chains);
        remove_equal(&mut change.old.sets, &mut change.new.sets);
        for part in new.parts.iter().filter(|part| is_common(part)) {
            change.spare(part, new);
        }
        change
    }

    /// Leaves alone what a part shares with those that come or go
    fn spare(&mut self, part: &Table, table: &Table) {
        for side in [&mut self.old, &mut self.new] {
            for name in part.chains.keys() {
                side.chains.remove(name);
            }
            for name in part.sets.keys().filter(|name| !table.sets.contains_key(*name)) {
                side.sets.remove(name);
            }
        }
        for inner in &part.parts {
            self.spare(inner, table);
        }
    }

    /// Splits it into two transactions if it has a new chain; the first adds only such chains, and new sets
    ///
    /// A packet keeps the generation of rules that it has met first, but finds the newest elements of maps. So a map
    /// could lead it to a chain of the same transaction, which is empty for it.
    pub(super) fn in_steps(mut self) -> Vec<Self> {
        let is_new =
            |name: &String, chain: &mut Chain| chain.base.is_none() && !self.old.chains.contains_key(name);
        let chains: BTreeMap<_, _> = self.new.chains.extract_if(.., is_new).collect();
        if chains.is_empty() {
            return vec![self];
        }
        let sets = self
            .new
            .sets
            .extract_if(.., |name, _set| !self.old.sets.contains_key(name));
        let additions = Self {
            old: Table::default(),
            new: Table {
                chains,
                sets: sets.collect(),
                ..Table::default()
            },
        };
        vec![additions, self]
    }
}

fn remove_equal<T: PartialEq>(old: &mut BTreeMap<String, T>, new: &mut BTreeMap<String, T>) {
    new.retain(|name, item| {
        let is_equal = old.get(name) == Some(item);
        if is_equal {
            old.remove(name);
        }
        !is_equal
    });
}
