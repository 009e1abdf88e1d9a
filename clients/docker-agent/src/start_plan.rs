//! The decisions about an endpoint whose container starts: its interface, its addresses, and its ports.

use std::net::{IpAddr, Ipv4Addr};

use api::{EndpointOptions, InterfaceNaming, NetworkSpec};
use docker::create::{INTERNAL_DNS, option};
use docker::memberships::{Memberships, is_docker_interface};
use docker::plugin::{CreateEndpoint, Join, RequestedEndpoint};
use model::{ContainerId, IfName};
use serde::{Deserialize, Serialize};

/// Options of the driver
#[derive(Debug, Clone, Copy)]
pub(crate) struct DriverSettings {
    /// Containers may get a multicast route
    pub(crate) multicast: bool,
    /// Containers get their address on the network in `/etc/hosts`
    pub(crate) rewrite_hosts: bool,
    /// The name `ethwe`, and the setting for multicast, are for the interface that the proxy requests
    pub(crate) as_weave_net: bool,
}

/// Settings of a network that Docker does not repeat for its endpoints
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NetworkTraits {
    pub(crate) mtu: Option<u16>,
    pub(crate) has_multicast: bool,
    pub(crate) is_internal: bool,
    pub(crate) interface_prefix: Option<String>,
    /// The address for published ports, if a start that ignores it is refused; networks of earlier releases have none
    pub(crate) enforced_binding: Option<IpAddr>,
}

impl NetworkTraits {
    /// Settings of a network without options
    pub(crate) const USUAL: Self = Self {
        mtu: None,
        has_multicast: true,
        is_internal: false,
        interface_prefix: None,
        enforced_binding: None,
    };
}

/// The settings of a new endpoint
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct StartPlan {
    pub(crate) naming: InterfaceNaming,
    pub(crate) own_name: Option<IfName>,
    pub(crate) dns_server: Option<Ipv4Addr>,
    pub(crate) multicast: bool,
}

impl StartPlan {
    pub(crate) fn of(call: &CreateEndpoint, network: &NetworkTraits, settings: DriverSettings) -> Self {
        let wanted = RequestedEndpoint::from(call);
        // In Weave Net, the options of the proxy did not apply to the driver.
        let is_of_old_driver = settings.as_weave_net && !wanted.by_proxy;
        let own_name = call.options.get(option::INTERFACE).and_then(|name| name.as_str());
        let own_name = own_name
            .filter(|name| !is_docker_interface(name))
            .and_then(|name| name.parse().ok());
        Self {
            naming: match (&own_name, is_of_old_driver) {
                (Some(_), _) => InterfaceNaming::Primary,
                // Docker could not give the name to an interface that joins later.
                (None, true) => InterfaceNaming::Unchanged,
                (None, false) => InterfaceNaming::Alternative,
            },
            own_name,
            dns_server: wanted
                .dns_server
                .or_else(|| network.is_internal.then_some(INTERNAL_DNS)),
            multicast: (settings.multicast || is_of_old_driver) && network.has_multicast,
        }
    }
}

/// Returns the options for weaved of an endpoint in this namespace
pub(crate) fn options(
    key: &ContainerId,
    netns: &str,
    network: &NetworkTraits,
    serves_names: bool,
) -> EndpointOptions {
    let mut options = EndpointOptions::new(key.clone(), netns.to_owned());
    options.serves_names = serves_names;
    // People set an MTU because of a narrow uplink, which containers reach through `docker_gwbridge`.
    options.gateway_mtu = network
        .mtu
        .filter(|mtu| !network.is_internal && *mtu >= NetworkSpec::smallest_mtu(false));
    options
}

/// Returns the address that the ports of a joining container lack, if that is a reason to refuse its start
///
/// `known` has the networks of the container, as far as an inspection has shown them.
pub(crate) fn missed_binding(
    call: &Join,
    network: &NetworkTraits,
    known: Option<&Memberships<'_>>,
) -> Option<IpAddr> {
    let address = network
        .enforced_binding
        .filter(|_address| !network.is_internal && call.has_unbound_ports())?;
    let is_this = |network: &docker::connected::Network| network.id() == call.network_id;
    let Some(known) = known.filter(|known| known.networks().any(is_this)) else {
        return Some(address);
    };
    known
        .binding()
        .is_some_and(|(network, _address)| is_this(network))
        .then_some(address)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_interface_gets_the_name_that_docker_leaves_to_it() {
        use InterfaceNaming::{Alternative, Primary, Unchanged};
        for (options, as_weave_net, naming, own_name) in [
            (json!({}), false, Alternative, None),
            (json!({}), true, Unchanged, None),
            (
                json!({option::CONTAINER: "c1", option::INTERFACE: "ethwe"}),
                true,
                Primary,
                Some("ethwe"),
            ),
            (json!({option::INTERFACE: "lan0"}), false, Primary, Some("lan0")),
            (json!({option::INTERFACE: "eth0"}), false, Alternative, None),
        ] {
            let call = serde_json::from_value(json!({"Options": options})).unwrap();
            let settings = DriverSettings {
                multicast: true,
                rewrite_hosts: true,
                as_weave_net,
            };
            let plan = StartPlan::of(&call, &NetworkTraits::USUAL, settings);
            assert_eq!(
                (plan.naming, plan.own_name.as_ref().map(IfName::as_str)),
                (naming, own_name),
                "{options}"
            );
        }
    }

    #[test]
    fn only_a_new_network_refuses_ports_without_its_address() {
        let loopback = Some(IpAddr::from([127, 0, 0, 1]));
        for (enforced_binding, is_internal, host_ip, expected) in [
            (loopback, false, "", loopback),
            (loopback, false, "0.0.0.0", None),
            (loopback, true, "", None),
            (None, false, "", None),
        ] {
            let call = json!({"Options": {"com.docker.network.portmap": [{"HostIP": host_ip}]}});
            let network = NetworkTraits {
                enforced_binding,
                is_internal,
                ..NetworkTraits::USUAL
            };
            let call = serde_json::from_value(call).unwrap();
            assert_eq!(
                missed_binding(&call, &network, None),
                expected,
                "{network:?} {host_ip:?}"
            );
        }
    }
}
