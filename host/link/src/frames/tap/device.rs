//! State of a TAP from rtnetlink, and its removal regardless of other users.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "the enums of the kernel's messages are open: other variants are ignored"
)]

use model::IfName;
use rtnetlink::packet_route::link::{InfoData, InfoTun, LinkAttribute, LinkInfo, LinkMessage};

use super::TapError;
use crate::rtnl;
use crate::rtnl::state::{self, LinkKind};

/// TUN or TAP device
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Device {
    index: u32,
    /// Set if a process has a queue open
    pub(super) open: bool,
    /// User who may open queues without `CAP_NET_ADMIN`; `None`: every user
    pub(super) owner: Option<u32>,
    /// Number of open queues, including detached ones; zero before Linux 4.16, which does not report it
    pub(super) queues: u32,
}

impl Device {
    /// Reads the device of this name in the calling thread's network namespace
    pub(super) fn read(name: &IfName) -> Result<Option<Self>, TapError> {
        let Some(link) = rtnl::link_blocking(name).map_err(TapError::Read)? else {
            return Ok(None);
        };
        if state::link(&link).is_none_or(|state| state.kind != LinkKind::Tun) {
            return Err(TapError::OtherKind(name.clone()));
        }
        let mut device = Self {
            index: link.header.index,
            // A TAP has a carrier only while a queue is open.
            open: link.attributes.contains(&LinkAttribute::Carrier(true)),
            owner: None,
            queues: 0,
        };
        for setting in settings(&link) {
            match *setting {
                InfoTun::Owner(user) => device.owner = Some(user),
                InfoTun::NumQueues(count) | InfoTun::NumDisabledQueues(count) => {
                    device.queues = device.queues.saturating_add(count);
                }
                _ => {}
            }
        }
        Ok(Some(device))
    }

    /// Removes the device; the files of its queues stay open, but are no longer connected to a device
    pub(super) fn remove(self, name: &IfName) -> Result<(), TapError> {
        let name = name.clone();
        rtnl::delete_blocking(self.index).map_err(|source| TapError::Remove { name, source })
    }
}

/// Returns the attributes of `IFLA_INFO_DATA`
fn settings(link: &LinkMessage) -> impl Iterator<Item = &InfoTun> {
    let infos = link.attributes.iter().filter_map(|attribute| match attribute {
        LinkAttribute::LinkInfo(infos) => Some(infos),
        _ => None,
    });
    let settings = infos.flatten().filter_map(|info| match info {
        LinkInfo::Data(InfoData::Tun(settings)) => Some(settings),
        _ => None,
    });
    settings.flatten()
}
