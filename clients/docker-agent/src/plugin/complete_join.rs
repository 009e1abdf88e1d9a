//! Remaining setup of an interface after Docker moved it into a container.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::{EndpointOptions, JoinRequest, routes};
use api_client::Client;
use hyper::Method;
use model::ContainerId;
use tokio::time::{Instant, sleep, timeout_at};

use super::pending_joins::PendingJoin;
use crate::dockerd::Dockerd;
use crate::endpoint_cache::EndpointCache;
use crate::hosts::prefer;
use crate::poll_interval::{SLOW_START, poll_interval};
use crate::weaved::user_message;

/// Time limit, after which Docker must have failed without a call to the driver
const DEADLINE: Duration = Duration::from_secs(600);

/// Time for Docker to add the way out; the event of the connection makes up for a later one
const GATEWAY_WAIT: Duration = Duration::from_millis(500);

/// An interface that Docker moves into a container
#[derive(Debug)]
pub(super) struct MovedInterface {
    /// Docker's endpoint id
    pub(super) endpoint: String,
    /// Docker has got a longer prefix than the real one
    pub(super) is_narrowed: bool,
    /// The request to weaved, whose network namespace may not exist yet
    pub(super) request: JoinRequest,
    /// The options that weaved has got for it
    pub(super) options: EndpointOptions,
    /// Path of the container's `/etc/hosts`, and the address to move to its first line
    pub(super) hosts: Option<(PathBuf, IpAddr)>,
}

/// Waits until the interface is in the container, and requests the remaining setup from weaved; `names` is a part of it
pub(super) async fn complete(
    weaved: &Client,
    docker: &Dockerd,
    cache: &EndpointCache,
    mut interface: MovedInterface,
    names: Option<impl Future<Output = ()>>,
    pending: PendingJoin,
) {
    let hosts = interface.hosts.take();
    let container = interface.request.container.clone();
    let names = async {
        if let Some(names) = names {
            names.await;
        }
    };
    // Docker writes the file before or after it moves the interface.
    let network = async {
        tokio::join!(names, join_network(weaved, cache, interface, &pending));
        drop(pending);
    };
    tokio::join!(update_hosts(docker, &container, hosts), network);
}

async fn update_hosts(docker: &Dockerd, container: &ContainerId, hosts: Option<(PathBuf, IpAddr)>) {
    let start = async {
        // A newer Docker writes the file only once.
        if !docker.joins_existing_namespaces() {
            // Docker answers no inspection of a container while it starts it.
            let path = format!("/containers/{container}/json");
            let _any_answer = docker.open(Method::GET, &path, None).await;
        }
    };
    if let Some((hosts, address)) = hosts
        && let Err(error) = prefer(&hosts, address, start).await
    {
        log::info!("cannot update {}: {error}", hosts.display());
    }
}

async fn join_network(
    weaved: &Client,
    cache: &EndpointCache,
    interface: MovedInterface,
    pending: &PendingJoin,
) {
    let MovedInterface {
        endpoint,
        request,
        is_narrowed,
        options,
        ..
    } = interface;
    let started = Instant::now();
    let mut reason = format!("{} does not exist", request.netns);
    let mut is_logged = false;
    let done = timeout_at(started + DEADLINE, async {
        // The endpoint is removed if the container ends.
        while cache.get(&endpoint).is_some() {
            // The real prefix would make Docker refuse the interfaces that it has yet to move.
            let has_to_wait = is_narrowed && pending.has_others_in(&request.netns);
            if Path::new(&request.netns).exists() && !has_to_wait {
                // weaved refuses while the file is not a namespace yet, or the interface is not in it.
                match weaved.call_with(&routes::JOIN_ENDPOINT, &request).await {
                    Ok(_attached) => return true,
                    Err(error) => reason = user_message(&error),
                }
            }
            if started.elapsed() >= SLOW_START && !is_logged {
                is_logged = true;
                let container = &request.container;
                log::warn!("network setup of {container} is still incomplete: {reason}");
            }
            sleep(poll_interval(started.elapsed())).await;
        }
        false
    })
    .await;
    match done {
        Ok(true) => {
            log::info!("{} joined the network", request.container);
            limit_gateway_mtu(weaved, &options).await;
        }
        Ok(false) => log::debug!("{} ended before it joined the network", request.container),
        Err(_elapsed) => {
            let container = &request.container;
            log::warn!("network setup of {container} failed: {reason}");
        }
    }
}

/// Has weaved set the MTU of the way out, which Docker adds after this interface, or not at all
async fn limit_gateway_mtu(weaved: &Client, options: &EndpointOptions) {
    let started = Instant::now();
    while options.gateway_mtu.is_some()
        && started.elapsed() < GATEWAY_WAIT
        && matches!(
            weaved.call_with(&routes::SET_ENDPOINT_OPTIONS, options).await,
            Ok(false)
        )
    {
        sleep(poll_interval(started.elapsed())).await;
    }
}
