//! Brings one table of the kernel from its last content to the next.

use std::sync::Arc;

use link::RulesetWatch;

use super::content::Table;
use super::lock::Lock;
use super::place::Place;
use crate::nft;
use crate::subprocess::SubprocessError;

/// A table in the kernel; the default is its absence
#[derive(Debug, Default)]
pub(super) struct Written {
    pub(super) table: Option<Arc<Table>>,
    fingerprint: Option<u64>,
    /// No other program can change it
    is_held: bool,
}

impl Written {
    /// Returns true if another program has changed the table; a locked one, which may be large, is not read
    pub(super) fn was_changed(&self, place: &Place) -> bool {
        let differs = |found| found != self.fingerprint;
        !self.is_held && place.fingerprint(self.table.as_deref()).is_ok_and(differs)
    }
}

/// Writes or removes a table; `last` becomes none if another program may have changed it at the same time
pub(super) async fn write(
    place: &Place,
    last: &mut Option<Written>,
    lock: &mut Option<Lock>,
    table: Option<Arc<Table>>,
) -> Result<(), SubprocessError> {
    let previous = last.as_ref().and_then(|last| last.table.clone());
    // A kernel without nftables has no table.
    let exists = || previous.is_some() || matches!(place.fingerprint(None), Ok(Some(_)));
    if table.is_none() && lock.is_none() && !exists() {
        *last = Some(Written::default());
        return Ok(());
    }
    if place.is_locked && lock.is_none() {
        *lock = Some(Lock::open(place).await.map_err(refused)?);
    }
    let Some(table) = table else {
        remove(place, lock, last.is_none()).await?;
        *last = Some(Written::default());
        return Ok(());
    };
    let is_held = lock.as_ref().is_some_and(Lock::holds_table);
    let watch = (!is_held).then(|| RulesetWatch::of_table(&place.name));
    let own = update(place, lock, previous.as_deref(), &table).await?;
    let fingerprint = (!is_held).then(|| place.fingerprint(Some(&table)));
    // The report of a flush may be lost among those of the many rules that follow it.
    let has_raced = matches!(fingerprint, Some(Ok(None)))
        || watch.is_some_and(|watch| watch.is_ok_and(|mut watch| watch.transactions() > own));
    *last = (!has_raced).then(|| Written {
        table: Some(table),
        // After an error, the next check that succeeds writes the table again.
        fingerprint: fingerprint.and_then(Result::unwrap_or_default),
        is_held,
    });
    Ok(())
}

async fn remove(
    place: &Place,
    lock: &mut Option<Lock>,
    is_of_earlier_run: bool,
) -> Result<(), SubprocessError> {
    if let Some(held) = lock {
        held.remove(place).await.map_err(refused)?;
        *lock = None;
        return Ok(());
    }
    match nft::apply(&place.removal()).await {
        // A host without the program can do nothing about the table of an earlier run.
        Err(error) if error.is_missing() && is_of_earlier_run => Ok(()),
        removed => removed,
    }
}

/// Writes the difference from the previous content, or else the whole table; returns the number of its transactions
async fn update(
    place: &Place,
    lock: &mut Option<Lock>,
    previous: Option<&Table>,
    table: &Arc<Table>,
) -> Result<usize, SubprocessError> {
    if let Some(previous) = previous.filter(|previous| previous.has_objects_of(table)) {
        let applied = match lock {
            Some(lock) => lock.change(place, previous, table).await.map_err(refused),
            None => nft::apply(&place.changes(previous, table)).await.map(|()| 1),
        };
        match applied {
            Err(SubprocessError::Refused(error)) => log::debug!("replacing {}: {error}", place.name),
            applied => return applied,
        }
    }
    // The new counters begin at zero.
    let sample = || table.counters.iter().for_each(|counter| counter.sample(place));
    sample();
    match lock {
        Some(lock) => lock.replace(place, table).await.map_err(refused)?,
        None => nft::apply(&place.replacement(table)).await?,
    }
    sample();
    Ok(1)
}

fn refused(error: std::io::Error) -> SubprocessError {
    SubprocessError::Refused(error.to_string())
}
