//! The addresses that those of a plan stand for.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use ipnetwork::{IpNetwork, Ipv4Network};
use policy::{TrieSet, Twins};

use crate::tables::Set;
use crate::tables::rule::Ip;

/// The version of IP that a plan is for
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Version {
    Ipv4,
    /// The plan has twins
    Ipv6(Arc<Twins>),
}

impl Version {
    pub(super) const fn ip(&self) -> Ip {
        match self {
            Self::Ipv4 => Ip::V4,
            Self::Ipv6(_) => Ip::V6,
        }
    }

    /// Returns the name of a set or a chain, in a table that may have it for both versions
    pub(super) fn name(&self, stem: &str) -> String {
        format!("{stem}{}", self.ip().either("", "6"))
    }

    /// Returns the address of a container
    pub(super) fn address(&self, address: Ipv4Addr) -> IpAddr {
        self.network(address.into()).ip()
    }

    pub(super) fn network(&self, network: Ipv4Network) -> IpNetwork {
        match self {
            Self::Ipv4 => network.into(),
            Self::Ipv6(twins) => twins.prefix().network(network).into(),
        }
    }

    pub(super) fn ranges(&self, ranges: &[(Ipv4Addr, Ipv4Addr)]) -> Vec<(IpAddr, IpAddr)> {
        fn of_any_version<A: Copy + Into<IpAddr>>(ranges: &[(A, A)]) -> Vec<(IpAddr, IpAddr)> {
            ranges
                .iter()
                .map(|&(first, last)| (first.into(), last.into()))
                .collect()
        }
        match self {
            Self::Ipv4 => of_any_version(ranges),
            Self::Ipv6(twins) => of_any_version(&twins.addresses_of(ranges)),
        }
    }

    /// Returns the set with the addresses of some containers
    pub(super) fn set(&self, addresses: &TrieSet<Ipv4Addr>) -> Set {
        match self {
            Self::Ipv4 => Set::shared(addresses),
            Self::Ipv6(twins) => Set::derived(twins.prefix(), addresses),
        }
    }
}
