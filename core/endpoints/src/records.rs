//! All records of a host, as their readers get them.

use std::collections::BTreeMap;

use api::Attachment;
use ipnetwork::IpNetwork;

use crate::{InterfaceId, Record};

/// One version of the records
#[derive(Debug, Clone, Default)]
pub struct Records {
    all: BTreeMap<InterfaceId, Record>,
    version: u64,
}

impl Records {
    /// Returns a number that grows with each change, by which a reader can tell how far it has followed
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// Returns the record of an interface
    pub fn get(&self, id: &InterfaceId) -> Option<&Record> {
        self.all.get(id)
    }

    /// Returns the records in the order of their ids
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Record> + Clone {
        self.all.values()
    }

    /// Returns the addresses of all endpoints
    pub fn addresses(&self) -> Vec<IpNetwork> {
        self.iter()
            .flat_map(|record| &record.addresses)
            .copied()
            .collect()
    }

    /// Returns all endpoints as the API shows them, without their DNS names
    pub fn attachments(&self) -> Vec<Attachment> {
        self.iter().map(Record::attachment).collect()
    }

    /// Adds or replaces a record
    pub fn insert(&mut self, record: Record) {
        self.version += 1;
        self.all.insert(record.id.clone(), record);
    }

    /// Removes the record of an interface
    pub fn remove(&mut self, id: &InterfaceId) {
        self.version += 1;
        self.all.remove(id);
    }
}

impl FromIterator<Record> for Records {
    fn from_iter<I: IntoIterator<Item = Record>>(records: I) -> Self {
        let all = records.into_iter().map(|record| (record.id.clone(), record));
        Self {
            all: all.collect(),
            version: 0,
        }
    }
}
