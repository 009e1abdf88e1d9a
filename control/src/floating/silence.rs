//! The judgment of a router by its effect: it is healthy if replies come back.
//!
//! ```text
//!             attempts fail                 no attempts, or a handover
//!  Expected ────────────────► Missing ◄────────────────────────────────► WereMissing
//!      ▲                         │ a reply                                    │ a reply, a takeover,
//!      └─────────────────────────┴────────────────────────────────────────────┘ or the next router fails too
//! ```

use std::time::{Duration, Instant};

use api::Replies;
use endpoints::floating::RouteTraffic;

/// Attempts fail once this many readings have shown new ones over this time; a single lost SYN is no fault
const READINGS: usize = 3;
const PATIENCE: Duration = Duration::from_secs(2);

/// Readings with first attempts that it also takes; a single connection to a machine that is off is no fault
const OCCASIONS: usize = 2;

/// Time without an attempt after which the earlier ones no longer count
const MEMORY: Duration = Duration::from_secs(60);

/// All that a router remembers about the traffic of one route
#[derive(Debug, Default)]
pub(super) struct Witness {
    /// The last reading as the active router
    last: Option<RouteTraffic>,
    was_standby: bool,
    /// It has seen a reply since it became active
    has_had_replies: bool,
    /// The first and the last reading with attempts since the last reply, and their number
    unanswered: Option<(Instant, Instant, usize)>,
    /// The readings with first attempts since the last reply; they do not expire, as a client can wait for minutes
    occasions: usize,
}

/// The part of a router's offer that this module decides
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Standing {
    pub(super) replies: Replies,
    pub(super) is_leaving: bool,
}

impl Witness {
    /// Returns the next standing; a standby has no `reading`, and `others` are the other routers of the route
    pub(super) fn judge(
        &mut self,
        own: Standing,
        reading: Option<RouteTraffic>,
        others: &[Replies],
        now: Instant,
    ) -> Standing {
        let is_suspect = own.replies != Replies::Expected;
        let settled = |replies| Standing {
            replies,
            // Without a suspicion, only a stop or a withdrawal makes it leave.
            is_leaving: own.is_leaving && !is_suspect,
        };
        let Some(reading) = reading else {
            *self = Self {
                was_standby: true,
                ..Self::default()
            };
            // If its successor fails too, the cause lies elsewhere.
            let is_cleared = !is_suspect || others.contains(&Replies::Missing);
            return settled(if is_cleared {
                Replies::Expected
            } else {
                Replies::WereMissing
            });
        };
        let last = self.last.replace(reading).unwrap_or(reading);
        // A counter that has fallen is that of a new table.
        if reading.replies > last.replies {
            self.has_had_replies = true;
            self.unanswered = None;
            self.occasions = 0;
            return settled(Replies::Expected);
        }
        self.occasions += usize::from(reading.first_attempts > last.first_attempts);
        if std::mem::take(&mut self.was_standby) {
            return settled(Replies::Expected);
        }
        if !self.do_attempts_fail(reading.attempts > last.attempts, now) {
            let replies = if is_suspect {
                Replies::WereMissing
            } else {
                Replies::Expected
            };
            return Standing { replies, ..own };
        }
        // The server itself may be down, so a router that has taken over for this cause passes nothing on.
        let is_first = self.has_had_replies || others.iter().all(|other| *other == Replies::Expected);
        Standing {
            replies: Replies::Missing,
            is_leaving: own.is_leaving || !is_suspect && is_first,
        }
    }

    fn do_attempts_fail(&mut self, has_attempts: bool, now: Instant) -> bool {
        self.unanswered
            .take_if(|(_first, last, _readings)| now >= *last + MEMORY);
        if has_attempts {
            let (_first, last, readings) = self.unanswered.get_or_insert((now, now, 0));
            *last = now;
            *readings += 1;
        }
        let is_lasting = |(first, last, readings)| readings >= READINGS && last >= first + PATIENCE;
        self.occasions >= OCCASIONS && self.unanswered.is_some_and(is_lasting)
    }
}

#[cfg(test)]
mod tests {
    use Replies::{Expected, Missing, WereMissing};

    use super::*;

    /// Takes a letter for each reading: `a` has attempts, `r` also replies, `.` neither, `s` is one of a standby, and
    /// `~` one after a minute; `0` is one of new counters, and `x` has only a repeated attempt
    fn after(readings: &str, first: Replies, other: Replies) -> (Replies, bool) {
        let mut witness = Witness::default();
        let mut traffic = RouteTraffic::default();
        let mut now = Instant::now();
        let mut own = Standing {
            replies: first,
            is_leaving: false,
        };
        for letter in readings.chars() {
            traffic.attempts += u64::from("arx".contains(letter));
            traffic.first_attempts += u64::from("ar".contains(letter));
            traffic.replies += u64::from(letter == 'r');
            if letter == '0' {
                traffic = RouteTraffic::default();
            }
            now += if letter == '~' {
                MEMORY
            } else {
                Duration::from_millis(1500)
            };
            own = witness.judge(own, (letter != 's').then_some(traffic), &[other], now);
        }
        (own.replies, own.is_leaving)
    }

    #[test]
    fn failing_attempts_cause_one_handover_until_replies_return() {
        for (case, readings, first, other, expected) in [
            (
                "idle, or one-way traffic",
                ".r......",
                Expected,
                Expected,
                (Expected, false),
            ),
            (
                "a dead server beside a live one",
                ".aaraaraa",
                Expected,
                Expected,
                (Expected, false),
            ),
            ("rare attempts", ".aa~aa", Expected, Expected, (Expected, false)),
            (
                "one connection to a dead server",
                ".raxxxxx",
                Expected,
                Expected,
                (Expected, false),
            ),
            (
                "two, with a reply between",
                ".axxraxx",
                Expected,
                Expected,
                (Expected, false),
            ),
            (
                "a second connection",
                ".raxxxa",
                Expected,
                Expected,
                (Missing, true),
            ),
            (
                "a second one after minutes",
                ".raxx~~axx",
                Expected,
                Expected,
                (Missing, true),
            ),
            ("no reply", ".raa.a", Expected, Expected, (Missing, true)),
            (
                "replies return before a standby",
                ".aaar",
                Expected,
                Expected,
                (Expected, false),
            ),
            ("a new table", ".raaa0", Expected, Expected, (Missing, true)),
            (
                "the clients give up",
                ".aaa~",
                Expected,
                Expected,
                (WereMissing, true),
            ),
            (
                "the successor works",
                ".aaas",
                Expected,
                Expected,
                (WereMissing, false),
            ),
            (
                "the successor fails too",
                "s",
                WereMissing,
                Missing,
                (Expected, false),
            ),
            (
                "as that successor",
                "s.aaa",
                Expected,
                WereMissing,
                (Missing, false),
            ),
            (
                "as that successor, later",
                "s.aaa~aaa",
                Expected,
                WereMissing,
                (Missing, false),
            ),
            ("after its restart", ".aaa", Missing, Expected, (Missing, false)),
            (
                "a second fault after replies",
                "s.raaa",
                Expected,
                WereMissing,
                (Missing, true),
            ),
            (
                "a takeover after a death",
                "s.",
                WereMissing,
                Expected,
                (Expected, false),
            ),
        ] {
            assert_eq!(after(readings, first, other), expected, "{case}");
        }
    }
}
