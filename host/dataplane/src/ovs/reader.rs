//! The thread that dumps flows, so that no heartbeat waits for a dump.

use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};

use anyhow::Context as _;
use odp::{Datapath, FlowTable as _, Odp, RequestError, monotonic_ms};
use openvswitch_sys::{Flow, FlowStats};
use overlay::DumpedFlow;

use super::Worker;
use super::messages::{Message, Request, Signals};

/// Number of flows that the switch thread handles at once
const FLOWS_PER_PART: usize = 256;
/// Number of dumps that may wait; each client of the API asks for one at a time
const WAITING_DUMPS: usize = 64;

type Job = Box<dyn FnOnce(&mut Odp) + Send>;

/// Handle of the thread, which ends with its last handle
#[derive(Debug, Clone)]
pub(super) struct Reader {
    jobs: SyncSender<Job>,
    messages: SyncSender<Message<Worker>>,
    signals: Arc<Signals>,
}

/// A flow of the kernel with its counters
pub(super) struct CountedFlow {
    pub(super) flow: DumpedFlow,
    pub(super) stats: FlowStats,
}

impl From<Flow> for CountedFlow {
    fn from(flow: Flow) -> Self {
        let now_ms = flow.used.map_or(0, |_used| monotonic_ms());
        Self {
            stats: flow.stats,
            flow: DumpedFlow::new(flow, now_ms),
        }
    }
}

impl Reader {
    pub(super) fn start(
        messages: SyncSender<Message<Worker>>,
        signals: Arc<Signals>,
    ) -> anyhow::Result<Self> {
        let mut odp = Odp::open().context("cannot open the socket for dumps of flows")?;
        let (jobs, waiting) = sync_channel::<Job>(WAITING_DUMPS);
        std::thread::Builder::new()
            .name("flow-dumps".into())
            .spawn(move || waiting.into_iter().for_each(|job| job(&mut odp)))
            .context("cannot start the thread for dumps of flows")?;
        Ok(Self {
            jobs,
            messages,
            signals,
        })
    }

    /// Passes all flows to the switch thread, part by part; returns false if too many dumps wait
    pub(super) fn audit(&self, datapath: Datapath) -> bool {
        let (messages, signals) = (self.messages.clone(), Arc::clone(&self.signals));
        // Waiting for each part bounds the memory, and gives upcalls their turn.
        let run_on_switch = move |request: Request<Worker>| {
            let (done, wait) = sync_channel::<()>(0);
            let message = Message::Request(Box::new(move |worker, now| {
                request(worker, now);
                drop(done);
            }));
            drop(messages.send(message));
            signals.wake();
            let _always_closed = wait.recv();
        };
        self.run(move |odp| {
            let mut part = Vec::new();
            let result = odp.stream_flows(&datapath, |flow| {
                part.push(CountedFlow::from(flow));
                if part.len() == FLOWS_PER_PART {
                    let full = std::mem::take(&mut part);
                    run_on_switch(Box::new(move |worker, now| worker.take_dumped(full, now)));
                }
            });
            run_on_switch(Box::new(move |worker, now| {
                worker.take_dumped(part, now);
                worker.end_dump(result, now);
            }));
        })
    }

    /// Calls `reply` with those flows that `keeps` selects; returns false if too many dumps wait
    pub(super) fn list(
        &self,
        datapath: Datapath,
        keeps: fn(&Flow) -> bool,
        reply: impl FnOnce(Result<Vec<Flow>, RequestError>) + Send + 'static,
    ) -> bool {
        self.run(move |odp| {
            let mut flows = Vec::new();
            let result = odp.stream_flows(&datapath, |flow| flows.extend(Some(flow).filter(keeps)));
            reply(result.map(|()| flows));
        })
    }

    fn run(&self, job: impl FnOnce(&mut Odp) + Send + 'static) -> bool {
        self.jobs.try_send(Box::new(job)).is_ok()
    }
}
