//! The admission of flows. All methods block.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use link::accelerator::{Flow, FlowTable, SHORT_LEASE, TailTable, monotonic_now};
use netlink::netfilter::{Conntrack, Timeout, Tracking, Transport};

use super::limits::Limit;
use super::tails::Tails;

/// Longest lease of a flow
pub(super) const LONG_LEASE: Duration = Duration::from_secs(20);

/// Delay of a change without an event, as in `flows.h`, and so the longest lease of whatever has no witness
pub(super) const WITNESS_LIFE: Duration = Duration::from_secs(1);

/// First port that Linux gives to clients by default
const FIRST_CLIENT_PORT: u16 = 32_768;

/// Only judged packets renew an entry of conntrack, so its timeout spans at least this many leases
const LEASES_PER_TIMEOUT: u32 = 10;

/// The timeouts that any judged segment may give an established connection
const TCP_TIMEOUTS: [Timeout; 3] = [
    Timeout::Established,
    Timeout::Unacknowledged,
    Timeout::Retransmitted,
];

/// Age up to which conntrack takes no exchange of datagrams for a stream
const YOUTH: Duration = Duration::from_secs(2);

/// Nominations after which a missing entry no longer means that the connection has just ended
const ATTEMPTS_WITHOUT_ENTRY: u32 = 3;

/// The kernel's table
#[derive(Debug)]
pub(super) struct Flows {
    table: FlowTable,
    pub(super) tails: Tails,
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
    pub(super) const fn new(
        table: FlowTable,
        tails: TailTable,
        is_bridged: bool,
        hears_conntrack: bool,
    ) -> Self {
        Self {
            table,
            tails: Tails::new(tails),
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
            let decided = self.table.reserve(&nominee.flow).and_then(|is_new| match is_new {
                true => self.decide(nominee, &conntrack),
                false => Ok(None),
            });
            match decided {
                Ok(limit) => limits.extend(limit),
                Err(error) if error.kind() == io::ErrorKind::ArgumentListTooLong => {
                    limits.insert(Limit::TooManyFlows);
                    break;
                }
                // The kernel refills the memory for a table only after a delay. A flow that stayed reserved would
                // cause no report until a sweep.
                Err(error) => {
                    log::debug!("cannot admit a flow to the accelerator: {error}");
                    self.postpone(&nominee.flow);
                }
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
        let connection = flow.key().connection;
        match conntrack.begin_gaps(&connection, &flow.route().connection, self.is_bridged)? {
            Tracking::Untracked => {
                // This selects the flows that share a witness. If it is wrong, those to several servers would.
                let ports = [connection.source.port(), connection.destination.port()];
                let is_reply = ports[0] < ports[1];
                let has_fixed_ports = connection.transport == Transport::Udp
                    && ports.iter().all(|port| *port < FIRST_CLIENT_PORT);
                let life = match has_fixed_ports {
                    true => WITNESS_LIFE,
                    false => scattered(LONG_LEASE, flow),
                };
                self.count += usize::from(self.table.admit(flow, life, is_reply)?);
                Ok(None)
            }
            Tracking::AllowsGaps {
                is_reply,
                timeout,
                has_events,
                is_young,
            } => {
                let shortest_timeout = match connection.transport {
                    Transport::Tcp => TCP_TIMEOUTS.map(|it| conntrack.timeout(it)).into_iter().min(),
                    Transport::Udp => None,
                };
                let longest_life = LONG_LEASE.min(shortest_timeout.unwrap_or(timeout) / LEASES_PER_TIMEOUT);
                self.tails.follow(flow, longest_life)?;
                // Conntrack has to see a datagram right after the youth of an exchange.
                let life = match has_events && self.hears_conntrack && !is_young {
                    true => scattered(longest_life, flow),
                    false => SHORT_LEASE,
                };
                let expiry = match is_young && self.hears_conntrack {
                    true => monotonic_now() + YOUTH,
                    false => Duration::MAX,
                };
                self.count += usize::from(self.table.admit_until(flow, life, is_reply, expiry)?);
                Ok((self.hears_conntrack && !has_events).then_some(Limit::SilentEntry))
            }
            Tracking::NeedsEachPacket => Ok(Some(Limit::ForeignTranslation)),
            Tracking::Missing if *attempts >= ATTEMPTS_WITHOUT_ENTRY => Ok(Some(Limit::MissingEntry)),
            Tracking::Missing | Tracking::NotEstablished => Ok(self.postpone(flow)),
        }
    }

    /// Lets the programs report a flow again, which is no limit
    fn postpone(&mut self, flow: &Flow) -> Option<Limit> {
        self.table.remove(flow);
        None
    }

    /// Removes the flows that have had no judged packet for this time, and corrects the entries that have fallen silent
    pub(super) fn remove_idle(&mut self, idle_time: Duration) -> io::Result<()> {
        let now = monotonic_now();
        let idle = self.select(|flow| now.saturating_sub(flow.judged_at()) >= idle_time)?;
        for flow in &idle {
            self.table.remove(flow);
            self.count -= usize::from(is_admitted(flow));
        }
        self.tails.sweep(idle_time)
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
