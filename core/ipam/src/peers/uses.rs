//! Addresses that containers use, by the records of their owners.

use std::collections::BTreeSet;

use model::{Mac, PeerName};

use crate::owner::{Incarnation, Owner};
use crate::range::Span;

/// The number of listed uses, beside the first [`FEW`] of each owner: a hundred containers on each of two
/// thousand hosts that all lost their state
const MAX: usize = 262_144;
/// The number of uses of one owner that are always listed
const FEW: usize = 64;

/// The users of each address
#[derive(Debug, Default)]
pub(crate) struct Uses {
    users: BTreeSet<(u32, Owner)>,
}

impl Uses {
    /// Replaces the addresses that containers of an owner use
    pub(crate) fn replace(&mut self, owner: Owner, before: &[u32], after: &[u32]) {
        if before == after {
            return;
        }
        for address in before {
            self.users.remove(&(*address, owner));
        }
        let most = if self.users.len() < MAX { after.len() } else { FEW };
        let after = after.iter().take(most);
        self.users.extend(after.map(|address| (*address, owner)));
    }

    /// Returns the users of an address other than `me`
    pub(crate) fn of(&self, address: u32, me: Owner) -> impl Iterator<Item = Owner> {
        let users = self.within(Span::one(address));
        users.map(|(_, owner)| owner).filter(move |owner| *owner != me)
    }

    /// Returns the used addresses in a span in order, each with its user
    pub(crate) fn within(&self, span: Span) -> impl Iterator<Item = (u32, Owner)> {
        let owner = |mac, incarnation| Owner {
            name: PeerName::from(mac),
            incarnation: Incarnation(incarnation),
        };
        let (least, greatest) = (owner(Mac::ZERO, 0), owner(Mac::BROADCAST, u64::MAX));
        self.users
            .range((span.first, least)..=(span.last, greatest))
            .copied()
    }
}
