//! Single datagrams from any address of a namespace.

use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

use anyhow::Result;
use lab::judge::reach::Station;
use lab::namespace::Namespace;
use lab::wait::scaled;

/// The port that the policies of these scenarios allow
pub(super) const OPEN_PORT: u16 = 7000;

/// Time to wait for a datagram that must not arrive
pub(super) const SILENCE: Duration = Duration::from_millis(200);

/// Returns true if a datagram from an address to a destination reaches a station
pub(super) fn arrives(
    from: (&Namespace, Ipv4Addr),
    receiver: &Station,
    to: Ipv4Addr,
    port: u16,
) -> Result<bool> {
    delivers(from, (&receiver.namespace, receiver.address), (to, port))
}

pub(super) fn answers(from: &Station, to: (&Namespace, Ipv4Addr)) -> Result<bool> {
    delivers((&from.namespace, from.address), to, (to.1, OPEN_PORT))
}

fn delivers(
    from: (&Namespace, Ipv4Addr),
    receiver: (&Namespace, Ipv4Addr),
    to: (Ipv4Addr, u16),
) -> Result<bool> {
    let server = receiver
        .0
        .enter(|| Ok(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, to.1))?))?;
    if to.0.is_multicast() {
        server.join_multicast_v4(&to.0, &receiver.1)?;
        // The join has to reach the sender's host, or the silence would prove nothing.
        std::thread::sleep(scaled(2 * SILENCE));
    }
    server.set_read_timeout(Some(scaled(SILENCE)))?;
    let client = from.0.enter(|| Ok(UdpSocket::bind((from.1, 0))?))?;
    client.set_broadcast(true)?;
    client.send_to(b"?", to)?;
    Ok(server.recv(&mut [0]).is_ok())
}
