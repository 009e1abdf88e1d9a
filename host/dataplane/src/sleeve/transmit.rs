//! The send threads, which read the TAP and send datagrams.

use std::collections::BTreeSet;
use std::io::{self, Read as _};
use std::os::fd::AsFd as _;
use std::time::Instant;

use fallback_sleeve::VnetHeader;
use model::{Mac, PeerName};
use nix::poll::PollTimeout;
use overlay::Mode;
use path::vlan::PeerTags;

use super::counters::Drop;
use super::outgoing::{Outgoing, Wire};
use super::polling::Polling;
use super::shared::Shared;
use crate::Event;

/// Size of the largest read: a frame of 64 KiB, tags, and the vnet header
const READ: usize = (64 << 10) + 256;
/// Number of frames read before the thread checks whether to stop
const BURST: usize = 256;

/// Runs the send thread of a queue of the TAP until the sleeve is stopped
pub(super) fn run(wire: &Wire, number: usize) {
    let shared = &*wire.shared;
    let Some(mut queue) = shared.tap.queues.get(number) else {
        return;
    };
    let mut outgoing = Outgoing::new(wire.clone());
    let mut buffer = vec![0; READ];
    let mut relayed = Relayed::default();
    if !shared.wait_reads() {
        return;
    }
    let mut polling = Polling::new();
    while shared.wait(
        queue.as_fd(),
        outgoing.retry().unwrap_or(PollTimeout::NONE),
        &mut polling,
    ) {
        let tick = shared.tick(Instant::now());
        for frame in 0..BURST {
            match queue.read(&mut buffer) {
                Ok(len) => {
                    let read = buffer.get(..len).unwrap_or_default();
                    from_tap(shared, &mut outgoing, &mut relayed, read, tick);
                    // The first does not wait for the search for others, of which there are often none.
                    if frame == 0 {
                        outgoing.flush();
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => {
                    // The TAP is down or was deleted; weaved restores it.
                    log::debug!("reading the TAP: {error}");
                    shared.pause();
                    break;
                }
            }
        }
        outgoing.release();
        outgoing.flush();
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
            forwarding.egress_bridge(&shared.macs, src, dst, tick, |vni, session| {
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
