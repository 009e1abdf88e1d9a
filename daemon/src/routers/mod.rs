//! Advertised routes: this host as a router, and as the host of containers that use one.
//!
//! The reconciler's task calls [`Routers::follow`]. The rules of the containers are part of their wanted state.

mod connections;
mod role;
mod uplinks;
mod verdicts;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use api::{AddressSpec, ApiError, ListedRoute, RouteSpec, catalog};
use control::RouterReport;
use endpoints::floating::AdvertisedRoute;
use endpoints::wanted::View;
use ipnetwork::{IpNetwork, Ipv4Network};
use link::Links;
use netfilter::router::{PublishedPorts, RouteRules, ServedRoute};
use netfilter::tables::Tables;
use service::repairs::Repairs;
use tokio::sync::Mutex;
use tokio::task::JoinHandle;

use self::connections::Sweeps;
use self::role::Role;
use crate::driver::control_client::ControlClient;
use crate::namespaces::{Depth, Namespaces};
use crate::policies::Policies;

/// Interval of the renewal of leases, and of the checks for changes that no event reports
const CHECK_INTERVAL: Duration = Duration::from_millis(1500);

const HANDOVER_TIMEOUT: Duration = Duration::from_secs(1);
const HANDOVER_CHECK: Duration = Duration::from_millis(5);

/// Time for which a router goes on after a handover, until the containers have the announcement of the next one
const LINGER: Duration = Duration::from_millis(100);

#[derive(Debug, Clone)]
pub(crate) struct Routers {
    links: Links,
    tables: Tables,
    control: ControlClient,
    namespaces: Namespaces,
    policies: Policies,
    repairs: Repairs,
    applied: Arc<Mutex<Applied>>,
}

#[derive(Debug, Default)]
struct Applied {
    /// There are no routes, and the kernel has nothing of earlier ones
    is_idle: bool,
    checked_at: Option<Instant>,
    table: Option<RouteRules>,
    sweeps: Sweeps,
    /// The latest request for a new next hop
    renewal: Option<JoinHandle<()>>,
    selections: Option<BTreeSet<(String, Ipv4Addr)>>,
    role: Role,
    failure: Option<String>,
    /// The times since which routes have been down
    down_since: BTreeMap<String, Instant>,
}

impl Applied {
    /// Leaves out the routes that are down only for the moment of a handover or of a start
    fn retain_lasting(&mut self, problems: &mut Vec<api::CodedProblem>) {
        let earlier = std::mem::take(&mut self.down_since);
        problems.retain(|problem| {
            if problem.code != catalog::ROUTE_DOWN.id {
                return true;
            }
            let since = earlier
                .get(&problem.subject)
                .copied()
                .unwrap_or_else(Instant::now);
            self.down_since.insert(problem.subject.clone(), since);
            since.elapsed() >= HANDOVER_TIMEOUT
        });
    }
}

impl Routers {
    pub(crate) fn new(
        links: Links,
        tables: Tables,
        control: ControlClient,
        namespaces: Namespaces,
        policies: Policies,
        repairs: Repairs,
    ) -> Self {
        Self {
            links,
            tables,
            control,
            namespaces,
            policies,
            repairs,
            applied: Arc::default(),
        }
    }

    pub(crate) fn list(&self) -> Vec<ListedRoute> {
        self.namespaces
            .floating()
            .routes
            .iter()
            .map(|route| route.listed.clone())
            .collect()
    }

    pub(crate) fn accepts_routes(&self) -> bool {
        self.namespaces.sources().accepts_routes
    }

    /// Returns the route that this host advertises with the same prefix and selector
    pub(crate) fn own_route(&self, spec: &RouteSpec) -> Option<AdvertisedRoute> {
        let is_it = |route: &&AdvertisedRoute| route.own.as_ref().is_some_and(|own| spec.replaces(&own.spec));
        self.namespaces.floating().routes.iter().find(is_it).cloned()
    }

    /// Brings the host into line with the routes; returns the time after which it should be called again
    pub(crate) async fn follow(&self) -> Option<Duration> {
        let mut applied = self.applied.lock().await;
        if applied.is_idle && self.namespaces.floating().routes.is_empty() {
            return None;
        }
        let view = self.namespaces.view();
        let is_check = applied
            .checked_at
            .is_none_or(|time| time.elapsed() >= CHECK_INTERVAL);
        if is_check {
            applied.checked_at = Some(Instant::now());
        }
        if view.floating.lacks_next_hop && applied.renewal.as_ref().is_none_or(JoinHandle::is_finished) {
            // The address may have to come from another host, for which the reconciler must not wait.
            applied.renewal = Some(tokio::spawn(renew_next_hop(self.control.clone())));
        }
        let outcome = self.apply(&mut applied, &view, is_check).await;
        let mut problems = verdicts::problems(&self.namespaces.floating(), &self.namespaces.records());
        let routes = &view.floating.routes;
        if let Err(error) = &outcome
            && !routes.is_empty()
        {
            problems
                .push(catalog::ROUTE_DOWN.problem("routes", format!("weaved cannot apply them: {error:#}")));
        }
        applied.retain_lasting(&mut problems);
        self.repairs.replace(
            &[catalog::ROUTE_DOWN, catalog::ROUTE_UNUSED, catalog::ROUTER_FAULT],
            &problems,
        );
        applied.is_idle = routes.is_empty() && outcome.is_ok();
        applied.failure = outcome.err().map(|error| format!("{error:#}"));
        routes
            .iter()
            .any(|route| route.own.is_some() || route.listed.accepted)
            .then_some(CHECK_INTERVAL)
    }

    async fn apply(&self, applied: &mut Applied, view: &View, is_check: bool) -> anyhow::Result<()> {
        let floating = &view.floating;
        let uplinks = uplinks::Uplinks::read(
            self,
            floating.routes.iter().map(|route| route.listed.prefix).collect(),
        )
        .await?;
        self.namespaces.set_direct_ways(
            uplinks.direct_routes(floating),
            uplinks.covered_networks(floating, self.tables.device()),
        );
        let mut report = RouterReport::default();
        let written = self.write_table(applied, &self.namespaces.view()).await;
        report.serials = written.is_ok().then(|| floating.serials.clone());
        for route in &floating.routes {
            if let Some(own) = &route.own {
                let floats = route.listed.source.is_some();
                let fault = written
                    .clone()
                    .and_then(|()| uplinks.check(own, floats, view))
                    .err();
                report.faults.insert(route.id.clone(), fault);
            }
        }
        // The kernel refuses a route to a next hop that this host still has.
        let stepped_down = applied.role.step_down(self, view, &uplinks).await;
        // The routes of local pods change before conntrack is cleared, so that it does not learn the old way again.
        self.namespaces
            .converge(
                self.namespaces.host(),
                if is_check { Depth::Verify } else { Depth::Changes },
            )
            .await;
        let (role, has_lost_route) = tokio::join!(
            applied.role.serve(self, view, &uplinks, is_check),
            applied.sweeps.follow(view)
        );
        if has_lost_route {
            // Policies drop a local container's segments that have no entry, and weaved may be about to stop.
            self.policies.orient_isolated().await;
        }
        report.obstacles.clone_from(&applied.role.obstacles);
        self.control
            .change(|plane, _now| plane.report_router(report))
            .await?;
        let selections = Some(floating.selections(&self.namespaces.records()));
        if is_check || selections != applied.selections {
            self.control
                .select_for_routes(self.namespaces.sources().records.clone())
                .await?;
            applied.selections = selections;
        }
        stepped_down.and(role)
    }

    async fn write_table(&self, applied: &mut Applied, view: &View) -> Result<(), String> {
        let records = self.namespaces.records();
        let published = |route: &AdvertisedRoute| PublishedPorts {
            clients: route.listed.prefix,
            are_pods: records.iter().any(|record| view.is_routed_by_host(record)),
            containers: view.behind_host(route, records.iter()),
        };
        let routes = &view.floating.routes;
        let accepted = routes.iter().filter(|route| route.listed.accepted);
        let mut wanted = RouteRules {
            served: routes.iter().filter_map(|route| served(route, view)).collect(),
            published: accepted
                .map(published)
                .filter(|ports| ports.are_pods || !ports.containers.is_empty())
                .collect(),
            subnets: BTreeSet::new(),
        };
        if !wanted.published.is_empty() {
            wanted.subnets.extend(view.with_derived(&view.floating.subnets));
        }
        if applied.table.take().as_ref() != Some(&wanted) {
            let written = netfilter::router::apply(&wanted, &self.tables).await;
            written.map_err(|error| format!("nftables refuses its rules: {error}"))?;
        }
        applied.table = Some(wanted);
        Ok(())
    }

    /// Lets other routers take over one route of this host, or all; without another router, this one goes on
    pub(crate) async fn hand_over(&self, spec: Option<RouteSpec>) {
        if self
            .namespaces
            .floating()
            .routes
            .iter()
            .all(|route| route.own.is_none())
        {
            return;
        }
        let handover = async {
            self.control
                .change(move |plane, _now| {
                    plane.hand_over_routes(spec.as_ref());
                    Ok(())
                })
                .await?;
            while self.control.read(|plane, _now| plane.is_handing_over()).await? {
                tokio::time::sleep(HANDOVER_CHECK).await;
            }
            Ok::<_, ApiError>(())
        };
        if tokio::time::timeout(HANDOVER_TIMEOUT, handover).await.is_err() {
            log::warn!("no other router has taken over within {HANDOVER_TIMEOUT:?}");
        }
        self.follow().await;
        tokio::time::sleep(LINGER).await;
        // Local containers may have made new entries in conntrack meanwhile, and weaved may be about to stop.
        self.follow().await;
    }

    /// Puts a change of the routes into force on this host, and in its containers
    pub(crate) async fn put_into_force(&self) -> Result<(), String> {
        // The first round reports the rules, which lets this host take the next hop for the second one.
        self.follow().await;
        self.follow().await;
        self.namespaces.converge_containers(&BTreeSet::new()).await;
        self.applied.lock().await.failure.clone().map_or(Ok(()), Err)
    }
}

/// Gets a new address for a next hop that was released; the next check repeats a failed attempt
async fn renew_next_hop(control: ControlClient) {
    let renewed = control.with_granted(AddressSpec::DefaultSubnet, |plane, spare, _now| {
        plane.renew_next_hop(spare.ip())
    });
    if let Err(error) = renewed.await {
        log::warn!("a route of this host has no next hop: {error}");
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Returns the rules of a route that this host advertises
fn served(route: &AdvertisedRoute, view: &View) -> Option<ServedRoute> {
    Some(ServedRoute {
        spec: route.own.as_ref()?.spec.clone(),
        floats: route.listed.source.is_some(),
        clients: clients(route, view),
    })
}

/// Returns the addresses of the containers that may use a route, in its IP version
fn clients(route: &AdvertisedRoute, view: &View) -> BTreeSet<IpNetwork> {
    let selected = route.selected.iter().copied().map(Ipv4Network::from).collect();
    let all = view.with_derived(if route.listed.selector.is_empty() {
        &view.floating.subnets
    } else {
        &selected
    });
    all.into_iter()
        .filter(|client| client.is_ipv4() == route.listed.prefix.is_ipv4())
        .collect()
}

/// Removes the addresses and rules of routes from a host that leaves the network
pub(crate) async fn clear(links: &Links) -> anyhow::Result<()> {
    for (index, address) in links.floating_addresses().await? {
        links.remove_floating_address(index, address).await?;
    }
    // A kernel without policy routing has none of these rules.
    if links.policy_routing().await.is_ok() {
        links.set_policy_routing(link::PolicyRouting::default()).await?;
    }
    Ok(())
}
