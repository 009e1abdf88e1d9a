//! Hosts on one virtual clock; those on the same side of a partition are all neighbors.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use ipnetwork::Ipv4Network;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::peer::{Disk, Peer, Start, present, v0_2_0, v0_3_0, v0_4_0, v0_5_0};

type Release = fn(Start, Instant) -> Box<dyn Peer>;

const RELEASES: [Release; 5] = [
    v0_2_0::start,
    v0_3_0::start,
    v0_4_0::start,
    v0_5_0::start,
    present::start,
];
/// The index of this version among the releases
pub const PRESENT: usize = RELEASES.len() - 1;
/// The index of the last release in which `rmpeer` of a running host splits the view
pub const V0_3_0: usize = 1;
/// The index of the first release that can be the second holder of a subnet
pub const V0_4_0: usize = 2;
pub const LEASE: Duration = Duration::from_secs(300);
/// Time that a message takes
const ROUND: Duration = Duration::from_millis(10);

#[derive(Default)]
struct Host {
    peer: Option<Box<dyn Peer>>,
    release: usize,
    disk: Disk,
    written_at: Duration,
    side: bool,
    is_buried: bool,
    /// The address of each container, once it has one
    containers: BTreeMap<u64, Option<Ipv4Addr>>,
}

pub struct Network {
    pub rng: StdRng,
    hosts: Vec<Host>,
    range: Ipv4Network,
    /// Messages on their way, each with its sender and receiver
    messages: Vec<(u8, u8, Vec<u8>)>,
    began: Instant,
    elapsed: Duration,
    last_ticket: u64,
}

impl Network {
    /// Starts hosts of random releases, which share the range
    pub fn new(seed: u64) -> Self {
        replica::simulation::remember_signatures();
        let mut rng = StdRng::seed_from_u64(seed);
        let range = ["10.0.0.0/27", "10.0.0.0/25"][rng.random_range(0..2)];
        let mut network = Self {
            hosts: (0..rng.random_range(2..=5)).map(|_| Host::default()).collect(),
            rng,
            range: range.parse().unwrap(),
            messages: vec![],
            began: Instant::now(),
            elapsed: Duration::ZERO,
            last_ticket: 0,
        };
        for host in 0..network.len() {
            let release = network.rng.random_range(0..=PRESENT);
            network.restart(host, release);
        }
        network.allocate(0);
        network.advance(Duration::from_secs(20));
        network
    }

    pub fn len(&self) -> usize {
        self.hosts.len()
    }

    fn now(&self) -> Instant {
        self.began + self.elapsed
    }

    fn note(&self, text: impl FnOnce() -> String) {
        if sim::is_traced() {
            println!("{:9.3} {}", self.elapsed.as_secs_f64(), text());
        }
    }

    pub fn any_host(&mut self) -> usize {
        self.rng.random_range(0..self.hosts.len())
    }

    pub fn any_running(&mut self) -> Option<usize> {
        let first = self.any_host();
        let mut hosts = (0..self.len()).map(|step| (first + step) % self.len());
        hosts.find(|host| self.hosts[*host].peer.is_some())
    }

    pub fn kill(&mut self, number: usize) {
        self.note(|| format!("{number} ends"));
        let host = &mut self.hosts[number];
        if let Some(peer) = host.peer.take() {
            host.disk = peer.disk();
        }
        host.containers.retain(|_ticket, address| address.is_some());
        self.update_neighbors();
    }

    pub fn bury(&mut self, number: usize) {
        self.kill(number);
        self.hosts[number].is_buried = true;
        self.hosts[number].containers.clear();
    }

    pub fn restart(&mut self, number: usize, release: usize) {
        self.kill(number);
        self.note(|| format!("{number} starts with release {release}"));
        let start = Start {
            number: number as u8,
            hosts: self.len(),
            range: self.range,
            lease: LEASE,
            disk: self.hosts[number].disk.clone(),
            away: self.elapsed - self.hosts[number].written_at,
            unix_ms: 1_800_000_000_000 + self.elapsed.as_millis() as u64,
            seed: self.rng.random(),
        };
        self.hosts[number].peer = Some(RELEASES[release](start, self.now()));
        self.hosts[number].release = release;
        self.update_neighbors();
    }

    pub fn split(&mut self) {
        let sides: Vec<bool> = (0..self.len()).map(|_| self.rng.random()).collect();
        self.note(|| format!("the sides are {sides:?}"));
        self.hosts
            .iter_mut()
            .zip(sides)
            .for_each(|(host, side)| host.side = side);
        self.update_neighbors();
    }

    pub fn cut_off(&mut self, number: usize) {
        self.note(|| format!("{number} is cut off"));
        self.hosts[number].side = true;
        self.update_neighbors();
    }

    /// Ends the partition, and starts the hosts that were killed
    pub fn heal(&mut self) {
        self.note(|| "heals".to_owned());
        self.hosts.iter_mut().for_each(|host| host.side = false);
        for number in 0..self.len() {
            if self.hosts[number].peer.is_none() && !self.hosts[number].is_buried {
                self.restart(number, self.hosts[number].release);
            }
        }
        self.update_neighbors();
    }

    fn neighbors_of(&self, number: usize) -> BTreeSet<u8> {
        let is_neighbor = |other: &usize| {
            let (one, two) = (&self.hosts[number], &self.hosts[*other]);
            *other != number && one.peer.is_some() && two.peer.is_some() && one.side == two.side
        };
        (0..self.len())
            .filter(is_neighbor)
            .map(|other| other as u8)
            .collect()
    }

    fn update_neighbors(&mut self) {
        for number in 0..self.len() {
            let neighbors = self.neighbors_of(number);
            self.messages
                .retain(|(from, to, _bytes)| usize::from(*to) != number || neighbors.contains(from));
            self.with(number, |peer, now| peer.set_neighbors(&neighbors, now));
        }
    }

    pub fn allocate(&mut self, number: usize) {
        self.allocate_in(number, None);
    }

    /// Doubles the range of the hosts that start from now on
    pub fn widen(&mut self) {
        self.range = Ipv4Network::new(self.range.ip(), self.range.prefix() - 1).unwrap();
    }

    pub fn assert_all_have_addresses(&mut self, limit: Duration) {
        let have_all = self.comes_true(limit, |network| {
            network.addresses().all(|address| address.is_some())
        });
        assert!(have_all, "a container has no address");
    }

    pub fn allocate_in(&mut self, number: usize, subnet: Option<Ipv4Network>) {
        self.last_ticket += 1;
        let ticket = self.last_ticket;
        if self.hosts[number].peer.is_some() {
            self.hosts[number].containers.insert(ticket, None);
            self.with(number, |peer, now| peer.allocate(ticket, subnet, now));
        }
    }

    pub fn end_containers(&mut self, number: usize) {
        if self.hosts[number].peer.is_some() {
            while let Some((ticket, _address)) = self.hosts[number].containers.pop_last() {
                self.with(number, |peer, now| peer.release(ticket, now));
            }
        }
    }

    pub fn remove(&mut self, operator: usize, other: usize) {
        self.note(|| format!("{operator} removes {other}"));
        self.last_ticket += 1;
        let ticket = self.last_ticket;
        self.with(operator, |peer, now| peer.remove(ticket, other as u8, now));
    }

    /// Calls the allocator of a host if that runs, and carries out its outputs
    fn with(&mut self, number: usize, call: impl FnOnce(&mut dyn Peer, Instant)) {
        let now = self.now();
        let host = &mut self.hosts[number];
        let Some(peer) = &mut host.peer else { return };
        call(peer.as_mut(), now);
        let effects = peer.settle(now);
        if effects.has_written {
            host.written_at = self.elapsed;
        }
        for (ticket, address) in effects.granted {
            host.containers
                .entry(ticket)
                .and_modify(|has| *has = Some(address));
        }
        let neighbors = self.neighbors_of(number);
        let sent = effects
            .messages
            .into_iter()
            .filter(|(to, _bytes)| neighbors.contains(to));
        self.messages
            .extend(sent.map(|(to, bytes)| (number as u8, to, bytes)));
    }

    pub fn advance(&mut self, time: Duration) {
        let end = self.elapsed + time;
        while self.elapsed < end {
            let timers = self
                .hosts
                .iter()
                .filter_map(|host| host.peer.as_ref()?.poll_timeout());
            let due = timers
                .min()
                .map_or(end, |due| due.saturating_duration_since(self.began));
            let next = if self.messages.is_empty() {
                due
            } else {
                Duration::ZERO
            };
            self.elapsed = next.max(self.elapsed + ROUND).min(end);
            for (from, to, bytes) in std::mem::take(&mut self.messages) {
                self.with(to.into(), |peer, now| peer.receive(from, &bytes, now));
            }
            (0..self.len()).for_each(|number| self.with(number, |_peer, _now| {}));
        }
    }

    /// Lets time pass until a condition holds; returns false if it does not within the limit
    fn comes_true(&mut self, limit: Duration, holds: impl Fn(&Self) -> bool) -> bool {
        let deadline = self.elapsed + limit;
        while !holds(self) && self.elapsed < deadline {
            self.advance(Duration::from_millis(250));
        }
        for (number, host) in self.hosts.iter().enumerate().filter(|_| !holds(self)) {
            let status = host.peer.as_ref().map(|peer| peer.describe(self.now()));
            self.note(|| format!("{number} of release {}: {status:?}", host.release));
        }
        holds(self)
    }

    fn addresses(&self) -> impl Iterator<Item = Option<Ipv4Addr>> {
        self.hosts
            .iter()
            .flat_map(|host| host.containers.values().copied())
    }

    pub fn duplicates(&self) -> usize {
        self.addresses().flatten().count() - BTreeSet::from_iter(self.addresses().flatten()).len()
    }

    fn peers(&self) -> impl Iterator<Item = &(dyn Peer + 'static)> {
        self.hosts.iter().filter_map(|host| host.peer.as_deref())
    }

    fn views(&self) -> BTreeSet<Vec<(Ipv4Addr, String)>> {
        self.peers().map(|peer| peer.owners(self.now())).collect()
    }

    pub fn assert_one_view(&mut self, limit: Duration) {
        let agree = self.comes_true(limit, |network| network.views().len() == 1);
        assert!(agree, "the views differ: {:?}", self.views());
    }

    /// Checks that no difference between the hosts lasts in silence; returns true if none lasts
    pub fn are_equal_or_reported(&mut self, limit: Duration) -> bool {
        let are_equal = |network: &Self| BTreeSet::from_iter(network.peers().map(Peer::summary)).len() == 1;
        let have_become_equal = self.comes_true(limit, are_equal);
        assert!(
            have_become_equal || self.peers().any(Peer::reports_split),
            "the states differ in silence"
        );
        have_become_equal
    }

    pub fn assert_no_upgraded_host_is_fenced(&mut self, limit: Duration) {
        let none_is = |network: &Self| {
            let upgraded = network.hosts.iter().filter(|host| host.release == PRESENT);
            upgraded
                .filter_map(|host| host.peer.as_ref())
                .all(|peer| !peer.is_fenced(network.now()))
        };
        assert!(self.comes_true(limit, none_is), "an upgraded host is fenced");
    }

    /// Requests all free addresses on random hosts
    pub fn assert_fills_up(&mut self, limit: Duration) {
        let usable = self.range.size() as usize - 2;
        while self.addresses().count() < usable {
            let host = self.any_host();
            self.allocate(host);
        }
        let is_full = self.comes_true(limit, |network| network.addresses().flatten().count() == usable);
        assert!(
            is_full,
            "{} of {usable} addresses were given",
            self.addresses().flatten().count()
        );
    }
}
