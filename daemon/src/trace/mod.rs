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
//! subnets.

mod container_pages;
mod decide;
mod examine;
mod locate;
mod offloads;
mod perf;
mod policies;
mod probe;
mod rules;
mod settings;
mod watch;

use std::collections::BTreeSet;
use std::sync::Arc;

use api::{
    ApiError, Attachment, EndSettings, ErrorKind, OffloadTest, PeerQuery, PeerStatus, Probe, Sighting, Trace,
    TraceDrop, TraceEnd, TraceHost, TraceRequest,
};
use control::QueryId;
use link::NetnsRef;
use model::{ContainerId, Mac, PeerName};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use self::decide::{DecisionQuery, Origin};
use self::locate::Found;
use self::perf::{Measurements, PerfQuery};
pub(crate) use self::perf::{PERF_PORT, PerfGate};
pub(crate) use self::policies::await_query;
use self::settings::SettingsQuery;
use self::watch::Watches;
use crate::driver::control_task::Input;
use crate::status::Reporter;

/// Maximum number of queries of other hosts that are in progress
const QUERIES: usize = 16;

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
    /// Decide for a frame: [`api::TraceDecision`]
    Decide(DecisionQuery),
    /// Read the route and the port of a container: [`api::EndSettings`]
    Settings(SettingsQuery),
    /// List your containers: list of [`Attachment`]
    Containers,
    /// List those of your containers that follow this one and fit an answer: [`container_pages::Page`]
    ContainersAfter { after: Option<ContainerId> },
    /// Test offloads with the host that has this address: [`control::OffloadProbe::outcome`]
    Offloads { mark: u32, station: Mac },
    /// Serve a measurement of speed: the control port
    BeginPerf(PerfQuery),
    /// End it: [`control::Card`], if it is known
    EndPerf(PerfQuery),
    /// Answer once a record about policies is in force: the reason if it is not, or null
    AwaitPolicies(crate::policies::AwaitQuery),
    /// Describe yourself: [`PeerStatus`]
    Status,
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
pub(crate) struct Tracer {
    reporter: Arc<Reporter>,
    /// Frames of probes
    watches: Watches,
    measurements: Measurements,
}

/// Answers the queries of other hosts until `stop`
pub(crate) async fn serve(
    tracer: Arc<Tracer>,
    mut queries: mpsc::Receiver<(QueryId, Vec<u8>)>,
    answers: mpsc::Sender<Input>,
    stop: CancellationToken,
) {
    let mut tasks = JoinSet::new();
    while let Some(Some((id, body))) = stop.run_until_cancelled(queries.recv()).await {
        while tasks.try_join_next().is_some() {}
        if tasks.len() >= QUERIES {
            log::debug!("too many queries of other hosts; one is not answered");
            continue;
        }
        let (tracer, answers) = (Arc::clone(&tracer), answers.clone());
        tasks.spawn(async move {
            let answer = tracer.answer_query(&body).await;
            let _stopping = answers.send(Input::Answered(id, answer)).await;
        });
    }
    tasks.shutdown().await;
}

impl Tracer {
    /// Returns a tracer for the host of this reporter
    pub(crate) fn new(reporter: &Arc<Reporter>, gate: PerfGate) -> Self {
        Self {
            reporter: Arc::clone(reporter),
            watches: Watches::default(),
            measurements: Measurements::new(gate),
        }
    }

    /// Returns the status of a peer, by default of this host
    pub(crate) async fn peer_status(&self, query: PeerQuery) -> Result<PeerStatus, ApiError> {
        match query.peer {
            Some(peer) => self.ask(peer, &Query::Status).await,
            None => self.reporter.peer_status().await,
        }
    }

    /// Returns the containers of a peer, by default of this host
    pub(crate) async fn peer_containers(&self, query: PeerQuery) -> Result<Vec<Attachment>, ApiError> {
        match query.peer {
            Some(peer) => self.containers_of(peer).await,
            None => self.containers_for_peers().await,
        }
    }

    async fn containers_of(&self, peer: PeerName) -> Result<Vec<Attachment>, ApiError> {
        let ask = |after| async move { self.ask(peer, &Query::ContainersAfter { after }).await };
        match container_pages::collect(ask).await {
            // An earlier version has no pages.
            Err(error) if error.kind == ErrorKind::BadInput => self.ask(peer, &Query::Containers).await,
            result => result,
        }
    }

    async fn containers_for_peers(&self) -> Result<Vec<Attachment>, ApiError> {
        let public = |container| Attachment {
            netns: None,
            host_interface: None,
            ..container
        };
        Ok(self
            .reporter
            .containers()
            .await?
            .into_iter()
            .map(public)
            .collect())
    }

    /// Exchanges offloaded TCP segments with another host
    pub(crate) async fn test_offloads(&self, query: PeerQuery) -> Result<OffloadTest, ApiError> {
        let own = self.reporter.control.directory().await?.own().name;
        let Some(peer) = query.peer.filter(|peer| *peer != own) else {
            return Err(ApiError::new(
                ErrorKind::NotFound,
                "no other host is named: set peer to the name of one",
            ));
        };
        let (mark, station) = (rand::random(), self.reporter.datapath.mac().await?);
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
    pub(crate) async fn trace(&self, request: TraceRequest) -> Result<Trace, ApiError> {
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
        let containers = self
            .reporter
            .attachments
            .list()
            .into_iter()
            .filter_map(|container| {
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
        self.reporter
            .attachments
            .list()
            .into_iter()
            .find(|it| it.container == *id)
    }

    /// Asks a host, which may be this one
    async fn ask<T: DeserializeOwned>(&self, peer: PeerName, query: &Query) -> Result<T, ApiError> {
        let query = serde_json::to_vec(query).map_err(|error| internal(&error))?;
        let answer = match peer == self.reporter.control.directory().await?.own().name {
            true => self.answer_query(&query).await,
            false => self.reporter.control.ask(peer, query).await?,
        };
        serde_json::from_slice::<Result<T, ApiError>>(&answer).map_err(|error| internal(&error))?
    }

    /// Returns the answer to a query of another host
    async fn answer_query(&self, query: &[u8]) -> Vec<u8> {
        let answer = match serde_json::from_slice(query) {
            Ok(Query::Locate { text }) => to_json(self.locate(&text).await),
            Ok(Query::Examine {
                mark,
                to,
                source,
                station,
            }) => to_json(self.examine(mark, to, source, station).await),
            Ok(Query::Drops { mark }) => to_json(Ok(self.drops(mark).await)),
            Ok(Query::Decide(query)) => to_json(self.decide(query).await),
            Ok(Query::Settings(query)) => to_json(self.end_settings(query).await),
            Ok(Query::Containers) => to_json(self.containers_for_peers().await),
            Ok(Query::ContainersAfter { after }) => {
                let all = self.containers_for_peers().await;
                to_json(all.map(|all| container_pages::page(all, after.as_ref())))
            }
            Ok(Query::Offloads { mark, station }) => to_json(self.probe_offloads(mark, Some(station)).await),
            Ok(Query::BeginPerf(query)) => to_json(self.begin_perf(query).await),
            Ok(Query::EndPerf(query)) => to_json(Ok(self.end_perf(query).await)),
            Ok(Query::AwaitPolicies(query)) => to_json(self.reporter.policies.await_record(query).await),
            Ok(Query::Status) => to_json(self.reporter.peer_status().await),
            Ok(Query::Probe(query)) => to_json(self.probe(query).await),
            Ok(Query::Sightings { mark }) => to_json::<Vec<Sighting>>(Ok(self.watches.take(mark))),
            Err(_of_a_later_version) => to_json::<()>(Err(ApiError::new(
                ErrorKind::BadInput,
                "its weaved does not know this query: update it",
            ))),
        };
        let answer = answer.unwrap_or_default();
        if answer.len() <= control::MAX_ANSWER {
            return answer;
        }
        let error = ApiError::new(ErrorKind::Internal, "the answer is too large for a message");
        to_json::<()>(Err(error)).unwrap_or_default()
    }
}

fn to_json<T: Serialize>(answer: Result<T, ApiError>) -> serde_json::Result<Vec<u8>> {
    serde_json::to_vec(&answer)
}

fn internal(error: &dyn std::fmt::Display) -> ApiError {
    ApiError::new(ErrorKind::Internal, error.to_string())
}
