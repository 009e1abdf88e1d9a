//! The records of this host's interfaces: in memory for readers, on disk, and in the aliases of the devices.
//!
//! Only the task with the lock of an interface changes its record. Readers take snapshots, and never wait.

pub(crate) mod alias;
pub(crate) mod container;
mod locks;
pub(crate) mod record;

use std::sync::Arc;

use api::{ApiError, ErrorKind};
use endpoints::life_cycle::Refusal;
use endpoints::{InterfaceId, Record, Records};
use ipnetwork::IpNetwork;
use link::Links;
use model::ContainerId;
use store::{Store, StoreError, Written};
use tokio::sync::watch;

use self::locks::Locks;
pub(crate) use self::locks::{Guard, Key};

/// Prefix of the network in the requests of podman's plugin
pub(crate) const PODMAN_PREFIX: &str = "podman:";

/// The records, shared by all tasks
#[derive(Debug)]
pub(crate) struct Registry {
    pub(crate) locks: Locks,
    pub(crate) store: Arc<Store>,
    links: Links,
    records: watch::Sender<Arc<Records>>,
}

impl Registry {
    pub(crate) fn new(links: Links, store: Arc<Store>, records: watch::Sender<Arc<Records>>) -> Arc<Self> {
        Arc::new(Self {
            locks: Locks::default(),
            store,
            links,
            records,
        })
    }

    /// Shows the records of the previous run to readers
    pub(crate) fn restore(&self, records: Records) {
        self.records.send_replace(Arc::new(records));
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<Records>> {
        self.records.subscribe()
    }

    /// Returns a snapshot of all records
    pub(crate) fn records(&self) -> Arc<Records> {
        Arc::clone(&self.records.borrow())
    }

    pub(crate) fn record(&self, id: &InterfaceId) -> Option<Record> {
        self.records.borrow().get(id).cloned()
    }

    /// Shows a record to readers
    pub(crate) fn publish(&self, record: &Record) {
        self.records
            .send_modify(|records| Arc::make_mut(records).insert(record.clone()));
    }

    /// Stores a record, and shows it to readers before it is on disk
    pub(crate) fn update(&self, record: &Record) -> Written {
        // The store comes first, so that the disk never has two records with one address.
        let written = record::write(record, &self.store);
        self.publish(record);
        written
    }

    /// Like [`Self::update`], for a change of the name, pod or labels, which the alias of the device repeats
    pub(crate) async fn update_identity(&self, record: &Record) -> Written {
        let written = self.update(record);
        alias::write(record, &self.links).await;
        written
    }

    /// Removes a record from the store, and then from the readers' view
    pub(crate) fn remove(&self, record: &Record) -> Written {
        let written = record::erase(record, &self.store);
        self.records
            .send_modify(|records| Arc::make_mut(records).remove(&record.id));
        written
    }
}

/// Returns `ethwe` of a container, or else its first interface, or the one with this [key](InterfaceId::key)
pub(crate) fn interface_of(records: &Records, container: ContainerId) -> InterfaceId {
    let usual = InterfaceId::of(container);
    let is_it = |id: &&InterfaceId| id.container == usual.container || id.key() == usual.container;
    let mut ids = records.iter().map(|record| &record.id);
    let found = records.get(&usual).is_none().then(|| ids.find(is_it));
    found.flatten().cloned().unwrap_or(usual)
}

pub(crate) fn is_of_podman(record: &Record) -> bool {
    let network = record.network.as_ref();
    network.is_some_and(|network| network.as_str().starts_with(PODMAN_PREFIX))
}

/// Returns addresses as a message lists them
pub(crate) fn text(addresses: &[IpNetwork]) -> String {
    let all: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    if all.is_empty() {
        "no address".to_owned()
    } else {
        all.join(" ")
    }
}

pub(crate) fn not_attached(id: &InterfaceId) -> ApiError {
    let text = format!("container {id} {}", Refusal::NotAttached);
    ApiError::new(ErrorKind::NotFound, text)
}

pub(crate) fn store_error(error: StoreError) -> ApiError {
    ApiError::new(ErrorKind::Internal, format!("{:#}", anyhow::Error::new(error)))
}
