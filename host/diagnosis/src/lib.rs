//! Follows frames from one container to another across hosts, and sends a probe.
//!
//! ```text
//!  weavectl why ─► this host ─► each host on the way: describe the next hop, and watch for the probe
//!                           ├─► the sender's host: send the probe from the container
//!                           ├─► each host on the way: return the devices that the probe passed
//!                           └─► each host on the way: decide for the frame that the previous host sends
//! ```
//! Hosts ask each other over the control connections ([`control::ControlPlane::answer`]). A host accepts queries of
//! every member of the network; they change no setting, and a probe goes only to addresses in the container's
//! subnets, or asks its name servers for a name of the network.
#![forbid(unsafe_code)]

mod decide;
mod examine;
mod host;
mod ipv6;
pub mod kernel_drops;
mod locate;
mod offloads;
mod perf;
mod policies;
mod probe;
mod resolve;
mod rules;
mod settings;
mod watch;

use std::collections::BTreeSet;

use api::{
    ApiError, Attachment, EndSettings, ErrorKind, OffloadTest, PeerQuery, Probe, Sighting, Trace, TraceDrop,
    TraceEnd, TraceHost, TraceRequest,
};
use link::NetnsRef;
use model::{ContainerId, Mac, PeerName};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use self::decide::{DecisionQuery, Origin};
pub use self::host::{Host, Parts, Reply};
use self::locate::Found;
use self::perf::{Measurements, PerfQuery};
pub use self::perf::{PERF_PORT, PerfGate};
use self::resolve::ResolveQuery;
use self::settings::SettingsQuery;
pub use self::settings::port_fault;
use self::watch::Watches;

/// Maximum number of hosts on the way
const MAX_HOSTS: usize = 16;

/// Query of one host to another
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "query", rename_all = "snake_case")]
enum Query {
    /// Find containers by id, name or address: list of [`Found`]
    Locate { text: String },
    /// Describe the next hop to a host, and watch for the frames with a mark: [`TraceHost`]
    Examine {
        mark: u32,
        to: PeerName,
        source: Mac,
        station: Mac,
    },
    /// Send a probe: [`Probe`]
    Probe(ProbeQuery),
    /// Send its echoes and its connection to the derived address: [`Probe`]
    ProbeIpv6(ProbeQuery),
    /// Resolve a name in a container: [`api::Resolution`], if it can be told
    Resolve(ResolveQuery),
    /// Decide for a frame: [`api::TraceDecision`]
    Decide(DecisionQuery),
    /// Read the route and the port of a container: [`api::EndSettings`]
    Settings(SettingsQuery),
    /// Test offloads with the host that has this address: [`control::OffloadProbe::outcome`]
    Offloads { mark: u32, station: Mac },
    /// Serve a measurement of speed: the control port
    BeginPerf(PerfQuery),
    /// End it: [`control::Card`], if it is known
    EndPerf(PerfQuery),
    /// Return the packets that the kernel dropped since a watch began: list of [`TraceDrop`]
    Drops { mark: u32 },
    /// Return the devices that frames with a mark passed: list of [`Sighting`]
    Sightings { mark: u32 },
}

/// Probe from a container of the host that is asked
#[derive(Debug, Clone, Serialize, Deserialize)]
struct ProbeQuery {
    mark: u32,
    container: ContainerId,
    to: std::net::Ipv4Addr,
    station: Mac,
    tcp_port: Option<u16>,
}

/// Asks other hosts, and answers their queries
#[derive(Debug)]
pub struct Tracer {
    parts: Parts,
    /// Frames of probes
    watches: Watches,
    measurements: Measurements,
}

impl Tracer {
    /// Returns a tracer for this host
    pub fn new(parts: Parts, gate: PerfGate) -> Self {
        Self {
            parts,
            watches: Watches::default(),
            measurements: Measurements::new(gate),
        }
    }

    /// Exchanges offloaded TCP segments with another host
    pub async fn test_offloads(&self, query: PeerQuery) -> Result<OffloadTest, ApiError> {
        let own = self.parts.host.directory().await?.own().name;
        let Some(peer) = query.peer.filter(|peer| *peer != own) else {
            return Err(ApiError::new(
                ErrorKind::NotFound,
                "no other host is named: set peer to the name of one",
            ));
        };
        let (mark, station) = (rand::random(), self.parts.datapath.mac().await?);
        let query = Query::Offloads { mark, station };
        let (received, sent): (_, Option<bool>) =
            tokio::try_join!(self.probe_offloads(mark, None), self.ask(peer, &query))?;
        Ok(OffloadTest {
            plain: sent.and(received).is_some(),
            sent: sent == Some(true),
            received: received == Some(true),
        })
    }

    /// Follows frames from one container to another
    pub async fn trace(&self, request: TraceRequest) -> Result<Trace, ApiError> {
        let (from, to) = self.ends(&request).await?;
        let (from, to) = Found::pair(from, to);
        let mark = rand::random();
        let mut hosts = self.hosts_on_the_way(mark, &from, &to).await;
        let probe = Query::Probe(ProbeQuery {
            mark,
            container: from.container.clone(),
            to: to.address,
            station: to.mac,
            tcp_port: request.tcp_port,
        });
        let probed: Result<Probe, ApiError> = self.ask(from.peer.name, &probe).await;
        let is_lost = !probed.as_ref().is_ok_and(|probe| probe.echo.is_answered());
        // A host that does not answer would cost its time limit again.
        for host in hosts.iter_mut().filter(|host| host.error.is_none()) {
            if is_lost {
                let drops = self.ask(host.peer.name, &Query::Drops { mark }).await;
                host.drops = drops.unwrap_or_default();
            }
            let seen = self.ask(host.peer.name, &Query::Sightings { mark }).await;
            host.sightings = seen.unwrap_or_default();
        }
        let delivered = probed.as_ref().ok().map(control::is_delivered);
        if let (Err(error), Some(first)) = (&probed, hosts.first_mut()) {
            first.error.get_or_insert_with(|| error.message.clone());
        }
        let mut trace = Trace {
            from,
            to,
            hosts,
            probe: probed.unwrap_or_default(),
            from_settings: None,
            to_settings: None,
            tcp_port: request.tcp_port,
            delivered,
            causes: Vec::new(),
            policy: None,
        };
        self.add_decisions(&mut trace).await;
        if is_lost {
            trace.from_settings = self.settings_of(&trace, &trace.from, &trace.to).await;
            trace.to_settings = self.settings_of(&trace, &trace.to, &trace.from).await;
        }
        trace.causes = control::trace_causes(&trace);
        self.add_policies(&mut trace);
        Ok(trace)
    }

    /// Asks the host of a container for the settings that concern packets to the other one
    async fn settings_of(&self, trace: &Trace, end: &TraceEnd, other: &TraceEnd) -> Option<EndSettings> {
        let mut hosts = trace.hosts.iter();
        hosts.find(|host| host.peer.name == end.peer.name && host.error.is_none())?;
        let query = Query::Settings(SettingsQuery {
            container: end.container.clone(),
            own: end.address,
            other: other.address,
            is_reply: *end == trace.to,
        });
        self.ask(end.peer.name, &query).await.ok()
    }

    /// Asks host after host for its decision, as far as the frames follow the route
    ///
    /// After the probe, so that stations are learned and the counters of flows include it.
    async fn add_decisions(&self, trace: &mut Trace) {
        let mut origin = Origin::Container(trace.from.container.clone());
        for host in trace.hosts.iter_mut().take_while(|host| host.error.is_none()) {
            let query = Query::Decide(DecisionQuery {
                origin,
                src: trace.from.mac,
                dst: trace.to.mac,
                to: trace.to.peer.name,
            });
            host.decision = self.ask(host.peer.name, &query).await.ok();
            let hop = host.decision.as_ref().and_then(|decision| decision.action.hop());
            let next = host.next.as_ref().map(|next| next.peer.name);
            let Some(hop) = hop.filter(|hop| Some(hop.peer.name) == next) else {
                return;
            };
            origin = Origin::Neighbor(api::TraceHop {
                peer: host.peer.clone(),
                ..*hop
            });
        }
    }

    /// Returns the packets that this host and its containers dropped since a watch began: by rules of this host, and by
    /// the kernel's own reasons
    async fn drops(&self, mark: u32) -> Vec<TraceDrop> {
        let containers = self.parts.attachments().into_iter().filter_map(|container| {
            let netns = NetnsRef::Path(container.netns?.into()).open().ok()?;
            Some((netns.id().inode(), container.container.to_string()))
        });
        let containers = containers.collect();
        let mut drops = Vec::new();
        if let Some((ends, before)) = self.watches.take_rules(mark) {
            drops.extend(watch::grown(&before, self.rule_counters(ends).await));
        }
        drops.extend(self.watches.drops(mark, &containers));
        drops
    }

    /// Returns the hosts that frames pass, which watch for the probe from then on
    async fn hosts_on_the_way(&self, mark: u32, from: &TraceEnd, to: &TraceEnd) -> Vec<TraceHost> {
        let mut hosts: Vec<TraceHost> = Vec::new();
        let mut visited = BTreeSet::new();
        let mut next = Some(from.peer.clone());
        while let Some(peer) = next.filter(|peer| hosts.len() < MAX_HOSTS && visited.insert(peer.name)) {
            let query = Query::Examine {
                mark,
                to: to.peer.name,
                source: from.mac,
                station: to.mac,
            };
            let host = match self.ask::<TraceHost>(peer.name, &query).await {
                Ok(host) => host,
                Err(error) => examine::blank(peer, Some(error.message)),
            };
            next = host.next.as_ref().map(|next| next.peer.clone());
            hosts.push(host);
        }
        hosts
    }

    /// Returns a container of this host
    fn container(&self, id: &ContainerId) -> Option<Attachment> {
        self.parts
            .attachments()
            .into_iter()
            .find(|it| it.container == *id)
    }

    /// Returns true if a workload behind the namespace of its container has this address of this host
    fn is_of_guest(&self, address: std::net::Ipv4Addr) -> bool {
        let records = self.parts.endpoints.borrow();
        let mut handed_over = records.iter().flat_map(|record| &record.handed_over);
        handed_over.any(|own| own.ip() == address)
    }

    /// Asks a host, which may be this one
    async fn ask<T: DeserializeOwned>(&self, peer: PeerName, query: &Query) -> Result<T, ApiError> {
        let query = serde_json::to_vec(query).map_err(|error| internal(&error))?;
        let answer = match peer == self.parts.host.directory().await?.own().name {
            true => self.answer(&query).await.unwrap_or_default(),
            false => self.parts.host.ask(peer, query).await?,
        };
        serde_json::from_slice::<Result<T, ApiError>>(&answer).map_err(|error| internal(&error))?
    }

    /// Returns the answer to a query of another host; none if it is no query of the diagnosis
    pub async fn answer(&self, query: &[u8]) -> Option<Vec<u8>> {
        let answer = match serde_json::from_slice(query).ok()? {
            Query::Locate { text } => to_json(self.locate(&text).await),
            Query::Examine {
                mark,
                to,
                source,
                station,
            } => to_json(self.examine(mark, to, source, station).await),
            Query::Drops { mark } => to_json(Ok(self.drops(mark).await)),
            Query::Decide(query) => to_json(self.decide(query).await),
            Query::Settings(query) => to_json(self.end_settings(query).await),
            Query::Offloads { mark, station } => to_json(self.probe_offloads(mark, Some(station)).await),
            Query::BeginPerf(query) => to_json(self.begin_perf(query).await),
            Query::EndPerf(query) => to_json(Ok(self.end_perf(query).await)),
            Query::Probe(query) => to_json(self.probe(query, false).await),
            Query::ProbeIpv6(query) => to_json(self.probe(query, true).await),
            Query::Resolve(query) => to_json(self.resolve_inside(query).await),
            Query::Sightings { mark } => to_json::<Vec<Sighting>>(Ok(self.watches.take(mark))),
        };
        Some(answer.unwrap_or_default())
    }
}

fn to_json<T: Serialize>(answer: Result<T, ApiError>) -> serde_json::Result<Vec<u8>> {
    serde_json::to_vec(&answer)
}

fn internal(error: &dyn std::fmt::Display) -> ApiError {
    ApiError::new(ErrorKind::Internal, error.to_string())
}
