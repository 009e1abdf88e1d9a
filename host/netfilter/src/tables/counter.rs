//! Named counters of nftables, whose totals survive the replacement of their table.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use model::IfName;

use super::place::{Place, Purpose};

/// A named counter; its clones share the total
#[derive(Debug, Clone)]
pub(crate) struct Counter {
    pub(crate) name: &'static str,
    packets: Arc<Mutex<Packets>>,
}

#[derive(Debug, Default)]
struct Packets {
    total: u64,
    /// Value of the kernel's counter at the last reading
    last: u64,
}

impl Counter {
    pub(crate) fn new(name: &'static str) -> Self {
        Self {
            name,
            packets: Arc::default(),
        }
    }

    /// Returns the current total; starts no process and waits for no transaction
    pub(crate) fn packets(&self, purpose: Purpose, device: &IfName) -> u64 {
        self.sample(&purpose.place(device));
        self.lock().total
    }

    /// Adds the packets since the last reading to the total
    pub(super) fn sample(&self, place: &Place) {
        let mut packets = self.lock();
        if let Ok(found) = place.open().and_then(|table| table.packets(self.name)) {
            let found = found.unwrap_or(0);
            // A smaller value is that of a new counter.
            packets.total += found.checked_sub(packets.last).unwrap_or(found);
            packets.last = found;
        }
    }

    fn lock(&self) -> MutexGuard<'_, Packets> {
        self.packets.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl PartialEq for Counter {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}
