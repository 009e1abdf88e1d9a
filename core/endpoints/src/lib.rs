//! The endpoints of one host. An endpoint is one interface of a container on the network, whichever runtime brought it.
//!
//! ```text
//!  attach, Docker, CNI, ──► life cycle ──► Records ──┬─► policies
//!  events of the kernel                              ├─► DNS server, fences between networks
//!                                                    ├─► packet sizes, probes of the firewall
//!                                                    └─► status, diagnosis
//! ```
//! One part of weaved changes the [`Records`], and publishes each version. The others only read them.
#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod fence;
mod ipv6;
mod labels;
pub mod life_cycle;
mod record;
mod records;

pub use fence::{ClosedNetworks, Fence};
pub use labels::LabelsByWriter;
pub use record::{InterfaceId, Location, Owner, Record};
pub use records::Records;
