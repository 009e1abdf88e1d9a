//! Brings one table of the kernel from its last content to the next.

use std::sync::Arc;

use link::{NftLock, NftTable, RulesetWatch};

use super::content::Table;
use super::place::Place;
use crate::nft;
use crate::subprocess::SubprocessError;

/// A table in the kernel; the default is its absence
#[derive(Debug, Default)]
pub(super) struct Written {
    pub(super) table: Option<Arc<Table>>,
    fingerprint: Option<u64>,
    lock: Option<NftLock>,
}

impl Written {
    /// Returns true if another program has changed the table; a locked one, which may be large, is not read
    pub(super) fn was_changed(&self, place: &Place) -> bool {
        let differs = |found| found != self.fingerprint;
        self.lock.is_none() && place.fingerprint(self.table.as_deref()).is_ok_and(differs)
    }
}

/// Writes or removes a table; `last` becomes none if another program may have changed it at the same time
pub(super) async fn write(
    place: &Place,
    last: &mut Option<Written>,
    table: Option<Arc<Table>>,
) -> Result<(), SubprocessError> {
    let previous = last.as_ref().and_then(|last| last.table.clone());
    // The lock also keeps `nft` out.
    last.take_if(|last| last.lock.is_some());
    let Some(table) = table else {
        remove(place, previous.is_some(), last.is_none()).await?;
        *last = Some(Written::default());
        return Ok(());
    };
    let watch = RulesetWatch::of_table(&place.name);
    let own = update(place, previous.as_deref(), &table).await?;
    let lock = place.is_locked.then(|| place.open().and_then(NftTable::lock));
    let lock = lock.and_then(Result::ok);
    let own = own + usize::from(lock.is_some());
    let fingerprint = match lock {
        Some(_) => Ok(None),
        None => place.fingerprint(Some(&table)),
    };
    // The report of a flush may be lost among those of the many rules that follow it. A lock creates a missing table.
    let is_gone = match lock {
        Some(_) => place
            .open()
            .and_then(|table| table.is_empty())
            .unwrap_or_default(),
        None => matches!(fingerprint, Ok(None)),
    };
    let has_raced = is_gone || watch.is_ok_and(|mut watch| watch.transactions() > own);
    *last = (!has_raced).then(|| Written {
        table: Some(table),
        // After an error, the next check that succeeds writes the table again.
        fingerprint: fingerprint.unwrap_or_default(),
        lock,
    });
    Ok(())
}

async fn remove(place: &Place, is_written: bool, is_of_earlier_run: bool) -> Result<(), SubprocessError> {
    // A kernel without nftables has no table.
    let exists = |place: &Place| matches!(place.fingerprint(None), Ok(Some(_)));
    if place.is_locked {
        let spare = place.spare();
        let mut found = [place, &spare].into_iter().filter(|place| exists(place));
        return found
            .try_for_each(|place| place.open()?.remove())
            .map_err(refused);
    }
    if !is_written && !exists(place) {
        return Ok(());
    }
    match nft::apply(&place.removal()).await {
        // A host without the program can do nothing about the table of an earlier run.
        Err(error) if error.is_missing() && is_of_earlier_run => Ok(()),
        removed => removed,
    }
}

/// Writes the difference from the previous content, or else the whole table; returns the number of its transactions
async fn update(place: &Place, previous: Option<&Table>, table: &Table) -> Result<usize, SubprocessError> {
    if let Some(changes) = previous.and_then(|previous| place.changes(previous, table)) {
        match nft::apply(&changes).await {
            Err(SubprocessError::Refused(error)) => log::debug!("replacing {}: {error}", place.name),
            applied => return applied.map(|()| 1),
        }
    }
    // The new counters begin at zero.
    let sample = || table.counters.iter().for_each(|counter| counter.sample(place));
    sample();
    let transactions = match place.is_locked {
        true => replace_lockable(place, table).await?,
        false => nft::apply(&place.replacement(table)).await.map(|()| 1)?,
    };
    sample();
    Ok(transactions)
}

/// Replaces a table in steps, since `nft` before 1.1 cannot create a lockable one; a copy is in force in between
async fn replace_lockable(place: &Place, table: &Table) -> Result<usize, SubprocessError> {
    let spare = place.spare();
    nft::apply(&spare.replacement(table)).await?;
    let (mut commands, transactions) = match place.open().and_then(NftTable::renew_lockable) {
        Ok(()) => (place.filling(table), 2),
        Err(error) => {
            log::debug!("cannot lock the nftables table {}: {error}", place.name);
            (place.replacement(table), 1)
        }
    };
    commands.extend(spare.removal());
    nft::apply(&commands).await.map(|()| transactions)
}

fn refused(error: std::io::Error) -> SubprocessError {
    SubprocessError::Refused(error.to_string())
}
