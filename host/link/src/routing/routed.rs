//! Networks that this host reaches through the devices of others.

use ipnetwork::{IpNetwork, Ipv4Network};
use model::IfName;

use crate::{Links, NetlinkError};

/// A network that this host reaches through another device than its own
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Routed {
    /// Destination of the route
    pub network: IpNetwork,
    /// Name of the device
    pub device: String,
}

impl Links {
    /// Returns the routes through other devices than these: the default ones, and those that overlap `ranges`
    pub async fn routed(
        &self,
        own_devices: &[IfName],
        ranges: &[Ipv4Network],
    ) -> Result<Vec<Routed>, NetlinkError> {
        let devices = self.devices().await?;
        let name = |index: &u32| {
            devices
                .iter()
                .find(|device| device.index == *index)
                .map(|device| &device.name)
        };
        let ranges: Vec<IpNetwork> = ranges.iter().copied().map(IpNetwork::V4).collect();
        let routes = self.routes_overlapping(&ranges).await?;
        let theirs = routes.iter().filter_map(|route| {
            let mut hops = route.devices.iter().filter_map(name);
            hops.find(|device| !own_devices.contains(device))
                .map(|device| Routed {
                    network: route.destination,
                    device: device.to_string(),
                })
        });
        Ok(theirs.collect())
    }
}
