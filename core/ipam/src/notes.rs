//! Facts in a record for which the format of release 0.2.0 has no field.
//!
//! Each is stored as the echo of an owner that cannot exist: this peer's name with a tiny incarnation. Earlier releases
//! ignore such an echo in the records of others, and drop it from their own.

use std::time::Duration;

use crate::owner::{Incarnation, Owner};
use crate::record::{MAX_ECHOES, Record};

/// The facts of one record
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Notes {
    /// The lease with which the owner runs
    pub(crate) lease: Option<Duration>,
    /// The number of addresses in its default subnet that its containers have, rounded down
    pub(crate) used: u64,
    /// It was cut off lately, and yields in a [dispute](crate::cluster::Cluster::settle_disputes)
    pub(crate) yields: bool,
}

const LEASE_MS: Incarnation = Incarnation(1);
const USED: Incarnation = Incarnation(2);
const YIELDS: Incarnation = Incarnation(3);

impl Record {
    /// Returns none for the record of an earlier release
    pub(crate) fn notes(&self) -> Option<Notes> {
        let value = |kind| {
            let last_ones = self.echoes.iter().rev().take(3);
            let mut own = last_ones.filter(|(of, _value)| of.name == self.owner.name);
            own.find_map(|(of, value)| (of.incarnation == kind).then_some(*value))
        };
        let lease_ms = value(LEASE_MS)?;
        Some(Notes {
            lease: (lease_ms > 0).then(|| Duration::from_millis(lease_ms)),
            used: value(USED)?,
            yields: value(YIELDS)? != 0,
        })
    }

    /// Appends the notes to the real echoes
    pub(crate) fn set_notes(&mut self, notes: Notes) {
        let lease_ms = notes.lease.unwrap_or_default().as_millis();
        let values = [
            (LEASE_MS, u64::try_from(lease_ms).unwrap_or(u64::MAX)),
            (USED, notes.used),
            (YIELDS, notes.yields.into()),
        ];
        let name = self.owner.name;
        self.echoes.truncate(MAX_ECHOES.saturating_sub(values.len()));
        self.echoes
            .extend(values.map(|(incarnation, value)| (Owner { name, incarnation }, value)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::{identity, owner};

    #[test]
    fn notes_fit_beside_any_number_of_echoes() {
        let mut record = Record::new(owner(0), Incarnation::SEED, true, identity(0).key());
        record.echoes = vec![(owner(1), 7); MAX_ECHOES];
        assert_eq!(record.notes(), None);
        let notes = Notes {
            lease: Some(Duration::from_secs(60)),
            used: 12,
            yields: true,
        };
        record.set_notes(notes);
        assert_eq!(record.notes(), Some(notes));
        assert_eq!(record.echoes.len(), MAX_ECHOES);
    }
}
