//! Containers of the previous run, and what lets them reach this host: its own address, packet filter, DNS.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use api::ApiError;
use api::ClusterAddresses;
use control::ControlPlane;
use dataplane::Datapath;
use endpoints::Record;
use futures_util::future::BoxFuture;
use ipnetwork::Ipv4Network;
use model::ContainerId;
use netfilter::container_side::ContainerSide;
use netfilter::filter::{FilterReconciler, Ports};
use netfilter::tables::Tables;
use options::{DnsAddress, DnsOptions, LOCAL_DNS, WeavedOptions};
use service::repairs::Repairs;
use store::Slot;
use tokio::sync::watch;

use super::resources::Resources;
use super::restore;
use crate::addresses::dns_addresses::ListenAddresses;
use crate::attachments::{Admission, Attachments, Settings, Subscribers};
use crate::driver::control_client::ControlClient;
use crate::driver::port_guard::PortGuard;
use crate::dual_stack::DualStack;
use crate::host_leg::{HostLeg, Ipv6Forwarding, Routing};
use crate::labels::ContainerLabels;
use crate::names::Names;
use crate::namespaces::Namespaces;
use crate::policies::Policies;
use crate::watchers::container_side;

/// Time limit for the packet filter: a restart that takes seconds costs paths, and `iptables` takes some tens of
/// milliseconds
const FILTER_TIMEOUT: Duration = Duration::from_millis(250);

/// Everything between containers and this host
pub(super) struct Containers {
    pub(super) attachments: Attachments,
    /// Holders of addresses that were allocated before their interface exists
    reserved: Vec<ContainerId>,
    /// Ranges that automatic addresses come from last
    avoided_ranges: BTreeSet<Ipv4Network>,
    pub(super) labels: Arc<ContainerLabels>,
    pub(super) names: Names,
    pub(super) host_leg: HostLeg,
    pub(super) namespaces: Namespaces,
    pub(super) tables: Tables,
    /// Devices and addresses of this host's containers
    pub(super) side: watch::Sender<Arc<ContainerSide>>,
    /// Range of the address allocation
    pub(super) range: Option<Ipv4Network>,
    pub(super) port_guard: PortGuard,
    /// Port for Prometheus, if the packet filter closes it to containers
    pub(super) metrics_port: Option<u16>,
    pub(super) listen_addresses: ListenAddresses,
    /// Addresses for the listeners of the DNS server
    pub(super) dns_listeners: watch::Receiver<Vec<SocketAddr>>,
    pub(super) repairs: Repairs,
}

impl Containers {
    pub(super) async fn open(
        options: &WeavedOptions,
        resources: &Resources,
        datapath: &Datapath,
        client: &ControlClient,
        overlay_mtu: u16,
        (tables, repairs, dual_stack, namespaces): (Tables, Repairs, DualStack, Namespaces),
        subscribers: Subscribers,
    ) -> anyhow::Result<Self> {
        let Resources {
            store, links, pool, ..
        } = resources;
        let range = pool.map(|pool| pool.range);
        let (listen_addresses, dns_listeners) = ListenAddresses::new(
            dns_addresses(&options.dns),
            !options.dns.no_dns && options.dns.dns_listen_address.is_none(),
        );
        let reserved = restore::reserved(store, range.is_some())?;
        let cluster: ClusterAddresses = store.value(Slot::CLUSTER_ADDRESSES)?.unwrap_or_default();
        namespaces.set_cluster_hosts(cluster.hosts);
        let labels = ContainerLabels::open(Arc::clone(&subscribers.registry))?;
        let names = Names::new(Arc::clone(&subscribers.registry), client.clone());
        let attachments = Attachments::open(
            links.clone(),
            datapath.clone(),
            Arc::clone(store),
            client.clone(),
            Settings {
                mtu: overlay_mtu,
                hold: options.ipalloc.ipalloc_hold.get(),
                namespaces: namespaces.clone(),
                dual_stack: dual_stack.clone(),
                labels: Arc::clone(&labels),
                names: names.clone(),
            },
            subscribers,
        )
        .await?;
        let host_leg = HostLeg::open(
            links.clone(),
            Arc::clone(store),
            tables.clone(),
            (range, dual_stack, namespaces.clone()),
            listen_addresses.clone(),
            repairs.clone(),
            Routing {
                translator: netfilter::masquerade::Translator {
                    sees_replies: datapath.capabilities().passes_netfilter || options.kubernetes,
                    random_ports: options.kubernetes,
                },
                service_clients: netfilter::masquerade::ServiceClients {
                    own: options.kubernetes,
                    network: options.masquerade_from,
                    ipv6_network: options.masquerade_from_ipv6,
                },
                forwarding: Ipv6Forwarding::open(options, &resources.socket, tables.clone()),
            },
        )
        .await?;
        let side = container_side::read(links, &options.datapath, range).await?;
        let metrics = resources.listeners.metrics.as_ref();
        let metrics_port = metrics.and_then(|listener| listener.closed_port(&side));
        let side = watch::Sender::new(Arc::new(side));
        Ok(Self {
            attachments,
            reserved,
            host_leg,
            namespaces,
            tables,
            port_guard: PortGuard::new(side.subscribe()),
            side,
            range,
            metrics_port,
            avoided_ranges: cluster.avoided_ranges,
            labels,
            names,
            listen_addresses,
            dns_listeners,
            repairs,
        })
    }

    /// Restores the addresses of containers in the control plane
    pub(super) async fn restore(&self, plane: &mut ControlPlane, now: Instant) -> anyhow::Result<()> {
        let containers = restore::containers(&self.attachments, &self.names, &self.host_leg).await?;
        for kept in self.attachments.kept_at_start() {
            plane.keep_address(kept, now);
        }
        plane.set_avoided_ranges(self.avoided_ranges.clone(), now);
        plane.restore_containers(&containers, &self.reserved, now);
        Ok(())
    }

    /// Returns the packet filter, in effect unless that takes too long
    pub(super) async fn packet_filter(
        &self,
        options: &WeavedOptions,
        datapath: &Datapath,
    ) -> FilterReconciler {
        let ports = Ports {
            control: options.port,
            vxlan: super::vxlan_port(options),
            metrics: self.metrics_port,
        };
        let mut packet_filter = FilterReconciler::new(
            self.tables.clone(),
            (datapath.capabilities().passes_netfilter, datapath.tunnel_guard()),
            !options.dns.no_dns,
            ports,
            self.side.subscribe(),
            self.host_leg.exposed(),
            self.repairs.clone(),
        );
        // Also without --kubernetes: any runtime may start pods, and this host routes them all.
        if !options.accept_routes.is_empty() {
            packet_filter.route_back();
        }
        // The rules of an earlier run are still in effect, and weaved itself refuses containers meanwhile.
        let applied = tokio::time::timeout(FILTER_TIMEOUT, packet_filter.apply()).await;
        if applied.is_err() {
            log::info!(
                "the packet filter is not ready after {FILTER_TIMEOUT:?}; starting without waiting for it"
            );
        }
        packet_filter
    }
}

impl Admission for Policies {
    fn started(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.started())
    }

    fn admit<'a>(&'a self, record: &'a Record) -> BoxFuture<'a, Result<(), ApiError>> {
        Box::pin(self.admit(record))
    }
}

/// Returns the fixed listen addresses of the DNS server
pub(super) fn dns_addresses(options: &DnsOptions) -> Vec<SocketAddr> {
    match options.dns_listen_address {
        _ if options.no_dns => Vec::new(),
        Some(DnsAddress(address)) => vec![address],
        None => vec![LOCAL_DNS],
    }
}
