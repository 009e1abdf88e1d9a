//! The links of a sparse mesh, and the records in which its peers tell of them.

use std::net::{Ipv4Addr, SocketAddr};

use gossip::{Link, PeerRecord};
use model::{PeerName, ShortId, Uid};
use replica::{Identity, Signature};

use crate::pieces::mesh::PORT;

/// Distances between connected peers, along a ring
const CHORDS: [usize; 4] = [1, 13, 97, 389];

/// Returns the numbers of a peer's neighbors among `count` peers
pub(super) fn neighbors_of(number: usize, count: usize) -> Vec<usize> {
    let mut linked: Vec<usize> = CHORDS
        .iter()
        .map(|chord| chord % count)
        .flat_map(|chord| [(number + chord) % count, (number + count - chord) % count])
        .filter(|other| *other != number)
        .collect();
    linked.sort_unstable();
    linked.dedup();
    linked
}

/// Returns a record that replaces the one of the peer's own mesh
pub(super) fn record(
    number: usize,
    identity: &Identity,
    neighbors: impl Iterator<Item = (usize, PeerName)>,
) -> PeerRecord {
    let link = |(other, name)| {
        let link = Link {
            address: address(other),
            outbound: other < number,
            established: true,
            stopped: false,
        };
        (name, link)
    };
    PeerRecord {
        name: identity.peer_name(),
        key: identity.key(),
        nickname: format!("host{number}").parse().expect("a nickname"),
        uid: Uid(number as u64),
        epoch: 2,
        version: 1,
        short_id: ShortId::truncated(number as u16),
        addresses: vec![address(number)],
        connections: neighbors.map(link).collect(),
        disputes: vec![],
        signature: Signature::default(),
    }
}

fn address(number: usize) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::from(0x0a00_0001 + number as u32), PORT))
}
