//! Requests of containers and operators.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use ipam::Ticket;
use ipnetwork::Ipv4Network;
use model::{ContainerId, PeerName};

use super::{World, container};

impl World {
    /// A container starts, and wants any address of the subnet
    pub fn allocate(&mut self, n: usize, subnet: &str) -> Ticket {
        let subnet = subnet.parse().unwrap();
        self.ask(n, |ipam, ticket, container, now| {
            ipam.allocate(ticket, container, subnet, now)
        })
    }

    /// A container starts, and wants this address
    pub fn claim(&mut self, n: usize, address: Ipv4Addr) -> Ticket {
        let prefix = self.hosts[n].config.range.prefix();
        let address = Ipv4Network::new(address, prefix).unwrap();
        self.ask(n, |ipam, ticket, container, now| {
            ipam.claim(ticket, container, address, now)
        })
    }

    fn ask(&mut self, n: usize, ask: impl FnOnce(&mut ipam::Ipam, Ticket, ContainerId, Instant)) -> Ticket {
        let ticket = self.next_ticket();
        let container = container(ticket.0);
        self.note(|| format!("{n} asks for {container}"));
        self.hosts[n].waiting.insert(ticket, container.clone());
        self.with(n, |ipam, now| ask(ipam, ticket, container, now));
        ticket
    }

    pub fn next_ticket(&mut self) -> Ticket {
        self.ticket += 1;
        Ticket(self.ticket)
    }

    /// A container ends
    pub fn end(&mut self, n: usize, container: &ContainerId) {
        self.note(|| format!("{n}: {container} ends"));
        self.hosts[n].containers.remove(container);
        if self.hosts[n].runs() {
            self.with(n, |ipam, now| ipam.release(container, None, now));
        }
    }

    pub fn cancel_all(&mut self, n: usize) {
        // The end of one request may let a later one through.
        while let Some((ticket, _container)) = self.hosts[n].waiting.pop_first() {
            if self.hosts[n].runs() {
                self.with(n, |ipam, now| ipam.cancel(ticket, now));
            }
        }
    }

    pub fn remove(&mut self, at: usize, dead: PeerName) -> Ticket {
        let ticket = self.next_ticket();
        self.note(|| format!("{at} removes {dead}"));
        self.with(at, |ipam, now| ipam.remove_peer(ticket, dead, now));
        ticket
    }

    /// The peer leaves, for good unless it is started again
    pub fn leave(&mut self, n: usize) {
        self.note(|| format!("{n} leaves"));
        self.cancel_all(n);
        let containers: Vec<ContainerId> = self.hosts[n].containers.keys().cloned().collect();
        for container in containers {
            self.end(n, &container);
        }
        if self.hosts[n].runs() {
            self.with(n, |ipam, now| ipam.leave(now));
        }
        self.advance(Duration::from_millis(500));
        if self.hosts[n].runs() {
            self.crash(n);
        }
        self.hosts[n].containers.clear();
        self.hosts[n].disk = None;
        self.hosts[n].kept_at = None;
    }

    pub fn status(&self, n: usize) -> ipam::Status {
        self.hosts[n].ipam().status(self.hosts[n].local(self.now))
    }

    /// Returns the first address of each stretch with one owner, in the view of a host
    pub fn owners(&self, n: usize) -> Vec<(Ipv4Addr, String)> {
        let entries = self.status(n).entries.into_iter();
        let mut owners: Vec<_> = entries
            .map(|entry| (entry.first, entry.owner.to_string()))
            .collect();
        owners.dedup_by(|later, earlier| later.1 == earlier.1);
        owners
    }

    /// Prints the whole state of each running host, if the history is traced
    pub fn trace_states(&self) {
        for n in self.alive().into_iter().filter(|_| sim::is_traced()) {
            println!("{n}: {:#?}", self.hosts[n].ipam());
        }
    }

    /// Returns the number of rejections at a host for this reason
    pub fn rejected(&self, n: usize, why: ipam::Rejection) -> u64 {
        let mut all = self.hosts[n].ipam().rejections();
        all.find(|(reason, _)| *reason == why)
            .map_or(0, |(_, count)| count)
    }

    /// Returns true if the request was answered
    pub fn answered(&self, n: usize, ticket: Ticket) -> bool {
        self.hosts[n].answered.contains(&ticket)
    }
}
