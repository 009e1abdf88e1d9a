//! The sleeve without its threads, for tests: on a loopback socket, and a socket pair as the TAP.

use std::fs::File;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::time::Instant;

use arc_swap::ArcSwap;
use link::tap::{Tap, TapOptions};
use model::{Mac, PeerName, ShortId};
use nix::sys::eventfd::EventFd;
use overlay::{Forwarding, MacTable, Mode, Routes};
use tokio::sync::mpsc;

use super::outgoing::Wire;
use super::shared::Shared;
use super::socket::UdpSocket;

/// Short id of this host
pub(super) const OWN: ShortId = ShortId::truncated(1);

/// A topology of this host alone, in which frames of all peers are dropped for their unknown source
#[derive(Debug)]
struct Alone;

impl Routes for Alone {
    fn own(&self) -> PeerName {
        peer(1)
    }
    fn own_short_id(&self) -> ShortId {
        OWN
    }
    fn short_id(&self, _peer: PeerName) -> Option<ShortId> {
        None
    }
    fn peer(&self, _id: ShortId) -> Option<PeerName> {
        None
    }
    fn unicast(&self, _destination: PeerName) -> Option<PeerName> {
        None
    }
    fn broadcast(&self, _source: PeerName) -> &[PeerName] {
        &[]
    }
}

/// Devices of a packet thread, and their other ends
pub(super) struct Loopback {
    pub(super) wire: Wire,
    /// Address of the UDP socket
    pub(super) address: SocketAddr,
    /// Receives the frames written to the TAP
    pub(super) tap: UnixDatagram,
}

impl Loopback {
    pub(super) fn new() -> Self {
        let address = "127.0.0.1:0".parse().unwrap();
        let socket = Arc::new(UdpSocket::bind(address, 1).unwrap().remove(0));
        let (writer, tap) = UnixDatagram::pair().unwrap();
        tap.set_nonblocking(true).unwrap();
        let shared = Shared {
            udp: Arc::clone(&socket),
            tap: Tap {
                queues: Vec::new(),
                writer: File::from(OwnedFd::from(writer)),
                uso: false,
                adopted: false,
                options: TapOptions::default(),
            },
            forwarding: ArcSwap::from_pointee(Forwarding::new(Mode::Bridge, Arc::new(Alone), [])),
            macs: Arc::new(MacTable::new(16, 1)),
            strays: Arc::default(),
            flooded: Arc::default(),
            drops: Default::default(),
            heartbeat_drops: Default::default(),
            switch_drops: Arc::default(),
            control: mpsc::channel(1).0,
            fragment_id: AtomicU32::new(0),
            started: Instant::now(),
            reads: AtomicBool::new(true),
            stopping: AtomicBool::new(false),
            stop: EventFd::new().unwrap(),
        };
        Self {
            address: socket.address(),
            wire: Wire {
                shared: Arc::new(shared),
                socket,
            },
            tap,
        }
    }
}

pub(super) fn peer(number: u8) -> PeerName {
    PeerName::from(Mac::new([0, 0, 0, 0, 0, number]))
}
