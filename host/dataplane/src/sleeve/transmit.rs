//! The send threads, which read the TAP and send datagrams.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, IoSlice, Read as _};
use std::os::fd::AsFd as _;
use std::time::Instant;

use fallback_sleeve::VnetHeader;
use model::{Mac, PeerName};
use nix::poll::PollTimeout;
use overlay::Mode;
use overlay::steering::steered_group_of;
use path::vlan::PeerTags;

use super::backlog::Backlog;
use super::counters::Drop;
use super::outgoing::{Outgoing, Wire};
use super::polling::Polling;
use super::shared::Shared;
use crate::Event;

/// Size of the largest read: a frame of 64 KiB, tags, and the vnet header
const READ: usize = (64 << 10) + 256;
/// Most frames and bytes that are read in a turn; both exceed what a turn takes from the backlog
const TURN_FRAMES: usize = 1024;
const TURN_BYTES: usize = 1 << 20;

/// Runs the send thread of a queue of the TAP until the sleeve is stopped
pub(super) fn run(wire: &Wire, number: usize) {
    let shared = &*wire.shared;
    let Some(queue) = shared.tap.queues.get(number) else {
        return;
    };
    let mut outgoing = Outgoing::new(wire.clone());
    let mut buffer = vec![0; READ];
    let mut relayed = Relayed::default();
    if !shared.wait_reads() {
        return;
    }
    let mut polling = Polling::new();
    let mut backlog = Backlog::default();
    loop {
        let is_busy = backlog.is_busy();
        if !is_busy {
            shared.wait(
                queue.as_fd(),
                outgoing.retry().unwrap_or(PollTimeout::NONE),
                &mut polling,
            );
        }
        let now = Instant::now();
        let tick = shared.tick(now);
        let mut forward =
            |outgoing: &mut Outgoing, read: &[u8]| from_tap(shared, outgoing, &mut relayed, read, tick);
        if shared.is_stopping() {
            // Unread frames stay in the TAP for the next run.
            backlog.finish(|read| forward(&mut outgoing, read));
            return outgoing.flush();
        }

        backlog.begin_turn(now);
        let mut frames = 0;
        let mut bytes = 0;
        let has_read_all = loop {
            let Some(read) = next_frame(shared, queue, &mut buffer) else {
                break true;
            };
            if !backlog.defer(&[IoSlice::new(read)]) {
                forward(&mut outgoing, read);
            }
            // The first does not wait for the search for others, of which there are often none.
            if frames == 0 && !is_busy {
                outgoing.flush();
            }
            frames += 1;
            bytes += read.len();
            if frames >= TURN_FRAMES || bytes >= TURN_BYTES {
                break false;
            }
        };
        let dropped = backlog.end_turn(has_read_all, |read| forward(&mut outgoing, read));
        shared.drops.add(Drop::SendFull, dropped);
        outgoing.release();
        outgoing.flush();
    }
}

/// Reads a frame with its vnet header; none if the queue is empty
fn next_frame<'a>(shared: &Shared, mut queue: &File, buffer: &'a mut [u8]) -> Option<&'a [u8]> {
    match queue.read(buffer) {
        Ok(len) => buffer.get(..len),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => None,
        Err(error) => {
            // The TAP is down or was deleted; weaved restores it.
            log::debug!("reading the TAP: {error}");
            shared.pause();
            None
        }
    }
}

/// Relayed peers that were reported in the current second; a datapath reports its own
#[derive(Debug, Default)]
struct Relayed {
    tick: u32,
    peers: BTreeSet<PeerName>,
}

impl Relayed {
    fn report(&mut self, shared: &Shared, peer: PeerName, tick: u32) {
        if std::mem::replace(&mut self.tick, tick) != tick {
            self.peers.clear();
        }
        if self.peers.insert(peer) {
            let _repeated_next_second = shared.control.try_send(Event::Relayed(peer));
        }
    }
}

fn from_tap(shared: &Shared, outgoing: &mut Outgoing, relayed: &mut Relayed, read: &[u8], tick: u32) {
    let Some((vnet, frame)) = VnetHeader::split(read) else {
        return shared.drops.count(Drop::Malformed);
    };
    let forwarding = shared.forwarding.load();
    let sent = match forwarding.mode() {
        Mode::Tagged => {
            let Some(tags) = PeerTags::parse(frame) else {
                return shared.drops.count(Drop::Malformed);
            };
            forwarding.egress_tagged(tags, |vni, session| {
                outgoing.send(vni, session, vnet, frame, tags.count())
            })
        }
        Mode::Bridge => {
            let Some((dst, src)) = addresses(frame) else {
                return shared.drops.count(Drop::Malformed);
            };
            if forwarding.is_stray(&shared.macs, dst) {
                shared.strays.report(dst);
            }
            let group = steered_group_of(frame);
            forwarding.egress_bridge(&shared.macs, src, dst, tick, |vni, session| {
                if !forwarding.is_wanted(group, vni) {
                    return;
                }
                outgoing.send(vni, session, vnet, frame, 0);
                if let Some(peer) = forwarding.relayed(vni.destination()).filter(|_| !dst.is_group()) {
                    relayed.report(shared, peer, tick);
                }
            })
        }
    };
    if let Err(reason) = sent {
        shared.switch_drops.count(reason);
    }
}

/// Returns destination and source of a frame
pub(super) fn addresses(frame: &[u8]) -> Option<(Mac, Mac)> {
    let dst = frame.first_chunk::<6>()?;
    let src = frame.get(6..)?.first_chunk::<6>()?;
    Some((Mac::new(*dst), Mac::new(*src)))
}
