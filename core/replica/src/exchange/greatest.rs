//! Minimal replica, for tests and fuzzing of the exchange.

use std::collections::BTreeMap;
use std::time::Instant;

use model::PeerName;

use super::{Malformed, Replica};
use crate::identity::Keys;

/// Map from keys to the greatest known values
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct Greatest {
    pub(crate) values: BTreeMap<u8, u8>,
    changed: Vec<u8>,
}

impl Greatest {
    /// Sets a local value if it is greater than the known one
    pub(crate) fn set(&mut self, key: u8, value: u8) {
        if self.insert(key, value) {
            self.changed.push(key);
        }
    }

    fn insert(&mut self, key: u8, value: u8) -> bool {
        let is_news = self.values.get(&key).is_none_or(|known| *known < value);
        if is_news {
            self.values.insert(key, value);
        }
        is_news
    }
}

fn pairs(bytes: &[u8]) -> Result<&[[u8; 2]], Malformed> {
    match bytes.as_chunks() {
        (pairs, []) => Ok(pairs),
        _ => Err(Malformed("half a pair")),
    }
}

impl Replica for Greatest {
    fn take_changes(&mut self) -> Vec<Vec<u8>> {
        let changed = std::mem::take(&mut self.changed);
        changed.iter().map(|key| vec![*key, self.values[key]]).collect()
    }

    fn summary(&self) -> Vec<u8> {
        let values = self.values.iter();
        values.flat_map(|(key, value)| [*key, *value]).collect()
    }

    fn missing(&self, summary: &[u8]) -> Result<Vec<Vec<u8>>, Malformed> {
        let theirs = pairs(summary)?.iter().map(|[key, value]| (*key, *value));
        let theirs: BTreeMap<u8, u8> = theirs.collect();
        let lacks = |(key, value): &(&u8, &u8)| theirs.get(key) < Some(value);
        let lacked = self.values.iter().filter(lacks);
        Ok(lacked.map(|(key, value)| vec![*key, *value]).collect())
    }

    fn merge(
        &mut self,
        _teller: PeerName,
        part: &[u8],
        _keys: &dyn Keys,
        _now: Instant,
    ) -> Result<Option<Vec<u8>>, Malformed> {
        let mut news = Vec::new();
        for [key, value] in pairs(part)? {
            if self.insert(*key, *value) {
                news.extend([*key, *value]);
            }
        }
        Ok((!news.is_empty()).then_some(news))
    }
}
