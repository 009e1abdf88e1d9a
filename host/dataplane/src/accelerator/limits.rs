//! The reasons why traffic of this host takes the usual way.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, Instant};

use link::accelerator::FlowTable;
use model::IfName;
use netfilter::shortcuts::{Demand, Obstacle, Way};

/// Time for which a refusal is mentioned
const REMEMBERED: Duration = Duration::from_secs(60);

/// Maximum number of limits in a text; a plugin may shape each of hundreds of ports
const MAX_NAMED: usize = 12;

/// Something that the programs cannot repeat, or only for a short time
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Limit {
    Unreadable(String),
    Accounting,
    NoCard,
    SparedCards,
    Ipsec,
    IpsecOutside,
    TooManyFlows,
    TooManyHops,
    Relay,
    Detour,
    ForeignTranslation,
    MissingEntry,
    SilentEntry,
    Rule(Obstacle),
    ForeignProgram(IfName),
    TrafficControl(IfName),
    NoChecksumOffload(IfName),
    Refused(IfName),
}

/// All present limits
#[derive(Debug, Default)]
pub(super) struct Limits {
    /// The findings of the last review
    pub(super) lasting: BTreeSet<Limit>,
    /// True if all cards have the programs
    pub(super) are_cards_served: bool,
    /// The limits that reports have met, with the last time
    recent: BTreeMap<Limit, Instant>,
}

impl Limits {
    pub(super) fn note(&mut self, limits: impl IntoIterator<Item = Limit>, now: Instant) {
        self.recent.extend(limits.into_iter().map(|limit| (limit, now)));
    }

    /// A card without the programs explains a missing hop by itself
    pub(super) fn note_missing_hop(&mut self, cause: Limit, now: Instant) {
        self.note(self.are_cards_served.then_some(cause), now);
    }

    /// Returns the limits in words; none if there are none
    pub(super) fn describe(&mut self, now: Instant) -> Option<String> {
        self.recent.retain(|_limit, noted| now < *noted + REMEMBERED);
        let limits: BTreeSet<&Limit> = self.lasting.iter().chain(self.recent.keys()).collect();
        let mut phrases: Vec<String> = limits.into_iter().map(Limit::to_string).collect();
        // One rule may lie on several ways.
        let mut seen = BTreeSet::new();
        phrases.retain(|phrase| seen.insert(phrase.clone()));
        if phrases.len() > MAX_NAMED {
            let others = phrases.drain(MAX_NAMED..).count();
            phrases.push(format!("and {others} more"));
        }
        (!phrases.is_empty()).then(|| phrases.join("; "))
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable(error) => write!(f, "weaved cannot read what lies on their way ({error})"),
            Self::Accounting => write!(
                f,
                "the accounting of conntrack misses their packets \
                 (net.netfilter.nf_conntrack_acct is set; with --accelerator=off, it counts all)"
            ),
            Self::SparedCards => write!(f, "--accelerator-nics=off leaves the NICs alone"),
            Self::NoChecksumOffload(device) => write!(f, "{device} has its checksum offload turned off"),
            Self::NoCard => write!(f, "the underlay is not IPv4 over Ethernet"),
            Self::Ipsec => write!(f, "an IPsec policy covers the way to a neighbor"),
            Self::IpsecOutside => write!(
                f,
                "the host has policies of IPsec, which may cover traffic with the outside"
            ),
            Self::TooManyFlows => write!(f, "the table is full with {} flows", FlowTable::CAPACITY),
            Self::TooManyHops => write!(f, "the table of neighbors is full"),
            Self::Relay => write!(f, "this host relays frames of others"),
            Self::Detour => write!(f, "a connection passes another router between two ports"),
            Self::ForeignTranslation => write!(f, "IPVS or a helper of conntrack translates a connection"),
            Self::MissingEntry => write!(f, "a connection has no entry in the default zone of conntrack"),
            Self::SilentEntry => write!(
                f,
                "conntrack has no events for a connection, so its leases last 10 ms \
                 (with the sysctl net.netfilter.nf_conntrack_events=1, all later connections have them)"
            ),
            Self::Rule(rule) => {
                write!(f, "{rule}")?;
                if rule.way == Way::Outside {
                    write!(f, " (only for traffic with the outside)")?;
                }
                match rule.demand {
                    Demand::ShortLeases => write!(f, ", so leases last 10 ms"),
                    Demand::EachConnection => write!(f, ", so leases last a second"),
                    Demand::EachPacket => Ok(()),
                }
            }
            Self::ForeignProgram(device) => write!(f, "{device} has a BPF program of another tool"),
            Self::TrafficControl(device) => {
                write!(f, "{device} has a filter or a queue of tc, or a program of XDP")
            }
            Self::Refused(device) => write!(f, "{device} has refused the programs"),
        }
    }
}
