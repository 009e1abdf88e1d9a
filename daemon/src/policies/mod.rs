//! Network policies on this host.
//!
//! ```text
//!  weave-kube ─► cluster ──┐                ┌─► nftables, Open vSwitch ─► denials
//!  gossip ─────► snapshot ─┼─► enforcer ────┼─► the report of this host, for the others
//!  endpoints ──► claims ───┘                └─► InForce, which requests wait for and read
//! ```

mod cluster;
mod denials;
mod enforcer;
mod failure;
mod interfaces;
mod leftovers;
mod problems;
mod records;
mod requests;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use api::{ApiError, ErrorKind, PolicyMode, PolicyStatus};
use dataplane::Datapath;
use model::PeerName;
use netfilter::network_policy::PolicyTables;
use policy::{Plan, Record, Snapshot, Subject, World};
use service::repairs::Repairs;
use store::{Slot, Store, StoreError};
use tokio::sync::watch;

use self::cluster::ClusterState;
use self::denials::Denials;
use self::failure::Fault;
use crate::driver::control_client::ControlClient;

/// Time for which a new pod waits for its labels
const POD_TIMEOUT: Duration = Duration::from_secs(5);

/// Time for which a new interface waits until other hosts know it
const PEERS_TIMEOUT: Duration = Duration::from_secs(1);

/// Handle of the policies, shared by all tasks
#[derive(Debug, Clone)]
pub(crate) struct Policies(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    parts: Parts,
    cluster: Mutex<ClusterState>,
    denials: Mutex<Denials>,
    /// Number of the latest request for a round of the enforcer
    wanted: watch::Sender<u64>,
    in_force: watch::Sender<Arc<InForce>>,
}

/// The parts of weaved that policies use
#[derive(Debug)]
pub(crate) struct Parts {
    pub(crate) mode: PolicyMode,
    pub(crate) name: PeerName,
    pub(crate) store: Arc<Store>,
    pub(crate) control: ControlClient,
    pub(crate) datapath: Datapath,
    pub(crate) tables: PolicyTables,
    pub(crate) repairs: Repairs,
    pub(crate) snapshots: watch::Receiver<Snapshot>,
    pub(crate) endpoints: watch::Receiver<Arc<endpoints::Records>>,
}

/// Result of a round of the enforcer
#[derive(Debug, Default)]
struct InForce {
    /// The latest request that it has served; 0 before the first round
    number: u64,
    snapshot: Snapshot,
    world: Arc<World>,
    plan: Option<Arc<Plan>>,
    fault: Option<Fault>,
    /// The report of this host
    own: Option<Arc<Record>>,
    /// Other reachable hosts with isolated containers
    isolating: Vec<PeerName>,
}

/// The policies of the previous run
#[derive(Debug)]
pub(crate) struct Stored {
    cluster: ClusterState,
    pub(crate) records: Vec<Record>,
}

impl Stored {
    pub(crate) fn read(store: &Store) -> Result<Self, StoreError> {
        let records = store
            .map_entries(Slot::POLICIES)
            .map(|entry| entry.map(|(_key, record)| record));
        Ok(Self {
            cluster: ClusterState::read(store)?,
            records: records.collect::<Result<_, _>>()?,
        })
    }

    pub(crate) fn has_policies(&self) -> bool {
        let is_policy = |it: &Record| matches!(it.subject, Subject::Policy(_)) && !it.body.is_empty();
        self.cluster.objects.has_policies() || self.records.iter().any(is_policy)
    }
}

impl Policies {
    pub(crate) fn new(parts: Parts, stored: Stored) -> Self {
        Self(Arc::new(Inner {
            parts,
            cluster: Mutex::new(stored.cluster),
            denials: Mutex::default(),
            wanted: watch::Sender::new(1),
            in_force: watch::Sender::default(),
        }))
    }

    /// Returns once the rules of the previous run are in force again, and so an unknown interface is closed
    pub(crate) async fn started(&self) {
        self.wait(|it| it.number > 0).await;
    }

    /// Returns once the rules for a new interface are in force, here and on the hosts that answer in time
    pub(crate) async fn admit(&self, endpoint: &endpoints::Record) -> Result<(), ApiError> {
        // Before the first round, the policies of the previous run do not count yet.
        self.started().await;
        if self.in_force().world.policy_count() == 0 {
            return Ok(());
        }
        let identity = &interfaces::identity_of(endpoint);
        let is_known = || {
            let cluster = lock(&self.0.cluster);
            cluster.is_away() || !cluster.objects.awaits(identity)
        };
        if !is_known() {
            let _stays_isolated = tokio::time::timeout(POD_TIMEOUT, self.wait(|_round| is_known())).await;
        }
        let in_force = self.round().await;
        let guard = in_force
            .plan
            .as_ref()
            .and_then(|plan| plan.guards.get(endpoint.host_if.as_str()));
        if let Some(fault) = in_force.fault.as_ref().filter(|fault| fault.refuses_isolated)
            && guard.is_some_and(|guard| guard.is_isolated())
        {
            let text = format!("policies isolate the container, but {}", fault.message);
            return Err(ApiError::new(ErrorKind::NotReady, text));
        }
        if let Some(own) = &in_force.own {
            self.await_hosts(&in_force.isolating, own, PEERS_TIMEOUT).await;
        }
        Ok(())
    }

    /// Returns the status
    pub(crate) async fn status(&self) -> PolicyStatus {
        let (parts, in_force) = (&self.0.parts, self.in_force());
        let mut status = PolicyStatus {
            mode: parts.mode,
            policies: in_force.world.policy_count(),
            isolated: in_force.plan.as_ref().map_or(0, |plan| plan.isolated()),
            current_unix_ms: lock(&self.0.cluster).current_unix_ms,
            ..PolicyStatus::default()
        };
        if status.policies > 0 {
            let (by_switch, by_tables) = (
                parts.datapath.refused().await.unwrap_or_default(),
                parts.tables.refused(),
            );
            (status.denied, status.forged) = (by_switch.denied + by_tables.0, by_switch.forged + by_tables.1);
        }
        status
    }

    fn in_force(&self) -> Arc<InForce> {
        Arc::clone(&self.0.in_force.borrow())
    }

    fn request(&self) -> u64 {
        let mut number = 0;
        self.0.wanted.send_modify(|wanted| {
            *wanted += 1;
            number = *wanted;
        });
        number
    }

    /// Returns the result of a round that has seen all changes so far
    async fn round(&self) -> Arc<InForce> {
        let number = self.request();
        self.wait(|it| it.number >= number).await
    }

    async fn wait(&self, is_done: impl Fn(&InForce) -> bool) -> Arc<InForce> {
        let mut rounds = self.0.in_force.subscribe();
        let done = rounds.wait_for(|it| is_done(it)).await;
        done.map(|it| Arc::clone(&it)).unwrap_or_default()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
