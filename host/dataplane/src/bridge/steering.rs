//! Keeps the stations of each neighbor on the port of its chosen path.
//!
//! A bridge sends frames to a station by the port on which it last saw it. So two hosts that once used the sleeve would
//! keep each other there. Their entries are moved to the VXLAN device, and are sticky until the neighbor's frames have
//! left the sleeve as well: the hosts do not change at the same time, and one late frame would undo the move. The
//! same undoes the effect of each broadcast of a neighbor whose tunnel carries only unicast.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use link::{BridgeStation, Links, NetlinkError};
use model::{Mac, ShortId};
use overlay::{MacTable, Station};

/// Time for which an entry stays sticky after the last frame on the sleeve; meanwhile it cannot follow its station to
/// another host
pub(super) const HOLD: Duration = Duration::from_millis(500);

/// Indexes of the bridge and of its ports to other hosts
#[derive(Debug)]
pub(super) struct Ports {
    pub(super) bridge: u32,
    pub(super) tap: u32,
    /// VXLAN devices of the neighbors whose path is fastdp
    pub(super) tunnels: BTreeMap<ShortId, u32>,
}

/// Moved entries of the bridge
#[derive(Debug)]
pub(super) struct Steering {
    links: Links,
    /// Hosts of the stations that the sleeve has seen
    macs: Arc<MacTable>,
    /// Sticky entries, each with the time of its release; none until those of an earlier run are read
    sticky: Option<BTreeMap<Mac, Instant>>,
    /// Stations whose report may have come before their frame reached the bridge
    early: BTreeSet<Mac>,
}

impl Steering {
    pub(super) const fn new(links: Links, macs: Arc<MacTable>) -> Self {
        Self {
            links,
            macs,
            sticky: None,
            early: BTreeSet::new(),
        }
    }

    /// Returns true if [`Self::steer`] has to be called again, also without stations
    pub(super) fn is_pending(&self) -> bool {
        self.sticky.as_ref().is_none_or(|sticky| !sticky.is_empty())
    }

    /// Returns true if [`Self::steer`] has to look at some stations once more
    pub(super) fn has_early(&self) -> bool {
        !self.early.is_empty()
    }

    /// Corrects the entries of these stations, and releases the sticky entries that are due
    pub(super) async fn steer(
        &mut self,
        strays: BTreeSet<Mac>,
        ports: &Ports,
        now: Instant,
    ) -> Result<(), NetlinkError> {
        let links = &self.links;
        let sticky = match &mut self.sticky {
            Some(sticky) => sticky,
            unread @ None => {
                let left = links
                    .stations(ports.bridge)
                    .await?
                    .into_iter()
                    .filter(|entry| entry.is_sticky);
                unread.insert(left.map(|entry| (entry.mac, now)).collect())
            }
        };
        let learned = async |mac| {
            let entry = links.station(ports.bridge, mac).await;
            entry.map(|entry| entry.filter(|entry| !entry.is_static))
        };
        let again = std::mem::take(&mut self.early);
        for &mac in strays.union(&again) {
            let host = self.macs.lookup(mac).and_then(Station::peer);
            let tunnel = host.map(|id| ports.tunnels.get(&id));
            // An entry on the tunnel becomes sticky as well: the frame may be about to move it.
            let is_ours = |entry: &BridgeStation| {
                entry.port == ports.tap || entry.is_sticky || tunnel == Some(Some(&entry.port))
            };
            match (learned(mac).await?.filter(is_ours), tunnel) {
                (Some(_), Some(Some(tunnel))) => {
                    sticky.insert(mac, now + HOLD);
                    links.move_station(mac, *tunnel, true).await?;
                }
                // Learned in an earlier run: the bridge finds the station by flooding.
                (Some(_), None) => links.forget_station(mac, ports.tap).await?,
                (None, Some(Some(_))) if !again.contains(&mac) => drop(self.early.insert(mac)),
                (_, Some(_)) | (None, None) => {}
            }
        }
        let due: Vec<Mac> = sticky
            .iter()
            .filter(|(_, at)| **at <= now)
            .map(|(mac, _)| *mac)
            .collect();
        for mac in due {
            if let Some(entry) = learned(mac).await?.filter(|entry| entry.is_sticky) {
                links.move_station(mac, entry.port, false).await?;
            }
            sticky.remove(&mac);
        }
        Ok(())
    }
}
