//! A queue for each flow, served in turns of equal bytes. A flow that had nothing queued comes first (RFC 8290).

use std::collections::VecDeque;
use std::io::IoSlice;
use std::time::{Duration, Instant};

/// Maximum time that a frame waits: two periods of a CPU limit, so that a single pause drops nothing
pub(super) const MAX_WAIT: Duration = Duration::from_millis(200);

/// Maximum memory for frames
const MAX_BYTES: usize = 4 << 20;

/// Number of queues; flows whose hashes collide share one
const FLOWS: usize = 1024;

/// Bytes of a turn, enough for a batch of small frames
const QUANTUM: isize = 16 << 10;

/// Cost of a frame beside its bytes, in both memory and time
const FRAME_COST: usize = 256;

/// Buffers of this size are used again, since the allocator would map new pages for each
const LARGE_BUFFER: usize = 65 << 10;

/// Frames that wait for a thread
#[derive(Debug)]
pub(super) struct FairQueue {
    flows: Vec<Flow>,
    /// Flows in their first turn
    new: VecDeque<usize>,
    old: VecDeque<usize>,
    bytes: usize,
    spare: Vec<Vec<u8>>,
    dropped: u64,
}

#[derive(Debug, Clone, Default)]
struct Flow {
    /// With the times of their arrival
    frames: VecDeque<(Instant, Vec<u8>)>,
    bytes: usize,
    /// Rest of its turn
    credit: isize,
    is_listed: bool,
}

impl FairQueue {
    pub(super) fn new() -> Self {
        Self {
            flows: vec![Flow::default(); FLOWS],
            new: VecDeque::new(),
            old: VecDeque::new(),
            bytes: 0,
            spare: Vec::new(),
            dropped: 0,
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Returns the number of frames that were dropped since the last call
    pub(super) fn take_dropped(&mut self) -> u64 {
        std::mem::take(&mut self.dropped)
    }

    /// Appends a copy of a frame; the longest queue makes room for it
    pub(super) fn push(&mut self, hash: u64, parts: &[IoSlice<'_>], now: Instant) {
        let len = parts.iter().map(|part| part.len()).sum();
        let mut frame = match len > LARGE_BUFFER / 2 {
            true => self
                .spare
                .pop()
                .unwrap_or_else(|| Vec::with_capacity(LARGE_BUFFER)),
            false => Vec::with_capacity(len),
        };
        parts.iter().for_each(|part| frame.extend_from_slice(part));
        let index = hash as usize % FLOWS;
        let flow = &mut self.flows[index];
        flow.bytes += cost(&frame);
        self.bytes += cost(&frame);
        flow.frames.push_back((now, frame));
        if !std::mem::replace(&mut flow.is_listed, true) {
            flow.credit = QUANTUM;
            self.new.push_back(index);
        }
        while self.bytes > MAX_BYTES {
            self.shorten_longest();
        }
    }

    /// Passes frames to `forward` until they have cost this number of bytes
    pub(super) fn serve(&mut self, mut budget: usize, now: Instant, mut forward: impl FnMut(&[u8])) {
        while budget > 0
            && let Some(index) = self.next_flow()
            && let Some((arrival, frame)) = self.pop(index)
        {
            if now > arrival + MAX_WAIT {
                self.dropped += 1;
            } else {
                forward(&frame);
                self.flows[index].credit -= cost(&frame).cast_signed();
                budget = budget.saturating_sub(cost(&frame));
            }
            self.recycle(frame);
        }
    }

    /// Returns the flow with frames whose turn it is
    fn next_flow(&mut self) -> Option<usize> {
        loop {
            let is_new = !self.new.is_empty();
            let list = if is_new { &mut self.new } else { &mut self.old };
            let index = *list.front()?;
            let flow = &mut self.flows[index];
            if flow.credit > 0 && !flow.frames.is_empty() {
                return Some(index);
            }
            list.pop_front();
            if flow.credit <= 0 {
                flow.credit += QUANTUM;
                self.old.push_back(index);
            } else if is_new {
                // It waits for one round, or a flow with the right pauses would always come first.
                self.old.push_back(index);
            } else {
                *flow = Flow::default();
            }
        }
    }

    /// Drops the oldest frames, of whose loss the sender learns soonest; several pay for the search
    fn shorten_longest(&mut self) {
        let listed = self.new.iter().chain(&self.old).copied();
        let longest = listed
            .max_by_key(|index| self.flows[*index].bytes)
            .expect("flows with frames are listed");
        let target = self.bytes.saturating_sub(QUANTUM.cast_unsigned());
        while self.bytes > target
            && let Some((_arrival, frame)) = self.pop(longest)
        {
            self.dropped += 1;
            self.recycle(frame);
        }
    }

    fn pop(&mut self, index: usize) -> Option<(Instant, Vec<u8>)> {
        let flow = &mut self.flows[index];
        let (arrival, frame) = flow.frames.pop_front()?;
        flow.bytes -= cost(&frame);
        self.bytes -= cost(&frame);
        Some((arrival, frame))
    }

    fn recycle(&mut self, mut frame: Vec<u8>) {
        if frame.capacity() >= LARGE_BUFFER {
            frame.clear();
            self.spare.push(frame);
        }
    }
}

const fn cost(frame: &[u8]) -> usize {
    frame.len() + FRAME_COST
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(queue: &mut FairQueue, flow: u8, number: u8, len: usize, now: Instant) {
        queue.push(
            flow.into(),
            &[IoSlice::new(&[flow, number]), IoSlice::new(&vec![0; len])],
            now,
        );
    }

    fn served(queue: &mut FairQueue, budget: usize, now: Instant) -> Vec<(u8, u8)> {
        let mut frames = Vec::new();
        queue.serve(budget, now, |frame| frames.push((frame[0], frame[1])));
        frames
    }

    #[test]
    fn a_small_flow_passes_a_full_queue_and_the_bulk_flow_keeps_its_order() {
        let now = Instant::now();
        let mut queue = FairQueue::new();
        push(&mut queue, 2, 0, 100, now);
        (0..200).for_each(|number| push(&mut queue, 1, number, 64_000, now));
        push(&mut queue, 3, 0, 100, now);
        assert!(queue.bytes <= MAX_BYTES);

        let mut frames = served(&mut queue, usize::MAX, now);
        assert_eq!((frames.remove(2), frames.remove(0)), ((3, 0), (2, 0)));
        let dropped = queue.take_dropped() as u8;
        assert_eq!(frames, Vec::from_iter((dropped..200).map(|number| (1, number))));
        assert!(queue.is_empty());
    }

    #[test]
    fn flows_get_equal_bytes() {
        let now = Instant::now();
        let mut queue = FairQueue::new();
        (0..20).for_each(|number| push(&mut queue, 1, number, 60_000, now));
        (0..200).for_each(|number| push(&mut queue, 2, number, 6_000, now));
        let frames = served(&mut queue, 1_200_000, now);
        let large = frames.iter().filter(|(flow, _)| *flow == 1).count();
        assert!(large.abs_diff(10) <= 1, "{large}");
    }

    #[test]
    fn drops_only_frames_that_have_waited_too_long() {
        let now = Instant::now();
        let later = now + Duration::from_millis(1);
        let mut queue = FairQueue::new();
        push(&mut queue, 1, 0, 100, now);
        push(&mut queue, 1, 1, 100, later);
        assert_eq!(served(&mut queue, usize::MAX, later + MAX_WAIT), [(1, 1)]);
        assert_eq!(queue.take_dropped(), 1);
    }
}
