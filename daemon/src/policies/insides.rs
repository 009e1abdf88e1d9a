//! The other interfaces of isolated containers: the connections that their rules have forbidden, or the report
//! that they have no rules. It only reads; [`crate::namespaces`] writes the rules.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, Ipv6Addr};

use link::NetnsId;
use model::{IfName, Ipv6Prefix};
use netfilter::network_policy::outside;
use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;
use policy::{Direction, OpenWay, Opening, Outside, Rulebook};

use super::interfaces::Interface;
use crate::namespaces::namespace::Namespace;

/// Number of containers that one inspection visits; the next one goes on with the others
const AT_ONCE: usize = 8;

/// Maximum number of open ways in a report: two for each port that a bridge can have
const WAYS: usize = 2048;

#[derive(Debug, Default)]
pub(super) struct Insides {
    containers: BTreeMap<NetnsId, Inside>,
    last_inspected: Option<NetnsId>,
}

/// The policies of a container
#[derive(Debug, Clone, PartialEq, Eq)]
struct Isolation {
    namespace: Namespace,
    /// Its interfaces and addresses on this network
    own: Vec<IfName>,
    addresses: Vec<Ipv4Addr>,
    rules: Option<Outside>,
    /// It is isolated for ingress and for egress, and the rules do not cover that
    uncovered: [bool; 2],
}

#[derive(Debug)]
struct Inside {
    isolation: Isolation,
    found: Found,
}

/// Result of a visit
#[derive(Debug, Default)]
struct Found {
    /// Its other interfaces, each with an address
    interfaces: Vec<String>,
    /// Their IPv4 addresses
    addresses: BTreeSet<Ipv4Addr>,
    denied: BTreeSet<Opening>,
}

/// The interfaces of a container outside this network
#[derive(Debug, Default)]
pub(super) struct OtherInterfaces {
    /// Their names, each with an address
    pub(super) names: BTreeMap<String, String>,
    ipv4: BTreeSet<Ipv4Addr>,
    ipv6: BTreeSet<Ipv6Addr>,
}

impl Insides {
    /// Looks at the containers whose policies have changed
    pub(super) async fn update(&mut self, interfaces: &[Interface], rulebook: Option<&Rulebook>) {
        let mut isolation: BTreeMap<NetnsId, Isolation> = BTreeMap::new();
        for interface in interfaces.iter().filter(|it| !it.is_pod()) {
            let Some(namespace) = &interface.namespace else {
                continue;
            };
            let new = || Isolation::new(namespace, &interface.device, rulebook);
            let container = isolation.entry(namespace.id).or_insert_with(new);
            container.own.extend_from_slice(&interface.inner);
            container.addresses.extend(&interface.claim.addresses);
        }
        let mut before = std::mem::take(&mut self.containers);
        for (id, isolation) in isolation {
            let is_concerned = isolation.rules.is_some() || isolation.uncovered.contains(&true);
            if !is_concerned {
                continue;
            }
            let inside = match before.remove(&id).filter(|known| known.isolation == isolation) {
                Some(known) => known,
                None => Inside {
                    found: isolation.visit().await.unwrap_or_default(),
                    isolation,
                },
            };
            self.containers.insert(id, inside);
        }
    }

    /// Visits some containers; returns true if the report changes, and the new denials
    pub(super) async fn inspect(&mut self) -> (bool, Vec<Opening>) {
        let ids = self.containers.keys().copied();
        let (later, earlier): (Vec<_>, Vec<_>) = ids.partition(|id| Some(*id) > self.last_inspected);
        let (mut has_changed, mut denials) = (false, Vec::new());
        for id in later.into_iter().chain(earlier).take(AT_ONCE) {
            self.last_inspected = Some(id);
            let Some(inside) = self.containers.get_mut(&id) else {
                continue;
            };
            let Ok(found) = inside.isolation.visit().await else {
                continue;
            };
            has_changed |= found.interfaces != inside.found.interfaces;
            denials.extend(found.denied.difference(&inside.found.denied));
            inside.found = found;
        }
        (has_changed, denials)
    }

    /// Returns the interfaces by which containers escape their policies
    pub(super) fn open_ways(&self) -> Vec<OpenWay> {
        let open = self
            .containers
            .values()
            .filter(|inside| inside.isolation.uncovered.contains(&true));
        let ways = open.flat_map(|Inside { isolation, found }| {
            let ends = isolation
                .addresses
                .first()
                .into_iter()
                .cycle()
                .zip(&found.interfaces);
            ends.map(|(address, interface)| OpenWay::new(*address, interface.clone(), isolation.uncovered))
        });
        ways.take(WAYS).collect()
    }

    /// Returns the address on this network for each address that an isolated container has on another interface
    pub(super) fn aliases(&self) -> BTreeMap<Ipv4Addr, Ipv4Addr> {
        let pairs = self.containers.values().flat_map(|Inside { isolation, found }| {
            found
                .addresses
                .iter()
                .copied()
                .zip(isolation.addresses.first().copied().into_iter().cycle())
        });
        pairs.collect()
    }
}

impl OtherInterfaces {
    /// Reads them in the calling thread's namespace; `own` are those on this network
    pub(super) fn read(own: &[IfName]) -> anyhow::Result<Self> {
        let mut others = Self::default();
        for found in getifaddrs()? {
            let is_other = !found.flags.contains(InterfaceFlags::IFF_LOOPBACK)
                && !own.iter().any(|own| own.as_str() == found.interface_name);
            let Some(address) = found.address.filter(|_address| is_other) else {
                continue;
            };
            others.ipv4.extend(address.as_sockaddr_in().map(|it| it.ip()));
            let ipv6 = address.as_sockaddr_in6().map(|it| it.ip());
            others.ipv6.extend(ipv6);
            let ipv6 = ipv6
                .filter(|it| !it.is_unicast_link_local())
                .map(|it| it.to_string());
            if let Some(text) = address.as_sockaddr_in().map(|it| it.ip().to_string()).or(ipv6) {
                others.names.entry(found.interface_name).or_insert(text);
            }
        }
        Ok(others)
    }
}

impl Isolation {
    fn new(namespace: &Namespace, device: &str, rulebook: Option<&Rulebook>) -> Self {
        let rules = rulebook.and_then(|rulebook| rulebook.outside.get(device));
        let is_uncovered = |direction| rulebook.is_some_and(|it| it.leaves_outside_open(device, direction));
        Self {
            namespace: namespace.clone(),
            own: Vec::new(),
            addresses: Vec::new(),
            rules: rules.cloned(),
            uncovered: [Direction::Ingress, Direction::Egress].map(is_uncovered),
        }
    }

    async fn visit(&self) -> Result<Found, String> {
        let inside = self.clone();
        self.namespace.visit(move || inside.look()).await
    }

    /// Reads the state in the calling thread's namespace
    fn look(&self) -> anyhow::Result<Found> {
        let others = OtherInterfaces::read(&self.own)?;
        let interfaces = others
            .names
            .iter()
            .map(|(name, address)| format!("{name} ({address})"));
        let mut found = Found {
            interfaces: interfaces.collect(),
            addresses: others.ipv4,
            ..Found::default()
        };
        if let Some(rules) = &self.rules {
            found.denied = outside::denials(rules)?
                .into_iter()
                .map(|it| self.on_network(it, &found.addresses, &others.ipv6))
                .collect();
        }
        Ok(found)
    }

    /// Replaces the container's address on another interface with that by which policies know it
    fn on_network(
        &self,
        mut opening: Opening,
        ipv4: &BTreeSet<Ipv4Addr>,
        ipv6: &BTreeSet<Ipv6Addr>,
    ) -> Opening {
        match (&mut opening, self.addresses.first(), self.prefix()) {
            (Opening::Ipv4(attempt), Some(own), _) if ipv4.contains(&attempt.to) => attempt.to = *own,
            (Opening::Ipv4(attempt), Some(own), _) => attempt.from = *own,
            (Opening::Ipv6(attempt), Some(own), Some(prefix)) if ipv6.contains(&attempt.to) => {
                attempt.to = prefix.address(*own)
            }
            (Opening::Ipv6(attempt), Some(own), Some(prefix)) => attempt.from = prefix.address(*own),
            (_, _, _) => {}
        }
        opening
    }

    fn prefix(&self) -> Option<Ipv6Prefix> {
        let (twins, _rules) = self.rules.as_ref()?.ipv6.as_ref()?;
        Some(twins.prefix())
    }
}
