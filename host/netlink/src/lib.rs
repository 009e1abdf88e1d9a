//! Requests over netlink (netlink(7)), and the kernel's interfaces for netfilter and xfrm.
//!
//! One loop, [`Requests`], sends each request of routing, netfilter and xfrm, and reads its replies. The messages come
//! from the crates of rust-netlink. Open vSwitch has its own loop in `odp`, which batches flows and packets.
//!
//! All requests block: the kernel handles each within the call that sends it, and may wait there for a lock.

mod drops;
mod ipsec;
mod messages;
pub mod netfilter;
mod requests;
mod sockets;
mod xfrm;

pub use drops::{DeviceCounter, device_drops};
pub use ipsec::IpsecPolicies;
pub use messages::{HEADER, Message, Messages, Truncated, attribute, each_attribute};
pub use requests::{DATAGRAM, RequestError, Requests};
pub use sockets::{TcpSocket, tcp_sockets};
pub use xfrm::SourcePolicy;
