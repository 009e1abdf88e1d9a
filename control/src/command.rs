//! Commands of the control plane.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;

use api::ApiError;
use dns::Zone;
use fallback_sleeve::Opener;
use fallback_sleeve::datagram::SessionId;
use gossip::{ConnId, DialId};
use ipnetwork::Ipv4Network;
use model::{PeerName, ShortId, Target, Vni};
use overlay::Forwarding;
use path::heartbeat::Heartbeat;

use crate::neighbors::{Fastdp, Path};
use crate::persisted::Persist;
use crate::queries::QueryId;
use crate::request::{RequestId, Response};
use crate::routes::TopologyRoutes;
use crate::session::Session;

/// A command of the control plane; the driver carries out commands in order
#[derive(Debug)]
pub enum Command {
    /// Connect to a target by TCP and report the result to [`ControlPlane::dialed`]
    ///
    /// [`ControlPlane::dialed`]: crate::ControlPlane::dialed
    Dial {
        /// Identifies the attempt
        dial: DialId,
        /// The target
        target: Target,
    },
    /// Send bytes on a control connection
    Send {
        /// The connection
        conn: ConnId,
        /// The bytes
        bytes: Vec<u8>,
    },
    /// Close a control connection after all bytes are sent
    Close {
        /// The connection
        conn: ConnId,
    },
    /// Send a heartbeat through the kernel's datapath
    SendHeartbeat(OutgoingHeartbeat),
    /// Send a heartbeat through the sleeve, padded to an outer IP packet of `size` bytes
    SendSleeveHeartbeat {
        /// The neighbor
        peer: PeerName,
        /// Session of the neighbor
        session: Arc<Session>,
        /// Address of the neighbor
        to: SocketAddr,
        /// The sealed heartbeat
        body: [u8; Heartbeat::LEN],
        /// Size of the outer IP packet
        size: u16,
    },
    /// Sleeve: open the NAT of this host for datagrams from an address, which must not be reached yet
    OpenNat(SocketAddrV4),
    /// Accept datagrams of a session
    OpenSession(Opener, Arc<Session>),
    /// Stop accepting datagrams of a session
    CloseSession(SessionId),
    /// Switch: set the heartbeat keys and the proven address of a neighbor on fastdp; none to disable fastdp
    SetFastdp(PeerName, Option<Fastdp>),
    /// Switch: set the path to a neighbor
    SetPath(PeerName, Option<Path>),
    /// Switch: replace the routes
    SetRoutes(TopologyRoutes),
    /// Switch: replace the addresses and multicast groups of the other hosts
    Steer(Arc<overlay::steering::HostDirectory>),
    /// Sleeve: replace the forwarding table
    Forward(Forwarding<Arc<Session>>),
    /// Sleeve: start to read frames of containers; until then they wait in the TAP, because neighbors of the previous
    /// run have no path yet
    ReadFrames,
    /// Switch: remove adopted flows that do not match the routes
    ReconcileFlows,
    /// Bridge: remove the MAC addresses of a peer
    ForgetStations(ShortId),
    /// Bridge: remove MAC addresses without recent frames
    ExpireStations,
    /// Write a change to the state
    Persist(Persist),
    /// Reply to a request
    Reply(RequestId, Result<Response, ApiError>),
    /// Reply to a request once all preceding [`Command::Persist`] are durable
    ReplyWhenPersisted(RequestId, Response),
    /// Answer a query of another host with [`ControlPlane::answer`]
    ///
    /// [`ControlPlane::answer`]: crate::ControlPlane::answer
    Answer(QueryId, Vec<u8>),
    /// DNS server: replace the zone
    PublishZone(Zone),
    /// Store the replicated policies, and put them into force
    PublishPolicies(policy::Snapshot),
    /// Passes the reports of all hosts to the enforcer of policies
    PublishLabels(crate::PublishedLabels),
    /// Containers: replace the subnets of the networks that keep to themselves
    PublishClosedSubnets(BTreeSet<Ipv4Network>),
    /// Publishes the exposed addresses of this host that another host owns and uses
    PublishLostAddresses(BTreeSet<Ipv4Addr>),
    /// Publishes the reservations and the advertised routes
    PublishFloating(Arc<endpoints::floating::Floating>),
}

/// A heartbeat to send through the kernel's datapath
#[derive(Debug)]
pub struct OutgoingHeartbeat {
    /// The neighbor
    pub peer: PeerName,
    /// VXLAN network identifier
    pub vni: Vni,
    /// UDP port of the neighbor
    pub udp_port: u16,
    /// Address of this host; unspecified for any
    pub local: IpAddr,
    /// Address of the neighbor, with the same IP version
    pub remote: IpAddr,
    /// The Ethernet frame
    pub frame: Vec<u8>,
}

/// An authenticated heartbeat that arrived through the kernel's datapath
#[derive(Debug)]
pub struct IncomingHeartbeat {
    /// The neighbor
    pub peer: PeerName,
    /// Source address of the VXLAN packet
    pub from: IpAddr,
    /// The heartbeat
    pub beat: Heartbeat,
    /// Size of the Ethernet frame in bytes
    pub frame_len: usize,
}

/// An authenticated heartbeat that arrived through the sleeve
#[derive(Debug)]
pub struct SleeveHeartbeat {
    /// The neighbor
    pub peer: PeerName,
    /// Source address of the datagram
    pub from: SocketAddr,
    /// The heartbeat
    pub beat: Heartbeat,
    /// Size of the datagram in bytes
    pub len: usize,
}
