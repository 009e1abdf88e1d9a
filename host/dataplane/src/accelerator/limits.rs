//! The reasons why busy traffic of this host takes the usual way.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, Instant};

use model::IfName;

/// Time for which a refused flow is mentioned
const REMEMBERED: Duration = Duration::from_secs(60);

/// Something that the programs cannot repeat
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Limit {
    NoCard,
    TrafficControl(IfName),
    Refused(IfName),
    Relay,
    ForeignTranslation,
}

/// The limits that reported flows have met, with the last time
#[derive(Debug, Default)]
pub(super) struct RecentLimits(BTreeMap<Limit, Instant>);

impl RecentLimits {
    pub(super) fn note(&mut self, limit: Limit, now: Instant) {
        self.0.insert(limit, now);
    }

    /// Returns these and the lasting ones in words; none if there are none
    pub(super) fn describe(&mut self, lasting: impl Iterator<Item = Limit>, now: Instant) -> Option<String> {
        self.0.retain(|_limit, noted| now < *noted + REMEMBERED);
        let limits: BTreeSet<Limit> = lasting.chain(self.0.keys().cloned()).collect();
        let phrases: Vec<String> = limits.iter().map(Limit::to_string).collect();
        (!phrases.is_empty()).then(|| phrases.join("; "))
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoCard => write!(f, "the underlay is not IPv4 over Ethernet"),
            Self::TrafficControl(device) => write!(f, "{device} has a filter or a queue of tc"),
            Self::Refused(device) => write!(f, "{device} has refused the programs"),
            Self::Relay => write!(f, "this host relays frames of others"),
            Self::ForeignTranslation => write!(f, "IPVS or a helper of conntrack translates a connection"),
        }
    }
}
