//! Selection of the path changes to log.
//!
//! ```text
//!              settled: logged at once
//!  ┌──────────┐  grace period over: logged  ┌───────────┐ ──┐ other path:
//!  │ Settling │ ──────────────────────────► │ Announced │   │ logged at once
//!  └──────────┘                             └───────────┘ ◄─┘
//! ```
//! Between hosts that have just connected the sleeve often works one heartbeat before fastdp does, and the reason
//! for the sleeve looks like a problem. Frames already use it and the status shows it, but the log waits for a
//! settled choice.

use std::time::{Duration, Instant};

use model::{PathKind, later};

use crate::chooser::{Choice, Reason};

/// Selects the path changes of one neighbor to log
#[derive(Debug, Clone)]
pub struct Announcer {
    state: State,
}

#[derive(Debug, Clone, Copy)]
enum State {
    Settling { until: Instant },
    Announced(Option<PathKind>),
}

impl Announcer {
    /// Returns the announcer of a new neighbor, whose first choice has this time to settle
    pub fn new(grace: Duration, now: Instant) -> Self {
        Self {
            state: State::Settling {
                until: later(now, grace),
            },
        }
    }

    /// Takes the current choice, and returns it if it should be logged
    pub fn update(&mut self, choice: Choice, now: Instant) -> Option<Choice> {
        let announce = match self.state {
            State::Settling { until } => has_settled(&choice) || now >= until,
            State::Announced(path) => path != choice.path,
        };
        announce.then(|| {
            self.state = State::Announced(choice.path);
            choice
        })
    }

    /// Returns true if the last logged choice was that no path works
    pub const fn is_cut_off(&self) -> bool {
        matches!(self.state, State::Announced(None))
    }

    /// Returns the time of the next call of [`Announcer::update`] without a change, and the reason
    pub const fn poll_timeout(&self) -> Option<(Instant, &'static str)> {
        match self.state {
            State::Settling { until } => Some((until, "the first path choice is announced")),
            State::Announced(_) => None,
        }
    }
}

/// Returns true unless the choice will change soon by itself
const fn has_settled(choice: &Choice) -> bool {
    match (choice.path, choice.reason) {
        (None, _) | (Some(_), Some(Reason::NoHeartbeatYet { .. } | Reason::Silent { .. })) => false,
        (Some(_), _) => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Step {
        ms: u64,
        choice: Choice,
        is_logged: bool,
    }

    const fn silent(ms: u64, choice: Choice) -> Step {
        Step {
            ms,
            choice,
            is_logged: false,
        }
    }

    const fn logged(ms: u64, choice: Choice) -> Step {
        Step {
            ms,
            choice,
            is_logged: true,
        }
    }

    const GRACE: Duration = Duration::from_secs(1);

    const NONE: Choice = Choice {
        path: None,
        reason: Some(Reason::NoHeartbeatYet { port: 6784 }),
        mtu: None,
    };
    const NO_HEARTBEAT_YET: Choice = Choice {
        path: Some(PathKind::Sleeve),
        ..NONE
    };
    const FASTDP: Choice = Choice {
        path: Some(PathKind::Fastdp),
        reason: None,
        mtu: None,
    };
    const ENCRYPTED: Choice = Choice {
        path: Some(PathKind::Sleeve),
        reason: Some(Reason::Encrypted),
        mtu: None,
    };
    const MEASURED: Choice = Choice {
        mtu: Some(1450),
        ..FASTDP
    };
    const CUT: Choice = Choice {
        path: Some(PathKind::Sleeve),
        reason: Some(Reason::Silent {
            silent: Duration::from_millis(1600),
            port: 6784,
        }),
        mtu: None,
    };

    #[test]
    fn announces_settled_choices_only() {
        #[rustfmt::skip]
        let table: &[(&str, &[Step])] = &[
            ("sleeve first, then fastdp", &[
                silent(0, NONE), silent(300, NO_HEARTBEAT_YET), logged(500, FASTDP), silent(1000, FASTDP),
            ]),
            ("fastdp first", &[silent(0, NONE), logged(10, FASTDP), silent(20, MEASURED)]),
            ("lasting reason", &[silent(0, NONE), logged(10, ENCRYPTED), silent(1000, ENCRYPTED)]),
            ("VXLAN blocked from the start", &[
                silent(10, NO_HEARTBEAT_YET), silent(999, NO_HEARTBEAT_YET),
                logged(1000, NO_HEARTBEAT_YET), silent(1500, NO_HEARTBEAT_YET), logged(9000, FASTDP),
            ]),
            ("everything blocked from the start", &[
                silent(0, NONE), logged(1000, NONE), silent(2000, NONE), logged(9000, NO_HEARTBEAT_YET),
            ]),
            ("lost soon after the announcement", &[
                logged(10, FASTDP), logged(20, CUT), silent(30, CUT), logged(40, NONE), logged(50, FASTDP),
            ]),
            ("late clock", &[silent(0, NO_HEARTBEAT_YET), logged(7000, NO_HEARTBEAT_YET)]),
        ];
        for (name, steps) in table {
            let start = Instant::now();
            let mut announcer = Announcer::new(GRACE, start);
            for Step {
                ms,
                choice,
                is_logged,
            } in *steps
            {
                let now = start + Duration::from_millis(*ms);
                let expected = is_logged.then_some(*choice);
                assert_eq!(announcer.update(*choice, now), expected, "{name}: at {ms} ms");
            }
        }
    }

    #[test]
    fn has_one_timeout_at_the_end_of_the_grace_period() {
        let start = Instant::now();
        let mut announcer = Announcer::new(GRACE, start);
        announcer.update(NO_HEARTBEAT_YET, start);
        assert_eq!(announcer.poll_timeout().map(|(at, _)| at), Some(start + GRACE));
        announcer.update(NO_HEARTBEAT_YET, start + GRACE);
        assert_eq!(announcer.poll_timeout(), None);
    }
}
