//! Deadlines of a connection, and keepalives that let the other side extend its own.
//!
//! Heartbeats of a data path replace most keepalives: they prove the same, and the data path needs them in any case.
//! Only pings count for the receiver, because a host that lost the connection still answers those of the other side.

use std::time::{Duration, Instant};

use model::later;

use super::{CloseReason, Connection, Stage};
use crate::config::Timers;
use crate::prologue::{WITH_DIRECT_PATHS, WITH_HEARTBEATS};

/// Factor of the idle times between peers of version 8: longer than the interval of digests, so that neighbors need no
/// keepalives at all, and short enough for a NAT to keep the connection of a direct path
const PATIENCE: u32 = 6;

impl Connection {
    /// Returns the next time for [`Connection::handle_timeout`], and its reason: the end if nothing is
    /// received, or this side's Welcome
    pub(crate) fn deadline(&self) -> (Instant, &'static str) {
        let reason = if self.is_up() { "silence" } else { "handshake" };
        let welcome = self.welcome_due.map(|due| (due, "crossing dials"));
        welcome.into_iter().fold((self.deadline, reason), Ord::min)
    }

    /// Extends the deadline after this process was suspended: data may be waiting unread
    pub(crate) fn extend_deadline(&mut self, timers: &Timers, now: Instant) {
        if self.is_up() {
            self.data_received(timers, now);
        } else {
            self.deadline = later(now, timers.handshake);
        }
        self.frame_due = None;
    }

    /// Extends the deadline of an established connection on which data arrived
    pub(super) fn data_received(&mut self, timers: &Timers, now: Instant) {
        self.deadline = later(now, timers.silence);
        self.idle_deadline = later(now, self.idle(timers.idle_silence));
    }

    /// Returns the idle time that applies to the version of the other side
    const fn idle(&self, time: Duration) -> Duration {
        if self.newest_version < WITH_DIRECT_PATHS {
            time
        } else {
            time.saturating_mul(PATIENCE)
        }
    }

    /// Handles a heartbeat that the other side sent on a data path, or its reply to one of this side
    pub(crate) fn handle_heartbeat(&mut self, is_reply: bool, timers: &Timers, now: Instant) {
        if !self.is_up() || self.newest_version < WITH_HEARTBEATS {
            return;
        }
        if is_reply {
            self.answered = Some(now);
        } else {
            let silence = timers.silence.saturating_add(timers.heartbeat_delay);
            let due = later(now, silence).min(self.idle_deadline);
            self.deadline = self.frame_due.map_or(due, |frame| due.min(frame));
        }
    }

    /// Queues a frame without a message, if the other side needs a sign of life
    pub(crate) fn keep_alive(&mut self, timers: &Timers, now: Instant) {
        if std::mem::take(&mut self.has_sent) {
            self.sent = now;
            return;
        }
        let is_recent = |at, limit| now.saturating_duration_since(at) < limit;
        if self.answered.is_some_and(|at| is_recent(at, timers.answered))
            && is_recent(self.sent, self.idle(timers.idle_keepalive))
        {
            return;
        }
        if let Stage::Up(stream) = &mut self.stage {
            self.sent = now;
            if stream.write_keepalive(&mut self.out).is_err() {
                self.stage = Stage::Closed;
            }
        }
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) -> Option<CloseReason> {
        if now < self.deadline {
            return None;
        }
        let ended = if self.is_up() {
            CloseReason::Silence
        } else {
            CloseReason::HandshakeTimeout
        };
        self.stage = Stage::Closed;
        Some(ended)
    }
}
