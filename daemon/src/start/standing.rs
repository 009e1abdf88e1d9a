//! The standing of this host: checks that stop a first launch only warn a member.
//!
//! A host that ran well has to start again, although a program has taken a port meanwhile that its containers can do
//! without. An address that is new in the options is still checked, because the operator is there to correct it.

use std::net::SocketAddr;

use model::ShortId;

use store::{Slot, Store, StoreError};

/// Knowledge of earlier runs that started
#[derive(Debug)]
pub(super) struct Standing {
    is_member: bool,
    /// Addresses for DNS and metrics; none if an earlier version ran last
    served: Option<Vec<SocketAddr>>,
}

impl Standing {
    pub(super) fn load(store: &Store) -> Result<Self, StoreError> {
        Ok(Self {
            // Only a control task that runs stores a short id.
            is_member: store.value::<ShortId>(Slot::SHORT_ID)?.is_some(),
            served: store.value(Slot::SERVED)?,
        })
    }

    /// Returns true if weaved has run with this state
    pub(super) const fn is_member(&self) -> bool {
        self.is_member
    }

    /// Returns true if the last run had this address in its options
    pub(super) fn has_served(&self, address: SocketAddr) -> bool {
        self.is_member && self.served.as_ref().is_none_or(|all| all.contains(&address))
    }
}
