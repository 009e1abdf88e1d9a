//! Containers of Docker on two networks of which one is inside the other, such as `weave` and that of a project.
//!
//! Docker refuses the address of the second interface if it overlaps a route. There are two ways around that:
//!
//! | the container's namespace | before Docker's check | when the interface has joined |
//! |---|---|---|
//! | exists | the routes in the way are hidden | they return |
//! | does not exist yet, up to Docker 27 | the driver has told Docker a longer prefix | the address gets its real one |

use std::path::PathBuf;
use std::time::Duration;

use api::{ApiError, ErrorKind, MakeRoomRequest};
use ipnetwork::IpNetwork;
use link::{LinkState, Links, NetlinkError, NetnsId, NetnsRef};

use super::error::netns_error;
use super::{Attachments, InterfaceId, Record, not_attached};

/// Time after which hidden routes return although no interface has joined
const HIDDEN_FOR: Duration = Duration::from_secs(30);

impl Attachments {
    /// Hides the routes that overlap the addresses of an endpoint that is about to join a container
    pub(crate) async fn make_room(&self, request: MakeRoomRequest) -> Result<(), ApiError> {
        let id = InterfaceId::of(request.container);
        let joining = self.record(&id).ok_or_else(|| not_attached(&id))?;
        let netns = NetnsRef::Path(PathBuf::from(request.netns));
        let opened = netns.open_container(self.0.links.netns().id());
        let opened = opened.map_err(|error| netns_error(&error))?;
        let is_in_the_way = |other: &Record| may_be_in_the_way(other, &joining, opened.id());
        if !self.records().iter().any(is_in_the_way) {
            return Ok(());
        }
        let inside = Links::open_in(&opened).await.map_err(internal)?;
        let devices = self.own_devices(&inside).await.map_err(internal)?;
        let mut has_hidden = false;
        for address in &joining.addresses {
            if address.is_ipv4() || joining.is_derived(address) {
                has_hidden |= inside.hide_routes(&devices, *address).await.map_err(internal)?;
            }
        }
        if !has_hidden {
            return Ok(());
        }
        let attachments = self.clone();
        tokio::spawn(async move {
            tokio::time::sleep(HIDDEN_FOR).await;
            if let Ok(opened) = netns.open()
                && let Ok(inside) = Links::open_in(&opened).await
            {
                attachments.reveal_routes(&inside).await;
            }
        });
        Ok(())
    }

    /// Gives an interface that Docker has configured its real prefixes, and returns hidden routes
    pub(super) async fn undo_evasions(&self, record: &Record, inside: &Links, device: &LinkState) {
        for real in &record.addresses {
            let is_narrowed = |found: &&IpNetwork| found.ip() == real.ip() && found.prefix() > real.prefix();
            let Some(narrowed) = device.addresses.iter().find(is_narrowed) else {
                continue;
            };
            // A device that loses its last IPv4 address loses all routes, and it can have an IPv6 address only once.
            let widened = async {
                if real.is_ipv6() {
                    inside.remove_address(&device.name, *narrowed).await?;
                    return inside.add_address(&device.name, *real).await;
                }
                inside.add_address(&device.name, *real).await?;
                inside.remove_address(&device.name, *narrowed).await
            };
            if let Err(error) = widened.await {
                log::warn!(
                    "container {}: cannot replace {narrowed} with {real}: {error}",
                    record.id
                );
            }
        }
        if self
            .records()
            .iter()
            .any(|other| other.is_in(inside.netns().id()))
        {
            self.reveal_routes(inside).await;
        }
    }

    async fn reveal_routes(&self, inside: &Links) {
        let revealed = async { inside.reveal_routes(&self.own_devices(inside).await?).await };
        if let Err(error) = revealed.await {
            log::warn!("routes of a container stay in its local table: {error}");
        }
    }

    /// Returns the indexes of the interfaces on this network in a container
    async fn own_devices(&self, inside: &Links) -> Result<Vec<u32>, NetlinkError> {
        let devices = inside.list().await?;
        let records = self.records();
        let is_own = |device: &&LinkState| records.iter().any(|record| device.mac == Some(record.mac));
        Ok(devices.iter().filter(is_own).map(|device| device.index).collect())
    }
}

/// Returns true if another interface is in the namespace, or may be on its way there with a subnet of another size
fn may_be_in_the_way(other: &Record, joining: &Record, netns: NetnsId) -> bool {
    let is_of_other_size = |theirs: &IpNetwork| {
        joining
            .addresses
            .iter()
            .any(|own| own.is_ipv4() == theirs.is_ipv4() && own.prefix() != theirs.prefix())
    };
    let may_join = other.location.is_none() && other.addresses.iter().any(is_of_other_size);
    other.id != joining.id && (other.is_in(netns) || may_join)
}

fn internal(error: impl std::fmt::Display) -> ApiError {
    let text = format!("cannot prepare the container for a further network: {error}");
    ApiError::new(ErrorKind::Internal, text)
}
