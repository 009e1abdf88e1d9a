//! A server outside the network, to which only routers have a route.

use std::net::{Ipv4Addr, UdpSocket};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::namespace::{Namespace, enter};
use lab::topology::Host;
use lab::wait::scaled;

/// The advertised prefix, and the server in it
pub(super) const PREFIX: &str = "198.51.100.0/24";
const SERVER: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 1);

/// Address of the server's machine on the underlay
pub(super) const GATEWAY: Ipv4Addr = Ipv4Addr::new(192, 168, 101, 4);

/// Egress address on the underlay, which the routers share
pub(super) const SOURCE: Ipv4Addr = Ipv4Addr::new(192, 168, 101, 100);

/// The machine of the server
#[derive(Debug)]
pub(crate) struct Outside(Namespace);

impl Outside {
    pub(super) fn create(host: &Host) -> Result<Self> {
        ensure!(host.address()? == GATEWAY, "{host} does not have {GATEWAY}");
        let namespace = host.namespace().clone();
        namespace.ip(&["address", "add", &SERVER.to_string(), "dev", "eth0"])?;
        Ok(Self(namespace))
    }

    /// Sends a datagram from a network namespace, which has to arrive from the egress address, and one back
    pub(crate) fn exchange(&self, client: &Path, patience: Duration) -> Result<()> {
        let server = self.0.enter(|| Ok(UdpSocket::bind((SERVER, 0))?))?;
        let client = enter(client, || Ok(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?))?;
        for socket in [&client, &server] {
            socket.set_read_timeout(Some(scaled(patience)))?;
        }
        client.send_to(&[0], server.local_addr()?)?;
        let (_length, source) = server.recv_from(&mut [0]).context("nothing arrives")?;
        ensure!(source.ip() == SOURCE, "the server sees {source}");
        server.send_to(&[0], source)?;
        client.recv(&mut [0]).context("the reply is lost").map(drop)
    }
}
