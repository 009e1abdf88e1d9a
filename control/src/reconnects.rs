//! Finds the neighbors whose connections break again and again, although each time they are back at once.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use gossip::{CloseReason, DownReason};
use model::PeerName;

/// Number of reconnections in a row that are a problem
pub(crate) const TOO_MANY: u32 = 5;

/// Time without a loss or a reconnection that ends such a row; it exceeds the longest pause between two attempts
pub(crate) const CALM: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Reconnects(BTreeMap<PeerName, Row>);

#[derive(Debug)]
struct Row {
    reconnections: u32,
    is_lost: bool,
    last: Instant,
}

impl Reconnects {
    /// Notes a connection that has ended without a goodbye
    pub(crate) fn lost(&mut self, peer: PeerName, now: Instant) {
        self.0.retain(|_peer, row| now < row.last + CALM);
        let reconnections = self.0.get(&peer).map_or(0, |row| row.reconnections);
        self.0.insert(
            peer,
            Row {
                reconnections,
                is_lost: true,
                last: now,
            },
        );
    }

    pub(crate) fn closed(&mut self, peer: PeerName, reason: DownReason, now: Instant) {
        use CloseReason::{
            Banned, Declined, Duplicate, Refused, Rejected, Removed, Renewed, Restarting, Surplus,
        };
        match reason {
            DownReason::Left | DownReason::Removed | DownReason::Closed(Removed | Banned) => {
                self.0.remove(&peer);
            }
            // The loss was counted when the grace began.
            DownReason::GraceOver => {}
            // One side has wanted these.
            DownReason::Closed(
                Restarting | Renewed | Surplus | Duplicate | Declined { .. } | Refused(_) | Rejected(_),
            ) => {}
            DownReason::Closed(_) | DownReason::Silent => self.lost(peer, now),
        }
    }

    pub(crate) fn connected(&mut self, peer: PeerName, now: Instant) {
        if let Some(row) = self
            .0
            .get_mut(&peer)
            .filter(|row| row.is_lost && now < row.last + CALM)
        {
            *row = Row {
                reconnections: row.reconnections.saturating_add(1),
                is_lost: false,
                last: now,
            };
        }
    }

    pub(crate) fn unsteady(&self, now: Instant) -> impl Iterator<Item = PeerName> {
        let rows = self
            .0
            .iter()
            .filter(move |(_peer, row)| row.reconnections >= TOO_MANY && now < row.last + CALM);
        rows.map(|(peer, _row)| *peer)
    }
}
