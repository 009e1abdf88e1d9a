//! The task that puts policies into force. One round serves all changes that have come before it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use api::{Attempt, PolicyMode};
use dataplane::Enforcement;
use netfilter::network_policy::read_log;
use policy::{
    Compiler, Details, FullReport, Given, Ipv6Compiler, Notice, Opening, Record, Rulebook, Snapshot, Subject,
};
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;

use super::compile::{Compiled, Inputs};
use super::failure::{Fault, Writes};
use super::insides::Insides;
use super::interfaces::Interface;
use super::problems::Problems;
use super::records::Records;
use super::{InForce, Policies, lock};

/// Interval of the checks for what no event reports
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Number of forbidden connections that wait to be recorded, and of other findings
const DENIALS: usize = 1024;

/// A report of this host, and its record
type Reported = (Option<Arc<FullReport>>, Option<Arc<Record>>);

struct Enforcer {
    policies: Policies,
    records: Records,
    compiler: (Compiler, Ipv6Compiler),
    problems: Problems,
    insides: Insides,
    denials: mpsc::Sender<Attempt>,
    notices: mpsc::Sender<Notice>,
    /// The last report that the control plane has taken
    reported: Option<Reported>,
    /// Reason for which it has refused one since
    unreported: Option<String>,
    /// The last round has relied on br_netfilter
    filters_bridge: bool,
    /// The addresses of this host, and those of the network, in the last round
    host: Details,
    given: Arc<Given>,
    /// The interfaces that the last round has needed
    interfaces: Arc<Vec<Interface>>,
    is_lost: bool,
    /// The rules that are in force without a fault
    applied: Option<Arc<Rulebook>>,
}

impl Policies {
    /// Runs the rounds and records denials, until it is dropped; the rules then stay in the kernel
    pub(crate) async fn run(self) {
        let (denials, mut denied) = mpsc::channel(DENIALS);
        let (notices, noticed) = mpsc::channel(DENIALS);
        let enforcer = Enforcer {
            policies: self.clone(),
            records: Records::default(),
            compiler: (Compiler::default(), Ipv6Compiler::default()),
            problems: Problems::default(),
            insides: Insides::default(),
            denials: denials.clone(),
            notices: notices.clone(),
            reported: None,
            unreported: None,
            filters_bridge: false,
            host: Details::default(),
            given: Arc::default(),
            interfaces: Arc::default(),
            is_lost: self.0.starts_lost,
            applied: None,
        };
        let read = async {
            let has_tables = self.0.parts.datapath.capabilities().passes_netfilter;
            self.wait(|it| {
                it.plan
                    .as_ref()
                    .is_some_and(|plan| has_tables || plan.isolated() > 0)
            })
            .await;
            let error = read_log(&denials, &notices).await;
            log::warn!(
                "events lack the packets that nftables drops for policies: cannot read its log: {error}"
            );
        };
        let record = async {
            while let Some(attempt) = denied.recv().await {
                self.record_denial(Opening::Ipv4(attempt));
            }
        };
        let followers = (
            self.remove_leftovers(),
            self.take_notices(noticed),
            self.confirm(),
        );
        tokio::join!(
            enforcer.run(),
            read,
            record,
            followers.0,
            followers.1,
            followers.2
        );
    }
}

impl Enforcer {
    async fn run(mut self) {
        let inner = Arc::clone(&self.policies.0);
        let mut wanted = inner.wanted.subscribe();
        let mut snapshots = inner.parts.snapshots.clone();
        let mut endpoints = inner.parts.endpoints.clone();
        let mut failures = inner.parts.tables.failures();
        let mut checks = tokio::time::interval(CHECK_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // The control task has published the stored records once it has answered.
        if inner.parts.control.directory().await.is_err() {
            return;
        }
        loop {
            let number = *wanted.borrow_and_update();
            endpoints.mark_unchanged();
            let snapshot = snapshots.borrow_and_update().clone();
            let mut in_force = Arc::new(self.round(number, snapshot).await);
            self.orient_newly_isolated(&in_force).await;
            inner.in_force.send_replace(Arc::clone(&in_force));
            loop {
                self.policies
                    .announce(&mut self.records.changes, &in_force.snapshot)
                    .await;
                self.problems
                    .update(&self.policies, self.unreported.clone())
                    .await;
                let needs_checks =
                    in_force.world.policy_count() > 0 || self.is_lost || !self.records.changes.is_empty();
                tokio::select! {
                    _open = wanted.changed() => break,
                    Ok(()) = snapshots.changed() => {
                        let snapshot = snapshots.borrow().clone();
                        if !differs_only_in(&in_force.snapshot, &snapshot, &Subject::Host(inner.parts.name)) {
                            break;
                        }
                        // The report of the last round has returned, which changes no rule.
                        self.records.update(&snapshot, &inner.parts.store);
                        in_force = Arc::new(InForce { snapshot, ..InForce::clone(&in_force) });
                        inner.in_force.send_replace(Arc::clone(&in_force));
                        continue;
                    }
                    Ok(()) = endpoints.changed() => match self.have_interfaces_changed() {
                        true => break,
                        false => continue,
                    },
                    Ok(()) = failures.changed() => {
                        self.applied = None;
                        break;
                    }
                    _time = checks.tick(), if needs_checks => {}
                }
                if in_force.fault.is_some() || self.is_lost || self.has_host_changed().await {
                    self.applied = None;
                    break;
                }
            }
        }
    }

    /// Most changes of a record, such as those of its check after an attach, mean nothing to policies
    fn have_interfaces_changed(&self) -> bool {
        let records = self.policies.0.parts.endpoints.borrow();
        let mut pairs = records.iter().zip(self.interfaces.iter());
        records.iter().len() != self.interfaces.len()
            || pairs.any(|(record, last)| Interface::of(record) != *last)
    }

    /// Looks for the changes that no event reports
    async fn has_host_changed(&mut self) -> bool {
        let (have_insides_changed, denials) = self.insides.inspect().await;
        denials
            .into_iter()
            .for_each(|attempt| self.policies.record_denial(attempt));
        let parts = &self.policies.0.parts;
        have_insides_changed
            || self.filters_bridge && !parts.tables.filters_own_bridge(&parts.links).await
            || self.policies.host_details().await != self.host
    }

    /// Has the old connections of containers judged before the request that isolates them returns
    async fn orient_newly_isolated(&self, next: &InForce) {
        let last = self.policies.in_force();
        let was_open = |device: &&str| match &last.plan {
            // An interface that the last plan lacks is new, and has no connections.
            Some(plan) => plan.guards.get(*device).is_some_and(|guard| !guard.is_isolated()),
            None => last.number > 0,
        };
        let devices: BTreeSet<&str> = next.isolated().into_iter().filter(was_open).collect();
        self.policies.orient_all(next, &devices).await;
    }

    async fn round(&mut self, number: u64, snapshot: Snapshot) -> InForce {
        let inner = Arc::clone(&self.policies.0);
        let parts = &inner.parts;
        self.records.update(&snapshot, &parts.store);
        let (has_cluster_policies, knows_cluster) = {
            let cluster = lock(&inner.cluster);
            (cluster.objects.has_policies(), cluster.current_unix_ms.is_some())
        };
        self.is_lost &= !self.records.has_history() && !knows_cluster;
        let mut next = InForce {
            number,
            snapshot,
            reports: self.records.reports.clone(),
            is_lost: self.is_lost,
            ..InForce::default()
        };
        if self.is_lost {
            return next;
        }
        let has_policies = !self.records.policies.is_empty() || has_cluster_policies;
        let mut interfaces = Vec::new();
        if has_policies {
            interfaces.extend(parts.endpoints.borrow().iter().map(Interface::of));
        }
        let interfaces = Arc::new(interfaces);
        self.interfaces = Arc::clone(&interfaces);
        let (mut rulebook, mut report) = (None, None);
        if has_policies {
            self.host = self.policies.host_details().await;
            let compiled = self.compile(Arc::clone(&interfaces), &next.snapshot).await;
            next.lacks_stand_ins = compiled.lacks_stand_ins;
            next.ipv6 = compiled.ipv6;
            (next.world, rulebook, report) = (compiled.world, compiled.rulebook, Some(compiled.report));
        } else {
            (self.compiler, self.given) = Default::default();
        }
        next.plan = rulebook.as_ref().map(|rulebook| Arc::clone(&rulebook.plan));
        if rulebook.is_none() || rulebook != self.applied {
            next.fault = self.apply(rulebook.as_ref()).await;
            self.applied = rulebook.clone().filter(|_rulebook| next.fault.is_none());
        }
        parts.namespaces.set_rulebook(rulebook.clone()).await;
        self.insides.update(&interfaces, rulebook.as_deref()).await;
        next.aliases = self.insides.aliases();
        if let Some(report) = &mut report {
            report.details.get_or_insert_default().open_ways = self.insides.open_ways();
            report.summary.fault = match parts.mode {
                PolicyMode::Off => Some("it runs with --network-policy=off".to_owned()),
                PolicyMode::Enforce | PolicyMode::Audit => {
                    next.fault.as_ref().map(|fault| fault.message.clone())
                }
            };
        }
        let report = report.map(Arc::new);
        next.reports
            .extend(report.clone().map(|report| (parts.name, report)));
        next.own = self.report(report).await;
        next
    }

    /// Compiles on another thread: the first round of a large cluster takes longer than heartbeats can wait
    async fn compile(&mut self, interfaces: Arc<Vec<Interface>>, snapshot: &Snapshot) -> Compiled {
        let inner = Arc::clone(&self.policies.0);
        let reports = &self.records.reports;
        let mut others: Vec<_> = reports
            .iter()
            .filter(|(peer, _report)| **peer != inner.parts.name)
            .collect();
        // An address of an unreachable host may have been given to another one.
        others.sort_by_key(|(peer, _report)| snapshot.reachable.contains(peer));
        let isolated_on = |peer| {
            reports
                .get(&peer)
                .map(|report| report.isolated())
                .unwrap_or_default()
        };
        let outdated = inner.unconfirmed.borrow().outdated(isolated_on);
        let inputs = Inputs {
            interfaces,
            of_network: Arc::clone(&self.records.policies),
            label_keys: self.records.label_keys.clone(),
            others: others
                .into_iter()
                .map(|(_peer, report)| Arc::clone(report))
                .collect(),
            host: self.host.clone(),
            outdated,
            given: Arc::clone(&self.given),
        };
        let mut compiler = std::mem::take(&mut self.compiler);
        let compile = move || {
            let compiled = inputs.compile(&inner, &mut compiler);
            (compiler, compiled)
        };
        let Ok((compiler, compiled)) = tokio::task::spawn_blocking(compile).await else {
            // weaved is ending.
            return std::future::pending().await;
        };
        self.compiler = compiler;
        self.given = compiled
            .rulebook
            .as_ref()
            .map(|it| Arc::clone(&it.given))
            .unwrap_or_default();
        compiled
    }

    /// Writes the rules; where a part of them fails, isolated containers lose the traffic that it would judge
    async fn apply(&mut self, rulebook: Option<&Arc<Rulebook>>) -> Option<Fault> {
        let parts = &self.policies.0.parts;
        let tables = &parts.tables;
        let plan = rulebook.map(|rulebook| &*rulebook.plan);
        let ipv4 = tables.set_connections(plan).await;
        let ipv6 = tables
            .set_ipv6_connections(rulebook.and_then(|rulebook| rulebook.ipv6.as_ref()))
            .await;
        let mut writes = Writes {
            audits: plan.is_some_and(|plan| plan.audits),
            isolates: plan.is_some_and(|plan| plan.isolated() > 0),
            passes_netfilter: parts.datapath.capabilities().passes_netfilter,
            connections: ipv4.and(ipv6).err(),
            ports_or_flows: None,
        };
        let filtered = self.filters_bridge || self.reported.is_none();
        // It stays on while there are policies, so that conntrack keeps following the connections that it has.
        self.filters_bridge =
            writes.passes_netfilter && (writes.isolates || self.filters_bridge && plan.is_some());
        if writes.passes_netfilter
            && (self.filters_bridge || filtered)
            && let Err(error) = tables.filter_own_bridge(&parts.links, self.filters_bridge).await
            && self.filters_bridge
        {
            let cause = format!("cannot filter the bridge: {error}; load br_netfilter with modprobe");
            writes.connections = Some(cause);
        }
        let for_ports = rulebook.filter(|_rulebook| writes.passes_netfilter);
        let ports = tables
            .set_frames(for_ports.map(Arc::as_ref), writes.closes())
            .await;
        let enforcement = rulebook.map(|rulebook| Enforcement {
            plan: Arc::clone(&rulebook.plan),
            closes_host: writes.closes(),
            denials: Some(self.denials.clone()),
            rulebook: Arc::clone(rulebook),
            notices: Some(self.notices.clone()),
        });
        let had_plan = self.policies.in_force().plan.is_some() || self.reported.is_none();
        let flows = match plan.is_some() || had_plan {
            true => parts.datapath.set_policies(enforcement).await,
            false => Ok(()),
        };
        writes.ports_or_flows = ports.err().or_else(|| Some(flows.err()?.message));
        writes.fault().filter(|_fault| plan.is_some())
    }

    /// Passes a changed report to the other hosts; returns its record
    async fn report(&mut self, report: Option<Arc<FullReport>>) -> Option<Arc<Record>> {
        if self
            .reported
            .as_ref()
            .is_none_or(|(last, _record)| *last != report)
        {
            let control = &self.policies.0.parts.control;
            match control.report_policies(report.clone()).await {
                Ok(record) => {
                    self.records.own = record.clone().zip(report.clone());
                    (self.reported, self.unreported) = (Some((report, record)), None);
                }
                Err(error) => self.unreported = Some(error.message),
            }
        }
        self.reported.as_ref()?.1.clone()
    }
}

fn differs_only_in(one: &Snapshot, other: &Snapshot, subject: &Subject) -> bool {
    let [ours, theirs] =
        [one, other].map(|snapshot| snapshot.records.iter().filter(|(key, _)| *key != subject));
    (&one.reachable, one.is_full) == (&other.reachable, other.is_full) && ours.eq(theirs)
}
