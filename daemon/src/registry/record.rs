//! Records on disk, and their interfaces in the kernel.

use endpoints::Record;
use link::transient::is_transient;
use link::{Links, NetnsRef};
use store::{Store, Written};

/// Stores a record
pub(crate) fn write(record: &Record, store: &Store) -> Written {
    store.put_attachment(record.id.key().as_str(), record)
}

/// Removes a record from the store
pub(crate) fn erase(record: &Record, store: &Store) -> Written {
    store.remove_attachment(record.id.key().as_str())
}

/// Notes the location of an interface of the previous run, so that it is restored even before its first check
pub(crate) async fn find_again(record: &mut Record, links: &Links) {
    if let Some(path) = record.netns.clone()
        && let Ok(netns) = NetnsRef::Path(path).open()
        && let Ok(Some(index)) = links.veth_to(&record.host_if, &netns).await
    {
        record.locate(netns.id(), index);
    }
}

/// Returns true unless the container has left the namespace where it was attached
pub(crate) fn is_running(record: &Record) -> bool {
    let (Some(location), Some(path)) = (&record.location, &record.netns) else {
        return false;
    };
    match NetnsRef::Path(path.clone()).open() {
        Ok(netns) => netns.id() == location.netns,
        Err(error) => is_transient(&error),
    }
}
