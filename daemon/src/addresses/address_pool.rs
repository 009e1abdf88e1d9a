//! The range of the address allocation, which must not overlap other networks of this host.

use api::{AddressSpec, ApiError, ErrorKind};
use ipnetwork::{IpNetwork, Ipv4Network};
use link::{Links, Routed};
use model::IfName;
use options::{DEFAULT_RANGE, IpallocRange, WeavedOptions, standard_ranges};

use store::{Slot, Store};

/// Addresses for automatic allocation
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AddressPool {
    /// Range of the whole network
    pub(crate) range: Ipv4Network,
    /// Subnet for requests that name none
    pub(crate) default_subnet: Ipv4Network,
}

impl AddressPool {
    /// Returns the pool from the options and the routes of this host; none if address allocation is disabled
    pub(crate) async fn choose(
        options: &WeavedOptions,
        store: &Store,
        links: &Links,
        own_devices: &[IfName],
    ) -> anyhow::Result<Option<Self>> {
        let allocated = store
            .addresses()?
            .and_then(|(state, _mark)| state.range_and_peer());
        let last = allocated
            .map(|(range, _peer)| range)
            .or(store.value(Slot::RANGE)?);
        // A member keeps its range, whatever routes have appeared since its first launch.
        let option = options
            .ipalloc
            .ipalloc_range
            .or_else(|| last.map(IpallocRange::Range));
        let ranges = match option {
            Some(IpallocRange::Off) => Vec::new(),
            Some(IpallocRange::Auto) if last.is_some() => Vec::new(),
            Some(IpallocRange::Range(range)) => vec![range],
            Some(IpallocRange::Auto) | None => standard_ranges().collect(),
        };
        // One route for each range before the first free one
        let mut routes = Vec::new();
        for range in ranges {
            match overlapping(range, &links.routed(own_devices, &[range]).await?) {
                Some(route) => routes.push(route.clone()),
                None => break,
            }
        }
        let Some(range) = choose(option, last, &routes)? else {
            return Ok(None);
        };
        if options.ipalloc.ipalloc_range == Some(IpallocRange::Auto) {
            store.put(Slot::RANGE, &range).later();
        }
        let default_subnet = options.ipalloc.ipalloc_default_subnet.unwrap_or(range);
        anyhow::ensure!(
            default_subnet.ip() == default_subnet.network(),
            "invalid --ipalloc-default-subnet - bits after network prefix are not all zero: {default_subnet}"
        );
        anyhow::ensure!(
            range.overlaps(default_subnet),
            "--ipalloc-default-subnet {default_subnet} is not inside the range {range}"
        );
        Ok(Some(Self {
            range,
            default_subnet,
        }))
    }
}

/// Returns the range; none if address allocation is disabled. `last` is the previous choice of `auto`.
fn choose(
    option: Option<IpallocRange>,
    last: Option<Ipv4Network>,
    routes: &[Routed],
) -> anyhow::Result<Option<Ipv4Network>> {
    let overlapping = |range| overlapping(range, routes);
    let free = || standard_ranges().find(|range| overlapping(*range).is_none());
    match option {
        Some(IpallocRange::Off) => Ok(None),
        Some(IpallocRange::Range(range)) => {
            if let Some(Routed { network, device }) = overlapping(range) {
                log::warn!(
                    "the range {range} overlaps {network}, which this host reaches via {device}: containers and that network may have the same addresses"
                );
            }
            Ok(Some(range))
        }
        Some(IpallocRange::Auto) => match last.or_else(free) {
            Some(range) => Ok(Some(range)),
            None => anyhow::bail!(
                "all standard ranges overlap routes of this host; choose a range with --ipalloc-range"
            ),
        },
        None => {
            let default = standard_ranges().next();
            match default.and_then(overlapping) {
                None => Ok(default),
                Some(Routed { network, device }) => {
                    let cure = free().map_or_else(
                        || "no standard range is free; choose a range, the same on all hosts".to_owned(),
                        |free| format!("use --ipalloc-range={free} on all hosts, or auto"),
                    );
                    anyhow::bail!(
                        "the default range {DEFAULT_RANGE} overlaps {network}, which this host reaches via {device}: {cure}"
                    )
                }
            }
        }
    }
}

/// Returns the problem with a range that overlaps a network in which this host has an address, other than its own in
/// the container network
pub(crate) fn local_overlap<'a>(
    range: Ipv4Network,
    mut addresses: impl Iterator<Item = (&'a IfName, &'a IpNetwork)>,
) -> Option<String> {
    let (device, address) = addresses.find(|(_device, address)| overlaps(range, **address))?;
    Some(format!(
        "{device} of this host has {address} in the range of the containers, so both can have the same addresses; \
        choose another --ipalloc-range, the same on all hosts"
    ))
}

/// Returns the first route that overlaps the range
fn overlapping(range: Ipv4Network, routes: &[Routed]) -> Option<&Routed> {
    routes.iter().find(|route| overlaps(range, route.network))
}

fn overlaps(range: Ipv4Network, route: IpNetwork) -> bool {
    match route {
        // The default route leads to whatever no other does.
        IpNetwork::V4(route) => route.prefix() > 0 && range.overlaps(route),
        IpNetwork::V6(_) => false,
    }
}

/// Returns an error for addresses in networks that this host reaches through other devices
pub(crate) async fn refuse_routed(
    links: &Links,
    own_devices: &[IfName],
    addresses: &[AddressSpec],
) -> Result<(), ApiError> {
    let given = addresses.iter().filter_map(|spec| match spec {
        AddressSpec::Address(IpNetwork::V4(address)) => Some(*address),
        AddressSpec::Address(IpNetwork::V6(_)) | AddressSpec::Subnet(_) | AddressSpec::DefaultSubnet => None,
    });
    let given: Vec<Ipv4Network> = given.collect();
    if given.is_empty() {
        return Ok(());
    }
    let routes = links
        .routed(own_devices, &given)
        .await
        .map_err(|error| ApiError::new(ErrorKind::Internal, format!("{:#}", anyhow::Error::from(error))))?;
    let overlap = |address: Ipv4Network| Some((address, overlapping(address, &routes)?));
    match given.into_iter().find_map(overlap) {
        None => Ok(()),
        Some((address, Routed { network, device })) => {
            let text = format!(
                "{address} overlaps {network}, which this host reaches via {device}; choose another subnet, or add --force"
            );
            Err(ApiError::new(ErrorKind::Conflict, text))
        }
    }
}

#[cfg(test)]
mod tests {
    use testkit::{on_a_host, sh};

    use super::*;

    fn routes(networks: &[&str]) -> Vec<Routed> {
        let route = |network: &&str| Routed {
            network: network.parse().unwrap(),
            device: "eth0".to_owned(),
        };
        networks.iter().map(route).collect()
    }

    fn range(text: &str) -> Option<Ipv4Network> {
        Some(text.parse().unwrap())
    }

    #[test]
    fn uses_default_without_overlapping_route() {
        let usual = routes(&["0.0.0.0/0", "192.168.1.0/24", "172.17.0.0/16", "fd00::/8"]);
        assert_eq!(choose(None, None, &usual).unwrap(), range("10.32.0.0/12"));
        assert_eq!(
            choose(Some(IpallocRange::Auto), None, &usual).unwrap(),
            range("10.32.0.0/12")
        );
        assert_eq!(choose(Some(IpallocRange::Off), None, &usual).unwrap(), None);
    }

    #[test]
    fn reports_overlap_with_a_free_range() {
        for (taken, proposed) in [
            (&["10.32.5.0/24"][..], "--ipalloc-range=10.48.0.0/12"),
            (&["10.0.0.0/8"], "--ipalloc-range=172.20.0.0/14"),
            (
                &["10.0.0.0/8", "172.16.0.0/12"],
                "--ipalloc-range=192.168.128.0/17",
            ),
            (&["0.0.0.0/1", "128.0.0.0/1"], "no standard range is free"),
        ] {
            let error = choose(None, None, &routes(taken)).unwrap_err().to_string();
            assert!(
                error.contains(proposed) && error.contains("via eth0"),
                "{taken:?}: {error}"
            );
        }
    }

    #[test]
    fn reports_local_network_in_the_range() {
        let [lo, eth0]: [IfName; 2] = ["lo", "eth0"].map(|name| name.parse().unwrap());
        let [local, address] = ["127.0.0.1/8", "192.168.7.9/24"].map(|address| address.parse().unwrap());
        for (range, is_free) in [
            ("10.32.0.0/12", true),
            ("192.168.0.0/16", false),
            ("192.168.7.128/25", false),
        ] {
            let addresses = [(&lo, &local), (&eth0, &address)].into_iter();
            let problem = local_overlap(range.parse().unwrap(), addresses);
            let names_address = |text: &String| text.starts_with("eth0 of this host has 192.168.7.9/24 in ");
            assert_eq!(problem.is_none(), is_free, "{range}: {problem:?}");
            assert!(problem.iter().all(names_address), "{problem:?}");
        }
    }

    #[test]
    fn keeps_given_and_previous_ranges() {
        let routed = routes(&["10.0.0.0/8"]);
        let given = IpallocRange::Range("10.40.0.0/16".parse().unwrap());
        assert_eq!(choose(Some(given), None, &routed).unwrap(), range("10.40.0.0/16"));
        let last = range("10.64.0.0/12");
        assert_eq!(choose(Some(IpallocRange::Auto), last, &routed).unwrap(), last);
        assert_eq!(
            choose(Some(IpallocRange::Auto), None, &routed).unwrap(),
            range("172.20.0.0/14")
        );
    }

    #[test]
    #[cfg_attr(not(has_root), ignore = "needs root")]
    fn considers_all_hops_of_a_multipath_route() {
        on_a_host(|links| async move {
            sh("ip link add weave up type veth peer eth0; ip link set eth0 up");
            sh("ip route add 10.5.0.0/16 nexthop dev weave nexthop dev eth0");
            let address = AddressSpec::Address("10.5.0.1/24".parse().unwrap());
            let refused = refuse_routed(&links, &["weave".parse().unwrap()], &[address]).await;
            assert!(refused.unwrap_err().message.contains("via eth0"));
        });
    }
}
