//! The networks between which this host routes IPv6.

use super::Check;
use crate::process::output;

/// State of the kernel's switch, and of the table by which weaved limits it
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Ipv6Forwarding {
    #[default]
    Off,
    OwnNetwork,
    AllNetworks,
    /// It is on, and the tables cannot be listed
    Unknown,
}

impl Ipv6Forwarding {
    pub(super) fn read(device: &str) -> Self {
        if super::facts::flag("/proc/sys/net/ipv6/conf/all/forwarding") != Some(true) {
            return Self::Off;
        }
        let guard = format!("table ip6 {device}-transit");
        match output("nft", &["list", "tables", "ip6"]) {
            Ok(tables) if tables.lines().any(|table| table == guard) => Self::OwnNetwork,
            Ok(_others) => Self::AllNetworks,
            Err(_unreadable) => Self::Unknown,
        }
    }

    pub(super) fn check(self) -> Option<Check> {
        let text = match self {
            Self::Off => return None,
            Self::OwnNetwork => "this host forwards IPv6 only to and from the containers' network",
            Self::AllNetworks => {
                "this host forwards IPv6 between all its networks, as far as its firewall allows"
            }
            Self::Unknown => {
                "this host forwards IPv6; to see for which networks, install nft and check as root"
            }
        };
        Some(Check::ok("ipv6_forward", text))
    }
}
