//! State of a TAP from rtnetlink, and its removal regardless of other users.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "the enums of the kernel's messages are open: other variants are ignored"
)]

use model::IfName;
use rtnetlink::packet_core::Nla as _;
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
        // A TAP has a carrier only while a queue is open.
        let open = |a: &LinkAttribute| matches!(a, LinkAttribute::Carrier(carrier) if *carrier != 0);
        let setting = |kind| setting(&link, kind);
        Ok(Some(Self {
            index: link.header.index,
            open: link.attributes.iter().any(open),
            owner: setting(IFLA_TUN_OWNER),
            queues: [IFLA_TUN_NUM_QUEUES, IFLA_TUN_NUM_DISABLED_QUEUES]
                .into_iter()
                .filter_map(setting)
                .fold(0, u32::saturating_add),
        }))
    }

    /// Removes the device; the files of its queues stay open, but are no longer connected to a device
    pub(super) fn remove(self, name: &IfName) -> Result<(), TapError> {
        let name = name.clone();
        rtnl::delete_blocking(self.index).map_err(|source| TapError::Remove { name, source })
    }
}

/// Returns a 32-bit attribute of `IFLA_INFO_DATA`
fn setting(link: &LinkMessage, kind: u16) -> Option<u32> {
    let infos = link.attributes.iter().filter_map(|attribute| match attribute {
        LinkAttribute::LinkInfo(infos) => Some(infos),
        _ => None,
    });
    let settings = infos.flatten().filter_map(|info| match info {
        LinkInfo::Data(InfoData::Tun(settings)) => Some(settings),
        _ => None,
    });
    settings.flatten().find_map(|setting| match setting {
        InfoTun::Other(nla) if nla.kind() == kind && nla.value_len() == size_of::<u32>() => {
            let mut value = [0; size_of::<u32>()];
            nla.emit_value(&mut value);
            Some(u32::from_ne_bytes(value))
        }
        _ => None,
    })
}

// linux/if_link.h
const IFLA_TUN_OWNER: u16 = 1;
const IFLA_TUN_NUM_QUEUES: u16 = 8;
const IFLA_TUN_NUM_DISABLED_QUEUES: u16 = 9;
