//! Real packets between the containers, from sockets of this process, and their comparison with the model.

mod attempt;
mod station;
mod stream;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Result;
use api::PortProtocol;
use lab::backend::Backend;
use lab::ipv6::IpVersion;
use lab::wait::scaled;

use self::attempt::{Attempt, Probe, Progress, close_in_order};
use self::station::Station;
pub(crate) use self::station::addresses_in;
use self::stream::{Stream, Streams};
use super::driver::service_address;
use super::model::Model;
use super::model::promises::{Age, LOW_PORT, Promise, Route};
use super::step::ContainerId;
use super::symptom::{Connection, Kind, Symptom};

/// Pause between two looks at the sockets
const POLL: Duration = Duration::from_millis(10);

/// Time for forbidden packets after the last allowed one has been answered
const LINGER: Duration = Duration::from_millis(80);

/// Source ports of connections to Services; the kernel chooses none of them, so a port is used again only on purpose
const SERVICE_SOURCE_PORTS: Range<u16> = 10_000..30_000;

/// The addresses of the running containers that have one for themselves
pub(crate) type Addresses = BTreeMap<ContainerId, Ipv4Addr>;

/// The sockets in all containers
#[derive(Debug)]
pub(crate) struct Traffic {
    backend: Backend,
    stations: BTreeMap<ContainerId, Station>,
    streams: Streams,
    /// Connections of this check, which are old ones from the next step on
    fresh_streams: BTreeMap<Route, Stream>,
    /// Connections that have worked in this check
    answered: BTreeSet<(Route, Kind)>,
    next_source_port: u16,
}

/// A connection of one round
struct Outcome {
    route: Route,
    kind: Kind,
    progress: Progress,
}

impl Traffic {
    pub(crate) fn new(backend: Backend) -> Self {
        Self {
            backend,
            stations: BTreeMap::new(),
            streams: Streams::new(),
            fresh_streams: BTreeMap::new(),
            answered: BTreeSet::new(),
            next_source_port: SERVICE_SOURCE_PORTS.start,
        }
    }

    /// Ends the check of one state; keeps the connections that worked, in the containers that outlast the next step
    pub(crate) fn prepare_step(&mut self, after: &Model) {
        self.stations.retain(|container, station| {
            let state = after.running(*container);
            state.is_some_and(|state| state.ends == station.ends)
        });
        let answered = std::mem::take(&mut self.answered);
        let mut streams = self.streams.lock();
        // After a time without answers, TCP would wait long before it tries again.
        streams.retain(|stream| answered.contains(&(stream.route, Kind::Old(stream.habit))));
        for stream in std::mem::take(&mut self.fresh_streams).into_values() {
            stream.join(&mut streams);
        }
        let outlasts = |route: &Route| {
            let ends = [route.client, route.server];
            ends.iter().all(|end| self.stations.contains_key(end))
        };
        streams.retain(|stream| outlasts(&stream.route));
    }

    /// Returns the network namespace of a container with servers
    pub(crate) fn namespace_of(&self, container: ContainerId) -> Option<&Path> {
        let station = self.stations.get(&container);
        station.map(|station| station.namespace.as_path())
    }

    /// Starts the servers of a container
    pub(crate) fn open(&mut self, container: ContainerId, namespace: PathBuf, model: &Model) -> Result<()> {
        let station = Station::open(namespace, model.containers[&container].ends)?;
        self.stations.insert(container, station);
        Ok(())
    }

    /// Tries all connections once; one that has to work need do so only in one round of a check
    pub(crate) fn round(
        &mut self,
        model: &Model,
        addresses: &Addresses,
        patience: Duration,
    ) -> Result<Vec<Symptom>> {
        let probes = self.probes(model, addresses);
        let mut attempt = Attempt::start(&self.stations, &probes)?;
        let marks = self.feed_streams();
        let mut end = Instant::now() + scaled(patience);
        let outcomes = loop {
            // Taken first: on a busy machine, the last look must still come after the whole time.
            let is_over = Instant::now() >= end;
            attempt.advance(&self.stations)?;
            let mut outcomes = self.outcomes(&attempt, &marks);
            outcomes.retain(|outcome| has_addresses(outcome.route, addresses));
            for outcome in &outcomes {
                if outcome.progress == Progress::Answered && self.promise(outcome, model) == Promise::Reaches
                {
                    self.answered.insert((outcome.route, outcome.kind));
                }
            }
            if is_over {
                break outcomes;
            }
            if !outcomes.iter().any(|outcome| self.is_awaited(outcome, model)) {
                end = end.min(Instant::now() + scaled(LINGER));
            }
            std::thread::sleep(POLL);
        };
        let symptoms = outcomes
            .iter()
            .filter_map(|outcome| self.judge(outcome, model, addresses));
        let symptoms = symptoms.collect();
        self.finish(attempt, model)?;
        Ok(symptoms)
    }

    fn probes(&mut self, model: &Model, addresses: &Addresses) -> Vec<Probe> {
        let mut probes = Vec::new();
        for route in model.routes() {
            let is_specified = model.promise(route, Age::New, self.backend) != Promise::Unspecified;
            if !is_specified || !has_addresses(route, addresses) {
                continue;
            }
            let address = route
                .service
                .map_or_else(|| addresses[&route.server], service_address);
            let source_port = route.service.map_or(0, |_service| self.take_source_port());
            probes.push(Probe {
                route,
                kind: Kind::New,
                destination: route.version.at(address, route.port),
                source_port,
            });
            if model.carries_multicast(route) {
                let group = self.stations[&route.server].join_own_group(address);
                probes.push(Probe {
                    route,
                    kind: Kind::ToGroup(addresses[&route.client]),
                    destination: (group, route.port).into(),
                    source_port,
                });
            }
            if let Some(used_port) = self.stations[&route.client].used_ports[route.version as usize]
                && route.protocol == PortProtocol::Udp
            {
                // Once for each pair, and to the port that the connection to the Service had.
                let route = Route {
                    protocol: PortProtocol::Tcp,
                    ..route
                };
                probes.push(Probe {
                    route,
                    kind: Kind::FromUsedPort,
                    destination: route.version.at(address, route.port),
                    source_port: used_port,
                });
            }
        }
        probes
    }

    fn take_source_port(&mut self) -> u16 {
        self.next_source_port += 1;
        if !SERVICE_SOURCE_PORTS.contains(&self.next_source_port) {
            self.next_source_port = SERVICE_SOURCE_PORTS.start;
        }
        self.next_source_port
    }

    /// Sends a byte on each old connection; returns the numbers of bytes that they have sent with it
    fn feed_streams(&self) -> Vec<usize> {
        let mut streams = self.streams.lock();
        let marks = streams.iter_mut().map(|stream| {
            stream.feed();
            stream.sent
        });
        marks.collect()
    }

    fn outcomes(&self, attempt: &Attempt, marks: &[usize]) -> Vec<Outcome> {
        let new = attempt.calls.values().map(|call| Outcome {
            route: call.probe.route,
            kind: call.probe.kind,
            progress: call.progress,
        });
        let mut streams = self.streams.lock();
        let old = streams.iter_mut().zip(marks).map(|(stream, mark)| {
            stream.pump();
            let progress = match (stream.arrived >= *mark, stream.returned >= *mark) {
                (false, _) => Progress::Silent,
                (true, false) => Progress::Arrived,
                (true, true) => Progress::Answered,
            };
            Outcome {
                route: stream.route,
                kind: Kind::Old(stream.habit),
                progress,
            }
        });
        new.chain(old).collect()
    }

    fn promise(&self, outcome: &Outcome, model: &Model) -> Promise {
        let age = match outcome.kind {
            Kind::New | Kind::FromUsedPort | Kind::ToGroup(_) => Age::New,
            Kind::Old(_) => Age::Established,
        };
        model.promise(outcome.route, age, self.backend)
    }

    fn is_awaited(&self, outcome: &Outcome, model: &Model) -> bool {
        !self.answered.contains(&(outcome.route, outcome.kind))
            && self.promise(outcome, model) == Promise::Reaches
    }

    fn judge(&self, outcome: &Outcome, model: &Model, addresses: &Addresses) -> Option<Symptom> {
        let route = outcome.route;
        let mut connection = Connection {
            route,
            kind: outcome.kind,
            lacks_neighbor: false,
        };
        if self.is_awaited(outcome, model) {
            let knows = |own, peer| self.stations[&own].knows(addresses[&peer]);
            let client_knows = route.service.is_some() || knows(route.client, route.server);
            connection.lacks_neighbor =
                route.version == IpVersion::V4 && (!client_knows || !knows(route.server, route.client));
            return Some(Symptom::Blocked(connection));
        }
        let is_forbidden = self.promise(outcome, model) == Promise::DoesNotReach;
        (is_forbidden && outcome.progress != Progress::Silent).then_some(Symptom::Passed(connection))
    }

    /// Closes the connections of an attempt, or keeps them as streams
    fn finish(&mut self, attempt: Attempt, model: &Model) -> Result<()> {
        for call in attempt.calls.into_values() {
            let probe = call.probe;
            let route = probe.route;
            let is_allowed = model.promise(route, Age::New, self.backend) == Promise::Reaches;
            let Some((client, server)) = call.into_ends().filter(|_| is_allowed && probe.kind == Kind::New)
            else {
                continue;
            };
            if route.service.is_some() && route.port == LOW_PORT {
                close_in_order(client, server)?;
                if let Some(station) = self.stations.get_mut(&route.client) {
                    let used_port = &mut station.used_ports[route.version as usize];
                    *used_port = Some(probe.source_port).max(*used_port);
                }
            } else {
                self.fresh_streams
                    .insert(route, Stream::new(route, client, server));
            }
        }
        Ok(())
    }
}

fn has_addresses(route: Route, addresses: &Addresses) -> bool {
    addresses.contains_key(&route.client) && addresses.contains_key(&route.server)
}
