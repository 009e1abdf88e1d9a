//! Random histories with subnets, networks and widenings, in which any one host fails at a time.
//!
//! Each subnet is checked for the four properties of the design: never stuck, never twice, one view, and no cost of
//! churn.

use std::collections::BTreeSet;
use std::time::Duration;

use ipam::{Dormant, Waits};
use ipnetwork::Ipv4Network;
use rand::RngExt as _;
use sim::for_each_seed;

use crate::world::{World, config, consensus, container, name};

const SEEDS: u64 = 40;
const LEASE: Option<u64> = Some(24 * 3600);
const SOON: Duration = Duration::from_secs(10);

struct History {
    world: World,
    range: Ipv4Network,
    subnets: BTreeSet<Ipv4Network>,
}

#[test]
fn no_subnet_depends_on_one_host() {
    for_each_seed(SEEDS, &[], |seed| {
        let mut history = History::new(seed, 2 + seed as usize % 3, "10.0.4.0/22");
        for _ in 0..6 {
            match history.world.rng.random_range(0..6) {
                0..=2 => history.add_subnet(),
                3 => history.widen(),
                _ => history.survive_a_failure(),
            }
            history.assert_at_rest();
        }
        history.survive_a_failure();
        history.assert_at_rest();
        if let Some(&subnet) = history.subnets.first() {
            history.fill(subnet);
        }
    });
}

#[test]
fn second_holder_has_its_part_before_the_first_start_returns() {
    let mut history = History::new(1, 3, "10.0.0.0/16");
    let ticket = history.world.allocate(0, "10.0.7.0/28");
    assert!(!history.world.answered(0, ticket));
    while !history.world.answered(0, ticket) {
        history.world.advance(Duration::from_millis(1));
    }
    (1..3).for_each(|other| history.world.part(0, other));
    history.world.advance(SOON);
    history.start(2, "10.0.7.0/28".parse().unwrap());
}

#[test]
fn hosts_that_vanish_cost_half_of_the_space_only_once() {
    let mut history = History::new(1, 2, "10.0.0.0/16");
    for number in 2..10 {
        history.world.cut_power(1);
        history.world.advance(SOON);
        history
            .world
            .replace(1, config(number, "10.0.0.0/16", consensus(99), LEASE));
        history.world.advance(SOON);
    }
    assert!(history.world.status(0).owners[0].addresses >= 32_768 - 9 * 256);
}

#[test]
fn all_addresses_are_usable_after_a_host_has_missed_one_of_two_widenings() {
    let mut history = History::new(1, 3, "10.0.0.16/28");
    history.world.crash(0);
    history.widen();
    history.widen();
    history.world.hosts[0].config.range = history.range;
    history.world.start(0, false);
    history.assert_at_rest();
    history.fill(history.range);
}

#[test]
fn added_part_goes_to_the_heir_of_a_founder_that_has_just_left() {
    let mut history = History::new(1, 3, "10.0.0.0/28");
    history.world.leave(0);
    history.widen();
    history.world.advance(3 * SOON);
    (0..20).for_each(|_| history.start(1, history.range));
}

#[test]
fn kept_address_survives_a_failed_start_and_yields_only_when_nothing_else_is_free() {
    let mut history = History::new(1, 3, "10.0.0.0/28");
    let range = history.range;
    let (id, (address, _since)) = history.world.hosts[0].containers.pop_first().unwrap();
    let ticket = history.world.next_ticket();
    history.world.with(0, |ipam, now| {
        ipam.keep(
            &id,
            address,
            Dormant {
                until: now + 1000 * SOON,
                is_fixed: false,
            },
            now,
        );
        ipam.claim(ticket, container(0), address.into(), now);
        ipam.revert(&container(0), address, now);
    });
    (0..13).for_each(|_| history.start(1, range));
    assert_eq!(
        history.world.hosts[0].disk.as_ref().unwrap().addresses[&address].container,
        id
    );
    assert_eq!(history.shortage(1, range), None);
    history.fill(range);
}

#[test]
fn host_that_cannot_write_is_named_and_blocks_no_removal() {
    let mut history = History::new(1, 3, "10.0.0.0/16");
    history.world.hosts[0].has_failing_disk = true;
    history.world.allocate(1, "10.0.7.0/24");
    history.world.advance(Duration::from_millis(5500));
    assert_eq!(
        history.shortage(1, "10.0.7.0/24".parse().unwrap()),
        Some(Waits::Answer(name(0)))
    );
    history.world.cut_power(2);
    history.world.advance(SOON);
    let ticket = history.world.remove(1, name(2));
    history.world.advance(SOON);
    assert!(history.world.answered(1, ticket));
}

impl History {
    /// Returns a network that has grown from its first host
    fn new(seed: u64, hosts: usize, range: &str) -> Self {
        let mut world = World::new(seed);
        world.add(config(0, range, consensus(1), LEASE));
        world.allocate(0, range);
        for n in 1..hosts {
            world.add(config(n, range, consensus(99), LEASE));
        }
        world.join_all();
        world.advance(3 * SOON);
        Self {
            world,
            range: range.parse().unwrap(),
            subnets: BTreeSet::new(),
        }
    }

    fn any_host(&mut self) -> usize {
        self.world.rng.random_range(0..self.world.hosts.len())
    }

    /// Adds a subnet with a container, or a network without one
    fn add_subnet(&mut self) {
        let prefix = self.world.rng.random_range(25..=26);
        let place = self.world.rng.random_range(0..self.range.size() / 128);
        let subnet = Ipv4Network::new(self.range.nth(place * 128).unwrap(), prefix).unwrap();
        if self.used_in(subnet) > 0 || self.subnets.iter().any(|known| known.overlaps(subnet)) {
            return;
        }
        self.subnets.insert(subnet);
        let host = self.any_host();
        match self.world.rng.random() {
            true => self.start(host, subnet),
            false => self
                .world
                .with(host, |ipam, now| ipam.set_networks(Some([subnet].into()), now)),
        }
        self.announce_subnets();
    }

    fn announce_subnets(&mut self) {
        for n in self.world.alive() {
            self.world
                .with(n, |ipam, now| ipam.set_subnets(self.subnets.clone(), now));
        }
    }

    /// Restarts one host after the other with twice the range, while all try to start containers
    fn widen(&mut self) {
        let wider = Ipv4Network::new(self.range.ip(), self.range.prefix() - 1).unwrap();
        self.range = Ipv4Network::new(wider.network(), wider.prefix()).unwrap();
        let mut order = self.world.alive();
        let first = self.world.rng.random_range(0..order.len());
        order.rotate_left(first);
        for &host in &order {
            self.world.crash(host);
            self.world.hosts[host].config.range = self.range;
            self.world.start(host, false);
            self.announce_subnets();
            let user = order[self.world.rng.random_range(0..order.len())];
            for subnet in self
                .subnets
                .iter()
                .copied()
                .chain([self.world.hosts[user].config.range])
            {
                self.world.allocate(user, &subnet.to_string());
            }
            let pause = self.world.rng.random_range(Duration::ZERO..3 * SOON);
            self.world.advance(pause);
        }
    }

    fn survive_a_failure(&mut self) {
        let failed = self.any_host();
        match self.world.rng.random() {
            true => self.world.crash(failed),
            false => self.world.hosts[failed].has_failing_disk = true,
        }
        for host in (0..self.world.hosts.len()).filter(|host| *host != failed) {
            for subnet in self.subnets.clone().into_iter().chain([self.range]) {
                assert_eq!(self.shortage(host, subnet), None, "{subnet} on {host}");
                self.start(host, subnet);
            }
        }
        self.world.hosts[failed].has_failing_disk = false;
        if !self.world.hosts[failed].runs() {
            self.world.start(failed, false);
        }
        self.announce_subnets();
    }

    fn start(&mut self, host: usize, subnet: Ipv4Network) {
        let ticket = self.world.allocate(host, &subnet.to_string());
        self.world.advance(Duration::from_secs(3));
        let is_granted = self.world.hosts[host]
            .containers
            .contains_key(&container(ticket.0));
        assert!(is_granted, "{subnet} on {host}: {:?}", self.world.status(host));
    }

    /// Takes all free addresses of a subnet
    fn fill(&mut self, subnet: Ipv4Network) {
        for _ in self.used_in(subnet)..subnet.size() as usize - 2 {
            let host = self.any_host();
            self.start(host, subnet);
        }
        self.assert_at_rest();
        assert_eq!(self.shortage(0, subnet), Some(Waits::Full));
    }

    fn shortage(&self, host: usize, subnet: Ipv4Network) -> Option<Waits> {
        self.world.hosts[host]
            .ipam()
            .supply_in(subnet)
            .map_or(Some(Waits::Consensus), |supply| supply.shortage)
    }

    fn addresses(&self) -> impl Iterator<Item = std::net::Ipv4Addr> {
        let containers = self.world.hosts.iter().flat_map(|host| host.containers.values());
        containers.map(|(address, _since)| *address)
    }

    fn used_in(&self, subnet: Ipv4Network) -> usize {
        self.addresses()
            .filter(|address| subnet.contains(*address))
            .count()
    }

    /// All hosts have one view, in which no address moves any more, and none is in two containers
    fn assert_at_rest(&mut self) {
        self.world.advance(3 * SOON);
        let view = self.world.owners(0);
        self.world.advance(SOON);
        for host in self.world.alive() {
            assert_eq!(self.world.owners(host), view, "{host}");
            assert_eq!(self.world.status(host).pending, []);
        }
        assert_eq!(
            self.addresses().count(),
            BTreeSet::from_iter(self.addresses()).len()
        );
    }
}
