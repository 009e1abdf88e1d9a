//! Clients of the DNS server: this host, containers, and the networks of `--dns-allow`. Others get no response for any
//! name, so they learn nothing and cannot use this server for attacks.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use ipnetwork::{IpNetwork, Ipv4Network};
use link::{LinkEvent, LinkState, Links};
use model::IfName;
use netfilter::container_side::ContainerSide;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use link::LinkChanges;

use super::docker_resolver::Sandbox;
use super::filter::Filter;

/// Maximum age of the known addresses when an unknown client sends a query, because a change may have been missed
const MAX_AGE: Duration = Duration::from_secs(1);

/// Duration of a change of addresses, which the kernel reports in several events
const BURST: Duration = Duration::from_millis(20);

/// Kind of a client
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Client {
    /// A program of this host
    ThisHost,
    /// A container on this network or on another bridge
    Container,
    /// A client in an allowed network
    Allowed,
    /// Any other client
    Unknown,
}

/// Servers for the external names of a client
#[derive(Debug, Clone)]
pub(super) enum Forwarding {
    /// The servers of this host
    AsHost,
    /// The servers that Docker would give to the container
    AsDocker,
    /// None: a container without a route out gets none through queries
    Never,
    /// Docker's resolver in the container, to which the client has sent its query
    ToDocker(Arc<Sandbox>),
    /// Only for the names that the policies of the container list
    Filtered(Arc<Filter>),
}

/// The sender of a query
#[derive(Debug, Clone)]
pub(super) struct Asker {
    pub(super) address: IpAddr,
    pub(super) kind: Client,
    pub(super) forwarding: Forwarding,
}

impl Asker {
    /// Returns true if it may use this server
    pub(super) fn is_accepted(&self) -> bool {
        self.kind != Client::Unknown
    }
}

/// Addresses that determine the kind of a client
#[derive(Debug, Default)]
pub(super) struct KnownAddresses {
    /// Addresses of this host
    pub(super) own: Vec<IpAddr>,
    /// Networks of the own device and of bridges for containers, and the range if the host has an address in it
    pub(super) containers: Vec<IpNetwork>,
    /// Networks of the bridges alone
    pub(super) bridges: Vec<IpNetwork>,
    /// Allowed networks
    pub(super) allowed: Vec<IpNetwork>,
    /// Subnets of the network in which this host has an address
    pub(super) exposed: Vec<Ipv4Network>,
}

/// Returns the kind of the client with this address
pub(super) fn classify(from: IpAddr, known: &KnownAddresses) -> Client {
    let from = from.to_canonical();
    let is_in = |networks: &[IpNetwork]| networks.iter().any(|network| network.contains(from));
    if from.is_loopback() || known.own.contains(&from) {
        Client::ThisHost
    } else if is_in(&known.containers) {
        Client::Container
    } else if is_in(&known.allowed) {
        Client::Allowed
    } else {
        Client::Unknown
    }
}

/// Returns the key for limits of a client: its IPv4 address, or its IPv6 network (/64)
pub(super) fn account(from: IpAddr) -> IpAddr {
    match from.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

/// An address of this host with its device and network
#[derive(Debug)]
struct HostAddress {
    device: String,
    network: IpNetwork,
}

/// Returns the known addresses
fn known_addresses(
    addresses: &[HostAddress],
    device: &str,
    bridges: &BTreeSet<IfName>,
    range: Option<Ipv4Network>,
    allowed: &[IpNetwork],
) -> KnownAddresses {
    let is_own = |address: &&HostAddress| address.device == device;
    let is_bridge = |address: &&HostAddress| bridges.iter().any(|bridge| bridge.as_str() == address.device);
    let of_containers = addresses
        .iter()
        .filter(|address| is_own(address) || is_bridge(address));
    let subnet = |address: &HostAddress| match address.network {
        IpNetwork::V4(subnet) => Some(subnet),
        IpNetwork::V6(_) => None,
    };
    // Containers of other subnets in the range use the own device too, but only if that has an address.
    let range = range.filter(|_| addresses.iter().any(|address| is_own(&address)));
    KnownAddresses {
        own: addresses.iter().map(|address| address.network.ip()).collect(),
        containers: of_containers
            .map(|address| address.network)
            .chain(range.map(IpNetwork::V4))
            .collect(),
        bridges: addresses
            .iter()
            .filter(is_bridge)
            .map(|address| address.network)
            .collect(),
        allowed: allowed.to_vec(),
        exposed: addresses.iter().filter(is_own).filter_map(subnet).collect(),
    }
}

/// Classifies clients by the current addresses of this host
#[derive(Debug, Clone)]
pub struct Clients(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    device: IfName,
    range: Option<Ipv4Network>,
    allowed: Vec<IpNetwork>,
    /// Addresses of this host that count as unknown clients
    #[cfg(test)]
    unknown: Vec<IpNetwork>,
    /// The container side of this host, with its bridges
    container_side: watch::Receiver<Arc<ContainerSide>>,
    known: ArcSwap<KnownAddresses>,
    /// Notified by a query of an unknown client, which may be a container with a new address
    unknown_client: Notify,
}

impl Clients {
    /// Returns a classifier; containers are on this device, or in this range if the host has an address on the device
    pub fn new(
        device: IfName,
        range: Option<Ipv4Network>,
        allowed: Vec<IpNetwork>,
        container_side: watch::Receiver<Arc<ContainerSide>>,
    ) -> Self {
        Self(Arc::new(Inner {
            device,
            range,
            allowed,
            #[cfg(test)]
            unknown: Vec::new(),
            container_side,
            known: ArcSwap::default(),
            unknown_client: Notify::new(),
        }))
    }

    /// Returns a classifier that treats some addresses of this host as unknown clients
    #[cfg(test)]
    pub(super) fn with_unknown(unknown: Vec<IpNetwork>) -> Self {
        let clients = Self::new(
            "weave".parse().unwrap(),
            None,
            Vec::new(),
            watch::channel(Arc::default()).1,
        );
        let mut inner = Arc::into_inner(clients.0).unwrap();
        inner.unknown = unknown;
        Self(Arc::new(inner))
    }

    /// Returns the kind of the client with this address
    fn kind(&self, from: IpAddr) -> Client {
        let inner = &*self.0;
        #[cfg(test)]
        if inner.unknown.iter().any(|network| network.contains(from)) {
            return Client::Unknown;
        }
        let client = classify(from, &inner.known.load());
        if client == Client::Unknown {
            inner.unknown_client.notify_one();
        }
        client
    }

    /// Returns the sender with this address
    pub(super) fn asker(&self, address: IpAddr) -> Asker {
        let kind = self.kind(address);
        let is_on = |bridge: &IpNetwork| bridge.contains(address.to_canonical());
        let forwarding = match kind == Client::Container && self.0.known.load().bridges.iter().any(is_on) {
            true => Forwarding::AsDocker,
            false => Forwarding::AsHost,
        };
        Asker {
            address,
            kind,
            forwarding,
        }
    }

    /// Returns the subnets of the network in which this host has an address
    pub(super) fn exposed(&self) -> Vec<Ipv4Network> {
        self.0.known.load().exposed.clone()
    }

    /// Updates the addresses of this host until `stop`
    pub async fn watch(self, links: Links, stop: CancellationToken) {
        let effect = "changes of this host's addresses are detected late";
        let mut changes = LinkChanges::watch(&links, stop.clone(), effect).await;
        let mut container_side = self.0.container_side.clone();
        loop {
            self.read(&links).await;
            let next_read = Instant::now() + MAX_AGE;
            let unknown_client = async {
                sleep_until(next_read).await;
                self.0.unknown_client.notified().await;
            };
            let changed = async {
                match &mut changes {
                    Some(changes) => changes.wait_for(concerns).await,
                    None => std::future::pending().await,
                }
            };
            // Cancel-safe: a pending change stays in its queue, and a notification stays stored.
            let is_change = tokio::select! {
                () = stop.cancelled() => return,
                is_change = changed => is_change,
                () = unknown_client => false,
                Ok(()) = container_side.changed() => false,
            };
            if is_change && let Some(changes) = &mut changes {
                // Once for the current clients, and again after the last event.
                self.read(&links).await;
                changes.skip(BURST).await;
            }
        }
    }

    /// Reads the addresses of this host; after a failure, the next unknown client causes another read
    pub async fn read(&self, links: &Links) {
        let inner = &*self.0;
        match links.devices().await {
            Ok(devices) => {
                let container_side = Arc::clone(&inner.container_side.borrow());
                let device = inner.device.as_str();
                let known = known_addresses(
                    &host_addresses(&devices),
                    device,
                    &container_side.bridges,
                    inner.range,
                    &inner.allowed,
                );
                inner.known.store(Arc::new(known));
            }
            Err(error) => log::warn!("cannot read the addresses of this host: {error}"),
        }
    }
}

/// Returns true if a change may affect the kind of a client
const fn concerns(event: &LinkEvent) -> bool {
    match event {
        LinkEvent::Address { .. }
        | LinkEvent::AddressRemoved { .. }
        | LinkEvent::LinkRemoved { .. }
        | LinkEvent::Overrun => true,
        LinkEvent::Link(_)
        | LinkEvent::BridgePort { .. }
        | LinkEvent::Route(_)
        | LinkEvent::RouteRemoved(_) => false,
    }
}

/// Returns all addresses of this host
fn host_addresses(devices: &[LinkState]) -> Vec<HostAddress> {
    let all = devices.iter().flat_map(|device| {
        device.addresses.iter().map(|network| HostAddress {
            device: device.name.to_string(),
            network: *network,
        })
    });
    all.collect()
}

#[cfg(test)]
mod tests {
    use testkit::{on_a_host, sh};

    use super::*;

    fn at(device: &str, network: &str) -> HostAddress {
        HostAddress {
            device: device.to_owned(),
            network: network.parse().unwrap(),
        }
    }

    #[test]
    fn distinguishes_this_host_containers_allowed_and_unknown_clients() {
        let addresses = [
            at("lo", "127.0.0.1/8"),
            at("eth0", "192.168.77.1/24"),
            at("eth0", "2001:db8::1/64"),
            at("weave", "10.32.0.1/16"),
            at("docker0", "172.17.0.1/16"),
            at("web0", "172.18.0.1/16"),
            at("br-lan", "192.168.1.1/24"),
        ];
        let range = Some("10.32.0.0/12".parse().unwrap());
        let allowed = ["192.0.2.0/24".parse().unwrap(), "fd00::/8".parse().unwrap()];
        let bridges = ["docker0", "web0"].map(|bridge| bridge.parse().unwrap());
        let known = known_addresses(&addresses, "weave", &bridges.into(), range, &allowed);
        for (from, client) in [
            ("127.0.0.1", Client::ThisHost),
            ("127.9.9.9", Client::ThisHost),
            ("::1", Client::ThisHost),
            ("192.168.77.1", Client::ThisHost),
            ("::ffff:192.168.77.1", Client::ThisHost),
            ("2001:db8::1", Client::ThisHost),
            ("10.32.0.1", Client::ThisHost),
            ("172.17.0.1", Client::ThisHost),
            ("10.32.0.9", Client::Container),
            ("10.47.255.254", Client::Container),
            ("172.17.0.2", Client::Container),
            ("172.18.9.9", Client::Container),
            ("::ffff:172.18.9.9", Client::Container),
            ("192.0.2.7", Client::Allowed),
            ("fd12::7", Client::Allowed),
            // The underlay, whatever route it has to an address of this host; another bridge; other networks.
            ("192.168.77.4", Client::Unknown),
            ("2001:db8::4", Client::Unknown),
            ("192.168.1.7", Client::Unknown),
            ("10.48.0.1", Client::Unknown),
            ("172.19.0.2", Client::Unknown),
            ("0.0.0.0", Client::Unknown),
            ("224.0.0.251", Client::Unknown),
            ("255.255.255.255", Client::Unknown),
        ] {
            assert_eq!(classify(from.parse().unwrap(), &known), client, "{from}");
        }
    }

    #[test]
    fn ignores_the_range_without_an_own_address() {
        let addresses = [at("eth0", "192.168.77.1/24")];
        let range = Some("10.32.0.0/12".parse().unwrap());
        let known = known_addresses(&addresses, "weave", &BTreeSet::new(), range, &[]);
        assert_eq!(classify("10.32.0.9".parse().unwrap(), &known), Client::Unknown);
    }

    #[test]
    #[cfg_attr(not(has_root), ignore = "needs root")]
    fn reads_all_addresses_of_a_device_whatever_their_labels() {
        on_a_host(|links| async move {
            sh("ip link add weave type bridge; ip address add 10.1.0.1/24 dev weave");
            sh("ip address add 10.2.0.1/24 dev weave label weave:1");
            let container_side = watch::channel(Arc::default()).1;
            let clients = Clients::new("weave".parse().unwrap(), None, Vec::new(), container_side);
            clients.read(&links).await;
            let kinds = ["10.1.0.1", "10.1.0.2", "10.2.0.2", "10.3.0.2"]
                .map(|from| clients.kind(from.parse().unwrap()));
            assert_eq!(
                kinds,
                [
                    Client::ThisHost,
                    Client::Container,
                    Client::Container,
                    Client::Unknown
                ]
            );
        });
    }

    #[test]
    fn limits_ipv6_clients_by_their_network() {
        let account = |text: &str| account(text.parse().unwrap()).to_string();
        assert_eq!(account("2001:db8:1:2:3:4:5:6"), "2001:db8:1:2::");
        assert_eq!(account("::ffff:192.0.2.1"), "192.0.2.1");
    }
}
