//! The admission of flows, and what conntrack has to know about them. All methods block.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use link::accelerator::{Flow, FlowTable, SHORT_LEASE, monotonic_now};
use netlink::netfilter::{Conntrack, Tracking};

use super::limits::Limit;

/// Longest lease of a flow
pub(super) const LONG_LEASE: Duration = Duration::from_secs(20);

/// Only judged packets renew an entry of conntrack, so its timeout spans at least this many leases
const LEASES_PER_TIMEOUT: u32 = 10;

/// Nominations after which a missing entry no longer means that the connection has just ended
const ATTEMPTS_WITHOUT_ENTRY: u32 = 3;

/// The kernel's table
#[derive(Debug)]
pub(super) struct Flows {
    table: FlowTable,
    /// True if the switch is a bridge, whose frames br_netfilter may track
    is_bridged: bool,
    /// True if weaved gets the events of conntrack
    hears_conntrack: bool,
    /// Number of admitted flows; it includes those that have ended since the table was last read
    count: usize,
    /// True if the table was empty at that reading, and has got nothing since
    is_empty: bool,
}

/// A reported flow
#[derive(Debug)]
pub(super) struct Nominee {
    pub(super) flow: Flow,
    pub(super) attempts: u32,
}

impl Flows {
    pub(super) const fn new(table: FlowTable, is_bridged: bool, hears_conntrack: bool) -> Self {
        Self {
            table,
            is_bridged,
            hears_conntrack,
            count: 0,
            is_empty: true,
        }
    }

    pub(super) const fn count(&self) -> usize {
        self.count
    }

    pub(super) fn admitted(&mut self) -> io::Result<Vec<Flow>> {
        self.select(is_admitted)
    }

    /// Admits flows, unless conntrack has to see all their packets; returns the limits that they have met
    pub(super) fn admit(&mut self, nominees: &[Nominee]) -> io::Result<BTreeSet<Limit>> {
        let conntrack = Conntrack::open()?;
        let mut limits = BTreeSet::new();
        self.is_empty = false;
        for nominee in nominees {
            // The flow is in the table before conntrack is asked. If the next connection from its port begins in
            // between, its SYN removes the flow, and so the admission cannot pass to another entry.
            match self.table.reserve(&nominee.flow) {
                Ok(true) => limits.extend(self.decide(nominee, &conntrack)?),
                Ok(false) => {}
                Err(error) if error.kind() == io::ErrorKind::ArgumentListTooLong => {
                    limits.insert(Limit::TooManyFlows);
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(limits)
    }

    /// A refused flow stays reserved until a sweep, so that it causes no further reports
    fn decide(
        &mut self,
        Nominee { flow, attempts }: &Nominee,
        conntrack: &Conntrack,
    ) -> io::Result<Option<Limit>> {
        if flow.is_relayed() {
            return Ok(Some(Limit::Relay));
        }
        if flow.routers() > 1 {
            return Ok(Some(Limit::Detour));
        }
        let mut limit = None;
        let (life, is_reply) = match self.prepare_gaps(flow, conntrack)? {
            Tracking::Untracked => {
                // This only selects the flows that share a witness, so a wrong guess costs only speed.
                let connection = flow.key().connection;
                (
                    scattered(LONG_LEASE, flow),
                    connection.source.port() < connection.destination.port(),
                )
            }
            Tracking::AllowsGaps { is_young: true, .. } if self.hears_conntrack => {
                return Ok(self.postpone(flow));
            }
            Tracking::AllowsGaps {
                is_reply,
                timeout,
                has_events,
                ..
            } if has_events && self.hears_conntrack => (
                scattered(LONG_LEASE.min(timeout / LEASES_PER_TIMEOUT), flow),
                is_reply,
            ),
            Tracking::AllowsGaps { is_reply, .. } => {
                limit = self.hears_conntrack.then_some(Limit::SilentEntry);
                (SHORT_LEASE, is_reply)
            }
            Tracking::NeedsEachPacket => return Ok(Some(Limit::ForeignTranslation)),
            Tracking::Missing if *attempts >= ATTEMPTS_WITHOUT_ENTRY => return Ok(Some(Limit::MissingEntry)),
            Tracking::Missing | Tracking::NotEstablished => return Ok(self.postpone(flow)),
        };
        self.count += usize::from(self.table.admit(flow, life, is_reply)?);
        Ok(limit)
    }

    /// Lets the programs report a flow again, which is no limit
    fn postpone(&mut self, flow: &Flow) -> Option<Limit> {
        self.table.remove(flow);
        None
    }

    /// Gives the connections of the flows with these ids their long timeout back
    pub(super) fn correct_timeouts(&self, ids: &[u64]) -> io::Result<()> {
        self.correct(ids.iter().filter_map(|id| self.table.get(*id)))
    }

    /// Removes the flows that have had no judged packet for this time
    pub(super) fn remove_idle(&mut self, idle_time: Duration) -> io::Result<()> {
        let now = monotonic_now();
        let idle = self.select(|flow| now.saturating_sub(flow.judged_at()) >= idle_time)?;
        for flow in &idle {
            self.table.remove(flow);
            self.count -= usize::from(is_admitted(flow));
        }
        match idle.is_empty() {
            true => Ok(()),
            false => self.correct(idle.into_iter().filter(Flow::has_gaps)),
        }
    }

    /// Tries all flows, and returns the first failure
    fn correct(&self, flows: impl Iterator<Item = Flow>) -> io::Result<()> {
        let conntrack = Conntrack::open()?;
        let mut connections = BTreeSet::new();
        let mut outcome = Ok(());
        for flow in flows.filter(|flow| connections.insert(flow.connection_id())) {
            let corrected = self.prepare_gaps(&flow, &conntrack).map(drop);
            outcome = outcome.and(corrected);
        }
        outcome
    }

    fn prepare_gaps(&self, flow: &Flow, conntrack: &Conntrack) -> io::Result<Tracking> {
        conntrack.prepare_gaps(&flow.key().connection, &flow.route().connection, self.is_bridged)
    }

    /// Reads the whole table
    fn select(&mut self, is_chosen: impl Fn(&Flow) -> bool) -> io::Result<Vec<Flow>> {
        let mut chosen = Vec::new();
        // The kernel would visit all buckets even then.
        if self.is_empty {
            return Ok(chosen);
        }
        let mut count = 0;
        let mut is_empty = true;
        self.table.for_each(|flow| {
            is_empty = false;
            count += usize::from(is_admitted(&flow));
            if is_chosen(&flow) {
                chosen.push(flow);
            }
        })?;
        self.count = count;
        self.is_empty = is_empty;
        Ok(chosen)
    }
}

const fn is_admitted(flow: &Flow) -> bool {
    !flow.life().is_zero()
}

/// Returns between half and all of a time, so that leases which begin together end apart
fn scattered(longest: Duration, flow: &Flow) -> Duration {
    let reduction = longest / 512 * u32::from(flow.id() as u8);
    longest.saturating_sub(reduction).max(SHORT_LEASE)
}
