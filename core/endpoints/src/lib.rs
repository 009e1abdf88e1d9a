//! The endpoints of one host. An endpoint is one interface of a container on the network, whichever runtime brought it.
//!
//! ```text
//!  attach, Docker, CNI, ──► life cycle ──► Records ──┬─► policies
//!  events of the kernel                              ├─► DNS server, the wanted state of each namespace
//!                                                    ├─► packet sizes, probes of the firewall
//!                                                    └─► status, diagnosis
//! ```
//! One part of weaved changes the [`Records`], and publishes each version. The others only read them.
#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod comparison;
mod fence;
pub mod floating;
mod ipv6;
mod labels;
pub mod life_cycle;
pub mod owner;
mod record;
mod records;
pub mod wanted;
mod widening;

pub use fence::{ClosedNetworks, Fence};
pub use labels::LabelsByWriter;
pub use record::{InterfaceId, Location, Owner, Record};
pub use records::Records;
pub use widening::Widening;
