//! Reports to the cluster: the peer of this node, its condition, and Events. One node also reclaims addresses.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use api::{IpamStatus, ProblemKind, StatusReport, routes};
use k8s_openapi::api::core::v1::{Node, ObjectReference};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::Api;
use kube::api::{Patch, PatchParams};
use kube::runtime::events::{Event, EventType, Recorder, Reporter};
use model::PeerName;
use serde_json::{Value, json};

use crate::Agent;
use crate::nodes::Nodes;
use crate::registry::{Entry, Registry, reachable};
use crate::supervisor::Run;

pub(crate) const CONDITION: &str = "NetworkUnavailable";

const INTERVAL: Duration = Duration::from_secs(3);

/// Interval until weaved answers: it takes its first addresses at once, and they return only if it is registered
const SOON: Duration = Duration::from_millis(100);

/// Time limit of one round
const TIMEOUT: Duration = Duration::from_secs(60);

/// Time after which all is done again: Events expire, and anyone can change the ConfigMap
const REFRESH: Duration = Duration::from_secs(600);

/// Maximum bytes of the text of an Event
const NOTE_LIMIT: usize = 1024;

/// Maximum number of Events for problems in one round
const EVENTS_LIMIT: usize = 16;

/// Work that need not be done again until its input changes
#[derive(Debug, Default)]
struct Done {
    registered: Option<Entry>,
    problems: BTreeSet<(ProblemKind, String)>,
    /// Uids of the Nodes and reachable peers at the last search for deleted Nodes, and the number of owners
    reclaimed: Option<(Vec<String>, BTreeSet<PeerName>, usize)>,
}

struct Cluster<'a> {
    agent: &'a Agent,
    api: kube::Client,
    recorder: Recorder,
    done: Done,
}

/// Returns the writer of this node's Events
pub(crate) fn recorder(agent: &Agent, api: &kube::Client) -> Recorder {
    let reporter = Reporter {
        controller: "weave.works/weave-kube".to_owned(),
        instance: Some(agent.settings.node.chars().take(128).collect()),
    };
    Recorder::new(api.clone(), reporter)
}

pub(crate) async fn run(agent: &Agent, api: kube::Client) -> Infallible {
    let recorder = recorder(agent, &api);
    let mut cluster = Cluster {
        agent,
        api,
        recorder,
        done: Done::default(),
    };
    let (mut refreshed, mut last_failure) = (Instant::now(), None);
    loop {
        if refreshed.elapsed() > REFRESH {
            (refreshed, cluster.done) = (Instant::now(), Done::default());
        }
        let round = tokio::time::timeout(TIMEOUT, cluster.round()).await;
        let failure = round.context("the API server does not answer").flatten().err();
        let failure = failure.map(|error| format!("{error:#}"));
        if let Some(failure) = failure.as_ref().filter(|_text| failure != last_failure) {
            log::warn!("{failure}; trying again");
        }
        last_failure = failure;
        let is_starting = !agent.has_tried_to_register.load(Ordering::Relaxed);
        tokio::time::sleep(if is_starting { SOON } else { INTERVAL }).await;
    }
}

impl Cluster<'_> {
    async fn round(&mut self) -> Result<()> {
        let agent = self.agent;
        let nodes = agent.nodes.borrow().clone().unwrap_or_default();
        let is_running = matches!(*agent.run.borrow(), Run::Running { .. });
        let Some(own) = nodes.0.get(&agent.settings.node).filter(|_own| is_running) else {
            return Ok(());
        };
        // The readiness tells if weaved does not answer.
        let Ok(status) = agent.weaved.call(&routes::STATUS).await else {
            return Ok(());
        };
        let entry = Entry {
            peer: status.router.name,
            node: agent.settings.node.clone(),
            uid: own.uid.clone(),
        };
        let announced = match own.has_network || agent.readiness.borrow().is_err() {
            true => Ok(()),
            false => self.announce().await,
        };
        // One that fails must not keep the others from their turn.
        let registered = self.register(&entry).await;
        agent.has_tried_to_register.store(true, Ordering::Relaxed);
        let reported = self.report(&entry, &status).await;
        let reclaimed = match &status.ipam {
            Some(ipam) if leader(&nodes, ipam) == Some(&entry.node) => self.reclaim(&nodes, ipam).await,
            Some(_) | None => Ok(()),
        };
        announced.and(registered).and(reported).and(reclaimed)
    }

    async fn announce(&self) -> Result<()> {
        let now = Time(Timestamp::now());
        let condition = json!({
            "type": CONDITION, "status": "False", "reason": "WeaveIsUp", "message": "weaved runs on this node",
            "lastHeartbeatTime": now, "lastTransitionTime": now,
        });
        patch_condition(&self.api, &self.agent.settings.node, condition).await
    }

    async fn register(&mut self, entry: &Entry) -> Result<()> {
        if self.done.registered.as_ref() != Some(entry) {
            Registry::read(&self.api).await?.add(entry).await?;
            self.done.registered = Some(entry.clone());
        }
        Ok(())
    }

    /// Writes an Event for each new problem
    async fn report(&mut self, own: &Entry, status: &StatusReport) -> Result<()> {
        let id = |problem: &api::Problem| (problem.kind, problem.subject.clone());
        let current: BTreeSet<_> = status.problems.iter().map(id).collect();
        self.done.problems.retain(|problem| current.contains(problem));
        let new = status
            .problems
            .iter()
            .filter(|problem| !self.done.problems.contains(&id(problem)));
        for problem in new.take(EVENTS_LIMIT).collect::<Vec<_>>() {
            // The recorder would count an Event of the same reason as a repetition, and keep the first text.
            let action = format!("{:?} {}", problem.kind, problem.subject);
            let note = format!("{}: {}", problem.subject, problem.message);
            self.publish(own, (EventType::Warning, "WeaveProblem"), &action, &note)
                .await?;
            self.done.problems.insert(id(problem));
        }
        Ok(())
    }

    async fn reclaim(&mut self, nodes: &Nodes, ipam: &IpamStatus) -> Result<()> {
        let uids = nodes.0.values().map(|node| node.uid.clone()).collect();
        let seen = Some((uids, reachable(ipam), ipam.owners.len()));
        // Before the first allocation, nobody knows who owns what.
        if seen == self.done.reclaimed || ipam.owners.is_empty() {
            return Ok(());
        }
        let registry = Registry::read(&self.api).await?;
        for (entry, addresses) in registry.reclaim(nodes, ipam, &self.agent.weaved).await? {
            let note = format!(
                "peer {} of Node {} is removed; {addresses} addresses return",
                entry.peer, entry.node
            );
            log::info!("{note}");
            self.publish(
                &entry,
                (EventType::Normal, "AddressesReclaimed"),
                &entry.peer.to_string(),
                &note,
            )
            .await?;
        }
        self.done.reclaimed = seen;
        Ok(())
    }

    async fn publish(
        &self,
        about: &Entry,
        (type_, reason): (EventType, &str),
        action: &str,
        note: &str,
    ) -> Result<()> {
        let node = ObjectReference {
            api_version: Some("v1".to_owned()),
            kind: Some("Node".to_owned()),
            name: Some(about.node.clone()),
            uid: Some(about.uid.clone()),
            ..ObjectReference::default()
        };
        let cut = |text: &str, limit| text[..text.floor_char_boundary(limit)].to_owned();
        let event = Event {
            type_,
            reason: reason.to_owned(),
            note: Some(cut(note, NOTE_LIMIT)),
            action: cut(action, 128),
            secondary: None,
        };
        self.recorder
            .publish(&event, &node)
            .await
            .context("cannot write an Event")
    }
}

/// Returns the Node that reclaims: the first one whose weaved is reachable
fn leader<'a>(nodes: &'a Nodes, ipam: &IpamStatus) -> Option<&'a String> {
    let owners = ipam.owners.iter().filter(|owner| owner.reachable);
    let nicknames: BTreeSet<String> = owners.map(|owner| owner.peer.nickname.to_string()).collect();
    nodes.0.keys().find(|name| nicknames.contains(*name))
}

/// Changes one condition of a Node
pub(crate) async fn patch_condition(api: &kube::Client, node: &str, condition: Value) -> Result<()> {
    let patch = Patch::Strategic(json!({"status": {"conditions": [condition]}}));
    let patched = Api::<Node>::all(api.clone())
        .patch_status(node, &PatchParams::default(), &patch)
        .await;
    patched
        .map(drop)
        .with_context(|| format!("cannot change the condition {CONDITION} of Node {node}"))
}
