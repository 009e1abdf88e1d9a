//! Subnets in use on any host, and the networks of this host's container runtime.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Instant;

use api::{ApiError, ErrorKind, RuntimeNetwork};
use ipam::Use;
use ipnetwork::Ipv4Network;

use crate::persisted::Persist;
use crate::plane::ControlPlane;

impl ControlPlane {
    /// Passes changes of subnets between the allocator, the other hosts, and DNS; returns true after one
    pub(crate) fn exchange_subnets(&mut self, now: Instant) -> bool {
        let holders = &mut self.auxiliary.holders.state;
        if let Some(own) = self.ipam.as_mut().and_then(|ipam| ipam.state.take_own_subnets()) {
            holders.set_allocated(own);
        }
        let Some(all) = holders.take_subnets() else {
            return false;
        };
        if let Some(ipam) = &mut self.ipam {
            ipam.state
                .set_subnets(all.iter().map(|(subnet, _)| *subnet).collect(), now);
        }
        // Of two uses of a subnet, the later one counts.
        let networks = all.iter().filter(|(_, how)| *how != Use::Addresses);
        let networks = networks.map(|(subnet, how)| (*subnet, matches!(how, Use::Named(_))));
        self.names.state.set_networks(networks.collect());
        true
    }

    /// Replaces the networks of this host, and stores them
    pub(crate) fn set_networks(&mut self, networks: Vec<RuntimeNetwork>) {
        let before = std::mem::take(&mut self.networks);
        self.use_networks(networks);
        if self.networks != before {
            self.persist(Persist::Networks(self.networks.clone()));
        }
    }

    /// Replaces the networks of this host without storing them
    pub(crate) fn use_networks(&mut self, mut networks: Vec<RuntimeNetwork>) {
        // Such a network is the default one under another name.
        let shared = self
            .config
            .ipam
            .iter()
            .flat_map(|ipam| [ipam.range, ipam.default_subnet]);
        let shared: Vec<Ipv4Network> = shared.collect();
        networks.retain(|network| !shared.contains(&network.subnet));
        // Docker lists them in any order.
        networks.sort_by(|a, b| (a.subnet, &a.name).cmp(&(b.subnet, &b.name)));
        let uses = networks.iter().map(|network| (network.subnet, use_of(network)));
        self.auxiliary.holders.state.set_networks(uses.collect());
        self.networks = networks;
    }

    /// Chooses the subnet of a new network, and keeps it until the networks are replaced
    pub(crate) fn claim_subnet(&mut self, name: String) -> Result<Ipv4Network, ApiError> {
        let (Some(config), Some(ipam)) = (&self.config.ipam, &self.ipam) else {
            let text = "address allocation is disabled on this host; give the network a subnet";
            return Err(ApiError::new(ErrorKind::BadInput, text));
        };
        let mut in_use = self.auxiliary.holders.state.subnets();
        in_use.insert((config.default_subnet, Use::Addresses));
        let named = self.names.state.entries().map(|listed| listed.entry.address);
        let addresses: BTreeSet<Ipv4Addr> = named
            .chain(ipam.state.active().map(|held| held.network.ip()))
            .collect();
        let subnet = ipam::choose_subnet(&name, config.range, &in_use, &addresses).ok_or_else(|| {
            let text = format!(
                "the range {} has no free subnet for the network {name}; give it a subnet, or remove other networks",
                config.range
            );
            ApiError::new(ErrorKind::Conflict, text)
        })?;
        let mut networks = self.networks.clone();
        networks.retain(|network| network.name.as_ref() != Some(&name));
        let name = Some(name);
        networks.push(RuntimeNetwork { subnet, name });
        self.set_networks(networks);
        Ok(subnet)
    }

    /// Returns a line for each address of this host in a narrower subnet, and for each network that hosts disagree on
    pub(crate) fn overlaps(&self) -> Vec<String> {
        let inside = self.ipam.iter().flat_map(|ipam| ipam.state.overlaps());
        let inside = inside.map(|(held, subnet)| {
            let (address, container) = (held.network, api::short_id(held.container.as_str()));
            format!("{address} of {container} is inside the subnet {subnet}, and reaches it; detach it, and attach it again")
        });
        let all = self.auxiliary.holders.state.subnets();
        let disputed = self.networks.iter().filter_map(|own| {
            let (name, how) = (own.name.as_ref()?, use_of(own));
            let mut named = all.iter().filter(|(_, other)| matches!(other, Use::Named(_)));
            let (theirs, _) = named.find(|(subnet, other)| (*subnet == own.subnet) != (*other == how))?;
            let there = match *theirs == own.subnet {
                true => "which another host uses for another network".to_owned(),
                false => format!("but {theirs} on another host"),
            };
            Some(format!(
                "the network {name} has {} here, {there}; remove it, and create it again",
                own.subnet
            ))
        });
        inside.chain(disputed).collect()
    }
}

fn use_of(network: &RuntimeNetwork) -> Use {
    network.name.as_deref().map_or(Use::Network, Use::named)
}
