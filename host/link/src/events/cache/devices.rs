//! Cached devices with their addresses.
//!
//! An event only marks its device, and the next read requests that one. Events lack the settings of bridge ports, and
//! a burst about one device takes one request.

use std::collections::BTreeSet;
use std::sync::Arc;

use netlink::Message;

use crate::error::NetlinkError;
use crate::rtnl::RequestSocket;
use crate::rtnl::state::{LinkKind, LinkState};
use crate::rtnl::tables;

/// Number of changed devices above which a dump replaces their requests
const MAX_CHANGED: usize = 4096;

/// All devices of a namespace
#[derive(Debug, Default)]
pub(super) struct Devices {
    /// In the order of their indexes
    all: Arc<Vec<LinkState>>,
    /// Indexes of the devices that differ from `all`; `None` if any may
    changed: Option<BTreeSet<u32>>,
}

impl Devices {
    /// Marks the device of an event
    pub(super) fn handle(&mut self, event: Message<'_>) {
        let kinds = [
            libc::RTM_NEWLINK,
            libc::RTM_DELLINK,
            libc::RTM_NEWADDR,
            libc::RTM_DELADDR,
        ];
        // The index has the same place in struct ifinfomsg and struct ifaddrmsg.
        if kinds.contains(&event.kind)
            && let Some(&[_, _, _, _, index @ ..]) = event.payload().first_chunk::<8>()
            && let Some(changed) = &mut self.changed
        {
            changed.insert(u32::from_ne_bytes(index));
            if changed.len() > MAX_CHANGED {
                self.forget();
            }
        }
    }

    /// Makes the next read a dump
    pub(super) fn forget(&mut self) {
        self.changed = None;
    }

    /// Returns the devices if none is marked
    pub(super) fn unchanged(&self) -> Option<Arc<Vec<LinkState>>> {
        let is_current = self.changed.as_ref().is_some_and(BTreeSet::is_empty);
        is_current.then(|| Arc::clone(&self.all))
    }

    /// Returns the current devices; after a failure, the next read continues
    pub(super) fn read(&mut self, socket: &mut RequestSocket) -> Result<Arc<Vec<LinkState>>, NetlinkError> {
        if self.changed.is_none() {
            self.dump(socket)?;
        }
        while let Some(changed) = &mut self.changed
            && let Some(&index) = changed.first()
        {
            let found = tables::device(socket, index)?;
            changed.remove(&index);
            let all = Arc::make_mut(&mut self.all);
            // The other end of a pair has no event when this one enters or leaves the namespace.
            match (all.binary_search_by_key(&index, |device| device.index), found) {
                (Ok(at), Some(device)) => all[at] = device,
                (Ok(at), None) => changed.extend(local_peer(&all.remove(at))),
                (Err(at), Some(device)) => {
                    changed.extend(local_peer(&device));
                    all.insert(at, device);
                }
                (Err(_), None) => {}
            }
        }
        Ok(Arc::clone(&self.all))
    }

    /// Reads all devices; a failure changes nothing
    pub(super) fn dump(&mut self, socket: &mut RequestSocket) -> Result<(), NetlinkError> {
        self.all = Arc::new(tables::devices(socket)?);
        self.changed = Some(BTreeSet::new());
        Ok(())
    }
}

fn local_peer(device: &LinkState) -> Option<u32> {
    let is_local = device.kind == LinkKind::Veth && device.peer_netns.is_none();
    device.peer.filter(|_peer| is_local)
}
