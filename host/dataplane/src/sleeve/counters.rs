//! Counters of frames and datagrams that the sleeve dropped.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use api::DropReason;

/// Reason for a drop
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(usize)]
pub(super) enum Drop {
    /// No session with this id
    UnknownSession,
    /// Refused by the session: forged, replayed, too old, truncated or malformed
    Refused,
    /// A frame of an unencrypted session from an address that the neighbor has not proved
    Unproved,
    /// No path to the peer
    NoPath,
    /// The neighbor has not offered a key, or all counters of its key are used
    NoKey,
    /// Malformed frame from the TAP
    Malformed,
    /// The socket buffer was full, or the send thread is overloaded
    SendFull,
    /// The receive thread is overloaded
    ReceiveFull,
    /// The kernel refused to send
    SendFailed,
    /// The TAP refused the frame
    TapRefused,
    /// The control task's queue was full
    ControlFull,
    /// Too large for the path, with an ICMP reply
    TooBigAnswered,
    /// Too large for the path, without a possible ICMP reply
    TooBigSilent,
    /// A fragment that does not match the others of its frame, or an incomplete frame
    Fragment,
}

/// Names of the reasons in the API
const REASONS: [(Drop, DropReason); 14] = [
    (Drop::UnknownSession, DropReason::SleeveUnknownSession),
    (Drop::Refused, DropReason::SleeveRefused),
    (Drop::Unproved, DropReason::SleeveUnprovedAddress),
    (Drop::NoPath, DropReason::SleeveNoPath),
    (Drop::NoKey, DropReason::SleeveNoKey),
    (Drop::Malformed, DropReason::SleeveMalformed),
    (Drop::SendFull, DropReason::SleeveSendFull),
    (Drop::ReceiveFull, DropReason::SleeveReceiveFull),
    (Drop::SendFailed, DropReason::SleeveSendFailed),
    (Drop::TapRefused, DropReason::SleeveTapRefused),
    (Drop::ControlFull, DropReason::SleeveControlFull),
    (Drop::TooBigAnswered, DropReason::SleeveTooBigAnswered),
    (Drop::TooBigSilent, DropReason::SleeveTooBig),
    (Drop::Fragment, DropReason::SleeveFragment),
];

/// Counters by reason
#[derive(Debug, Default)]
pub(super) struct Drops([AtomicU64; REASONS.len()]);

impl Drops {
    /// Counts a drop
    pub(super) fn count(&self, reason: Drop) {
        self.add(reason, 1);
    }

    /// Counts several drops
    pub(super) fn add(&self, reason: Drop, count: u64) {
        if count > 0
            && let Some(counter) = self.0.get(reason as usize)
        {
            counter.fetch_add(count, Ordering::Relaxed);
        }
    }

    /// Returns the counters that are not zero
    pub(super) fn by_reason(&self) -> BTreeMap<DropReason, u64> {
        REASONS
            .iter()
            .zip(&self.0)
            .map(|((_, reason), counter)| (*reason, counter.load(Ordering::Relaxed)))
            .filter(|(_, count)| *count > 0)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_has_its_own_counter() {
        for (at, (reason, counted_as)) in REASONS.iter().enumerate() {
            assert_eq!(*reason as usize, at);
            let drops = Drops::default();
            drops.count(*reason);
            assert_eq!(drops.by_reason(), BTreeMap::from([(*counted_as, 1)]));
        }
    }
}
