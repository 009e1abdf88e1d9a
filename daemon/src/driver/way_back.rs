//! The peers through which a host that has lost its state finds its network again.
//!
//! Without them, such a host would take itself for the first one, and give out the addresses of the others. The store
//! keeps a copy of this value outside the state file.

use std::net::SocketAddr;

use model::{PeerName, Target};
use serde::{Deserialize, Serialize};
use store::{Slot, Store};

/// The number of neighbors that are kept; the first host of a network has no targets, and those of others may be gone
const NEIGHBORS: usize = 4;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct WayBack {
    targets: Vec<Target>,
    neighbors: Vec<SocketAddr>,
}

/// Returns the peers to connect to at a start with a new state; none on a host that has never had any
pub(crate) fn of_lost_state(store: &Store) -> Vec<Target> {
    let WayBack {
        mut targets,
        neighbors,
    } = read(store);
    for neighbor in neighbors {
        let is_same = |target: &Target| target.address(neighbor.port()) == Some(neighbor);
        if !targets.iter().any(is_same) {
            targets.push(neighbor.into());
        }
    }
    if !targets.is_empty() {
        log::warn!(
            "this host has lost its state or is a copy, and connects to its earlier peers; to leave their network, run \
             'weavectl reset'"
        );
    }
    targets
}

pub(crate) fn note_targets(store: &Store, targets: &[Target]) {
    change(store, |way_back| way_back.targets = targets.to_vec());
}

/// Keeps the last neighbors of a host that has none
pub(crate) fn note_neighbors(store: &Store, neighbors: &[(PeerName, SocketAddr)]) {
    let addresses = neighbors.iter().take(NEIGHBORS).map(|(_peer, address)| *address);
    if !neighbors.is_empty() {
        change(store, |way_back| way_back.neighbors = addresses.collect());
    }
}

/// A copy that a power cut has damaged must not prevent the start
fn read(store: &Store) -> WayBack {
    store.value(Slot::WAY_BACK).ok().flatten().unwrap_or_default()
}

fn change(store: &Store, edit: impl FnOnce(&mut WayBack)) {
    let before = read(store);
    let mut after = before.clone();
    edit(&mut after);
    if after != before {
        store.put(Slot::WAY_BACK, &after).later();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn outlives_the_state_file_and_the_loss_of_all_neighbors() {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::open(directory.path()).unwrap();
        assert_eq!(of_lost_state(&store), []);
        let peer: PeerName = "7a:00:00:00:00:01".parse().unwrap();
        let neighbors = ["192.0.2.1:6783", "192.0.2.2:7000"].map(|address| (peer, address.parse().unwrap()));
        note_targets(&store, &["192.0.2.1".parse().unwrap()]);
        note_neighbors(&store, &neighbors);
        note_neighbors(&store, &[]);
        store.close(Duration::from_secs(30));

        std::fs::write(directory.path().join("weaved.redb"), "").unwrap();
        let store = Store::open(directory.path()).unwrap();
        let found = Vec::from_iter(of_lost_state(&store).iter().map(Target::to_string));
        assert_eq!(found, ["192.0.2.1", "192.0.2.2:7000"]);
    }
}
