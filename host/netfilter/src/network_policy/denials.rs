//! The packets that the rules for connections report.

use std::io;

use api::{Attempt, PortProtocol};
use link::PacketLog;
use tokio::sync::mpsc;

/// Group of the statement `log`
pub(super) const GROUP: u16 = 6783;

/// The longest IPv4 header, and two ports
const HEADERS: u32 = 60 + 4;

/// Sends each reported connection, unless the queue is full; returns only with an error
pub async fn read_denials(denials: &mpsc::Sender<Attempt>) -> io::Error {
    let mut log = match PacketLog::open(GROUP, HEADERS) {
        Ok(log) => log,
        Err(error) => return error,
    };
    loop {
        let send = |packet: &[u8]| {
            let _counted_anyway = attempt(packet).map(|attempt| denials.try_send(attempt));
        };
        if let Err(error) = log.read(send).await {
            return error;
        }
    }
}

fn attempt(packet: &[u8]) -> Option<Attempt> {
    let header = etherparse::Ipv4HeaderSlice::from_slice(packet).ok()?;
    let protocol = header.protocol().0;
    let port = packet
        .get(header.slice().len() + 2..)
        .and_then(<[u8]>::first_chunk);
    let port = port.filter(|_port| PortProtocol::of(protocol).is_some());
    Some(Attempt {
        from: header.source_addr(),
        to: header.destination_addr(),
        protocol,
        port: port.map_or(0, |port| u16::from_be_bytes(*port)),
    })
}
