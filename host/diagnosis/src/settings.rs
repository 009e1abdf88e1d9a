//! Settings of a container that keep its packets from another one: route, port and sysctl.

use std::net::Ipv4Addr;

use api::{ApiError, BlockedPort, EndSettings, ErrorKind, PortFault, RouteFault, ipv4_networks};
use link::{LinkKind, LinkState, Links, NetlinkError, NetnsRef};
use model::ContainerId;
use serde::{Deserialize, Serialize};

use super::Tracer;

const IGNORE_ECHOES: &str = "/proc/sys/net/ipv4/icmp_echo_ignore_all";

/// Container of the host that is asked, and the packets that it has to send
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SettingsQuery {
    pub(super) container: ContainerId,
    pub(super) own: Ipv4Addr,
    pub(super) other: Ipv4Addr,
    /// A reply has its source address before the route lookup, so other rules may apply
    pub(super) is_reply: bool,
}

impl Tracer {
    pub(super) async fn end_settings(&self, query: SettingsQuery) -> Result<EndSettings, ApiError> {
        let failed = |error: anyhow::Error| ApiError::new(ErrorKind::Internal, format!("{error:#}"));
        self.read_settings(query).await.map_err(failed)
    }

    async fn read_settings(&self, query: SettingsQuery) -> anyhow::Result<EndSettings> {
        let mut settings = EndSettings::default();
        let Some(container) = self.container(&query.container) else {
            return Ok(settings);
        };
        if let Some(name) = &container.host_interface
            && let Some(port) = self.parts.links.link(name).await?
        {
            let device = name.to_string();
            settings.port = port_fault(&port).map(|fault| BlockedPort { device, fault });
        }
        let Some(netns) = container.netns else {
            return Ok(settings);
        };
        // The settings of the namespace mean nothing to a guest.
        if self.is_of_guest(query.own) {
            return Ok(settings);
        }
        let netns = NetnsRef::Path(netns.into()).open()?;
        let ignores = netns.run(|| std::fs::read_to_string(IGNORE_ECHOES)).await?;
        settings.ignores_echoes = ignores.is_ok_and(|value| value.trim() != "0");
        // No route to another subnet is expected.
        let networks = ipv4_networks(&container.addresses);
        if networks.iter().any(|network| network.contains(query.other)) && query.own != query.other {
            settings.route = route_fault(&Links::open_in(&netns).await?, &query).await?;
        }
        Ok(settings)
    }
}

/// Returns the setting that keeps frames from passing a port of a bridge
pub fn port_fault(port: &LinkState) -> Option<PortFault> {
    // weaved itself isolates the ports to other hosts.
    let is_isolated = port.isolated && port.kind == LinkKind::Veth;
    let fault = port.blocked.then_some(PortFault::NotForwarding);
    fault.or_else(|| is_isolated.then_some(PortFault::Isolated))
}

async fn route_fault(inside: &Links, query: &SettingsQuery) -> Result<Option<RouteFault>, NetlinkError> {
    let hop = match inside
        .next_hop(query.other, query.is_reply.then_some(query.own))
        .await
    {
        Err(error) if error.errno().is_some() && !error.is_transient() => {
            return Ok(Some(RouteFault::Missing));
        }
        result => result?,
    };
    let mut devices = inside.list().await?.into_iter();
    let device = devices.find(|device| device.index == hop.device);
    // The address may be on a bridge or another device on top of the interface.
    let device = device.filter(|device| {
        hop.gateway.is_some() || device.addresses.iter().all(|address| address.ip() != query.own)
    });
    Ok(device.map(|device| RouteFault::Elsewhere {
        device: device.name.to_string(),
        gateway: hop.gateway,
    }))
}
