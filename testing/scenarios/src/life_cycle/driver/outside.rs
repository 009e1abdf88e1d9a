//! A server outside the network, to which only routers have a route.

use std::net::{Ipv4Addr, UdpSocket};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hickory_proto::op::ResponseCode;
use lab::internet::{Internet, receive_answer, send_query};
use lab::namespace::{Namespace, enter};
use lab::topology::Host;
use lab::wait::scaled;

/// The advertised prefix, and the server in it
pub(super) const PREFIX: &str = "198.51.100.0/24";
const SERVER: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 1);
/// The name of that server
pub(super) const NAME: &str = "at-198-51-100-1.site.test";

/// Address of the server's machine on the underlay, where it also is the name server of the hosts
pub(super) const GATEWAY: Ipv4Addr = Ipv4Addr::new(192, 168, 101, 4);

/// Egress address on the underlay, which the routers share
pub(super) const SOURCE: Ipv4Addr = Ipv4Addr::new(192, 168, 101, 100);

/// The machine of the server
#[derive(Debug)]
pub(crate) struct Outside {
    namespace: Namespace,
    internet: Internet,
}

impl Outside {
    pub(super) fn create(host: &Host) -> Result<Self> {
        ensure!(host.address()? == GATEWAY, "{host} does not have {GATEWAY}");
        let namespace = host.namespace().clone();
        namespace.ip(&["address", "add", &SERVER.to_string(), "dev", "eth0"])?;
        Ok(Self {
            namespace,
            internet: Internet::start(host)?,
        })
    }

    /// Looks up the listed name of the server in a network namespace, and another one that has to be refused
    pub(crate) fn resolve(&self, client: &Path, patience: Duration) -> Result<()> {
        let client = enter(client, || Ok(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?))?;
        // The filter may take a moment to come, and a container without it reaches no server at this address.
        let ask = |name| {
            send_query(&client, Ipv4Addr::new(127, 0, 0, 99), name)?;
            receive_answer(&client, patience)
        };
        let listed = ask(NAME)?;
        ensure!(
            listed == (ResponseCode::NoError, vec![SERVER]),
            "{NAME} gets {listed:?}"
        );
        let other = ask("www.secret.test")?;
        ensure!(other.0 == ResponseCode::NXDomain, "another name gets {other:?}");
        self.internet.has_not_heard_of("secret")
    }

    /// Sends a datagram from a network namespace, which has to arrive from the egress address, and one back
    pub(crate) fn exchange(&self, client: &Path, patience: Duration) -> Result<()> {
        let server = self.namespace.enter(|| Ok(UdpSocket::bind((SERVER, 0))?))?;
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
