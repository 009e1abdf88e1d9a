//! A state that may be older than this peer's last one: it may own addresses there that it has donated since.

use std::time::Instant;

use model::later;

use super::Cluster;

impl Cluster {
    /// Allocates and donates nothing until another owner could tell this peer what it missed
    pub(crate) fn doubt(&mut self, now: Instant) {
        self.is_doubtful = true;
        // Owners that joined since are unknown here, and need some time to connect.
        self.local.hold(later(now, self.config().timers.retry));
    }

    /// Prolongs the doubt while all other owners are unreachable, and ends it soon after one is reached
    pub(crate) fn review_doubt(&mut self, now: Instant) {
        if !self.is_doubtful {
            return;
        }
        let me = self.me().name;
        let others = self.known().iter().filter(|owner| owner.name != me);
        let others: Vec<_> = others.filter(|owner| !self.is_dead(**owner)).copied().collect();
        if others.is_empty() {
            self.is_doubtful = now < self.local.hold_until();
            return;
        }
        self.is_doubtful = !others.iter().any(|owner| self.detector().reaches(owner.name));
        self.local.hold(later(now, self.config().timers.settle));
    }
}
