//! Direct paths on demand.

mod admission;
mod carried;
mod lifetime;
mod scale;

use std::time::Duration;

use gossip::{MeshMode, Obstacle};

use crate::scale::converge;
use crate::scenarios::secs;
use crate::world::{HostId, World};

/// Returns enough hosts that each has several that are not its neighbors
fn hosts() -> usize {
    sim::size(22, 36)
}

/// Returns a settled sparse mesh; `prepare` changes its hosts before they start
fn sparse(seed: u64, prepare: impl FnOnce(&mut World)) -> World {
    let mut world = World::new(seed, hosts());
    for (id, host) in world.hosts.iter_mut().enumerate() {
        host.mode = MeshMode::Sparse;
        host.targets = if id == 0 { vec![] } else { vec![0] };
    }
    prepare(&mut world);
    (0..hosts()).for_each(|id| world.start(id));
    converge(&mut world, secs(30));
    // Connections that were given up in the meantime end.
    world.run_for(secs(135));
    world.forget_events();
    world
}

impl World {
    /// Returns the hosts that the record of this one does not list
    fn strangers(&self, id: HostId) -> Vec<HostId> {
        let own = &self.hosts[id].topology().peers[&self.hosts[id].name];
        let is_stranger = |other: &HostId| own.connections.get(self.hosts[*other].name).is_none();
        let others = (0..self.hosts.len()).filter(|other| *other != id);
        others.filter(is_stranger).collect()
    }

    /// Reports relayed frames
    fn want(&mut self, from: HostId, to: HostId) {
        let peer = self.hosts[to].name;
        self.with(from, |mesh, now| mesh.want_direct_path(peer, now));
    }

    /// Reports relayed frames once a second, as a data plane does
    fn talk(&mut self, from: HostId, to: HostId, seconds: u64) {
        for _second in 0..seconds {
            self.want(from, to);
            self.run_for(secs(1));
        }
    }

    fn sends_directly(&self, from: HostId, to: HostId) -> bool {
        let shortcuts = self.hosts[from].running().shortcuts();
        shortcuts.contains(&self.hosts[to].name)
            && self.hosts[from].running().is_on_demand(self.hosts[to].name)
    }

    /// Returns for both ends whether they use a direct path on demand
    fn is_direct(&self, one: HostId, other: HostId) -> [bool; 2] {
        [self.sends_directly(one, other), self.sends_directly(other, one)]
    }

    fn obstacle(&self, at: HostId, to: HostId) -> Option<Obstacle> {
        self.hosts[at].running().obstacle(self.hosts[to].name, self.now)
    }

    /// Returns the number of records that all hosts have sent
    fn records_sent(&self) -> u64 {
        self.running().map(|mesh| mesh.counters().records_sent).sum()
    }
}

const fn millis(n: u64) -> Duration {
    Duration::from_millis(n)
}
