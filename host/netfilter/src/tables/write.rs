//! Brings one table of the kernel from its last content to the next.

use std::io;
use std::sync::Arc;

use netlink::netfilter::RulesetWatch;

use super::TableError;
use super::content::Table;
use super::owner::Owner;
use super::place::Place;

/// A table in the kernel; the default is its absence
#[derive(Debug, Default)]
pub(super) struct Written {
    pub(super) table: Option<Arc<Table>>,
    fingerprint: Option<u64>,
    /// A locked copy is in force beside it
    has_copy: bool,
}

impl Written {
    /// Returns true if another program has changed the table
    pub(super) fn was_changed(&self, place: &Place, check: Check) -> bool {
        let found = read(place, self.table.as_deref(), self.has_copy);
        let differs_from_copy = |table: &Table| place.differs_from_copy(table).is_ok_and(|differs| differs);
        found.is_ok_and(|found| found != self.fingerprint)
            || self.has_copy && check == Check::Whole && self.table.as_deref().is_some_and(differs_from_copy)
    }
}

/// The extent to which a table with a copy is read; it may be large, and no change of it opens anything while weaved
/// runs
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Check {
    Outline,
    Whole,
}

fn read(place: &Place, table: Option<&Table>, has_copy: bool) -> io::Result<Option<u64>> {
    match has_copy {
        true => place.outline(table),
        false => place.fingerprint(table),
    }
}

/// Writes or removes a table; `last` becomes none if another program may have changed it at the same time
pub(super) async fn write(
    place: &Place,
    last: &mut Option<Written>,
    slot: &mut Option<Owner>,
    table: Option<Arc<Table>>,
) -> Result<(), TableError> {
    let previous = last.as_ref().and_then(|last| last.table.clone());
    // A kernel without nftables has no table.
    let exists = || previous.is_some() || matches!(place.outline(None), Ok(Some(_)));
    if table.is_none() && slot.is_none() && !exists() {
        *last = Some(Written::default());
        return Ok(());
    }
    let owner = match slot {
        Some(owner) => owner,
        None => slot.insert(Owner::open(place).await?),
    };
    let Some(table) = table else {
        owner.remove(place).await?;
        *slot = None;
        *last = Some(Written::default());
        return Ok(());
    };
    let has_copy = owner.keeps_copy(&table);
    let watch = RulesetWatch::of_table(&place.name);
    let own = update(place, owner, previous.as_deref(), &table).await?;
    let fingerprint = read(place, Some(&table), has_copy);
    // The report of a flush may be lost among those of the many rules that follow it.
    let has_raced =
        matches!(fingerprint, Ok(None)) || watch.is_ok_and(|mut watch| watch.transactions() > own);
    *last = (!has_raced).then(|| Written {
        table: Some(table),
        // After an error, the next check that succeeds writes the table again.
        fingerprint: fingerprint.unwrap_or_default(),
        has_copy,
    });
    Ok(())
}

/// Writes the difference from the previous content, or else the whole table; returns the number of its transactions
async fn update(
    place: &Place,
    owner: &mut Owner,
    previous: Option<&Table>,
    table: &Arc<Table>,
) -> Result<usize, TableError> {
    if let Some(previous) = previous.filter(|previous| previous.has_objects_of(table)) {
        match owner.change(place, previous, table).await {
            Ok(transactions) => return Ok(transactions),
            Err(error) => log::debug!("replacing {}: {error}", place.name),
        }
    }
    // The new counters begin at zero.
    let sample = || table.counters.iter().for_each(|counter| counter.sample(place));
    sample();
    owner.replace(place, table).await?;
    sample();
    Ok(1)
}
