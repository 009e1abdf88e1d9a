//! Frames that the rules of the switch dropped, counted by all threads.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use overlay::DropReason;

/// Counters by reason
#[derive(Debug, Default)]
pub(crate) struct SwitchDrops([AtomicU64; DropReason::ALL.len()]);

impl SwitchDrops {
    /// Counts a dropped frame
    pub(crate) fn count(&self, reason: DropReason) {
        let at = DropReason::ALL.iter().position(|known| *known == reason);
        if let Some(counter) = at.and_then(|at| self.0.get(at)) {
            counter.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the counters that are not zero
    pub(crate) fn by_reason(&self) -> BTreeMap<api::DropReason, u64> {
        let counts = self.0.iter().map(|counter| counter.load(Ordering::Relaxed));
        let all = DropReason::ALL.into_iter().zip(counts);
        all.filter(|(_, count)| *count > 0)
            .map(|(reason, count)| (reason_of(reason), count))
            .collect()
    }
}

/// Returns the identifier of a reason in the API
pub const fn reason_of(reason: DropReason) -> api::DropReason {
    use api::DropReason as Api;

    match reason {
        DropReason::UnknownPort => Api::SwitchUnknownPort,
        DropReason::BadSource => Api::SwitchBadSource,
        DropReason::BadDestination => Api::SwitchBadDestination,
        DropReason::LinkLocal => Api::SwitchLinkLocal,
        DropReason::SamePort => Api::SwitchSamePort,
        DropReason::BadTunnel => Api::SwitchBadTunnel,
        DropReason::BadTag => Api::SwitchBadTag,
        DropReason::OwnSource => Api::SwitchOwnSource,
        DropReason::UnknownSource => Api::SwitchUnknownSource,
        DropReason::UnprovedAddress => Api::SwitchUnprovedAddress,
        DropReason::WrongRelay => Api::SwitchWrongRelay,
        DropReason::UnknownDestination => Api::SwitchUnknownDestination,
        DropReason::NoRoute => Api::SwitchNoRoute,
        DropReason::NoPath => Api::SwitchNoPath,
        DropReason::Hairpin => Api::SwitchHairpin,
        DropReason::Nobody => Api::SwitchNobody,
        DropReason::RateLimited => Api::SwitchRateLimited,
    }
}
