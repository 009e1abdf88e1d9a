//! Questions to the kernel that explain lost packets.

use std::net::{IpAddr, Ipv4Addr};

use model::IfName;
use rtnetlink::packet_route::link::{InfoBridge, InfoData, LinkAttribute, LinkInfo};
use rtnetlink::packet_route::route::{RouteAddress, RouteAttribute, RouteMessage};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};

use crate::devices::links::Links;
use crate::error::NetlinkError;
use crate::rtnl::state;

/// Maximum number of ports of a Linux bridge
pub const MAX_BRIDGE_PORTS: usize = 1023;

/// Result of a route lookup
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct NextHop {
    /// Index of the output device
    pub device: u32,
    /// Router, unless the destination is directly connected
    pub gateway: Option<IpAddr>,
}

impl Links {
    /// Looks up the route of a packet in all tables, as `ip route get` does
    ///
    /// # Errors
    ///
    /// [`NetlinkError::Kernel`] with the error that the sender of the packet would get.
    pub async fn next_hop(&self, to: Ipv4Addr, from: Option<Ipv4Addr>) -> Result<NextHop, NetlinkError> {
        let mut request = RouteMessage::default();
        request.header.address_family = AddressFamily::Inet;
        request.header.destination_prefix_length = 32;
        request
            .attributes
            .push(RouteAttribute::Destination(RouteAddress::Inet(to)));
        if let Some(from) = from {
            request.header.source_prefix_length = 32;
            request
                .attributes
                .push(RouteAttribute::Source(RouteAddress::Inet(from)));
        }
        let reply = self.rtnl.fetch(RouteNetlinkMessage::GetRoute(request)).await?;
        let RouteNetlinkMessage::NewRoute(route) = reply else {
            return Err(NetlinkError::Unreadable);
        };
        let mut hop = NextHop::default();
        for attribute in &route.attributes {
            if let RouteAttribute::Oif(index) = attribute {
                hop.device = *index;
            } else if let RouteAttribute::Gateway(address) = attribute {
                hop.gateway = state::ip(address);
            }
        }
        Ok(hop)
    }

    /// Returns whether a bridge has its own settings to pass frames to the rules for IPv4, and to those for IPv6
    pub async fn calls_iptables(&self, bridge: &IfName) -> Result<[bool; 2], NetlinkError> {
        let settings = self.bridge_settings(bridge).await?;
        Ok([
            InfoBridge::NfCallIpTables(true),
            InfoBridge::NfCallIp6Tables(true),
        ]
        .map(|on| settings.contains(&on)))
    }

    /// Returns the number of stations that a bridge has learned, and its limit; none without one, as before Linux 6.7
    pub async fn learned_stations(&self, bridge: &IfName) -> Result<Option<(u32, u32)>, NetlinkError> {
        let (mut learned, mut limit) = (0, 0);
        for setting in self.bridge_settings(bridge).await? {
            if let InfoBridge::FdbNLearned(count) = setting {
                learned = count;
            } else if let InfoBridge::FdbMaxLearned(count) = setting {
                limit = count;
            }
        }
        Ok((limit > 0).then_some((learned, limit)))
    }

    async fn bridge_settings(&self, bridge: &IfName) -> Result<Vec<InfoBridge>, NetlinkError> {
        let link = self.link_message(bridge).await?;
        for attribute in link.into_iter().flat_map(|link| link.attributes) {
            let LinkAttribute::LinkInfo(infos) = attribute else {
                continue;
            };
            for info in infos {
                if let LinkInfo::Data(InfoData::Bridge(settings)) = info {
                    return Ok(settings);
                }
            }
        }
        Ok(Vec::new())
    }
}
