//! The parts of a table that stay from one plan to the next; an attach then builds only the rules of its container.

use std::collections::BTreeMap;

use crate::tables::Table;

/// Chains and sets, by a digest of all that they depend on
#[derive(Debug, Default)]
pub(super) struct Parts {
    of_last_table: BTreeMap<String, Table>,
    of_this_table: BTreeMap<String, Table>,
}

impl Parts {
    /// Begins the next table, and forgets the parts that the last one has not used
    pub(super) fn begin(&mut self) {
        self.of_last_table = std::mem::take(&mut self.of_this_table);
    }

    /// Adds a part to the table, unless it has that already; `build` fills an empty table with it
    pub(super) fn add(&mut self, table: &mut Table, key: &str, build: impl FnOnce(&mut Table)) {
        if self.of_this_table.contains_key(key) {
            return;
        }
        let part = self.of_last_table.remove(key).unwrap_or_else(|| {
            let mut part = Table::default();
            build(&mut part);
            part
        });
        table.chains.extend(part.chains.clone());
        table.sets.extend(part.sets.clone());
        self.of_this_table.insert(key.to_owned(), part);
    }
}
