//! Streams that are older than the first policy, in which only the server sends.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Result, ensure};
use lab::judge::reach::Station;
use lab::wait::scaled;

use super::PATIENCE;

/// Ports of the server; the high one could also be that of a client
const PORTS: [u16; 2] = [5432, 50_051];

/// Time to wait for a byte that must not arrive; it covers two retransmissions
const SILENCE: Duration = Duration::from_millis(800);

/// Connections to one server, whose listeners are closed
pub(super) struct OldStreams {
    /// The ends at the client and at the server
    allowed: Vec<(TcpStream, TcpStream)>,
    forbidden: Vec<(TcpStream, TcpStream)>,
}

impl OldStreams {
    pub(super) fn open(server: &Station, allowed: &[&Station], forbidden: &[&Station]) -> Result<Self> {
        let connect = |clients: &[&Station]| {
            let mut streams = Vec::new();
            for (client, port) in clients.iter().flat_map(|client| PORTS.map(|port| (client, port))) {
                let address = (server.address, port).into();
                let listener = server.namespace.enter(|| Ok(TcpListener::bind(address)?))?;
                let near = client
                    .namespace
                    .enter(|| Ok(TcpStream::connect_timeout(&address, PATIENCE)?))?;
                streams.push((near, listener.accept()?.0));
            }
            anyhow::Ok(streams)
        };
        Ok(Self {
            allowed: connect(allowed)?,
            forbidden: connect(forbidden)?,
        })
    }

    /// Has the server send on each; only the allowed ones may deliver
    pub(super) fn check(&mut self) -> Result<()> {
        for (_near, far) in self.allowed.iter_mut().chain(&mut self.forbidden) {
            far.write_all(b"!")?;
        }
        for (near, _far) in &mut self.allowed {
            near.set_read_timeout(Some(PATIENCE))?;
            ensure!(
                near.read(&mut [0]).is_ok_and(|read| read > 0),
                "the allowed {near:?} is frozen"
            );
        }
        std::thread::sleep(scaled(SILENCE));
        for (near, _far) in &mut self.forbidden {
            near.set_nonblocking(true)?;
            ensure!(near.read(&mut [0]).is_err(), "the forbidden {near:?} flows on");
        }
        Ok(())
    }
}
