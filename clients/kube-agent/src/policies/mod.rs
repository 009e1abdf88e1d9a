//! Passes the cluster's policies to weaved, with the pods and namespaces that they select from.
//!
//! Pods and namespaces are watched only while a policy exists.

mod mirror;
mod objects;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::Duration;

use api::{ClusterObject, ClusterUpdate, routes};
use futures_util::stream::{self, StreamExt as _};
use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::runtime::events::{Event, EventType};
use kube::{Api, Resource as _};
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::{Instant, sleep};

use self::mirror::Mirror;
pub(crate) use self::objects::MIRROR;
use self::objects::{Change, Kind};
use crate::supervisor::Run;
use crate::{Agent, api_server};

/// Interval of the updates without a change
const INTERVAL: Duration = Duration::from_secs(5);

/// Pause after a failure of weaved, and while it starts
const RETRY: Duration = Duration::from_secs(2);
const SOON: Duration = Duration::from_millis(200);

/// Time limit for weaved to store an update, and to put it into force
const UPDATE_TIMEOUT: Duration = Duration::from_secs(60);

struct Follower<'a> {
    agent: &'a Agent,
    api: kube::Client,
    mirror: Mutex<Mirror>,
    changed: Notify,
    has_policies: watch::Sender<bool>,
    /// Kinds whose watch has failed, and has not started again
    failing: watch::Sender<BTreeSet<Kind>>,
}

pub(crate) async fn run(agent: &Agent, api: kube::Client) -> Infallible {
    let follower = Follower {
        agent,
        api,
        mirror: Mutex::default(),
        changed: Notify::new(),
        has_policies: watch::Sender::new(false),
        failing: watch::Sender::default(),
    };
    tokio::select! {
        never = follower.follow(&[Kind::Policy]) => never,
        never = follower.follow_pods() => never,
        never = follower.send() => never,
    }
}

impl Follower<'_> {
    async fn follow(&self, kinds: &[Kind]) -> Infallible {
        let watch = |&kind: &Kind| {
            let failing = self.failing.clone();
            let on_watch = move || {
                failing.send_if_modified(|failing| failing.remove(&kind));
            };
            let api = api_server::for_watching(&self.api, kind.collection(), on_watch);
            objects::watch(&api, kind).map(move |event| (kind, event))
        };
        let mut events = stream::select_all(kinds.iter().map(watch));
        loop {
            match events.next().await {
                Some((kind, Ok(change))) => {
                    if let Change::Set(key, Some(ClusterObject::Policy { spec, fault })) = &change {
                        fault.iter().for_each(|fault| self.report(key, fault));
                        if policy::Policy::new(spec).spec.has_domains() {
                            self.agent.needs_cluster_dns.notify_one();
                        }
                    }
                    let mut mirror = self.mirror.lock().await;
                    mirror.apply(kind, change);
                    let has_policies = mirror.has_policies();
                    self.has_policies
                        .send_if_modified(|had| std::mem::replace(had, has_policies) != has_policies);
                    self.changed.notify_one();
                }
                Some((kind, Err(error))) => {
                    self.fail(kind, &anyhow::Error::new(error));
                    sleep(self.agent.spread_pause()).await;
                }
                None => std::future::pending().await,
            }
        }
    }

    async fn follow_pods(&self) -> Infallible {
        const KINDS: [Kind; 2] = [Kind::Namespace, Kind::Pod];
        let mut has_policies = self.has_policies.subscribe();
        loop {
            drop(has_policies.wait_for(|has| *has).await);
            tokio::select! {
                never = self.follow(&KINDS) => match never {},
                () = async { drop(has_policies.wait_for(|has| !has).await) } => {}
            }
            let mut mirror = self.mirror.lock().await;
            KINDS.into_iter().for_each(|kind| mirror.forget(kind));
            self.failing
                .send_modify(|failing| failing.retain(|kind| !KINDS.contains(kind)));
            self.changed.notify_one();
        }
    }

    fn fail(&self, kind: Kind, error: &anyhow::Error) {
        if !self.is_away() {
            log::warn!(
                "cannot watch the policies ({}); the last ones stay in force",
                error.root_cause()
            );
        }
        self.failing.send_if_modified(|failing| failing.insert(kind));
    }

    fn is_away(&self) -> bool {
        !self.failing.borrow().is_empty()
    }

    async fn send(&self) -> Infallible {
        // The weaved that has all but the unsent objects, with the time and the outage of its last update
        let mut last: Option<(u32, Instant, bool)> = None;
        let (mut run, mut last_failure) = (self.agent.run.subscribe(), String::new());
        let mut failing = self.failing.subscribe();
        loop {
            let state = *run.borrow_and_update();
            let mut pause = INTERVAL;
            if let Run::Running { pid } = state {
                let known = last.filter(|(known, ..)| *known == pid);
                let is_away = self.is_away();
                let is_due =
                    known.is_none_or(|(_, at, was_away)| at.elapsed() >= INTERVAL || was_away != is_away);
                match self.send_changes(known.is_none(), is_due, is_away).await {
                    Ok(true) => last = Some((pid, Instant::now(), is_away)),
                    Ok(false) => {}
                    Err(error) => {
                        last = None;
                        let is_starting = error.is_not_running();
                        if !is_starting
                            && std::mem::replace(&mut last_failure, error.to_string()) != last_failure
                        {
                            log::warn!("weaved has not taken the policies: {error}; trying again");
                        }
                        sleep(if is_starting { SOON } else { RETRY }).await;
                        pause = Duration::ZERO;
                    }
                }
            }
            tokio::select! {
                () = self.changed.notified() => {}
                _open = run.changed() => {}
                _open = failing.changed() => {}
                () = sleep(pause) => {}
            }
        }
    }

    /// Sends the changes, or all objects; returns true if weaved then has everything
    async fn send_changes(
        &self,
        replaces: bool,
        is_due: bool,
        is_away: bool,
    ) -> Result<bool, api_client::ClientError> {
        let weaved = self.agent.weaved.clone().with_timeout(UPDATE_TIMEOUT);
        // The watches wait meanwhile, so that the parts of an update are of one moment.
        let mut mirror = self.mirror.lock().await;
        if !mirror.is_whole() {
            if is_away && is_due && !replaces {
                let outage = ClusterUpdate {
                    is_away,
                    ..ClusterUpdate::default()
                };
                weaved.call_with(&routes::UPDATE_CLUSTER, &outage).await?;
            }
            return Ok(false);
        }
        if replaces {
            mirror.resend();
        } else if !is_due && !mirror.has_changes() {
            return Ok(false);
        }
        let mut update = ClusterUpdate {
            replaces,
            is_away,
            ..mirror.take_update()
        };
        while update.continues {
            weaved.call_with(&routes::UPDATE_CLUSTER, &update).await?;
            update = ClusterUpdate {
                is_away,
                ..mirror.take_update()
            };
        }
        drop(mirror);
        weaved.call_with(&routes::UPDATE_CLUSTER, &update).await?;
        self.agent.has_sent_policies.store(true, Ordering::Relaxed);
        Ok(true)
    }

    /// Writes an Event for a policy that allows nothing, if this is the first Node that reports
    fn report(&self, key: &str, fault: &str) {
        let path = key.trim_start_matches(Kind::Policy.prefix());
        let note =
            format!("{path} isolates its pods and allows nothing, because weaved cannot read it: {fault}");
        log::warn!("{note}");
        let nodes = self.agent.nodes.borrow().clone().unwrap_or_default();
        let first = nodes.0.iter().find(|(_name, node)| !node.is_silent);
        let Some((namespace, name)) = path.split_once('/') else {
            return;
        };
        if first.is_some_and(|(name, _node)| *name != self.agent.settings.node) {
            return;
        }
        let policies = Api::<NetworkPolicy>::namespaced(self.api.clone(), namespace);
        let (recorder, name) = (crate::cluster::recorder(self.agent, &self.api), name.to_owned());
        let event = Event {
            type_: EventType::Warning,
            reason: "PolicyNotUnderstood".to_owned(),
            note: Some(note),
            action: "Isolate".to_owned(),
            secondary: None,
        };
        let publish = async move {
            // kubectl describe finds Events by the uid.
            let policy: ObjectReference = policies.get_metadata(&name).await?.object_ref(&());
            recorder.publish(&event, &policy).await
        };
        tokio::spawn(async move {
            if let Err(error) = publish.await {
                log::warn!("cannot write an Event: {error}");
            }
        });
    }
}
