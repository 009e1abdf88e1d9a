//! Entries in the forwarding database of a bridge.

use model::Mac;
use rtnetlink::packet_core::{NLM_F_CREATE, NLM_F_REPLACE};
use rtnetlink::packet_route::neighbour::{
    NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState,
};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};

use crate::devices::links::Links;
use crate::error::{NetlinkError, Tolerant as _};

/// Place of a station on a bridge
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BridgeStation {
    /// Address of the station
    pub mac: Mac,
    /// Index of its port
    pub port: u32,
    /// Frames on other ports do not move the entry
    pub is_sticky: bool,
    /// The entry was configured, and does not age
    pub is_static: bool,
}

impl Links {
    /// Returns the stations that the bridge with this index has learned, with the index of their port
    pub async fn bridge_stations(&self, bridge: u32) -> Result<Vec<(Mac, u32)>, NetlinkError> {
        let stations = self.stations(bridge).await?.into_iter();
        Ok(stations.map(|station| (station.mac, station.port)).collect())
    }

    /// Returns the entries of the bridge with this index, without those of its own addresses
    pub async fn stations(&self, bridge: u32) -> Result<Vec<BridgeStation>, NetlinkError> {
        let mut request = NeighbourMessage::default();
        request.header.family = AddressFamily::Bridge;
        let entries = self.rtnl.dump(RouteNetlinkMessage::GetNeighbour(request)).await?;
        Ok(entries.iter().filter_map(|entry| decode(entry, bridge)).collect())
    }

    /// Returns one entry of the bridge with this index
    pub async fn station(&self, bridge: u32, mac: Mac) -> Result<Option<BridgeStation>, NetlinkError> {
        let mut request = key(0, mac);
        request.attributes.push(NeighbourAttribute::Controller(bridge));
        match self.rtnl.fetch(RouteNetlinkMessage::GetNeighbour(request)).await {
            Ok(entry) => Ok(decode(&entry, bridge)),
            Err(error) if error.is_absent() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Puts the entry of a station, if there is one, on a port; it ages like a learned one
    pub async fn move_station(&self, mac: Mac, port: u32, is_sticky: bool) -> Result<(), NetlinkError> {
        let mut entry = key(port, mac);
        entry.header.state = NeighbourState::Reachable;
        entry.header.flags.set(NeighbourFlags::Sticky, is_sticky);
        let moved = self
            .rtnl
            .change(RouteNetlinkMessage::NewNeighbour(entry), NLM_F_REPLACE);
        moved.await.unless_absent().map(drop)
    }

    /// Adds an entry that neither ages nor needs room among the learned ones; it still follows its station's frames
    pub async fn keep_station(&self, mac: Mac, port: u32) -> Result<(), NetlinkError> {
        self.put_station(
            key(port, mac),
            NeighbourState::Reachable,
            NeighbourFlags::ExtLearned,
        )
        .await
    }

    /// Adds or moves an entry that no frame changes
    pub async fn pin_station(&self, mac: Mac, port: u32) -> Result<(), NetlinkError> {
        self.put_station(key(port, mac), NeighbourState::NoArp, NeighbourFlags::Sticky)
            .await
    }

    async fn put_station(
        &self,
        mut entry: NeighbourMessage,
        state: NeighbourState,
        flags: NeighbourFlags,
    ) -> Result<(), NetlinkError> {
        entry.header.state = state;
        entry.header.flags |= flags;
        self.rtnl
            .change(
                RouteNetlinkMessage::NewNeighbour(entry),
                NLM_F_CREATE | NLM_F_REPLACE,
            )
            .await
    }

    /// Removes the entry of a station if it is on this port
    pub async fn forget_station(&self, mac: Mac, port: u32) -> Result<(), NetlinkError> {
        let removed = self
            .rtnl
            .change(RouteNetlinkMessage::DelNeighbour(key(port, mac)), 0);
        removed.await.unless_absent().map(drop)
    }
}

fn key(port: u32, mac: Mac) -> NeighbourMessage {
    let mut entry = super::entry_key(port, mac);
    entry.header.flags = NeighbourFlags::Controller;
    entry
}

fn decode(message: &RouteNetlinkMessage, bridge: u32) -> Option<BridgeStation> {
    let RouteNetlinkMessage::NewNeighbour(entry) = message else {
        return None;
    };
    let is_station = entry.header.state != NeighbourState::Permanent
        && entry.attributes.contains(&NeighbourAttribute::Controller(bridge));
    let mac = entry.attributes.iter().find_map(|attribute| match attribute {
        NeighbourAttribute::LinkLayerAddress(mac) => <[u8; 6]>::try_from(mac.as_slice()).ok(),
        _ => None,
    })?;
    is_station.then_some(BridgeStation {
        mac: Mac::new(mac),
        port: entry.header.ifindex,
        is_sticky: entry.header.flags.contains(NeighbourFlags::Sticky),
        is_static: entry.header.state == NeighbourState::NoArp,
    })
}
