//! From the interfaces of this host and the reports of the others to its rules and its own report.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use api::PolicyMode;
use policy::{
    Circumstances, Compiler, Details, Endpoint, FullReport, Given, HostReport, Ipv6Compiler, Ipv6World,
    Rulebook, World,
};

use super::interfaces::Interface;
use super::unconfirmed::STAND_INS;
use super::{Inner, lock};

#[derive(Debug)]
pub(super) struct Inputs {
    pub(super) interfaces: Arc<Vec<Interface>>,
    pub(super) of_network: Arc<policy::Policies>,
    pub(super) label_keys: BTreeSet<String>,
    /// Of two reports with the same address, the later one counts
    pub(super) others: Vec<Arc<FullReport>>,
    /// The details of the own report that do not depend on containers
    pub(super) host: Details,
    /// See [`Circumstances::outdated`]
    pub(super) outdated: BTreeMap<Ipv4Addr, BTreeSet<Ipv4Addr>>,
    /// The addresses of the network in the last round
    pub(super) given: Arc<Given>,
}

#[derive(Debug)]
pub(super) struct Compiled {
    pub(super) world: Arc<World>,
    pub(super) ipv6: Option<Ipv6World>,
    /// None if this host ignores policies
    pub(super) rulebook: Option<Arc<Rulebook>>,
    /// The report, without what only the writes tell
    pub(super) report: FullReport,
    pub(super) lacks_stand_ins: bool,
}

impl Inputs {
    pub(super) fn compile(
        self,
        inner: &Inner,
        (compiler, for_ipv6): &mut (Compiler, Ipv6Compiler),
    ) -> Compiled {
        let parts = &inner.parts;
        let own = HostReport {
            claims: self.interfaces.iter().map(|it| it.claim.clone()).collect(),
            ..HostReport::default()
        };
        let mut cluster = lock(&inner.cluster);
        let endpoints = self.interfaces.iter().map(|it| Endpoint {
            device: it.device.clone(),
            mac: it.mac,
            addresses: it.claim.addresses.clone(),
            workload: cluster.objects.workload(&it.claim.identity),
        });
        let endpoints: Vec<Endpoint> = endpoints.collect();
        let reports = self.others.iter().map(|report| &report.summary).chain([&own]);
        cluster.objects.forget_ended(reports.clone());
        let world = Arc::new(cluster.objects.world(Arc::clone(&self.of_network), reports));
        drop(cluster);

        let mut circumstances = Circumstances::default();
        circumstances.audits = parts.mode == PolicyMode::Audit;
        circumstances.passes_multicast = parts.passes_multicast;
        let exempt = self.interfaces.iter().filter(|it| it.is_among(&parts.exempt));
        circumstances.exempt = exempt.map(|it| it.device.clone()).collect();
        circumstances.name_servers.clone_from(&self.host.name_servers);
        let lacks_stand_ins = self.outdated.values().any(|others| others.len() >= STAND_INS);
        circumstances.outdated = self.outdated;
        let is_on = parts.mode != PolicyMode::Off;
        let mut rulebook = is_on.then(|| compiler.rulebook(Arc::clone(&world), &endpoints, &circumstances));

        let ipv6 = self.host.ipv6_prefix.map(|prefix| for_ipv6.world(&world, prefix));
        if let Some(rulebook) = &mut rulebook {
            for_ipv6.add_to(rulebook, &endpoints, &circumstances);
            let second_mac = |interface: &Interface| Some((interface.device.clone(), interface.second_mac?));
            rulebook.second_macs = self.interfaces.iter().filter_map(second_mac).collect();
        }

        let mut details = self.host;
        details.macs.extend(self.interfaces.iter().map(|it| it.mac));
        details.macs.extend(
            self.interfaces
                .iter()
                .filter_map(|interface| interface.second_mac),
        );
        let guards = rulebook.iter().flat_map(|rulebook| rulebook.plan.guards.values());
        let isolated = guards.filter(|guard| guard.is_isolated());
        details.isolated = isolated.flat_map(|guard| &guard.addresses).copied().collect();
        details.has_foreign_sources = rulebook.as_ref().is_some_and(Rulebook::has_foreign_sources);
        let mut summary = HostReport::with_keys(own.claims, self.label_keys);
        summary.isolates = !details.isolated.is_empty();
        let report = FullReport::new(summary, details);
        let reports = || self.others.iter().map(Arc::as_ref).chain([&report]);
        if let Some(rules) = rulebook.as_mut().and_then(|rulebook| rulebook.ipv6.as_mut()) {
            rules.distrust_other_hosts(reports());
        }
        if let Some(rulebook) = rulebook.as_mut().filter(|rulebook| rulebook.needs_given()) {
            rulebook.given = Arc::new(Given::collect(&world, reports(), &self.given));
        }
        Compiled {
            world,
            ipv6,
            rulebook: rulebook.map(Arc::new),
            report,
            lacks_stand_ins,
        }
    }
}
