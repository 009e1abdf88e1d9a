//! Underlay addresses that neighbors have proved for fastdp.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use model::PeerName;

use crate::{DropReason, Routes};

/// Filter for a neighbor's frames on the VXLAN port
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// Accepts none: the neighbor may not use fastdp
    Refused,
    /// Accepts none until the neighbor has proved its address
    Pending,
    /// Accepts frames from the proved underlay address
    From(IpAddr),
}

impl Admission {
    pub(super) const fn address(self) -> Option<IpAddr> {
        match self {
            Self::Refused | Self::Pending => None,
            Self::From(address) => Some(address),
        }
    }
}

/// Neighbors by name and by proved address
#[derive(Debug, Default)]
pub(super) struct Proved {
    by_peer: BTreeMap<PeerName, IpAddr>,
    by_address: BTreeMap<IpAddr, BTreeSet<PeerName>>,
}

impl Proved {
    /// Sets or removes the address of a neighbor, and returns the previous one
    pub(super) fn set(&mut self, peer: PeerName, address: Option<IpAddr>) -> Option<IpAddr> {
        let before = match address {
            Some(address) => self.by_peer.insert(peer, address),
            None => self.by_peer.remove(&peer),
        };
        if let Some(before) = before
            && let Some(peers) = self.by_address.get_mut(&before)
        {
            peers.remove(&peer);
            if peers.is_empty() {
                self.by_address.remove(&before);
            }
        }
        if let Some(address) = address {
            self.by_address.entry(address).or_default().insert(peer);
        }
        before
    }

    /// Checks that a frame of `source` may come from `outer`, directly or by a relay
    pub(super) fn admits(
        &self,
        outer: IpAddr,
        source: PeerName,
        routes: &dyn Routes,
    ) -> Result<(), DropReason> {
        let neighbors = self.by_address.get(&outer).ok_or(DropReason::UnprovedAddress)?;
        if !neighbors.contains(&source) && routes.comes_directly(source) {
            return Err(DropReason::WrongRelay);
        }
        Ok(())
    }

    /// Returns the address that a neighbor has proved
    pub(super) fn address(&self, peer: PeerName) -> Option<IpAddr> {
        self.by_peer.get(&peer).copied()
    }

    /// Returns true if the neighbor has proved this address
    pub(super) fn is_at(&self, peer: PeerName, outer: IpAddr) -> bool {
        self.by_peer.get(&peer) == Some(&outer)
    }

    /// Returns true if any neighbor has proved this address
    pub(super) fn is_known(&self, outer: IpAddr) -> bool {
        self.by_address.contains_key(&outer)
    }
}
