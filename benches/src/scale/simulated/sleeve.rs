//! The sleeve of a simulated neighbor, which answers heartbeats and discards frames.

use std::net::UdpSocket;
use std::time::Instant;

use anyhow::Result;
use fallback_sleeve::datagram::{InnerHeader, Kind};
use fallback_sleeve::rekey::{Keys, KeysConfig, Output};
use fallback_sleeve::{Opener, Sealer, Suite};
use gossip::BeatKey;
use model::{PathKind, Vni};
use path::heartbeat::{Heartbeat, HeartbeatOpener, HeartbeatSealer};
use rand::SeedableRng as _;
use rand::rngs::StdRng;

pub(super) struct Sleeve {
    pub(super) keys: Keys,
    opener: Option<Opener>,
    sealer: Option<Sealer>,
    pings: HeartbeatOpener,
    pongs: HeartbeatSealer,
}

impl Sleeve {
    pub(super) fn new(incoming: &BeatKey, outgoing: &BeatKey, now: Instant) -> Self {
        Self {
            keys: Keys::new(
                KeysConfig::new(Suite::Clear, 0),
                &mut StdRng::from_seed(*incoming.bytes()),
                now,
            ),
            opener: None,
            sealer: None,
            pings: HeartbeatOpener::new((*incoming.bytes()).into(), PathKind::Sleeve),
            pongs: HeartbeatSealer::new((*outgoing.bytes()).into(), PathKind::Sleeve),
        }
    }

    /// Returns the next message about keys
    pub(super) fn poll_message(&mut self) -> Option<Vec<u8>> {
        loop {
            match self.keys.poll_output()? {
                Output::Open(opener) => self.opener = Some(opener),
                Output::Seal(sealer) => self.sealer = Some(sealer),
                Output::Close(_session) => {}
                Output::Send(bytes) => return Some(bytes.to_vec()),
            }
        }
    }

    /// Answers the waiting pings, and sends one for each; returns true if a reply to such a one has come
    pub(super) fn serve(&mut self, socket: &UdpSocket) -> Result<bool> {
        let mut datagram = [0; 2048];
        let mut is_answered = false;
        while let Ok((len, from)) = socket.recv_from(&mut datagram) {
            match self.open(&mut datagram[..len]) {
                Some(Heartbeat::Ping(fields)) => {
                    let own = path::heartbeat::HeartbeatFields {
                        id: !fields.id,
                        size: 0,
                        ..fields
                    };
                    for sealed in [Heartbeat::Pong(fields), Heartbeat::Ping(own)]
                        .into_iter()
                        .filter_map(|beat| self.seal(beat))
                    {
                        socket.send_to(&sealed, from)?;
                    }
                }
                Some(Heartbeat::Pong(_fields)) => is_answered = true,
                None => {}
            }
        }
        Ok(is_answered)
    }

    fn open(&mut self, datagram: &mut [u8]) -> Option<Heartbeat> {
        let opened = self
            .opener
            .as_mut()?
            .open_in_place(datagram)
            .ok()
            .filter(|opened| opened.kind == Kind::Control)?;
        self.pings.open(&datagram[opened.body]).ok()
    }

    fn seal(&mut self, beat: Heartbeat) -> Option<Vec<u8>> {
        let sealer = self.sealer.as_ref()?;
        let mut datagram = vec![0; sealer.room().total() + Heartbeat::LEN];
        datagram[sealer.room().head..][..Heartbeat::LEN].copy_from_slice(&self.pongs.seal(beat)?);
        let inner = InnerHeader {
            flags: 0,
            vni: Vni::truncated(0),
        };
        sealer.seal_in_place(Kind::Control, inner, &mut datagram).ok()?;
        Some(datagram)
    }
}
