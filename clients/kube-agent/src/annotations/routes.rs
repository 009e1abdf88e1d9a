//! Makes the routes of this node equal to those of the chart that select it, and to the annotation of its Node.

use anyhow::{Context as _, Result, ensure};
use api::{AdvertiseRequest, Labels, ListedRoute, RouteSpec, routes};
use serde_json::{Map, Value};

use super::ROUTES;
use crate::Agent;
use crate::nodes::Node;
use crate::notices::Reason;

const FIELDS: [&str; 5] = ["prefix", "selector", "source", "masquerade", "priority"];
const NODE_SELECTOR: &str = "nodeSelector";

/// A route of the chart
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClusterRoute {
    pub(crate) spec: RouteSpec,
    /// The labels that a Node needs to be its router
    nodes: Labels,
}

impl ClusterRoute {
    /// Parses a list in JSON
    pub(crate) fn parse_all(text: &str) -> Result<Vec<Self>> {
        let mut routes = Vec::new();
        for mut object in objects(text)? {
            let nodes = object.remove(NODE_SELECTOR);
            let nodes =
                nodes.context("a route lacks its nodeSelector; give it the labels of its routers' Nodes")?;
            let spec = spec_of(object)?;
            spec.check().map_err(anyhow::Error::msg)?;
            routes.push(Self {
                spec,
                nodes: serde_json::from_value(nodes)?,
            });
        }
        Ok(routes)
    }
}

pub(crate) async fn follow_routes(agent: &Agent, own: model::PeerName, node: &Node) {
    // Before that, the node lacks its gateway, and a route would expose another address.
    if agent.readiness.borrow().is_err() {
        return;
    }
    let Ok(listed) = agent.weaved.call(&routes::ADVERTISED_ROUTES).await else {
        return;
    };
    let is_own = |route: &&ListedRoute| route.routers.iter().any(|router| router.host.name == own);
    let unaccepted = listed
        .iter()
        .filter(is_own)
        .find(|route| !route.accepted)
        .map(|route| {
            format!(
                "no pod uses the route {route}, so they leave with their node's address; add {} to \
             WEAVE_ACCEPT_ROUTES in the DaemonSet, or move the route to the chart's value routes",
                route.prefix
            )
        });
    agent.notices.set(Reason::RouteNotAccepted, unaccepted);

    let routers = listed.into_iter().flat_map(|route| route.routers);
    let managed = routers.filter(|router| router.managed && router.host.name == own);
    let present = Vec::from_iter(managed.map(|router| router.spec));
    let fault = apply(agent, node, &present).await.err().map(|error| {
        format!("a route of the chart or of the annotation {ROUTES} is not in force: {error:#}")
    });
    agent.notices.set(Reason::RouteRefused, fault);
}

async fn apply(agent: &Agent, node: &Node, present: &[RouteSpec]) -> Result<()> {
    let wanted = wanted(&agent.settings.routes, node)?;
    let mut outcome = Ok(());
    for route in wanted.iter().filter(|route| !present.contains(route)) {
        let mut request = AdvertiseRequest::new(route.clone());
        request.managed = true;
        outcome = outcome.and(agent.weaved.call_with(&routes::ADVERTISE_ROUTE, &request).await);
    }
    // After an error the earlier routes stay, since their containers would leave with another source.
    outcome?;
    for route in present {
        if !wanted.iter().any(|wanted| wanted.replaces(route)) {
            agent.weaved.call_with(&routes::WITHDRAW_ROUTE, route).await?;
        }
    }
    Ok(())
}

/// Returns the routes of a Node; its annotation comes before the chart, and an earlier entry of that before a later one
fn wanted(of_chart: &[ClusterRoute], node: &Node) -> Result<Vec<RouteSpec>> {
    let mut routes: Vec<RouteSpec> = Vec::new();
    for object in objects(node.routes.as_deref().unwrap_or("[]"))? {
        let route = spec_of(object)?;
        ensure!(
            !routes.iter().any(|earlier| earlier.replaces(&route)),
            "{route} is listed twice"
        );
        routes.push(route);
    }
    for ClusterRoute { spec, nodes } in of_chart {
        let is_selected = nodes
            .iter()
            .all(|(key, value)| node.labels.get(key) == Some(value));
        if is_selected && !routes.iter().any(|earlier| earlier.replaces(spec)) {
            routes.push(spec.clone());
        }
    }
    Ok(routes)
}

fn objects(text: &str) -> Result<Vec<Map<String, Value>>> {
    serde_json::from_str(text).context("expected a JSON list of routes")
}

fn spec_of(object: Map<String, Value>) -> Result<RouteSpec> {
    for field in object.keys() {
        ensure!(
            FIELDS.contains(&field.as_str()),
            "a route has no field {field:?}, only {}",
            FIELDS.join(", ")
        );
    }
    Ok(serde_json::from_value(object.into())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(role: &str, annotation: Option<&str>) -> Node {
        Node {
            labels: [("role".to_owned(), role.to_owned())].into(),
            routes: annotation.map(str::to_owned),
            ..Node::default()
        }
    }

    #[test]
    fn a_mistyped_selector_does_not_open_the_route_to_all() {
        let parse = |annotation| wanted(&[], &node("", Some(annotation)));
        assert!(parse(r#"[{"prefix": "192.168.50.0/24"}]"#).unwrap()[0].masquerade);
        let error = parse(r#"[{"prefix": "192.168.50.0/24", "selectors": {"app": "a"}}]"#).unwrap_err();
        assert!(error.to_string().contains("no field \"selectors\""), "{error}");
        let error = ClusterRoute::parse_all(r#"[{"prefix": "192.168.50.0/24"}]"#).unwrap_err();
        assert!(error.to_string().contains(NODE_SELECTOR), "{error}");
    }

    #[test]
    fn a_node_has_the_first_route_of_the_chart_that_selects_it_unless_it_has_its_own() {
        let chart = r#"[
            {"prefix": "192.168.50.0/24", "priority": 2, "nodeSelector": {"role": "main"}},
            {"prefix": "192.168.50.0/24", "priority": 1, "nodeSelector": {"role": "spare"}},
            {"prefix": "192.168.50.0/24", "priority": 9, "nodeSelector": {"role": "spare"}}
        ]"#;
        let chart = ClusterRoute::parse_all(chart).unwrap();
        let own = r#"[{"prefix": "192.168.50.0/24", "priority": 5}]"#;
        for (role, annotation, priorities) in [
            ("main", None, &[2][..]),
            ("spare", None, &[1]),
            ("worker", None, &[]),
            ("main", Some(own), &[5]),
        ] {
            let routes = wanted(&chart, &node(role, annotation)).unwrap();
            assert_eq!(
                Vec::from_iter(routes.iter().map(|route| route.priority)),
                priorities,
                "{role}"
            );
        }
    }
}
