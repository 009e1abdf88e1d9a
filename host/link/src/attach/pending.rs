//! Veth pair with one end that a container runtime will move into the container.
//!
//! ```text
//!   PendingPair::create ── runtime moves and renames one end ── Attach (moved_in) completes it
//! ```

use model::{IfName, Mac};
use rtnetlink::packet_route::link::{InfoData, InfoVeth};
use rtnetlink::{LinkUnspec, LinkVeth};

use crate::devices::links::Links;
use crate::devices::sysctl::{self, SysctlWarning};
use crate::error::{NetlinkError, Tolerant as _};
use crate::netns::EnterError;
use crate::rtnl::state::LinkState;

/// Desired state of a pair with one end to be moved
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingPair {
    /// End that stays on the host, see [`host_end`](crate::host_end)
    pub host_if: IfName,
    /// End that will be moved, see [`pending_end`](crate::pending_end)
    pub pending_if: IfName,
    /// MTU of both ends
    pub mtu: u16,
    /// A smaller MTU for the end that will be moved
    pub container_mtu: Option<u16>,
    /// Bridge of the host's end; `None` if the caller connects it to the overlay
    pub master: Option<u32>,
    /// MAC address of a new end that will be moved; none for a random one
    pub mac: Option<Mac>,
}

/// New or existing pair
#[derive(Debug)]
pub struct CreatedPair {
    /// MAC address of the end that will be moved
    pub mac: Mac,
    /// Sysctls that could not be set
    pub warnings: Vec<SysctlWarning>,
}

/// Pair not created; its devices were removed if possible
#[derive(Debug, thiserror::Error)]
pub enum PendingPairError {
    /// Netlink request failed
    #[error("cannot create the veth pair {host_if}")]
    Netlink {
        /// End on the host
        host_if: IfName,
        /// Cause
        #[source]
        source: NetlinkError,
    },
    /// No thread could enter the host's namespace
    #[error("cannot set the sysctls of {host_if}")]
    Enter {
        /// End on the host
        host_if: IfName,
        /// Cause
        #[source]
        source: EnterError,
    },
}

impl PendingPair {
    /// Creates the pair. An existing pair is reused if its end was not moved yet; otherwise it belongs to a
    /// container that has ended, and is replaced
    pub async fn create(&self, links: &Links) -> Result<CreatedPair, PendingPairError> {
        let netlink = |source| self.netlink(source);
        if !self.add(links).await.unless_exists().map_err(netlink)? {
            if let Some(mac) = self.existing_mac(links).await.map_err(netlink)? {
                return Ok(CreatedPair {
                    mac,
                    warnings: Vec::new(),
                });
            }
            self.add(links).await.map_err(netlink)?;
        }
        let created = self.set_up(links).await;
        if created.is_err()
            && let Err(error) = links.delete(&self.host_if).await
        {
            log::warn!("cannot remove {}: {error}", self.host_if);
        }
        created
    }

    /// Returns the MAC address of the pending end if the pair exists
    async fn existing_mac(&self, links: &Links) -> Result<Option<Mac>, NetlinkError> {
        let host = links.link(&self.host_if).await?;
        let pending = links.link(&self.pending_if).await?;
        let are_pair = |host: &LinkState, pending: &LinkState| {
            host.peer == Some(pending.index) && pending.peer == Some(host.index)
        };
        if let (Some(host), Some(pending)) = (&host, &pending)
            && are_pair(host, pending)
            && host.up
        {
            return Ok(pending.mac);
        }
        for leftover in [host, pending].into_iter().flatten() {
            links.delete_index(leftover.index).await?;
        }
        Ok(None)
    }

    async fn add(&self, links: &Links) -> Result<(), NetlinkError> {
        let mtu = u32::from(self.mtu);
        let mut pending = LinkUnspec::new_with_name(self.pending_if.as_str())
            .mtu(self.container_mtu.map_or(mtu, u32::from));
        if let Some(mac) = self.mac {
            pending = pending.address(mac.octets().to_vec());
        }
        let pair = LinkVeth::new(self.host_if.as_str(), self.pending_if.as_str())
            .mtu(mtu)
            .set_info_data(InfoData::Veth(vec![InfoVeth::Peer(pending.build())]));
        links.create(pair.build()).await
    }

    async fn set_up(&self, links: &Links) -> Result<CreatedPair, PendingPairError> {
        let netlink = |source| self.netlink(source);
        let mut sysctls = sysctl::port(&self.host_if);
        // The host must not use this end before it is moved.
        sysctls.push(sysctl::ipv6_off(&self.pending_if));
        let warnings = links
            .write_sysctls(sysctls)
            .await
            .map_err(|source| PendingPairError::Enter {
                host_if: self.host_if.clone(),
                source,
            })?
            .warnings;
        let mut up = LinkUnspec::new_with_name(self.host_if.as_str()).up();
        if let Some(master) = self.master {
            up = up.controller(master);
        }
        links.set(up.build()).await.map_err(netlink)?;
        let pending = links.bare_link(&self.pending_if).await.map_err(netlink)?;
        let pending = pending.ok_or_else(|| netlink(NetlinkError::NoDevice(self.pending_if.to_string())))?;
        Ok(CreatedPair {
            mac: pending.mac.unwrap_or_default(),
            warnings,
        })
    }

    fn netlink(&self, source: NetlinkError) -> PendingPairError {
        PendingPairError::Netlink {
            host_if: self.host_if.clone(),
            source,
        }
    }
}
