//! Messages of other tasks to the switch thread.

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Instant;

use control::OutgoingHeartbeat;
use nix::sys::eventfd::EventFd;

use crate::backend::Change;

/// A message to the worker `W`
pub(super) enum Message<W> {
    Change(Change),
    Heartbeat(OutgoingHeartbeat),
    Request(Request<W>),
}

/// A function that runs on the thread with the time of its turn, and sends its own reply
pub(super) type Request<W> = Box<dyn FnOnce(&mut W, Instant) + Send>;

/// State shared by the switch thread and its handles
#[derive(Debug)]
pub(super) struct Signals {
    /// Readable after a message was sent
    pub(super) wake: EventFd,
    pub(super) stopping: AtomicBool,
    /// Number of heartbeats dropped because the queue of messages was full
    pub(super) unsent_heartbeats: AtomicU64,
}

impl Signals {
    /// Has the switch thread read its messages
    pub(super) fn wake(&self) {
        // Fails only after 2^64 wakes without a read.
        let _readable_already = self.wake.write(1);
    }
}
