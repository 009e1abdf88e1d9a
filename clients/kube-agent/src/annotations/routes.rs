//! Makes the routes of this node equal to the annotation of its Node.

use anyhow::{Context as _, Result, ensure};
use api::{AdvertiseRequest, RouteSpec, routes};
use serde_json::{Map, Value};

use super::ROUTES;
use crate::Agent;
use crate::notices::Reason;

const FIELDS: [&str; 5] = ["prefix", "selector", "source", "masquerade", "priority"];

pub(crate) async fn follow_routes(agent: &Agent, own: model::PeerName, annotation: Option<&str>) {
    // Before that, the node lacks its gateway, and a route would expose another address.
    if agent.readiness.borrow().is_err() {
        return;
    }
    let fault = apply(&agent.weaved, own, annotation.unwrap_or("[]"))
        .await
        .err()
        .filter(|_error| annotation.is_some());
    agent.notices.set(
        Reason::RouteRefused,
        fault.map(|error| format!("the annotation {ROUTES} is not in force: {error:#}")),
    );
}

async fn apply(weaved: &api_client::Client, own: model::PeerName, annotation: &str) -> Result<()> {
    let wanted = parse(annotation)?;
    let routers = weaved
        .call(&routes::ADVERTISED_ROUTES)
        .await?
        .into_iter()
        .flat_map(|route| route.routers);
    let present = Vec::from_iter(
        routers
            .filter(|router| router.managed && router.host.name == own)
            .map(|router| router.spec),
    );
    let mut outcome = Ok(());
    for route in wanted.iter().filter(|route| !present.contains(route)) {
        let mut request = AdvertiseRequest::new(route.clone());
        request.managed = true;
        outcome = outcome.and(weaved.call_with(&routes::ADVERTISE_ROUTE, &request).await);
    }
    // After an error the earlier routes stay, since their containers would leave with another source.
    outcome?;
    for route in present
        .iter()
        .filter(|route| !wanted.iter().any(|wanted| wanted.replaces(route)))
    {
        weaved.call_with(&routes::WITHDRAW_ROUTE, route).await?;
    }
    Ok(())
}

fn parse(annotation: &str) -> Result<Vec<RouteSpec>> {
    let objects: Vec<Map<String, Value>> =
        serde_json::from_str(annotation).context("expected a JSON list of routes")?;
    let mut routes: Vec<RouteSpec> = Vec::new();
    for object in objects {
        for field in object.keys() {
            ensure!(
                FIELDS.contains(&field.as_str()),
                "a route has no field {field:?}, only {}",
                FIELDS.join(", ")
            );
        }
        let route: RouteSpec = serde_json::from_value(object.into())?;
        ensure!(
            !routes.iter().any(|earlier| earlier.replaces(&route)),
            "{route} is listed twice"
        );
        routes.push(route);
    }
    Ok(routes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_selector_does_not_open_the_route_to_all() {
        assert!(parse(r#"[{"prefix": "192.168.50.0/24"}]"#).unwrap()[0].masquerade);
        let error = parse(r#"[{"prefix": "192.168.50.0/24", "selectors": {"app": "a"}}]"#).unwrap_err();
        assert!(error.to_string().contains("no field \"selectors\""), "{error}");
    }
}
