//! Messages of other tasks to the switch thread.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64};

use api::{DatapathStats, DropReason, Traffic};
use control::TopologyRoutes;
use control::{Fastdp, Path};
use control::{FlowDump, MacLocation, OutgoingHeartbeat};
use model::{IfName, PeerName};
use nix::sys::eventfd::EventFd;
use tokio::sync::oneshot;

use crate::dry_run::{Frame, SwitchDecision};

/// Sender of the reply to a request; the error is for people
pub(super) type ReplySender<T> = oneshot::Sender<Result<T, String>>;

pub(super) enum Message {
    SetFastdp(PeerName, Option<Fastdp>),
    SetPath(PeerName, Option<Path>),
    SetRoutes(TopologyRoutes),
    SendHeartbeat(OutgoingHeartbeat),
    ReconcileFlows,
    AddPort(IfName, ReplySender<()>),
    RestoreDatapath(ReplySender<bool>),
    ReadStatus(ReplySender<Status>),
    DumpFlows(ReplySender<FlowDump>),
    DryRun(Frame, ReplySender<SwitchDecision>),
    ReadTraffic(oneshot::Sender<BTreeMap<PeerName, Traffic>>),
    ListMacs(oneshot::Sender<Vec<MacLocation>>),
}

/// Statistics of the datapath
#[derive(Debug, Default)]
pub(super) struct Status {
    pub(super) stats: DatapathStats,
    pub(super) drops: BTreeMap<DropReason, u64>,
}

/// State shared by the switch thread and its handles
#[derive(Debug)]
pub(super) struct Signals {
    /// Readable after a message was sent
    pub(super) wake: EventFd,
    pub(super) stopping: AtomicBool,
    /// Number of heartbeats dropped because the queue of messages was full
    pub(super) unsent_heartbeats: AtomicU64,
}
