//! Sizes of the packets that devices take before segmentation; those above 64 KiB are called BIG TCP.
//!
//! The kernel reports no change of them, so they are not in the cache.

use std::collections::BTreeMap;

use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::link::{LinkAttribute, LinkMessage};

use crate::devices::links::Links;
use crate::error::NetlinkError;

/// Sizes of one device, in bytes
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PacketSizes {
    /// `gso_ipv4_max_size`
    pub ipv4: u32,
    /// `gso_max_size`
    pub ipv6: u32,
    /// `tso_max_size`: the limit of both
    pub possible: u32,
}

impl PacketSizes {
    /// Size of new devices
    pub const USUAL: u32 = 1 << 16;

    /// Older kernels lack the attributes of larger sizes
    fn of(attributes: &[LinkAttribute]) -> Self {
        let [mut ipv4, mut ipv6, mut possible] = [Self::USUAL; 3];
        for attribute in attributes {
            if let LinkAttribute::GsoIpv4MaxSize(size) = attribute {
                ipv4 = *size;
            } else if let LinkAttribute::GsoMaxSize(size) = attribute {
                ipv6 = *size;
            } else if let LinkAttribute::TsoMaxSize(size) = attribute {
                possible = *size;
            }
        }
        Self { ipv4, ipv6, possible }
    }
}

impl Links {
    /// Returns the sizes of the device with this index
    pub async fn packet_sizes(&self, index: u32) -> Result<PacketSizes, NetlinkError> {
        Ok(PacketSizes::of(&self.link_attributes(index).await?))
    }

    /// Returns the sizes of all devices, by their indexes
    pub async fn all_packet_sizes(&self) -> Result<BTreeMap<u32, PacketSizes>, NetlinkError> {
        let all = RouteNetlinkMessage::GetLink(LinkMessage::default());
        let sizes = |message| {
            let RouteNetlinkMessage::NewLink(link) = message else {
                return None;
            };
            Some((link.header.index, PacketSizes::of(&link.attributes)))
        };
        Ok(self.rtnl.dump(all).await?.into_iter().filter_map(sizes).collect())
    }

    /// Sets the size of the packets that a device sends, and that it assembles from received ones
    pub async fn set_packet_size(&self, index: u32, size: u32) -> Result<(), NetlinkError> {
        let mut message = LinkMessage::default();
        message.header.index = index;
        message.attributes = vec![
            LinkAttribute::GsoMaxSize(size),
            LinkAttribute::GroMaxSize(size),
            LinkAttribute::GsoIpv4MaxSize(size),
            LinkAttribute::GroIpv4MaxSize(size),
        ];
        self.set(message).await
    }
}
