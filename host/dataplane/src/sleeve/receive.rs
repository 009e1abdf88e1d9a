//! The receive threads, which open datagrams and write frames to the TAP.

use std::io::{self, IoSliceMut};
use std::net::SocketAddr;
use std::ops::Range;
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::Instant;

use control::Session;
use control::SleeveHeartbeat;
use fallback_sleeve::coalesce::{Coalescer, Received, partial_checksum};
use fallback_sleeve::datagram::{Header, InnerHeader, Kind, SessionId};
use fallback_sleeve::{Opened, Opener, Reassembler, Reassemblers};
use model::Vni;
use nix::poll::PollTimeout;
use overlay::Inject;
use path::vlan::Tags;
use quinn_udp::RecvMeta;

use super::counters::Drop;
use super::outgoing::{Outgoing, Wire};
use super::polling::Polling;
use super::transmit::addresses;
use crate::Event;

/// Size of the largest receive, into which the kernel joins datagrams (`UDP_GRO`)
const RECEIVE: usize = 64 << 10;
/// Number of receives in one system call
const BATCH: usize = quinn_udp::BATCH_SIZE;
/// Number of batches received before the thread checks whether to stop
const BURST: usize = 64;
/// Milliseconds without a datagram after which session changes are handled, so that old keys do not stay in memory
const TIMEOUT: u16 = 10_000;
/// [`TIMEOUT`] while there are incomplete frames
const REASSEMBLY_TIMEOUT: u16 = Reassembler::TIMEOUT.as_millis() as u16;

/// Change of the sessions that a thread receives
pub(super) enum SessionChange {
    Start(Opener, Arc<Session>),
    Stop(SessionId),
}

/// Runs a receive thread until the sleeve is stopped; `memory` is the limit for incomplete frames
pub(super) fn run(wire: &Wire, changes: &Receiver<SessionChange>, memory: usize) {
    let mut receiver = ReceiveThread::new(wire.clone(), wire.shared.tap.uso, memory);
    let mut metas = [RecvMeta::default(); BATCH];
    let mut polling = Polling::new();
    while wire
        .shared
        .wait(wire.socket.as_fd(), receiver.timeout(), &mut polling)
    {
        for _ in 0..BURST {
            while let Ok(change) = changes.try_recv() {
                receiver.change(change);
            }
            match receiver.batch(&mut metas) {
                // There was no other, and the wait notices those that arrive meanwhile.
                Ok(count) if count < BATCH => break,
                Ok(_count) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => {
                    log::debug!("receiving from the sleeve: {error}");
                    break;
                }
            }
        }
        receiver.expire_fragments();
        receiver.outgoing.release();
        receiver.outgoing.flush();
    }
}

struct ReceiveThread {
    wire: Wire,
    /// Sessions of the neighbors that send to this socket, by the slot in the session ids
    slots: Vec<Slot>,
    incomplete: Reassemblers,
    outgoing: Outgoing,
    coalescer: Coalescer,
    arena: Vec<u8>,
    /// Frames for the TAP, each with whether its checksum is partial
    frames: Vec<(Received, bool)>,
    /// Time of the batch, for the MAC table
    tick: u32,
}

/// Sessions of one neighbor: the current one, and during a key change also the next and the last
type Slot = Vec<(Opener, Arc<Session>)>;

impl ReceiveThread {
    fn new(wire: Wire, uso: bool, memory: usize) -> Self {
        Self {
            slots: Vec::new(),
            incomplete: Reassemblers::new(memory),
            outgoing: Outgoing::new(wire.clone()),
            coalescer: Coalescer::new(uso),
            arena: vec![0; RECEIVE * BATCH],
            frames: Vec::with_capacity(64 * BATCH),
            tick: 0,
            wire,
        }
    }

    fn change(&mut self, change: SessionChange) {
        match change {
            SessionChange::Start(opener, session) => {
                let at = usize::from(opener.session().slot());
                if self.slots.len() <= at {
                    self.slots.resize_with(at + 1, Slot::default);
                }
                if let Some(slot) = self.slots.get_mut(at) {
                    slot.push((opener, session));
                }
            }
            SessionChange::Stop(id) => {
                if let Some(slot) = self.slots.get_mut(usize::from(id.slot())) {
                    slot.retain(|(opener, _)| opener.session() != id);
                    if slot.is_empty() {
                        self.incomplete.remove(id.slot());
                    }
                }
            }
        }
    }

    /// Returns the time to wait for a datagram
    fn timeout(&self) -> PollTimeout {
        self.outgoing
            .retry()
            .unwrap_or_else(|| match self.incomplete.is_empty() {
                true => TIMEOUT.into(),
                false => REASSEMBLY_TIMEOUT.into(),
            })
    }

    /// Drops frames that stayed incomplete for too long
    fn expire_fragments(&mut self) {
        if !self.incomplete.is_empty() {
            self.incomplete.expire(Instant::now());
        }
        let dropped = self.incomplete.take_dropped();
        if dropped > 0 {
            self.wire.shared.drops.add(Drop::Fragment, dropped);
        }
    }

    /// Receives and forwards datagrams; returns the number of receives
    fn batch(&mut self, metas: &mut [RecvMeta; BATCH]) -> io::Result<usize> {
        let count = {
            let mut buffers = self.arena.chunks_mut(RECEIVE);
            let mut buffers: [IoSliceMut<'_>; BATCH] =
                std::array::from_fn(|_| IoSliceMut::new(buffers.next().unwrap_or_default()));
            self.wire.socket.receive(&mut buffers, metas)?
        };
        self.frames.clear();
        let now = Instant::now();
        self.tick = self.wire.shared.tick(now);
        for (at, meta) in metas.iter().enumerate().take(count) {
            let start = at * RECEIVE;
            let stride = meta.stride.max(1);
            let end = start + meta.len;
            let mut from = start;
            // At least once, for an empty datagram.
            loop {
                let to = (from + stride).min(end);
                self.datagram(from..to, meta.addr, now);
                from = to;
                if from == end {
                    break;
                }
            }
        }
        self.outgoing.flush();
        let shared = &self.wire.shared;
        let frames = self.frames.iter().map(|(frame, is_partial)| (frame, *is_partial));
        self.coalescer
            .coalesce_partial(&self.arena, frames, |slices| shared.write(slices));
        Ok(count)
    }

    fn datagram(&mut self, range: Range<usize>, from: SocketAddr, now: Instant) {
        let Some((id, opened, session)) = self.open(range.clone(), from) else {
            return;
        };
        let body = range.start + opened.body.start..range.start + opened.body.end;
        if opened.kind != Kind::Control {
            session.traffic.received(1, range.len() as u64);
        }
        match opened.kind {
            Kind::Data => {
                let is_partial = opened.flags & InnerHeader::PARTIAL_CHECKSUM != 0;
                let frame = Frame::InArena(body.clone(), is_partial);
                if let Some(tags) = self.forward(opened.vni, &session, frame) {
                    self.frames.push((Received { frame: body, tags }, is_partial));
                }
            }
            Kind::Fragment => self.fragment(id, opened.vni, &session, body, now),
            Kind::Control => {
                let body = self.arena.get(body).unwrap_or_default();
                let beat = match session.heartbeat_filter.check(body, now) {
                    Ok(beat) => beat,
                    Err(reason) => return self.wire.shared.heartbeat_drops.count(reason),
                };
                let datagram = SleeveHeartbeat {
                    peer: session.peer,
                    from,
                    beat,
                    len: range.len(),
                };
                if self
                    .wire
                    .shared
                    .control
                    .try_send(Event::SleeveHeartbeat(datagram))
                    .is_err()
                {
                    self.wire.shared.drops.count(Drop::ControlFull);
                }
            }
        }
    }

    fn open(&mut self, range: Range<usize>, from: SocketAddr) -> Option<(SessionId, Opened, Arc<Session>)> {
        let datagram = self.arena.get_mut(range)?;
        let drops = &self.wire.shared.drops;
        let Ok(header) = Header::parse(datagram) else {
            drops.count(Drop::Refused);
            return None;
        };
        let slot = self.slots.get_mut(usize::from(header.session.slot()));
        let known = slot.and_then(|slot| {
            slot.iter_mut()
                .find(|(opener, _)| opener.session().matches(header.session))
        });
        let Some((opener, session)) = known else {
            drops.count(Drop::UnknownSession);
            return None;
        };
        match opener.open_in_place(datagram) {
            // The id alone proves nothing, as anyone who sees a datagram knows it. Heartbeats have their own key.
            Ok(Opened {
                kind: Kind::Data | Kind::Fragment,
                ..
            }) if !opener.suite().is_sealed() && !session.is_at(from) => {
                drops.count(Drop::Unproved);
                None
            }
            Ok(mut opened) => {
                // Without a tag, only the checksum shows damage on the way.
                if !opener.suite().is_sealed() {
                    opened.flags &= !InnerHeader::PARTIAL_CHECKSUM;
                }
                Some((header.session, opened, Arc::clone(session)))
            }
            Err(error) => {
                log::debug!("datagram of {}: {error}", session.peer);
                drops.count(Drop::Refused);
                None
            }
        }
    }

    fn fragment(&mut self, id: SessionId, vni: Vni, session: &Session, body: Range<usize>, now: Instant) {
        let fragment = self.arena.get(body).unwrap_or_default();
        match self.incomplete.insert(id.slot(), vni, fragment, now) {
            Ok(Some(frame)) => {
                if let Some(tags) = self.forward(vni, session, Frame::Own(&frame)) {
                    self.wire.shared.inject(&frame, tags);
                }
            }
            Ok(None) => {}
            Err(error) => {
                log::debug!("fragment from {}: {error}", session.peer);
                self.wire.shared.drops.count(Drop::Fragment);
            }
        }
    }

    /// Forwards a frame to other peers; returns the tags to write it to the TAP with if it is also for this host
    fn forward(&mut self, vni: Vni, session: &Session, frame: Frame<'_>) -> Option<Tags> {
        let (frame, is_partial) = match frame {
            Frame::InArena(range, is_partial) => (self.arena.get(range).unwrap_or_default(), is_partial),
            Frame::Own(frame) => (frame, false),
        };
        let Some((dst, src)) = addresses(frame) else {
            self.wire.shared.drops.count(Drop::Malformed);
            return None;
        };
        let (shared, outgoing) = (&self.wire.shared, &mut self.outgoing);
        let forwarding = shared.forwarding.load();
        let injected = forwarding.ingress(
            &shared.macs,
            vni,
            session.peer,
            src,
            dst,
            self.tick,
            |vni, next| {
                let vnet = is_partial.then(|| partial_checksum(frame));
                outgoing.send(vni, next, vnet.unwrap_or_default(), frame, 0);
            },
        );
        match injected {
            Ok(Inject::No) => None,
            Ok(Inject::Plain) => {
                if forwarding.is_stray(&shared.macs, src) {
                    shared.strays.report(src);
                }
                Some(Tags::NONE)
            }
            Ok(Inject::Tagged(peers)) => Some(Tags::from(peers)),
            Err(reason) => {
                shared.switch_drops.count(reason);
                None
            }
        }
    }
}

enum Frame<'a> {
    /// With whether its checksum is partial
    InArena(Range<usize>, bool),
    Own(&'a [u8]),
}

#[cfg(test)]
mod tests;
