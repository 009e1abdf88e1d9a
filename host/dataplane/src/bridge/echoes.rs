//! Echoes that the kernel of a neighbor returns, which show that it forwards while its weaved is silent.
//!
//! An echo returns with the network identifier of this host's own packets, which no VXLAN device receives.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use control::{HeartbeatFilter, OutgoingHeartbeat};
use link::TunnelReader;
use path::headers::ETHERNET;
use tokio::sync::mpsc;

use crate::Event;

/// Time limit for the return of an echo
const TIMEOUT: Duration = Duration::from_secs(1);
/// More than an echo with its outer headers
const MAX_PACKET: usize = 256;

/// Starts to wait for an echo that is about to be sent
pub(super) fn expect(
    echo: &OutgoingHeartbeat,
    filter: Arc<HeartbeatFilter>,
    control: mpsc::Sender<Event>,
) -> io::Result<()> {
    let (peer, reader) = (echo.peer, TunnelReader::open(echo.remote, echo.vni)?);
    tokio::spawn(tokio::time::timeout(TIMEOUT, async move {
        let mut buffer = [0; MAX_PACKET];
        loop {
            // The socket also reports ICMP errors about other datagrams to the neighbor, such as those of the sleeve.
            let frame = reader.receive(&mut buffer).await.unwrap_or_default();
            if frame
                .get(ETHERNET..)
                .is_some_and(|body| filter.check(body, Instant::now()).is_ok())
            {
                let _stopping = control.send(Event::Echo(peer)).await;
                return;
            }
        }
    }));
    Ok(())
}
