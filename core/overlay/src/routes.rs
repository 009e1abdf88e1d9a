//! Interface to the topology of the mesh.

use std::fmt;
use std::net::IpAddr;

use model::{PathKind, PeerName, ShortId};
use openvswitch_sys::PortNo;

/// Immutable topology: peers, and the next hop to each
///
/// The daemon creates one from gossip's topology after each change. Calls are on the packet path and must answer from
/// memory.
pub trait Routes: fmt::Debug + Send + Sync {
    /// Returns the name of this peer
    fn own(&self) -> PeerName;

    /// Returns the short id of this peer
    fn own_short_id(&self) -> ShortId;

    /// Returns the short id of a peer; `None` for a peer outside the topology, or if another peer has the id
    fn short_id(&self, peer: PeerName) -> Option<ShortId>;

    /// Returns the peer with a short id
    fn peer(&self, id: ShortId) -> Option<PeerName>;

    /// Returns the next hop to `destination`, if there is a route
    fn unicast(&self, destination: PeerName) -> Option<PeerName>;

    /// Returns true if `source` sends its frames directly: it is a neighbor, and has known so for long enough to
    /// use no relay
    fn comes_directly(&self, source: PeerName) -> bool {
        self.unicast(source) == Some(source)
    }
    /// Returns the neighbors that this host forwards a flooded frame of `source` to
    fn broadcast(&self, source: PeerName) -> &[PeerName];
}

/// Path to a neighbor
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Path {
    /// Kernel's VXLAN port
    Fastdp(Tunnel),
    /// TAP and sleeve
    Sleeve,
}

impl Path {
    /// Returns the kind of the path
    pub const fn kind(&self) -> PathKind {
        match self {
            Self::Fastdp(_) => PathKind::Fastdp,
            Self::Sleeve => PathKind::Sleeve,
        }
    }
}

/// VXLAN path
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tunnel {
    /// VXLAN port; its UDP port is the one that the neighbor listens on
    pub port: PortNo,
    /// Outer address of this host
    pub local: IpAddr,
    /// Outer address of the neighbor, with the same IP version
    pub remote: IpAddr,
    /// Longest IP packet of a container that fits
    pub mtu: u16,
    /// Sends the outer UDP header with a checksum: receivers aggregate only packets that have one
    pub csum: bool,
}
