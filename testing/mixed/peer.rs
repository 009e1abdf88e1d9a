//! The allocator of each release behind one interface, in which messages and the disk are bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use ipnetwork::Ipv4Network;

/// The stored state, in the format that all releases share
#[derive(Debug, Clone, Default)]
pub struct Disk {
    parts: [Option<Vec<u8>>; 4],
    held: BTreeMap<Ipv4Addr, (String, Ipv4Network)>,
}

/// The inputs of a start
pub struct Start {
    pub number: u8,
    pub hosts: usize,
    pub range: Ipv4Network,
    pub lease: Duration,
    pub disk: Disk,
    /// Time since the last write
    pub away: Duration,
    pub unix_ms: u64,
    pub seed: u64,
}

/// The outputs of an allocator
#[derive(Default)]
pub struct Effects {
    pub granted: Vec<(u64, Ipv4Addr)>,
    pub messages: Vec<(u8, Vec<u8>)>,
    pub has_written: bool,
}

/// A running allocator; hosts are known by their numbers, and containers by their tickets
pub trait Peer {
    fn set_neighbors(&mut self, neighbors: &BTreeSet<u8>, now: Instant);
    fn receive(&mut self, from: u8, bytes: &[u8], now: Instant);
    fn allocate(&mut self, ticket: u64, subnet: Option<Ipv4Network>, now: Instant);
    fn release(&mut self, ticket: u64, now: Instant);
    fn remove(&mut self, ticket: u64, host: u8, now: Instant);
    /// Handles expired timers, and carries out the outputs
    fn settle(&mut self, now: Instant) -> Effects;
    fn poll_timeout(&self) -> Option<Instant>;
    fn disk(&self) -> Disk;
    /// Returns the first address of each stretch with one owner
    fn owners(&self, now: Instant) -> Vec<(Ipv4Addr, String)>;
    /// Returns the status for a person
    fn describe(&self, now: Instant) -> String;
    /// Returns true if the status names a neighbor with another view
    fn reports_split(&self) -> bool;
    /// Returns the digest by which neighbors compare their states
    fn summary(&self) -> Vec<u8>;
    /// Returns true if a request waits only because the voters are away
    fn is_fenced(&self, now: Instant) -> bool;
}

macro_rules! release {
    ($module:ident, $ipam:ident, $replica:ident, $model:ident, $reports_split:expr) => {
        pub mod $module {
            use rand::SeedableRng as _;
            use $ipam::{Config, Event, Held, Init, Ipam, MAX_VOTERS, Output, State, Ticket, Timers, Waits};
            use $model::{ContainerId, PeerName};
            use $replica::{DerivedKeys, Exchange, Identity};

            use super::*;

            struct Running {
                ipam: Ipam,
                exchange: Exchange,
                state: State,
                names: Vec<PeerName>,
                neighbors: BTreeSet<u8>,
            }

            fn identity(number: u8) -> Identity {
                Identity::from_seed([number; 32].into())
            }

            fn container(ticket: u64) -> ContainerId {
                format!("c{ticket}").parse().unwrap()
            }

            pub fn start(start: Start, now: Instant) -> Box<dyn Peer> {
                let names: Vec<PeerName> = (0..start.hosts as u8)
                    .map(|n| identity(n).peer_name())
                    .collect();
                let name = names[usize::from(start.number)];
                let config = Config {
                    name,
                    identity: identity(start.number),
                    range: start.range,
                    init: Init::Consensus {
                        peers: Some(start.hosts),
                    },
                    expected_peers: 1,
                    lease: Some(start.lease),
                    voters: MAX_VOTERS,
                    timers: Timers::default(),
                };
                let [space, ledger, record, heard] = start.disk.parts;
                let held = |(address, (container, network)): (Ipv4Addr, (String, Ipv4Network))| {
                    let container = container.parse().unwrap();
                    (address, Held { container, network })
                };
                let addresses = start.disk.held.into_iter().map(held).collect();
                let state = State {
                    space,
                    ledger,
                    record,
                    heard,
                    addresses,
                };
                let stored = state.space.is_some().then(|| state.clone());
                let rng = rand::rngs::StdRng::seed_from_u64(start.seed);
                Box::new(Running {
                    ipam: Ipam::new(config, stored, Some(start.away), start.unix_ms, rng, now),
                    exchange: Exchange::new(name),
                    state,
                    names,
                    neighbors: BTreeSet::new(),
                })
            }

            impl Peer for Running {
                fn set_neighbors(&mut self, neighbors: &BTreeSet<u8>, now: Instant) {
                    let name = |number: &u8| self.names[usize::from(*number)];
                    for lost in self.neighbors.difference(neighbors) {
                        self.exchange.down(name(lost));
                    }
                    for new in neighbors.difference(&self.neighbors) {
                        self.exchange.up(name(new), &self.ipam, now);
                    }
                    self.ipam
                        .reachable(&neighbors.iter().map(name).collect(), now);
                    self.neighbors.clone_from(neighbors);
                }

                fn receive(&mut self, from: u8, bytes: &[u8], now: Instant) {
                    let from = self.names[usize::from(from)];
                    let are_neighbors = |_, _| true;
                    let result = self.exchange.handle_message(
                        from,
                        bytes,
                        &mut self.ipam,
                        &DerivedKeys,
                        are_neighbors,
                        now,
                    );
                    assert!(
                        result.is_ok(),
                        "{} cannot read a message",
                        stringify!($module)
                    );
                }

                fn allocate(&mut self, ticket: u64, subnet: Option<Ipv4Network>, now: Instant) {
                    let range = self.ipam.status(now).range;
                    self.ipam.allocate(
                        Ticket(ticket),
                        container(ticket),
                        subnet.unwrap_or(range),
                        now,
                    );
                }

                fn release(&mut self, ticket: u64, now: Instant) {
                    self.ipam.cancel(Ticket(ticket), now);
                    self.ipam.release(&container(ticket), None, now);
                }

                fn remove(&mut self, ticket: u64, host: u8, now: Instant) {
                    self.ipam
                        .remove_peer(Ticket(ticket), self.names[usize::from(host)], now);
                }

                fn settle(&mut self, now: Instant) -> Effects {
                    if self.ipam.poll_timeout().is_some_and(|at| at <= now) {
                        self.ipam.handle_timeout(now);
                    }
                    if self.exchange.poll_timeout().is_some_and(|at| at <= now) {
                        self.exchange.handle_timeout(&self.ipam, now);
                    }
                    let mut effects = Effects::default();
                    while let Some(output) = self.ipam.poll_output() {
                        match output {
                            Output::Keep(change) => {
                                self.state.apply(change);
                                effects.has_written = true;
                            }
                            Output::Flood => self.exchange.flood(&mut self.ipam),
                            Output::Compare => self.exchange.compare_all_soon(now),
                            Output::Granted { ticket, address } => {
                                effects.granted.push((ticket.0, address.ip()))
                            }
                            Output::Event(Event::Unreadable) => {
                                panic!("{} cannot read a state", stringify!($module))
                            }
                            _ => {}
                        }
                    }
                    while let Some((to, bytes)) = self.exchange.poll_send() {
                        let to = self.names.iter().position(|name| *name == to).unwrap();
                        effects.messages.push((to as u8, bytes));
                    }
                    effects
                }

                fn poll_timeout(&self) -> Option<Instant> {
                    self.ipam
                        .poll_timeout()
                        .into_iter()
                        .chain(self.exchange.poll_timeout())
                        .min()
                }

                fn disk(&self) -> Disk {
                    let State {
                        space,
                        ledger,
                        record,
                        heard,
                        addresses,
                    } = self.state.clone();
                    let held = |(address, held): (Ipv4Addr, Held)| {
                        (address, (held.container.to_string(), held.network))
                    };
                    Disk {
                        parts: [space, ledger, record, heard],
                        held: addresses.into_iter().map(held).collect(),
                    }
                }

                fn owners(&self, now: Instant) -> Vec<(Ipv4Addr, String)> {
                    let entries = self.ipam.status(now).entries.into_iter();
                    let mut owners =
                        Vec::from_iter(entries.map(|entry| (entry.first, entry.owner.to_string())));
                    owners.dedup_by(|later, earlier| later.1 == earlier.1);
                    owners
                }

                fn describe(&self, now: Instant) -> String {
                    format!("{:?}", self.ipam.status(now))
                }

                fn reports_split(&self) -> bool {
                    let reports: fn(&Ipam) -> bool = $reports_split;
                    reports(&self.ipam)
                }

                fn summary(&self) -> Vec<u8> {
                    $replica::Replica::summary(&self.ipam)
                }

                fn is_fenced(&self, now: Instant) -> bool {
                    self.ipam
                        .status(now)
                        .pending
                        .iter()
                        .any(|pending| pending.waits == Waits::Fence)
                }
            }
        }
    };
}

release!(v0_2_0, ipam_0_2_0, replica_0_2_0, model_0_2_0, |_ipam| false);
release!(v0_3_0, ipam_0_3_0, replica_0_3_0, model_0_3_0, |_ipam| false);
release!(v0_4_0, ipam_0_4_0, replica_0_4_0, model_0_4_0, |ipam| ipam
    .disagreements()
    .next()
    .is_some());
release!(v0_5_0, ipam_0_5_0, replica_0_5_0, model_0_5_0, |ipam| ipam
    .disagreements()
    .next()
    .is_some());
release!(present, ipam, replica, model, |ipam| ipam
    .disagreements()
    .next()
    .is_some());
