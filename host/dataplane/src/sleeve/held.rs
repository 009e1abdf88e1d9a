//! Frames that wait for the key of their neighbor, which restarts or has just connected.
//!
//! The neighbor receives nothing during its restart. Frames wait here, in order, until it offers a new key.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use control::Session;
use fallback_sleeve::VnetHeader;
use model::Vni;

/// Maximum memory for the frames of one thread
const MAX_BYTES: usize = 4 << 20;
/// Maximum time that a frame waits: the default time for which a restarting neighbor is held
const MAX_AGE: Duration = Duration::from_secs(5);

/// A frame from the TAP or from another neighbor; a waiting one owns its bytes
#[derive(Debug, Clone, Copy)]
pub(super) struct Frame<B> {
    pub(super) vni: Vni,
    pub(super) vnet: VnetHeader,
    pub(super) bytes: B,
    /// Number of tags to remove
    pub(super) strip: usize,
}

/// The waiting frames of a thread
#[derive(Debug, Default)]
pub(super) struct Held {
    queues: Vec<Queue>,
    bytes: usize,
}

#[derive(Debug)]
struct Queue {
    session: Arc<Session>,
    /// With the times of their arrival
    frames: VecDeque<(Instant, Frame<Vec<u8>>)>,
}

impl Held {
    /// Returns true if no neighbor lacks a key
    pub(super) const fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    /// Returns true if frames wait
    pub(super) fn is_waiting(&self) -> bool {
        self.bytes > 0
    }

    /// Appends a copy of a frame; returns false if it cannot wait
    pub(super) fn push(&mut self, session: &Arc<Session>, frame: Frame<&[u8]>, now: Instant) -> bool {
        let place = self.place(session).unwrap_or_else(|| {
            self.queues.push(Queue {
                session: Arc::clone(session),
                frames: VecDeque::new(),
            });
            self.queues.len() - 1
        });
        let Some(queue) = self.queues.get_mut(place) else {
            return false;
        };
        if self.bytes + frame.bytes.len() > MAX_BYTES {
            return false;
        }
        self.bytes += frame.bytes.len();
        queue.frames.push_back((
            now,
            Frame {
                vni: frame.vni,
                vnet: frame.vnet,
                bytes: frame.bytes.to_vec(),
                strip: frame.strip,
            },
        ));
        true
    }

    /// Removes the frames of a neighbor
    pub(super) fn take(&mut self, session: &Arc<Session>) -> VecDeque<Frame<Vec<u8>>> {
        let frames = self
            .place(session)
            .map(|place| self.queues.swap_remove(place).frames);
        let frames = frames
            .into_iter()
            .flatten()
            .map(|(_arrival, frame)| frame)
            .collect();
        self.bytes -= length(&frames);
        frames
    }

    fn place(&self, session: &Arc<Session>) -> Option<usize> {
        self.queues
            .iter()
            .position(|queue| Arc::ptr_eq(&queue.session, session))
    }

    /// Returns a neighbor that has a key meanwhile
    pub(super) fn ready(&self) -> Option<Arc<Session>> {
        let mut sessions = self.queues.iter().map(|queue| &queue.session);
        sessions.find(|session| session.sealer().is_some()).cloned()
    }

    /// Drops the frames that have waited for too long, and returns their number
    pub(super) fn expire(&mut self, now: Instant) -> u64 {
        let mut dropped = 0;
        for queue in &mut self.queues {
            let outdated = queue
                .frames
                .partition_point(|(arrival, _frame)| *arrival + MAX_AGE <= now);
            for (_arrival, frame) in queue.frames.drain(..outdated) {
                self.bytes -= frame.bytes.len();
                dropped += 1;
            }
        }
        self.queues.retain(|queue| !queue.frames.is_empty());
        dropped
    }
}

fn length(frames: &VecDeque<Frame<Vec<u8>>>) -> usize {
    frames.iter().map(|frame| frame.bytes.len()).sum()
}

#[cfg(test)]
mod tests;
