//! Routes that only read.

use std::collections::BTreeMap;

use api::{DnsStatus, DockerListener, IpamStatus, PeersPage};
use axum::extract::{Path, RawQuery, State};
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use axum::{Json, Router};
use control::{ControlPlane, MeshRequest};
use ipnetwork::Ipv4Network;
use jiff::Timestamp;
use serde_json::{Value, json};
use weave_net::status::{Connections, Ipam, Names, Peers, Status, Targets, rooted};

use super::{Answer, Failure, HOLDER_PREFIX};
use crate::routes::app::App;

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/status", get(status))
        .route("/status/{part}", get(part))
        .route("/report", get(report))
        .route("/ip", get(all_addresses))
        .route("/ip/{id}", get(addresses))
        .route("/ip/{id}/{address}/{prefix}", get(addresses_in))
        .route("/ipinfo/defaultsubnet", get(default_subnet))
        .route("/domain", get(domain))
}

fn proxy() -> Vec<String> {
    let listeners = DockerListener::all_in(&std::fs::read_to_string(api::DOCKER_HOSTS).unwrap_or_default());
    listeners.iter().map(|one| one.host.to_string()).collect()
}

async fn status(State(app): State<App>) -> Answer<String> {
    let (status, proxy) = (&app.reporter.status().await?, &proxy());
    Ok(Status { status, proxy }.to_string())
}

async fn part(State(app): State<App>, Path(part): Path<String>) -> Answer<String> {
    Ok(match part.as_str() {
        "connections" => Connections {
            connections: &app.reporter.connections().await?,
            port: app.control.read(ControlPlane::status).await?.router.port,
            now: Timestamp::now(),
        }
        .to_string(),
        "peers" => Peers(&app.control.peers(PeersPage::default()).await?).to_string(),
        "targets" => Targets(&app.control.targets(MeshRequest::Targets).await?).to_string(),
        "dns" => Names(&app.names().await?).to_string(),
        "ipam" => Ipam(&ipam(&app).await?).to_string(),
        _ => {
            return Err(Failure(
                StatusCode::NOT_FOUND,
                "the status has no such part".to_owned(),
            ));
        }
    })
}

async fn report(State(app): State<App>, RawQuery(query): RawQuery) -> Answer<impl IntoResponse> {
    // A template can loop for as long as its author likes.
    if query.is_some_and(|query| query.contains("format=")) {
        return Err(Failure::bad(
            "templates are not served; use weave report -f, or the JSON of /report",
        ));
    }
    let report = weave_net::report(
        &app.report(PeersPage::default()).await?,
        &proxy(),
        Timestamp::now(),
    );
    Ok((
        [(header::CONTENT_TYPE, "application/json")],
        format!("{report:#}\n"),
    ))
}

pub(super) async fn ipam(app: &App) -> Answer<IpamStatus> {
    let status = app.control.read(ControlPlane::status).await?.ipam;
    status.ok_or_else(|| Failure::disabled("address allocation"))
}

pub(super) async fn dns(app: &App) -> Answer<DnsStatus> {
    app.reporter
        .status()
        .await?
        .dns
        .ok_or_else(|| Failure::disabled("DNS"))
}

/// Returns the addresses in use by the ids of their containers
pub(super) async fn owned(app: &App) -> Answer<BTreeMap<String, Vec<Ipv4Network>>> {
    let held = app.control.held().await?;
    let mut owned = BTreeMap::<_, Vec<_>>::new();
    for (holder, address) in held.ok_or_else(|| Failure::disabled("address allocation"))? {
        let id = holder
            .as_str()
            .strip_prefix(HOLDER_PREFIX)
            .unwrap_or(holder.as_str());
        owned.entry(id.to_owned()).or_default().push(address);
    }
    Ok(owned)
}

async fn all_addresses(State(app): State<App>) -> Answer<Json<Value>> {
    let owned = owned(&app).await?.into_iter();
    let owned: Vec<Value> = owned
        .map(|(id, addresses)| json!({ "containerid": id, "addrs": addresses }))
        .collect();
    Ok(Json(json!({ "owned": (!owned.is_empty()).then_some(owned) })))
}

async fn addresses(State(app): State<App>, Path(id): Path<String>) -> Answer<String> {
    listed(&app, &id, ipam(&app).await?.default_subnet).await
}

async fn addresses_in(
    State(app): State<App>,
    Path((id, address, prefix)): Path<(String, String, u8)>,
) -> Answer<String> {
    listed(
        &app,
        &id,
        format!("{address}/{prefix}").parse().map_err(Failure::bad)?,
    )
    .await
}

/// Returns the addresses of a container in a subnet
pub(super) async fn owned_in(app: &App, id: &str, subnet: Ipv4Network) -> Answer<Vec<Ipv4Network>> {
    let mut addresses = owned(app).await?.remove(id).unwrap_or_default();
    addresses.retain(|address| subnet.contains(address.ip()));
    Ok(addresses)
}

/// Returns the same, separated by blanks
async fn listed(app: &App, id: &str, subnet: Ipv4Network) -> Answer<String> {
    let addresses = owned_in(app, id, subnet).await?;
    Ok(addresses
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(" "))
}

async fn default_subnet(State(app): State<App>) -> Answer<String> {
    Ok(ipam(&app).await?.default_subnet.to_string())
}

async fn domain(State(app): State<App>) -> Answer<String> {
    Ok(rooted(&dns(&app).await?.domain))
}
