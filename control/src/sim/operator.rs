//! Commands of an operator about the peers of a host.

use super::World;

impl World {
    /// Removes a host from the targets of another host
    pub(crate) fn forget(&mut self, from: usize, to: usize) {
        let (target, now) = (self.hosts[to].target(), self.now);
        let plane = self.hosts[from].plane.as_mut().unwrap();
        plane.mesh.forget(&[target], now);
        plane.persist_neighbors();
        self.execute_commands(from);
    }

    /// Launches a stopped daemon without peers
    pub(crate) fn boot_passive(&mut self, host: usize) {
        self.hosts[host].boot(self.now);
        self.hosts[host].plane.as_mut().unwrap().await_neighbors();
        self.execute_commands(host);
    }
}
