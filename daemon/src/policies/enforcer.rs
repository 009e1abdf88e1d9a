//! The task that puts policies into force. One round serves all changes that have come before it.

use std::sync::Arc;
use std::time::Duration;

use api::{Attempt, PolicyMode};
use dataplane::Enforcement;
use netfilter::network_policy::{PolicyTables, read_denials};
use policy::{Compiler, Endpoint, HostReport, Plan, Record, Snapshot, World};
use tokio::sync::mpsc;

use super::failure::{Fault, Writes};
use super::interfaces::Interface;
use super::problems::Problems;
use super::records::Records;
use super::{InForce, Policies, lock};

/// Interval of the checks for what no event reports
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Number of forbidden connections that wait to be recorded
const DENIALS: usize = 1024;

struct Enforcer {
    policies: Policies,
    records: Records,
    compiler: Compiler,
    problems: Problems,
    denials: mpsc::Sender<Attempt>,
    /// The last report that the control plane has taken, and its record
    reported: Option<(Option<HostReport>, Option<Arc<Record>>)>,
    /// Reason for which it has refused one since
    unreported: Option<String>,
    /// The last round has relied on br_netfilter
    filters_bridges: bool,
}

impl Policies {
    /// Runs the rounds and records denials, until it is dropped; the rules then stay in the kernel
    pub(crate) async fn run(self) {
        let (denials, mut denied) = mpsc::channel(DENIALS);
        let enforcer = Enforcer {
            policies: self.clone(),
            records: Records::default(),
            compiler: Compiler::default(),
            problems: Problems::default(),
            denials: denials.clone(),
            reported: None,
            unreported: None,
            filters_bridges: false,
        };
        let read = async {
            self.wait(|it| it.plan.as_ref().is_some_and(|plan| plan.isolated() > 0))
                .await;
            let error = read_denials(&denials).await;
            log::warn!(
                "events lack the packets that nftables drops for policies: cannot read its log: {error}"
            );
        };
        let record = async {
            while let Some(attempt) = denied.recv().await {
                self.record_denial(attempt);
            }
        };
        tokio::join!(enforcer.run(), read, record, self.remove_leftovers());
    }
}

impl Enforcer {
    async fn run(mut self) {
        let inner = Arc::clone(&self.policies.0);
        let mut wanted = inner.wanted.subscribe();
        let mut snapshots = inner.parts.snapshots.clone();
        let mut endpoints = inner.parts.endpoints.clone();
        let mut failures = inner.parts.tables.failures();
        // The control task has published the stored records once it has answered.
        if inner.parts.control.directory().await.is_err() {
            return;
        }
        loop {
            let number = *wanted.borrow_and_update();
            endpoints.mark_unchanged();
            let snapshot = snapshots.borrow_and_update().clone();
            let in_force = Arc::new(self.round(number, snapshot).await);
            inner.in_force.send_replace(Arc::clone(&in_force));
            loop {
                self.problems
                    .update(&self.policies, &self.records, self.unreported.clone())
                    .await;
                tokio::select! {
                    _open = wanted.changed() => break,
                    Ok(()) = snapshots.changed() => break,
                    Ok(()) = endpoints.changed() => break,
                    Ok(()) = failures.changed() => break,
                    () = tokio::time::sleep(CHECK_INTERVAL), if in_force.world.policy_count() > 0 => {}
                }
                if in_force.fault.is_some() || self.filters_bridges && !PolicyTables::filters_bridges() {
                    break;
                }
            }
        }
    }

    async fn round(&mut self, number: u64, snapshot: Snapshot) -> InForce {
        let inner = Arc::clone(&self.policies.0);
        let parts = &inner.parts;
        self.records.update(&snapshot, &parts.store);
        let (mut world, mut plan, mut report) = (Arc::default(), None, None);
        if !self.records.policies.is_empty() || lock(&inner.cluster).objects.has_policies() {
            let interfaces: Vec<_> = parts.endpoints.borrow().iter().map(Interface::of).collect();
            let claims = interfaces.iter().map(|it| it.claim.clone()).collect();
            report = Some(HostReport::new(claims, &self.records.policies));
            (world, plan) = self.compile(interfaces, &snapshot).await;
        } else {
            self.compiler = Compiler::default();
        }
        let fault = self.apply(plan.as_ref()).await;
        if let Some(report) = &mut report {
            report.isolates = plan.as_ref().is_some_and(|plan| plan.isolated() > 0);
            report.fault = match parts.mode {
                PolicyMode::Off => Some("it runs with --network-policy=off".to_owned()),
                PolicyMode::Enforce | PolicyMode::Audit => fault.as_ref().map(|fault| fault.message.clone()),
            };
        }
        let others = self
            .records
            .reports
            .iter()
            .filter(|(peer, _report)| **peer != parts.name);
        let isolating = others.filter(|(peer, it)| it.isolates && snapshot.reachable.contains(peer));
        let isolating = isolating.map(|(peer, _report)| *peer).collect();
        InForce {
            number,
            snapshot,
            world,
            plan,
            fault,
            own: self.report(report).await,
            isolating,
        }
    }

    /// Compiles on another thread: the first round of a large cluster takes longer than heartbeats can wait
    async fn compile(
        &mut self,
        interfaces: Vec<Interface>,
        snapshot: &Snapshot,
    ) -> (Arc<World>, Option<Arc<Plan>>) {
        let inner = Arc::clone(&self.policies.0);
        let others = self
            .records
            .reports
            .iter()
            .filter(|(peer, _report)| **peer != inner.parts.name);
        let mut others: Vec<_> = others
            .map(|(peer, it)| (snapshot.reachable.contains(peer), Arc::clone(it)))
            .collect();
        // An address of an unreachable host may have been given to another one.
        others.sort_by_key(|(is_reachable, _report)| *is_reachable);
        let (mut compiler, of_network) = (
            std::mem::take(&mut self.compiler),
            Arc::clone(&self.records.policies),
        );
        let compile = move || {
            let cluster = lock(&inner.cluster);
            let endpoints = interfaces.iter().map(|it| Endpoint {
                device: it.device.clone(),
                mac: it.mac,
                addresses: it.claim.addresses.clone(),
                workload: cluster.objects.workload(&it.claim.identity),
            });
            let endpoints: Vec<Endpoint> = endpoints.collect();
            let own = HostReport {
                claims: interfaces.into_iter().map(|it| it.claim).collect(),
                ..HostReport::default()
            };
            let reports = others.iter().map(|(_, report)| &**report).chain([&own]);
            let world = Arc::new(cluster.objects.world(of_network, reports));
            drop(cluster);
            let mode = inner.parts.mode;
            let compile =
                || Arc::new(compiler.compile(Arc::clone(&world), &endpoints, mode == PolicyMode::Audit));
            let plan = (mode != PolicyMode::Off).then(compile);
            (compiler, world, plan)
        };
        let Ok((compiler, world, plan)) = tokio::task::spawn_blocking(compile).await else {
            // weaved is ending.
            return std::future::pending().await;
        };
        self.compiler = compiler;
        (world, plan)
    }

    /// Writes the rules; where a part of them fails, isolated containers lose the traffic that it would judge
    async fn apply(&mut self, plan: Option<&Arc<Plan>>) -> Option<Fault> {
        let parts = &self.policies.0.parts;
        let tables = &parts.tables;
        let mut writes = Writes {
            audits: plan.is_some_and(|plan| plan.audits),
            isolates: plan.is_some_and(|plan| plan.isolated() > 0),
            passes_netfilter: parts.datapath.capabilities().passes_netfilter,
            connections: tables.set_connections(plan.map(Arc::as_ref)).await.err(),
            ports_or_flows: None,
        };
        self.filters_bridges = writes.passes_netfilter && writes.isolates;
        if self.filters_bridges
            && let Err(error) = tables.filter_bridges().await
        {
            let cause = format!("cannot set net.bridge.bridge-nf-call-iptables: {error}; load br_netfilter");
            writes.connections = Some(cause);
        }
        let for_ports = plan.filter(|_plan| writes.passes_netfilter);
        let ports = tables
            .set_ports(for_ports.map(Arc::as_ref), writes.closes())
            .await;
        let enforcement = plan.map(|plan| Enforcement {
            plan: Arc::clone(plan),
            closes_host: writes.closes(),
            denials: Some(self.denials.clone()),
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
    async fn report(&mut self, report: Option<HostReport>) -> Option<Arc<Record>> {
        if self
            .reported
            .as_ref()
            .is_none_or(|(last, _record)| *last != report)
        {
            match self
                .policies
                .0
                .parts
                .control
                .report_policies(report.clone())
                .await
            {
                Ok(record) => (self.reported, self.unreported) = (Some((report, record)), None),
                Err(error) => self.unreported = Some(error.message),
            }
        }
        self.reported.as_ref()?.1.clone()
    }
}
