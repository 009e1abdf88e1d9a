//! weave-docker: attaches Docker containers to the network of weaved.
//!
//! ```text
//!   docker run ---> proxy ---> dockerd ---> plugin ---> weaved
//!                     |           ^
//!                     +-- connect-+   events ---> names, removed containers
//! ```
//! The proxy forwards Docker's API, and connects containers that are created through it to a Docker network. The plugin
//! is the driver of that network: Docker requests an interface from it at each start of a container, before it starts
//! the process. weaved configures the network: this program needs no privileges except access to the sockets, and
//! streams through it survive a restart of weaved.
//!
//! One task accepts connections on each socket, one handles Docker's events, and each connection has a task. One token
//! stops all of them.

mod addresses;
mod body;
mod call_times;
mod container;
mod container_names;
mod docker_state;
mod dockerd;
mod endpoint_cache;
mod events;
mod failed_starts;
mod health;
mod hosts;
mod images;
mod labels;
mod last_addresses;
mod listen;
mod multicast;
mod multicast_route;
mod network;
mod network_list;
mod owners;
mod plugin;
mod policy;
mod poll_interval;
mod proxy;
mod records;
mod restart_failed;
mod start_plan;
mod state_file;
mod stream;
#[cfg(test)]
mod testing;
mod weaved;

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use api::{DockerHost, ImageLabels};
use options::{DockerArgs, DockerOptions, Startup};
use service::Socket;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::dockerd::Dockerd;
use crate::endpoint_cache::EndpointCache;
use crate::events::DockerWatcher;
use crate::images::Images;
use crate::listen::{AddressFile, Listener, Tls};
use crate::plugin::Driver;
use crate::policy::{Policies, Settings};
use crate::restart_failed::FailedStartRetrier;
use crate::start_plan::DriverSettings;

fn main() -> ExitCode {
    service::answer_version(concat!("weave-docker ", env!("LONG_VERSION")));
    let startup = service::sources(&service::conf_file()).docker();
    let Startup { args, warnings, .. } = startup.unwrap_or_else(|error| error.exit());
    service::run(&args.log.clone(), 2, async move {
        warnings.iter().for_each(|warning| log::warn!("{warning}"));
        run(args).await
    })
}

async fn run(args: DockerArgs) -> anyhow::Result<()> {
    let options = &args.options;
    let mut signals = service::Signals::new()?;
    let docker = Dockerd::new(options.docker());
    let weaved = weaved::client(&args.socket.socket);
    let cache = Arc::new(EndpointCache::default());
    cache.records.open().await;
    let images = Arc::new(Images::new(ImageLabels::ignored_if(options.ignore_image_labels)));
    let settings = settings(&args)?;
    let plugin_socket = Socket::bind(&options.docker_plugin).await?;
    // Before the proxy listens, which ends a launch: from then on, weaved notices the end of this program.
    health::report(&weaved, None).await;
    let _driver_link = listen::link_former_driver(&options.docker_plugin);
    let tls = options.tls_files()?.map(Tls::load).transpose()?.map(Arc::new);
    let proxy_socket = Path::new(api::DEFAULT_DOCKER_SOCKET);
    listen::unlink_former_socket(proxy_socket, &options.docker_proxy);
    let listeners = listen(options, tls.as_ref()).await?;
    let _offer = listen::offer_sockets(&listeners);
    let _link = listen::link_former_socket(proxy_socket, &options.docker_proxy);
    let _address_file = write_addresses(&listeners);

    let stop = CancellationToken::new();
    let tasks = TaskTracker::new();
    let network = settings.network.clone();
    let policies = Arc::new(Policies::new(settings, weaved.clone()));
    let watcher = Arc::new(DockerWatcher {
        incomplete: tokio::sync::Notify::new(),
        docker: docker.clone(),
        weaved: weaved.clone(),
        cache: Arc::clone(&cache),
        images: Arc::clone(&images),
        policies: Arc::clone(&policies),
        network,
    });
    tasks.spawn(stop.clone().run_until_cancelled_owned(Arc::clone(&watcher).run()));
    let background = background(docker.clone(), weaved.clone(), Arc::clone(&cache));
    tasks.spawn(stop.clone().run_until_cancelled_owned(background));
    let driver = Driver::new(
        weaved,
        docker.clone(),
        Arc::clone(&cache),
        Arc::clone(&images),
        DriverSettings {
            multicast: !options.no_multicast_route,
            rewrite_hosts: !options.no_rewrite_hosts,
            as_weave_net: options.as_weave_net,
        },
        tasks.clone(),
        stop.clone(),
    );
    tasks.spawn(plugin::serve(
        plugin_socket,
        Arc::new(driver.with_names_from(watcher)),
        docker.times().clone(),
        stop.clone(),
    ));
    let shared = proxy::Shared {
        docker,
        policies,
        cache,
        images,
        rewrite_inspect: options.rewrite_inspect,
    };
    tasks.spawn(proxy::serve(listeners, Arc::new(shared), stop.clone()));

    service::ready();
    log::info!(
        "serving Docker's API; using weaved at {}",
        args.socket.socket.display()
    );
    signals.wait_for_end(|| reload(tls.as_deref())).await;
    stop.cancel();
    tasks.close();
    service::stop(tasks.wait()).await;
    log::info!("stopped");
    Ok(())
}

/// Repeats failed starts, writes the files, and reports to weaved, until it is dropped
async fn background(docker: Dockerd, weaved: api_client::Client, cache: Arc<EndpointCache>) {
    let retrier = FailedStartRetrier {
        docker: docker.clone(),
        weaved: weaved.clone(),
        cache: Arc::clone(&cache),
    };
    tokio::join!(
        retrier.run(),
        cache.last_addresses.persist(&weaved),
        cache.records.persist(&weaved),
        docker.times().clone().report(weaved.clone()),
        docker_state::keep_reporting(&cache.docker_state, &cache.network_list, &cache.records, &weaved),
        health::keep_reporting(weaved.clone(), docker.clone(), Arc::clone(&cache)),
    );
}

/// Listens on all addresses of the proxy
async fn listen(options: &DockerOptions, tls: Option<&Arc<Tls>>) -> anyhow::Result<Vec<Listener>> {
    let docker = options.docker();
    let docker = match &docker {
        DockerHost::Unix(path) => Some(path.as_path()),
        DockerHost::Tcp { .. } => None,
    };
    let mut kept = listen::KeptSockets::collect(&options.docker_proxy);
    let mut listeners = Vec::new();
    for host in &options.docker_proxy {
        listeners.push(Listener::bind(host, docker, tls, kept.take(host)).await?);
    }
    Ok(listeners)
}

/// Writes the listen addresses for weavectl
fn write_addresses(listeners: &[Listener]) -> Option<AddressFile> {
    let addresses: Vec<_> = listeners.iter().map(Listener::listen_address).collect();
    let file = AddressFile::write(Path::new(api::DOCKER_HOSTS), &addresses);
    file.inspect_err(|error| log::warn!("cannot write the listen addresses for weavectl: {error}"))
        .ok()
}

fn reload(tls: Option<&Tls>) {
    match tls.map(Tls::reload) {
        None => log::info!("no TLS certificates to reload"),
        Some(Ok(())) => log::info!("TLS certificates reloaded"),
        Some(Err(error)) => log::warn!(
            "cannot reload the TLS certificates, using the previous ones: {}",
            body::error_line(&error)
        ),
    }
}

fn settings(args: &DockerArgs) -> anyhow::Result<Settings> {
    Ok(Settings {
        default_addresses: !args.options.no_default_ipalloc,
        hostname: args.options.hostname_policy()?,
        network: network::DRIVER.to_owned(),
        dns: !args.options.without_dns,
        dns_server: args.dns_server,
        dns_domain: args.dns_domain.clone(),
        site: || options::site(|path| std::fs::read(path).ok()),
        as_weave_net: args.options.as_weave_net,
    })
}
