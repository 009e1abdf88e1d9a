//! Explanations of advertised routes, for the status and for `why`.

use api::{ApiError, CodedProblem, ErrorKind, ListedRoute, RouteQuery, RouteVerdict, catalog};
use endpoints::floating::{Floating, RouteUse};
use endpoints::{Record, Records};

use super::Routers;
use crate::namespaces::namespace::Namespace;

impl Routers {
    pub(crate) async fn verdict(&self, query: &RouteQuery) -> Result<RouteVerdict, ApiError> {
        let view = self.namespaces.view();
        let records = self.namespaces.records();
        let missing = || {
            ApiError::new(
                ErrorKind::NotFound,
                format!("no container of this host has {}", query.from),
            )
        };
        let record = records
            .iter()
            .find(|record| record.has(query.from))
            .ok_or_else(missing)?;
        let has_default_route = has_default_route(record, query.to).await.unwrap_or_default();
        let floating = &view.floating;
        let is_inside = view
            .with_derived(&floating.subnets)
            .iter()
            .chain(&record.addresses)
            .any(|subnet| subnet.contains(query.to));
        let is_node = view.is_routed_by_host(record) && floating.underlay.contains(&query.to);
        let covering = floating
            .routes
            .iter()
            .filter(|route| !is_inside && !is_node && route.listed.prefix.contains(query.to));
        let uses = covering.map(|route| (route, floating.use_of(route, record)));
        let mut verdict = RouteVerdict::default();
        if let Some((route, usage)) = uses.min_by_key(|(_route, usage)| !is_used(*usage)) {
            verdict.route = Some(route.listed.clone());
            verdict.used = is_used(usage);
            verdict.cause = cause(&route.listed, usage);
            if route.listed.selector.is_empty() && view.direct_routes.contains(&route.id) && has_default_route
            {
                verdict.used = false;
                verdict.cause = Some("its host has a direct way".to_owned());
            }
        }
        Ok(verdict)
    }
}

pub(super) fn problems(floating: &Floating, records: &Records) -> Vec<CodedProblem> {
    let mut problems = Vec::new();
    for route in &floating.routes {
        let listed = &route.listed;
        let subject = format!("route {listed}");
        if let Some(fault) = route.own.as_ref().and_then(|own| own.fault.as_ref()) {
            problems
                .push(catalog::ROUTER_FAULT.problem(&subject, format!("this host cannot serve it: {fault}")));
        }
        if listed.accepted && listed.active.is_none() {
            let stands_in = |other: &ListedRoute| {
                other.prefix == listed.prefix && other.selector == listed.selector && other.active.is_some()
            };
            if !floating.routes.iter().any(|other| stands_in(&other.listed)) {
                problems.push(catalog::ROUTE_DOWN.problem(&subject, no_router(listed)));
            }
            continue;
        }
        problems.extend(
            records
                .active()
                .filter(|record| record.netns.is_some())
                .find_map(|record| {
                    let usage = floating.use_of(route, record);
                    let (code, effect) = match usage {
                        RouteUse::Unaccepted if !listed.selector.is_empty() => {
                            (catalog::ROUTE_UNUSED, "take the default route")
                        }
                        RouteUse::Unlabeled(_) | RouteUse::Stranded(_) | RouteUse::Unconfirmed(_) => {
                            (catalog::ROUTE_DOWN, "are lost")
                        }
                        RouteUse::Unaccepted
                        | RouteUse::Unselected
                        | RouteUse::Excluded
                        | RouteUse::Routed(_) => return None,
                    };
                    Some(code.problem(
                        &subject,
                        format!(
                            "the packets of {} {effect}: {}",
                            record.title(),
                            cause(listed, usage)?
                        ),
                    ))
                }),
        );
    }
    problems
}

const fn is_used(usage: RouteUse) -> bool {
    !matches!(
        usage,
        RouteUse::Unselected | RouteUse::Excluded | RouteUse::Unaccepted
    )
}

fn cause(route: &ListedRoute, usage: RouteUse) -> Option<String> {
    Some(match (usage, &route.active) {
        (RouteUse::Unselected, _) => "it lacks the labels of the selector".to_owned(),
        (RouteUse::Excluded, _) => {
            "it is on an internal network, or outside the range and all networks".to_owned()
        }
        (RouteUse::Unaccepted, _) => format!(
            "its host does not accept the route; add {} to its --accept-routes",
            route.prefix
        ),
        (RouteUse::Unlabeled(_), _) => {
            "its runtime has not told its labels; check weave-docker or weave-kube".to_owned()
        }
        (RouteUse::Stranded(address), _) => {
            format!("routers have no way back to {address}; give it an address of the range or of a network")
        }
        (RouteUse::Unconfirmed(_) | RouteUse::Routed(_), None) => no_router(route),
        (RouteUse::Unconfirmed(_), Some(router)) => format!(
            "{} has not confirmed a rule for it; check that weaved runs there",
            router.nickname
        ),
        (RouteUse::Routed(_), Some(_)) => return None,
    })
}

fn no_router(route: &ListedRoute) -> String {
    let states = route
        .routers
        .iter()
        .map(|router| format!("{}: {}", router.host.nickname, router.state.id()));
    let has_standby = route
        .routers
        .iter()
        .any(|router| router.state == api::RouterState::Standby);
    // Routes with one egress address move together, so a standby waits while another router has it.
    let cure = match route.source.filter(|_source| has_standby) {
        Some(source) => format!("advertise it also on the router that has {source} for another route"),
        None => "start or repair one".to_owned(),
    };
    format!(
        "no router is active ({}), so its packets are lost; {cure}, and see weavectl route ls",
        Vec::from_iter(states).join(", ")
    )
}

async fn has_default_route(record: &Record, to: std::net::IpAddr) -> Option<bool> {
    let inside = link::Links::open_in(&Namespace::of(record)?.open().ok()?)
        .await
        .ok()?;
    Some(
        inside
            .routes()
            .await
            .ok()?
            .iter()
            .any(|route| route.is_default() && route.destination.contains(to)),
    )
}
