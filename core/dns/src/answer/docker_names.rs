//! The further names that Docker's resolver knows on one host, so that they mean the same across hosts.

use std::net::Ipv4Addr;

use ipnetwork::Ipv4Network;

use super::scope::Scope;
use crate::{Found, Zone};

/// Name of the network that has the default subnet
const SHARED_NETWORK: &str = "weave";

/// A name of the zone that a container may mean
pub(super) struct Meaning<'a> {
    /// The name with the domain
    pub(super) name: String,
    addresses: &'a [(Ipv4Addr, u32)],
    form: Form<'a>,
}

enum Form<'a> {
    /// The alias of a link, which holds for the container with this address
    Link(Ipv4Addr),
    /// An alias with dots, which may be a public name too
    Alias,
    /// `NAME.NETWORK`, for the network with these subnets
    OnNetwork(&'a [Ipv4Network]),
}

/// Returns the meanings of a queried name, in the order of their precedence; most names have none
pub(super) fn meanings<'a>(queried: &str, zone: &'a Zone) -> Vec<Meaning<'a>> {
    let hints = zone.hints();
    let mut meanings = Vec::new();
    let mut add = |host: &str, form| {
        let name = format!("{host}.{}", zone.domain().as_str().to_ascii_lowercase());
        if let Found::Addresses(addresses) = zone.find(&name) {
            meanings.push(Meaning {
                name,
                addresses,
                form,
            });
        }
    };
    let in_domain = zone.domain().host(queried);
    for (client, target) in hints
        .links
        .get(in_domain.unwrap_or(queried))
        .into_iter()
        .flatten()
    {
        add(target, Form::Link(*client));
    }
    if in_domain.is_some() || !queried.contains('.') || hints.subnets_by_name.is_empty() {
        return meanings;
    }
    add(queried, Form::Alias);
    for (dot, _) in queried.match_indices('.') {
        let (host, rest) = queried.split_at(dot);
        let network = rest.trim_start_matches('.');
        // All containers of the default subnet would get the answer, so a network `dev` there must not hide `web.dev`.
        let is_no_public_domain = network == SHARED_NETWORK || network.contains('_');
        if let Some(subnets) = hints.subnets_by_name.get(network)
            && (!subnets.is_empty() || is_no_public_domain)
        {
            add(host, Form::OnNetwork(subnets));
        }
    }
    meanings
}

impl Meaning<'_> {
    /// Returns the addresses for a container that has the addresses `own`; none if it cannot mean this
    pub(super) fn addresses_for(&self, own: &[Ipv4Network], scope: &Scope<'_>) -> Vec<(Ipv4Addr, u32)> {
        let select = |is_meant: &dyn Fn(Ipv4Addr) -> bool| {
            self.addresses
                .iter()
                .copied()
                .filter(|(address, _entries)| is_meant(*address))
                .collect()
        };
        match self.form {
            Form::Link(client) if own.iter().any(|address| address.ip() == client) => {
                scope.visible(self.addresses)
            }
            Form::Link(_) => Vec::new(),
            // On the shared network, any container could take a public name away from all others.
            Form::Alias => select(&|address| scope.common_subnet(address).is_some()),
            Form::OnNetwork([]) => {
                select(&|address| scope.has(address) && scope.common_subnet(address).is_none())
            }
            Form::OnNetwork(subnets) => select(&|address| {
                scope
                    .common_subnet(address)
                    .is_some_and(|subnet| subnets.contains(&subnet))
            }),
        }
    }
}
