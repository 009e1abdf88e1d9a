//! The DNS server with its tasks.

use std::net::{IpAddr, SocketAddr};

use dns::{Authority, Zone};
use dns_server::{BindError, Clients, LocalEndpoints, Server, Settings, Upstreams, View};
use link::Links;
use options::{DnsAddress, DnsOptions, WeavedOptions};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::containers::{Containers, dns_addresses};
use super::standing::Standing;
use crate::addresses::address_pool::AddressPool;
use crate::addresses::dns_addresses::ListenAddresses;

/// The DNS server, ready to serve
pub(super) struct Dns {
    pub(super) server: Server,
    pub(super) is_enabled: bool,
    clients: Clients,
    listen_addresses: ListenAddresses,
    /// Address given by the user
    given: Option<IpAddr>,
}

impl Dns {
    /// Binds the first addresses; with `--no-dns` there are none, and only the filters of policies get queries
    pub(super) fn bind(
        options: &WeavedOptions,
        standing: &Standing,
        pool: Option<AddressPool>,
        containers: &Containers,
        endpoints: LocalEndpoints,
        zones: watch::Receiver<Zone>,
        rng: &mut StdRng,
    ) -> Result<Self, BindError> {
        let clients = Clients::new(
            options.datapath.clone(),
            pool.map(|pool| pool.range),
            options.dns.dns_allow.0.clone(),
            containers.side.subscribe(),
        );
        let settings = Settings {
            authority: Authority {
                ttl: u32::try_from(options.dns.dns_ttl.get().as_secs()).unwrap_or(u32::MAX),
                networks: pool.iter().map(|pool| pool.range).collect(),
            },
            upstreams: upstreams(&options.dns),
            follows_docker: options.dns.dns_upstream.is_empty()
                && options.dns.resolv_conf.as_os_str() == options::RESOLV_CONF,
            clients: clients.clone(),
            endpoints: Some(endpoints),
            max_forwarded: dns_server::max_forwarded(),
        };
        let addresses = containers.dns_listeners.clone();
        let fixed = dns_addresses(&options.dns);
        let is_required = |address| fixed.contains(&address) && !standing.has_served(address);
        let server = Server::bind(settings, zones, addresses, is_required, StdRng::from_rng(rng))?;
        Ok(Self {
            is_enabled: !options.dns.no_dns,
            server,
            clients,
            listen_addresses: containers.listen_addresses.clone(),
            given: options
                .dns
                .dns_listen_address
                .map(|DnsAddress(address)| address.ip()),
        })
    }

    /// Returns the status of the server
    pub(super) fn view(&self) -> Option<View> {
        self.is_enabled.then(|| self.server.view())
    }

    /// Returns the address given by the user, if any
    pub(super) fn given_address(&self) -> Option<IpAddr> {
        self.given.filter(|_given| self.is_enabled)
    }

    /// Starts the server, and the tasks that follow the addresses of this host
    pub(super) fn spawn(self, tasks: &TaskTracker, links: &Links, stop: &CancellationToken) {
        if !self.is_enabled {
            tasks.spawn(self.server.serve(stop.clone()));
            return;
        }
        let (clients, host, serve) = (
            self.clients.clone(),
            links.clone(),
            self.server.serve(stop.clone()),
        );
        tasks.spawn(async move {
            // Otherwise the first queries of containers would be refused.
            clients.read(&host).await;
            serve.await;
        });
        tasks.spawn(self.listen_addresses.watch_bridge(links.clone(), stop.clone()));
        tasks.spawn(self.clients.watch(links.clone(), stop.clone()));
    }
}

fn upstreams(options: &DnsOptions) -> Upstreams {
    match options.dns_upstream.as_slice() {
        [] => Upstreams::File(options.resolv_conf.clone()),
        given => Upstreams::Given(
            given
                .iter()
                .map(|DnsAddress(address)| *address)
                .collect::<Vec<SocketAddr>>(),
        ),
    }
}
