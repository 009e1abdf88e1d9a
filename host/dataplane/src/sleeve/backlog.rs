//! The frames that a packet thread cannot keep up with.
//!
//! ```text
//!            the kernel's queue has not been empty for 20 ms, and has several flows
//!  ┌────────┐ ──────────────────────────────────────────────────────────────────► ┌──────────┐
//!  │ Direct │                                                                     │ Queuing │
//!  └────────┘ ◄────────────────────────────────────────────────────────────────── └──────────┘
//!                                   both queues are empty
//! ```
//! The kernel has one queue for all containers. An overloaded thread reads that faster than it forwards, so that
//! frames wait in a [`FairQueue`] instead. This costs a copy, which a flow that delays only itself is spared.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{IoSlice, Write as _};
use std::time::{Duration, Instant};

use fallback_sleeve::VnetHeader;
use path::headers::{ADDRESSES, IPPROTO_TCP, IPPROTO_UDP, Network, Version, ipv4, long, word};

use super::fair_queue::{FairQueue, MAX_WAIT};

/// Time without an empty queue from which a thread is overloaded
const OVERLOAD: Duration = Duration::from_millis(20);

/// Time for which a second flow counts, longer than the pauses of a ping
const COMPANY: Duration = Duration::from_secs(5);

/// Bytes that are forwarded before the thread reads again
const TURN: usize = 128 << 10;

/// Number of turns without an empty queue that a single pause of the process does not explain
const MANY_TURNS: u32 = 16;

/// The load of one thread
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// Start of the first turn after the kernel's queue was empty
    busy_since: Option<Instant>,
    busy_turns: u32,
    /// Start of the present turn; none unless the thread is overloaded
    overloaded_at: Option<Instant>,
    last_flow: Option<u64>,
    shared_until: Option<Instant>,
    /// None while frames are forwarded directly
    queue: Option<FairQueue>,
    /// The last queue with its buffers, while the overload may return
    spare: Option<FairQueue>,
    hasher: RandomState,
}

impl Backlog {
    /// Begins a turn, in which the thread reads some frames and then calls [`Self::end_turn`]
    pub(super) fn begin_turn(&mut self, now: Instant) {
        let is_behind = now >= *self.busy_since.get_or_insert(now) + OVERLOAD;
        self.overloaded_at = (is_behind || self.queue.is_some()).then_some(now);
        self.busy_turns = self.busy_turns.saturating_add(1);
        self.spare
            .take_if(|_spare| self.shared_until.is_none_or(|until| until <= now));
    }

    /// Returns true if the next turn must not wait for a frame
    pub(super) const fn is_busy(&self) -> bool {
        self.queue.is_some() || self.busy_since.is_some()
    }

    /// Returns true if the thread has not even managed to read all frames for a long time
    pub(super) fn is_overrun(&self) -> bool {
        let times = self.busy_since.zip(self.overloaded_at);
        self.busy_turns > MANY_TURNS && times.is_some_and(|(since, now)| now > since + MAX_WAIT)
    }

    /// Takes a frame that begins with its vnet header; returns false if the caller has to forward it now
    pub(super) fn defer(&mut self, parts: &[IoSlice<'_>]) -> bool {
        let Some(now) = self.overloaded_at else {
            return false;
        };
        let flow = self.flow_of(parts);
        if self.last_flow.replace(flow).is_some_and(|last| last != flow) {
            self.shared_until = Some(now + COMPANY);
        }
        if self.queue.is_none() && self.shared_until.is_none_or(|until| until <= now) {
            return false;
        }
        self.queue
            .get_or_insert_with(|| self.spare.take().unwrap_or_else(FairQueue::new))
            .push(flow, parts, now);
        true
    }

    /// Forwards some deferred frames; returns the number of dropped ones
    pub(super) fn end_turn(&mut self, has_read_all: bool, forward: impl FnMut(&[u8])) -> u64 {
        if has_read_all {
            self.busy_since = None;
            self.busy_turns = 0;
        }
        let Some((queue, now)) = self.queue.as_mut().zip(self.overloaded_at) else {
            return 0;
        };
        queue.serve(TURN, now, forward);
        let dropped = queue.take_dropped();
        if has_read_all && queue.is_empty() {
            self.spare = self.queue.take();
        }
        dropped
    }

    /// Forwards all deferred frames
    pub(super) fn finish(&mut self, mut forward: impl FnMut(&[u8])) {
        while self.queue.is_some() {
            self.end_turn(true, &mut forward);
        }
    }

    fn flow_of(&self, parts: &[IoSlice<'_>]) -> u64 {
        let mut head = [0; 128];
        let _as_much_as_fits = head.as_mut_slice().write_vectored(parts);
        let frame = &head[VnetHeader::LEN..];
        let Some(network) = Network::find(frame) else {
            return self.hasher.hash_one(&frame[..ADDRESSES]);
        };
        let protocol = network.protocol(frame);
        // Only the first fragment has ports, and all have to stay together.
        let is_fragment = network.version == Version::V4
            && word(frame, network.l3 + ipv4::FRAGMENT).is_some_and(|field| field & ipv4::FRAGMENTED != 0);
        let has_ports = matches!(protocol, Some(IPPROTO_TCP | IPPROTO_UDP)) && !is_fragment;
        let ports = network
            .header_end(frame)
            .filter(|_end| has_ports)
            .and_then(|end| long(frame, end));
        self.hasher.hash_one((network.addresses(frame), protocol, ports))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defers_frames_only_under_overload_with_several_flows() {
        let now = Instant::now();
        let mut backlog = Backlog::default();
        let one = [IoSlice::new(&[1; 70])];
        let other = [IoSlice::new(&[2; 70])];
        backlog.begin_turn(now);
        assert!(!backlog.defer(&one) && !backlog.defer(&other));
        backlog.end_turn(false, |_frame| unreachable!());

        backlog.begin_turn(now + OVERLOAD);
        assert!(!backlog.defer(&one) && !backlog.defer(&one));
        assert!(backlog.defer(&other) && backlog.defer(&one));
        let mut forwarded = Vec::new();
        assert_eq!(backlog.end_turn(true, |frame| forwarded.push(frame[0])), 0);
        assert_eq!(forwarded, [2, 1]);

        assert!(!backlog.is_busy());
        backlog.begin_turn(now + 3 * OVERLOAD);
        assert!(!backlog.defer(&one));
    }
}
