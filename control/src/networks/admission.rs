//! The one check of a new network, for all runtimes.
//!
//! The control plane begins it with what it knows. The driver adds the host's devices, and asks the hosts that may have
//! containers in the subnets. A network that is known, kept or in use has worked so far, and only gets warnings.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use api::{ApiError, Attachment, ErrorKind, NetworkSpec, PeerRef, Runtime};
use ipnetwork::Ipv4Network;

use super::rules;
use crate::ControlPlane;

/// The check of a new network while it collects its facts
#[derive(Debug)]
pub struct Admission {
    network: NetworkSpec,
    range: Option<Ipv4Network>,
    mtu: u16,
    /// The hosts that may have containers in its subnets, each with one address there that has a DNS name
    hosts: Vec<(PeerRef, Option<Ipv4Addr>)>,
    is_established: bool,
    /// Containers are attached to one of its very subnets
    has_members: bool,
    /// A host has requested an address in such a subnet, perhaps only for the start that has led to this check
    is_requested: bool,
    /// A container of another network in its subnets
    occupant: Option<String>,
    harms: Vec<String>,
    warnings: Vec<String>,
}

impl ControlPlane {
    /// Returns true if a host has this network or keeps its subnets
    pub fn knows_network(&self, network: &NetworkSpec) -> bool {
        self.auxiliary.networks.state.all().any(|(_host, entry)| {
            let known = &entry.network;
            let has_subnets = !known.subnets.is_empty()
                && known
                    .subnets
                    .iter()
                    .all(|subnet| network.subnets.contains(subnet));
            let has_no_other = network
                .subnets
                .iter()
                .all(|subnet| known.subnets.contains(subnet) || self.is_shared(*subnet));
            // Docker tells its drivers no name, and release 0.3.0 has stored the subnet in its place.
            let lacks_name = network.name.is_empty() || known.name.parse::<Ipv4Network>().is_ok();
            has_no_other && (known.name == network.name || (lacks_name && has_subnets))
        })
    }

    /// Begins the check of a network, which has no name if its runtime has not told one
    pub fn begin_admission(&self, runtime: Runtime, mut network: NetworkSpec) -> Admission {
        let is_established = self.knows_network(&network);
        self.normalize(&mut network);
        let in_use = self.subnets_in_use();
        let mut admission = Admission {
            range: self.config.ipam.as_ref().map(|ipam| ipam.range),
            mtu: self.config.overlay_mtu,
            hosts: self.hosts_with_addresses_in(&network),
            is_established,
            has_members: false,
            is_requested: in_use
                .iter()
                .any(|(subnet, _how)| network.subnets.contains(subnet)),
            occupant: None,
            harms: Vec::new(),
            warnings: Vec::new(),
            network,
        };
        admission.check_range(runtime);
        admission
            .harms
            .extend(self.lack_of_encryption(&admission.network));
        if admission.network.encrypted && self.config.encryption && !self.config.trusted_subnets.is_empty() {
            admission
                .warnings
                .push("the option encrypted does not hold between hosts in --trusted-subnets".to_owned());
        }
        let mut present = self
            .auxiliary
            .networks
            .state
            .all()
            .filter(|(_host, entry)| !entry.removed);
        let network = &admission.network;
        if let Some((host, entry)) = present
            .find(|(_host, entry)| entry.network.name == network.name && entry.network.mtu != network.mtu)
        {
            admission.warnings.push(format!(
                "the network {} has another MTU {}, so long UDP packets may be lost; give it the same options everywhere",
                network.name, self.place(host, entry)));
        }
        admission
    }

    /// Returns cause and cure if a network asks for encryption in vain
    pub(super) fn lack_of_encryption(&self, network: &NetworkSpec) -> Option<String> {
        (network.encrypted && !self.config.encryption).then(|| format!(
            "{} has the option encrypted, but the hosts have no password, so its traffic is readable; run weavectl \
             restart --password-file FILE on all hosts, or leave the option out", title(network)))
    }

    fn hosts_with_addresses_in(&self, network: &NetworkSpec) -> Vec<(PeerRef, Option<Ipv4Addr>)> {
        let mut entries = self.auxiliary.networks.state.all();
        // The containers there are those of the other network, whose name makes a better message.
        if entries.any(|(_host, entry)| !entry.removed && rules::overlap(network, &entry.network)) {
            return Vec::new();
        }
        let named = self.names.state.entries().filter(|listed| {
            network.contains(listed.entry.address)
                && ![dns::OUTSIDE, api::HOST_CONTAINER].contains(&listed.entry.container.as_str())
        });
        let named =
            std::collections::BTreeMap::from_iter(named.map(|listed| (listed.origin, listed.entry.address)));
        let mut hosts = BTreeSet::from_iter(named.keys().copied());
        for subnet in &network.subnets {
            hosts.insert(self.config.name);
            hosts.extend(self.ipam.iter().flat_map(|ipam| ipam.state.owners_of(*subnet)));
        }
        let directory = self.directory();
        let reachable = hosts
            .into_iter()
            .filter(|host| self.auxiliary.networks.state.reaches(*host) || *host == self.config.name);
        reachable
            .map(|host| (directory.peer(host), named.get(&host).copied()))
            .collect()
    }
}

impl Admission {
    /// Returns the hosts to ask for their containers
    pub fn hosts(&self) -> Vec<PeerRef> {
        self.hosts.iter().map(|(host, _named)| host.clone()).collect()
    }

    /// Takes the containers of a host
    pub fn add_containers(&mut self, host: &PeerRef, containers: &[Attachment]) {
        self.hosts.retain(|(asked, _named)| asked.name != host.name);
        for container in containers
            .iter()
            .filter(|container| container.container.as_str() != api::HOST_CONTAINER)
        {
            for address in api::ipv4_networks(&container.addresses) {
                let Some(subnet) = self
                    .network
                    .subnets
                    .iter()
                    .find(|subnet| subnet.contains(address.ip()))
                else {
                    continue;
                };
                if subnet.prefix() == address.prefix() {
                    self.has_members = true;
                    let warning = format!(
                        "containers that are attached to {subnet} already become a part of the network"
                    );
                    if !self.warnings.contains(&warning) {
                        self.warnings.push(warning);
                    }
                } else {
                    let name = container.pod.as_ref().or_else(|| container.names.first());
                    let name =
                        name.map_or_else(|| api::short_id(container.container.as_str()), String::as_str);
                    self.occupant
                        .get_or_insert_with(|| format!("{name} ({address}) on {}", host.nickname));
                }
            }
        }
    }

    /// Takes an address that a runtime of this host has requested; the network has it after a loss of the state
    pub fn add_runtime_address(&mut self, address: Ipv4Network) {
        let is_of_network =
            |subnet: &Ipv4Network| subnet.contains(address.ip()) && subnet.prefix() == address.prefix();
        self.is_established |= self.network.subnets.iter().any(is_of_network);
    }

    /// Takes an address of one of this host's devices outside the network
    pub fn add_host_address(&mut self, device: &str, address: Ipv4Network) {
        for subnet in self
            .network
            .subnets
            .iter()
            .filter(|subnet| subnet.overlaps(address))
        {
            let text = format!(
                "{subnet} overlaps the network of this host's device {device} ({address}); {OTHER_SUBNET}"
            );
            // Containers have an interface on that bridge too, unless their network is internal.
            let is_way_out = device == DOCKER_GATEWAY_BRIDGE && self.network.internal != Some(true);
            // The administrator has put the whole range into that network.
            let is_intended =
                self.range.is_some_and(|range| subnet.is_subnet_of(range)) && !subnet.contains(address.ip());
            match is_way_out && !is_intended {
                true => self.harms.push(text),
                false => self.warnings.push(text),
            }
        }
    }

    /// Takes the address at which another host is reached
    pub fn add_peer_address(&mut self, host: &PeerRef, address: IpAddr) {
        if let IpAddr::V4(address) = address.to_canonical()
            && self.network.contains(address)
            && self.harms.is_empty()
        {
            self.harms.push(format!(
                "the subnet holds the address {address} of the host {}; {OTHER_SUBNET}",
                host.nickname
            ));
        }
    }

    /// Returns the warnings, or the reason for a refusal
    pub fn finish(mut self, has_ipv6: bool) -> Result<Vec<String>, ApiError> {
        let has_ipv6 = has_ipv6 || !self.network.ipv6_subnets.is_empty();
        // For a host that has not answered, only its names tell. Outside the range, they do not tell the subnet.
        let of_silent_host = self.hosts.iter().find_map(|(host, named)| {
            let address = named.filter(|address| self.range.is_some_and(|range| range.contains(*address)))?;
            (!self.is_requested).then(|| format!("{address} on {}", host.nickname))
        });
        if let Some(occupant) = self.occupant.or(of_silent_host) {
            let text = format!(
                "the subnet of {} holds containers of another network, such as {occupant}; {OTHER_SUBNET}",
                title(&self.network)
            );
            match self.has_members {
                true => self.warnings.push(text),
                false => self.harms.push(text),
            }
        }
        if let Some(mtu) = self.network.mtu
            && self.network.usable_mtu(self.mtu, has_ipv6).is_none()
        {
            self.warnings.push(format!(
                "the MTU {mtu} is ignored between containers; give one from {} to {}, which is weaved's --mtu",
                NetworkSpec::smallest_mtu(has_ipv6),
                self.mtu
            ));
        }
        match self.harms.first().filter(|_harm| !self.is_established) {
            Some(harm) => Err(ApiError::new(ErrorKind::Conflict, harm)),
            None => Ok([self.harms, self.warnings].concat()),
        }
    }

    fn check_range(&mut self, runtime: Runtime) {
        let Some(range) = self.range else { return };
        for subnet in &self.network.subnets {
            if subnet.is_supernet_of(range) {
                self.harms.push(format!(
                    "{subnet} holds the range {range}, and with it all other networks; {OTHER_SUBNET}"
                ));
            } else if runtime == Runtime::Podman && !subnet.is_subnet_of(range) {
                self.warnings.push(format!(
                    "{subnet} is outside the range {range}, so containers get neither an address nor a gateway there; \
                     give the network a subnet of the range, or none"));
            }
        }
    }
}

fn title(network: &NetworkSpec) -> String {
    format!("the network {}", network.name).trim_end().to_owned()
}

const DOCKER_GATEWAY_BRIDGE: &str = "docker_gwbridge";

const OTHER_SUBNET: &str = "give the network another subnet, or none";
