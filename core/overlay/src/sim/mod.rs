//! Simulation of many hosts with switches, sleeves and bridges, and of a network without delay.
//!
//! Expected results do not depend on flows: a broadcast reaches every other container once, a unicast frame only its
//! destination.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{Mac, ShortId};
use openvswitch_sys::PortNo;
use proptest::prelude::*;

use crate::{Admission, PortRole};
use frame::Frame;
use net::{Graph, name};
use world::World;

pub(crate) mod datapath;
pub(crate) mod frame;
mod kernel;
pub(crate) mod net;
mod world;

/// Containers and their locations
struct Lab {
    world: World,
    stations: Vec<(Mac, usize, PortNo)>,
}

#[derive(Debug, Clone)]
enum Step {
    /// A container broadcasts
    Broadcast { who: usize, long: bool },
    /// A container sends to another one
    Unicast {
        from: usize,
        to: usize,
        long: bool,
        whole: bool,
    },
    /// A container moves to another host, and announces itself
    Move { who: usize, to: usize, keep_port: bool },
    /// A link changes its path in one direction
    Path { link: usize, path: u8, mtu: u16 },
    /// A link is added or removed
    Link { a: usize, b: usize },
    /// A peer changes its short id
    Renumber { who: usize, id: u16 },
    /// Two peers swap their short ids
    Swap { a: usize, b: usize },
    /// All kernels are dumped
    Dump,
}

fn steps() -> impl Strategy<Value = Step> {
    let n = 0..100usize;
    prop_oneof![
        3 => (n.clone(), any::<bool>()).prop_map(|(who, long)| Step::Broadcast { who, long }),
        6 => (n.clone(), n.clone(), any::<bool>(), any::<bool>())
            .prop_map(|(from, to, long, whole)| Step::Unicast { from, to, long, whole }),
        2 => (n.clone(), n.clone(), any::<bool>())
            .prop_map(|(who, to, keep_port)| Step::Move { who, to, keep_port }),
        3 => (n.clone(), 0..3u8, 1300..1500u16).prop_map(|(link, path, mtu)| Step::Path { link, path, mtu }),
        2 => (n.clone(), n.clone()).prop_map(|(a, b)| Step::Link { a, b }),
        1 => (n.clone(), 100..4096u16).prop_map(|(who, id)| Step::Renumber { who, id }),
        1 => (n.clone(), n).prop_map(|(a, b)| Step::Swap { a, b }),
        1 => Just(Step::Dump),
    ]
}

/// Hosts with Open vSwitch, parents in the tree, further links, kinds of the paths
type Plan = (Vec<bool>, Vec<usize>, Vec<(usize, usize)>, Vec<u8>);

/// Generates up to seven hosts, each with or without Open vSwitch, a random tree and some further links
fn labs() -> impl Strategy<Value = Plan> {
    (2..8usize).prop_flat_map(|n| {
        (
            prop::collection::vec(prop::bool::weighted(0.75), n),
            prop::collection::vec(0..100usize, n),
            prop::collection::vec((0..n, 0..n), 0..n),
            prop::collection::vec(0..3u8, 64),
        )
    })
}

fn mac(n: usize) -> Mac {
    Mac::new([2, 0xcc, 0, 0, 0, n as u8])
}

impl Lab {
    fn new(ovs: &[bool], parents: &[usize], extra: &[(usize, usize)], kinds: &[u8]) -> Self {
        let mut graph = Graph::new(ovs.len(), extra);
        for (n, parent) in parents.iter().enumerate().skip(1) {
            graph.join(n, parent % n);
        }
        let mut world = World::new(graph, ovs);
        let links: Vec<_> = world.graph.edges.iter().copied().collect();
        for (link, kind) in links.into_iter().zip(kinds.iter().cycle()) {
            set_path(&mut world, link, *kind, 1450);
        }
        world.apply();
        let mut lab = Self {
            world,
            stations: vec![],
        };
        for n in 0..2 * ovs.len() {
            let host = n % ovs.len();
            let port = lab.world.add_port(host);
            lab.stations.push((mac(n), host, port));
        }
        for who in 0..lab.stations.len() {
            lab.broadcast(who, false);
        }
        lab
    }

    fn apply(&mut self, step: Step) {
        let count = self.stations.len();
        let hosts = self.world.hosts.len();
        match step {
            Step::Broadcast { who, long } => self.broadcast(who % count, long),
            Step::Unicast {
                from,
                to,
                long,
                whole,
            } => self.unicast(from % count, to % count, long, whole),
            Step::Move { who, to, keep_port } => {
                let (mac, host, port) = self.stations[who % count];
                if !keep_port {
                    self.world.remove_port(host, port);
                }
                let to = to % hosts;
                self.stations[who % count] = (mac, to, self.world.add_port(to));
                self.broadcast(who % count, false);
            }
            Step::Path { link, path, mtu } => {
                let links = &self.world.graph.edges;
                let link = *links.iter().nth(link % links.len()).unwrap();
                set_path(&mut self.world, link, path, mtu);
                self.world.apply();
            }
            Step::Link { a, b } => {
                let (a, b) = (a % hosts, b % hosts);
                let before = self.world.graph.clone();
                if before.edges.contains(&(a, b)) {
                    self.world.graph.part(a, b);
                } else {
                    self.world.graph.join(a, b);
                }
                if !self.world.graph.is_connected() {
                    self.world.graph = before;
                }
                self.world.apply();
            }
            Step::Renumber { who, id } => {
                let id = ShortId::truncated(id);
                if !self.world.graph.ids.values().any(|other| *other == id) {
                    self.world.renumber(who % hosts, id);
                    self.speak_on(who % hosts);
                }
            }
            Step::Swap { a, b } => {
                let (a, b) = (a % hosts, b % hosts);
                let (id_a, id_b) = (self.world.graph.id(a), self.world.graph.id(b));
                self.world.graph.ids.extend([(a, id_b), (b, id_a)]);
                self.world.apply();
                // Bridge hosts have learned the swapped ids until new frames arrive.
                self.speak_on(a);
                self.speak_on(b);
            }
            Step::Dump => {
                let now = self.world.now;
                for n in 0..hosts {
                    if self.world.is_ovs(n) {
                        assert_eq!(self.world.ovs(n).audit(now), 0, "all flows are correct");
                    }
                }
            }
        }
    }

    /// Broadcasts from every container of a host
    fn speak_on(&mut self, host: usize) {
        for who in 0..self.stations.len() {
            if self.stations[who].1 == host {
                self.broadcast(who, false);
            }
        }
    }

    fn frame(&self, src: Mac, dst: Mac, long: bool) -> Frame {
        Frame {
            len: if long { 1464 } else { 100 },
            ..Frame::new(src, dst)
        }
    }

    fn broadcast(&mut self, who: usize, long: bool) {
        let (mac, host, port) = self.stations[who];
        let frame = self.frame(mac, Mac::BROADCAST, long);
        let delivered = self.world.send(host, port, frame.clone());
        let mut times = BTreeMap::<(usize, PortNo), u32>::new();
        for (n, port, got) in delivered {
            assert_eq!(got, frame, "the frame arrives unchanged");
            *times.entry((n, port)).or_default() += 1;
        }
        let every = self.world.hosts.iter().enumerate();
        let wanted = every.flat_map(|(n, host)| host.ports.iter().map(move |port| ((n, *port), 1)));
        let mut wanted: BTreeMap<_, _> = wanted.collect();
        wanted.remove(&(host, port));
        assert_eq!(times, wanted, "broadcast of station {who} on host {host}");
    }

    fn unicast(&mut self, from: usize, to: usize, long: bool, whole: bool) {
        let (src, host, port) = self.stations[from];
        let (dst, owner, owner_port) = self.stations[to];
        let frame = Frame {
            whole,
            ..self.frame(src, dst, long)
        };
        // A datapath returns such a frame, and a bridge drops it.
        if from == to {
            return;
        }
        let delivered = self.world.send(host, port, frame.clone());
        if delivered.iter().any(|(_, _, frame)| frame.too_big.is_some()) {
            assert!(long && whole, "only such a frame may be refused");
            let [(n, back, answer)] = delivered.as_slice() else {
                panic!("expected one reply: {delivered:?}");
            };
            assert_eq!((*n, *back), (host, port), "the sender gets the reply");
            assert!(answer.too_big.unwrap() < 1450);
        } else {
            assert_eq!(delivered, [(owner, owner_port, frame)], "station {from} to {to}");
        }
    }
}

fn set_path(world: &mut World, (from, to): (usize, usize), kind: u8, mtu: u16) {
    let path = if kind > 0 && world.is_ovs(from) && world.is_ovs(to) {
        world.fastdp(to, from, mtu)
    } else {
        crate::Path::Sleeve
    };
    world.paths.insert((from, to), path);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(sim::size(16, 128)))]

    #[test]
    fn delivers_frames_correctly_after_any_changes(
        (ovs, parents, extra, kinds) in labs(),
        script in prop::collection::vec(steps(), 0..40),
    ) {
        let mut lab = Lab::new(&ovs, &parents, &extra, &kinds);
        lab.world.check_flows();
        for step in script {
            lab.apply(step);
            lab.world.check_flows();
        }
    }

    #[test]
    fn restarted_switch_forwards_before_it_knows_its_peers(
        (mut ovs, parents, extra, kinds) in labs(),
        before in prop::collection::vec(steps(), 0..10),
        after in prop::collection::vec(steps(), 0..10),
    ) {
        ovs[0] = true;
        let mut lab = Lab::new(&ovs, &parents, &extra, &kinds);
        for step in before {
            lab.apply(step);
        }
        for who in 0..lab.stations.len() {
            lab.broadcast(who, false);
            lab.unicast(0, who, false, false);
        }
        restart(&mut lab.world, 0);
        // Its peers are still unknown.
        for who in 1..lab.stations.len() {
            lab.unicast(0, who, false, false);
        }
        lab.broadcast(0, false);
        reconnect(&mut lab.world, 0);
        lab.world.check_flows();
        for step in after {
            lab.apply(step);
            lab.world.check_flows();
        }
    }
}

/// Starts a new switch on the ports and flows of a host, without any known peer
fn restart(world: &mut World, n: usize) {
    let alone = Graph {
        ids: [(n, world.graph.id(n))].into(),
        ..Graph::default()
    };
    let now = world.now;
    let mut fresh = world::datapath(Arc::new(alone.routes(n)), now);
    for port in &world.hosts[n].ports {
        fresh.switch.port_added(*port, PortRole::Container, now);
    }
    fresh.kernel = std::mem::take(&mut world.ovs(n).kernel);
    fresh.audit(now);
    fresh.switch.end_adoption(now);
    fresh.drain();
    *world.ovs(n) = fresh;
}

/// Gives a restarted switch its peers; returns the number of commands until it has settled
fn reconnect(world: &mut World, n: usize) -> usize {
    let (routes, paths, now) = (world.graph.routes(n), world.paths.clone(), world.now);
    let ovs = world.ovs(n);
    ovs.switch.set_routes(Arc::new(routes), now);
    for ((_from, to), path) in paths.range((n, 0)..(n + 1, 0)) {
        for admission in [Admission::Pending, Admission::From(world::address(*to))] {
            ovs.switch.set_ingress(name(*to), admission, now);
        }
        ovs.switch.set_path(name(*to), Some(*path), now);
    }
    ovs.switch.settle(now);
    ovs.drain()
}

#[test]
fn a_restart_changes_no_flow() {
    let mut lab = Lab::new(&[true, true, true], &[0, 0, 1], &[], &[1]);
    for (from, to) in [(0, 1), (1, 0), (2, 1), (1, 2), (0, 4), (4, 0), (0, 2), (2, 0)] {
        lab.unicast(from, to, false, false);
    }
    let before = lab.world.ovs(1).kernel.table();
    restart(&mut lab.world, 1);
    assert_eq!(reconnect(&mut lab.world, 1), 0);
    let ovs = lab.world.ovs(1);
    assert_eq!(ovs.kernel.table(), before);
    let counters = ovs.switch.counters();
    assert_eq!((counters.flows_put, counters.flows_deleted), (0, 0));
}
