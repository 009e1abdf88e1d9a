//! Kernel network devices: bridge, veth, TAP, namespaces, addresses, routes.
//!
//! One [`Links`] per network namespace reads and changes its devices over a netlink socket in that namespace.
//! [`Attach`] describes the interface of a container; comparing it with the kernel's state gives an
//! [`AttachPlan`], which is applied completely or not at all and is idempotent. [`Watch`] reports changes in
//! the namespace, [`NamespacesWatch`] those in the namespaces of containers, and [`RulesetWatch`] those of
//! the packet filter. [`Tap`] opens the TAP of the sleeve.
//!
//! Other crates handle Open vSwitch (`odp`), address allocation, iptables and packet I/O.
//!
//! I/O happens on the rtnetlink socket, by Tokio's threads for blocking calls; on a short-lived thread for
//! sockets and `/proc/sys` in another namespace, because a namespace is a property of a thread; and by
//! synchronous ioctls in [`tap`].
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use link::{Attach, Links, NetnsRef};
//!
//! let links = Links::open()?;
//! let container = "8f14e45f".parse()?;
//! let container_if = "ethwe".parse()?;
//! let attach = Attach {
//!     netns: NetnsRef::Pid(4711),
//!     host_if: link::host_end(&container, &container_if),
//!     container_if,
//!     mac: None,
//!     mtu: 1450,
//!     addresses: vec!["10.32.0.5/12".parse()?],
//!     multicast_route: true,
//!     master: None,
//!     routes: Vec::new(),
//!     hairpin: false,
//!     moved_in: false,
//! };
//! let attached = attach.plan(&links).await?.apply(&links).await?;
//! // ... make attached.host_if a port of the datapath, then
//! attached.announce().await?;
//! # Ok(())
//! # }
//! ```

mod accelerator;
mod alias;
mod announce;
pub mod arp;
mod attach;
mod bpf;
mod cache;
mod conntrack;
mod environment;
mod error;
mod features;
mod ingress_filters;
mod ioctl;
mod kernel_drops;
mod kernel_mtu;
mod links;
mod lookups;
mod loop_port;
mod messages;
mod names;
mod namespaces;
mod neighbor_table;
mod netns;
mod nexthops;
mod nfnetlink;
mod nft_batch;
mod nft_table;
mod packet;
mod packet_log;
mod packet_sizes;
mod rtnl;
mod rule_trace;
mod rulesets;
mod shaping;
mod socket_buffers;
mod socket_option;
mod source_policy;
mod state;
pub mod sysctl;
mod tables;
pub mod tap;
mod tcp_progress;
mod tunnels;
mod underlay;
mod watch;

#[cfg(test)]
mod testing;

pub use accelerator::{AcceleratedPort, Accelerator, BusyFlows, FlowKey, FlowState};
pub use announce::{AnnounceError, announce};
pub use attach::{
    AnnounceAttachedError, Attach, AttachError, AttachPlan, Attached, CreatedPair, Detach, DetachError,
    DetachPlan, DetachStep, Detached, End, FailedUndo, PendingPair, PendingPairError, Route, Step, StepError,
    UndoStep, Warning, are_pair,
};
pub use cache::overlap;
pub use conntrack::{
    Connection, Conntrack, FirstPacket, Transport, forget_datagrams, forget_unanswered, tracked_connections,
};
pub use environment::take_variable;
pub use error::{EnsureError, NetlinkError, OpenError};
pub use features::{Feature, features};
pub use ingress_filters::FilterWatch;
pub use kernel_drops::{KernelDrop, KernelDrops};
pub use kernel_mtu::kernel_mtu;
pub use links::Links;
pub use lookups::{MAX_BRIDGE_PORTS, NextHop};
pub use loop_port::LoopPort;
pub use names::{HOST_END_PREFIX, PENDING_END_PREFIX, host_end, pending_end};
pub use namespaces::{NamespaceChange, NamespacesWatch};
pub use neighbor_table::NeighborTable;
pub use netns::{EnterError, Netns, NetnsError, NetnsId, NetnsRef};
pub use nft_batch::{NftAttributes, NftBatch, NftOwner};
pub use nft_table::NftTable;
pub use packet::{
    FrameReader, MarkReader, MarkedFrame, OffloadSocket, OversizeSocket, PacketSocket, TunnelReader,
};
pub use packet_log::PacketLog;
pub use packet_sizes::PacketSizes;
pub use rule_trace::{RuleTrace, TracedDrop};
pub use rulesets::RulesetWatch;
pub use shaping::Shaping;
pub use socket_buffers::{set_receive_buffer, set_send_buffer, socket_drops};
pub use source_policy::SourcePolicy;
pub use state::{LinkKind, LinkState, RouteState};
pub use tap::{Tap, TapError, TapOptions};
pub use tcp_progress::TcpProgress;
pub use tunnels::{BridgeStation, Counter, Tunnel, TunnelState, TunnelUse};
pub use watch::{LinkEvent, Watch};
