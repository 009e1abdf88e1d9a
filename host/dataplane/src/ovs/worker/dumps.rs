//! Dumps of the kernel's flows: when one is due, and the requests that wait for its counters.

use std::time::{Duration, Instant};

use odp::{Datapath, Dpif, FlowTable, RequestError, Upcalls};

use super::Worker;
use crate::ovs::messages::Request;
use crate::ovs::reader::CountedFlow;

/// Interval of dumps, which show the age of flows and changes by other programs
pub(super) const DUMP_INTERVAL: Duration = Duration::from_secs(30);

/// The running dump, and the next one
pub(super) struct Dumps<W> {
    /// Start of the running dump
    running: Option<Instant>,
    /// Start of the last complete dump
    last: Option<Instant>,
    next: Instant,
    for_running: Vec<Request<W>>,
    for_next: Vec<Request<W>>,
}

impl<W> Dumps<W> {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            running: None,
            last: None,
            next: now + DUMP_INTERVAL,
            for_running: Vec::new(),
            for_next: Vec::new(),
        }
    }

    /// Returns the time of the next dump; none while one runs
    pub(super) fn due(&self) -> Option<Instant> {
        self.running.is_none().then_some(self.next)
    }

    /// Has the next dump begin as soon as possible
    pub(super) const fn hasten(&mut self, now: Instant) {
        self.next = now;
    }
}

impl<D: Dpif + FlowTable, U: Upcalls> Worker<D, U> {
    /// Runs a request with counters that are no older than this time for each flow, so that dumps take a bounded
    /// share of a CPU
    pub(in crate::ovs) fn with_counters(
        &mut self,
        age_per_flow: Duration,
        request: Request<Self>,
        now: Instant,
    ) {
        let age = age_per_flow * u32::try_from(self.switch.flow_count()).unwrap_or(u32::MAX);
        if self.dumps.last.is_some_and(|last| now < last + age) {
            return request(self, now);
        }
        self.dumps.for_next.push(request);
        self.dumps.hasten(now);
    }

    /// Returns the datapath to dump, if that is due; the dump has to end with [`Self::end_dump`]
    pub(super) fn begin_dump(&mut self, now: Instant) -> Option<Datapath> {
        self.dumps.due().filter(|due| *due <= now)?;
        self.dumps.running = Some(now);
        self.dumps.next = now + DUMP_INTERVAL;
        self.dumps.for_running = std::mem::take(&mut self.dumps.for_next);
        Some(self.datapath.clone())
    }

    /// Handles a part of the running dump
    pub(in crate::ovs) fn take_dumped(&mut self, flows: Vec<CountedFlow>, now: Instant) {
        let requested = self.dumps.running.unwrap_or(now);
        for counted in flows {
            self.count(&counted, requested);
            self.switch.flow_seen(counted.flow, requested, now);
        }
    }

    /// Ends the running dump, and answers the requests that have waited for it
    pub(in crate::ovs) fn end_dump(&mut self, result: Result<(), RequestError>, now: Instant) {
        let requested = self.dumps.running.take().unwrap_or(now);
        match result {
            Ok(()) => {
                self.dumps.last = Some(requested);
                self.switch.dump_ended(requested, now);
                self.traffic.forget_older(requested);
            }
            // The repair of the datapath reports this.
            Err(error @ RequestError::DatapathGone) => {
                log::debug!("cannot read the datapath's flows: {error}")
            }
            Err(error) => log::error!(
                "cannot read the datapath's flows: {:#}",
                anyhow::Error::from(error)
            ),
        }
        for request in std::mem::take(&mut self.dumps.for_running) {
            request(self, now);
        }
    }
}
