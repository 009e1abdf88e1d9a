//! State shared by the packet threads.

use std::io::{IoSlice, Write as _};
use std::os::fd::{AsFd as _, BorrowedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Instant;

use arc_swap::ArcSwap;
use control::{HeartbeatDrops, Session};
use fallback_sleeve::VnetHeader;
use link::tap::Tap;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::eventfd::EventFd;
use overlay::{Forwarding, MacTable};
use path::vlan::Tags;
use tokio::sync::mpsc;

use super::counters::{Drop, Drops};
use super::polling::Polling;
use super::socket::UdpSocket;
use crate::Event;
use crate::strays::Strays;
use crate::switch_drops::SwitchDrops;

/// Milliseconds between attempts to read a deleted TAP, which is always readable, with an error
const PAUSE: u16 = 10;
/// Milliseconds between attempts to read frames before [`Shared::reads`], or to send frames without a key
pub(super) const RETRY: u16 = 3;

/// State shared by the threads
#[derive(Debug)]
pub(super) struct Shared {
    /// Socket for heartbeats
    pub(super) udp: Arc<UdpSocket>,
    /// Device that frames are read from and written to
    pub(super) tap: Tap,
    pub(super) forwarding: ArcSwap<Forwarding<Arc<Session>>>,
    pub(super) macs: Arc<MacTable>,
    pub(super) strays: Arc<Strays>,
    pub(super) flooded: Arc<overlay::FloodedTunnels>,
    pub(super) drops: Drops,
    pub(super) heartbeat_drops: HeartbeatDrops,
    pub(super) switch_drops: Arc<SwitchDrops>,
    pub(super) control: mpsc::Sender<Event>,
    pub(super) fragment_id: AtomicU32,
    pub(super) started: Instant,
    /// Set once frames of containers may be read
    pub(super) reads: AtomicBool,
    pub(super) stopping: AtomicBool,
    pub(super) stop: EventFd,
}

impl Shared {
    /// Waits until `fd` is readable, or the sleeve has to stop, at most for `limit`
    pub(super) fn wait(&self, fd: BorrowedFd<'_>, limit: PollTimeout, polling: &mut Polling) {
        // The event is never read, so it wakes every thread.
        let mut fds = [
            PollFd::new(fd, PollFlags::POLLIN),
            PollFd::new(self.stop.as_fd(), PollFlags::POLLIN),
        ];
        let look = || {
            std::thread::yield_now();
            poll(&mut fds, PollTimeout::ZERO) != Ok(0)
        };
        if !polling.poll(Instant::now, look) {
            let _interrupted = poll(&mut fds, limit);
        }
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::SeqCst)
    }

    /// Waits until frames of containers may be read; returns false once the sleeve has to stop
    pub(super) fn wait_reads(&self) -> bool {
        while !self.reads.load(Ordering::SeqCst) && !self.is_stopping() {
            self.wait_stop(RETRY);
        }
        !self.is_stopping()
    }

    /// Waits for [`PAUSE`], or until the sleeve has to stop
    pub(super) fn pause(&self) {
        self.wait_stop(PAUSE);
    }

    fn wait_stop(&self, limit: u16) {
        let mut stop = [PollFd::new(self.stop.as_fd(), PollFlags::POLLIN)];
        let _interrupted = poll(&mut stop, limit);
    }

    /// Returns the seconds since the start, the clock of the MAC table
    pub(super) fn tick(&self, now: Instant) -> u32 {
        now.saturating_duration_since(self.started).as_secs() as u32
    }

    /// Writes a frame to the TAP, with tags after its addresses
    pub(super) fn inject(&self, frame: &[u8], tags: Tags) {
        let (addresses, rest) = frame.split_at(frame.len().min(12));
        let vnet = VnetHeader::default().emit();
        self.write(&[
            IoSlice::new(&vnet),
            IoSlice::new(addresses),
            IoSlice::new(tags.as_bytes()),
            IoSlice::new(rest),
        ]);
    }

    pub(super) fn write(&self, slices: &[IoSlice<'_>]) {
        if let Err(error) = (&self.tap.writer).write_vectored(slices) {
            log::debug!("writing the TAP: {error}");
            self.drops.count(Drop::TapRefused);
        }
    }
}
