//! The direction of old connections whose sockets are not in the container's namespace, but in a guest behind it: a
//! virtual machine, a nested container, or a network stack in user space.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use endpoints::Record;
use link::{LinkKind, LinkState, Links};
use netlink::netfilter::OldConnections;

use super::old_connections::Segment;
use crate::namespaces::namespace::Namespace;

/// The lowest ports that gVisor and Linux give to clients; those of other systems are higher
const LOWEST_CLIENT_PORT: u16 = 16_000;
const LOWEST_CLIENT_PORT_OF_LINUX: u16 = 32_768;

/// Client and server
pub(super) type Ends = (SocketAddr, SocketAddr);

/// Returns the possible ends for the segments that may belong to a guest, the more likely ones first
pub(super) async fn possible_ends(
    record: &Record,
    segments: &BTreeSet<Segment>,
) -> anyhow::Result<BTreeMap<Segment, Vec<Ends>>> {
    let Some(namespace) = Namespace::of(record).filter(|_namespace| !segments.is_empty()) else {
        return Ok(BTreeMap::new());
    };
    let netns = namespace.open()?;
    // Kata Containers and KubeVirt's masquerade binding leave the address on the interface.
    let carries_guests = |device: &LinkState| matches!(device.kind, LinkKind::Tun | LinkKind::Bridge);
    let has_guests = !record.handed_over.is_empty()
        || Links::open_in(&netns)
            .await?
            .list()
            .await?
            .iter()
            .any(carries_guests);
    let own = Vec::from_iter(record.addresses.iter().map(|address| address.ip()));
    let segments = segments.clone();
    let read = move || {
        let table = OldConnections::open()?;
        let mut possible = BTreeMap::new();
        for (from, to) in segments {
            let (remote, local) = if own.contains(&to.ip()) {
                (from, to)
            } else {
                (to, from)
            };
            // A namespace that masquerades its guests has seen the start.
            let ends = match table.client_of(remote, local)? {
                Some(client) if client == from => vec![(from, to)],
                Some(_receiver) => vec![(to, from)],
                None if has_guests => by_ports((from, to)),
                None => continue,
            };
            possible.insert((from, to), ends);
        }
        Ok(possible)
    };
    netns.run(read).await?
}

/// Returns the ends that the ports of a segment suggest
fn by_ports((from, to): Segment) -> Vec<Ends> {
    let could_call = |client: SocketAddr, server: SocketAddr| {
        client.port() >= LOWEST_CLIENT_PORT_OF_LINUX || client.port() >= server.port().max(LOWEST_CLIENT_PORT)
    };
    match (could_call(from, to), could_call(to, from)) {
        // A sender gains nothing by passing for a client. As a server, it would reach any port of a listener.
        (_, false) => vec![(from, to)],
        (false, true) => vec![(to, from)],
        (true, true) => vec![(from, to), (to, from)],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_server_is_the_end_without_the_port_of_a_client() {
        for (ports, servers) in [
            ([40_000, 80], &[80][..]),
            ([80, 40_000], &[80]),
            ([5432, 16_000], &[5432]),
            ([1, 15_999], &[15_999]),
            ([27_017, 40_000], &[27_017]),
            ([50_051, 40_000], &[40_000, 50_051]),
        ] {
            let [from, to] = ports.map(|port| SocketAddr::from(([10, 32, 0, 1], port)));
            assert_eq!(
                Vec::from_iter(by_ports((from, to)).iter().map(|(_client, server)| server.port())),
                servers
            );
        }
    }
}
