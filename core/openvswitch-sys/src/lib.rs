//! Data types for the kernel's Open vSwitch interface: the constants of `linux/openvswitch.h`, and a codec
//! for its generic netlink messages.
//!
//! | module | content |
//! |---|---|
//! | [`uapi`] | constants with the kernel's names |
//! | [`attr`] | netlink attributes: reader and writer |
//! | [`netlink`] | message framing, acknowledgments, lookup of families |
//! | [`pattern`] | [`Pattern`], the key and mask of the flows that this project installs |
//! | [`key`] | [`FlowKey`], the key of all frames between two MAC addresses |
//! | [`stage`] | [`Stage`], the place of such a key before or after conntrack |
//! | [`check`] | [`Check`], its further fields for network policies |
//! | [`action`] | [`Action`] lists |
//! | [`datapath`], [`vport`], [`flow`], [`upcall`] | messages of the four families |
//!
//! Sockets, sequence numbers and retries are in the crate `odp`, decisions about flows in `overlay`. This
//! crate has no I/O, no clock and no `unsafe`. Decoders never panic and preserve unknown content; encoders
//! append to a `Vec<u8>`.
//!
//! Netlink uses the byte order of the host, so encoded messages are valid only on this machine.
//!
//! ```
//! use model::Mac;
//! use openvswitch_sys::{Attrs, FlowKey, PortNo, Stage, Vlans};
//!
//! let key = FlowKey {
//!     in_port: PortNo(2),
//!     src: Mac::new([2, 0, 0, 0, 0, 1]),
//!     dst: Mac::new([2, 0, 0, 0, 0, 2]),
//!     tunnel: None,
//!     vlans: Vlans::None,
//!     stage: Stage::Only,
//! };
//! let (bytes, mask) = (key.encode(), key.encode_mask());
//! assert_eq!(FlowKey::decode(Attrs::new(&bytes), Attrs::new(&mask)), Some(key));
//! assert_eq!(key.to_string(), "in_port(2),eth(src=02:00:00:00:00:01,dst=02:00:00:00:00:02)");
//! ```
#![forbid(unsafe_code)]
#![deny(clippy::arithmetic_side_effects)]
#![cfg_attr(test, allow(clippy::arithmetic_side_effects))]

pub mod action;
pub mod attr;
pub mod check;
pub mod datapath;
mod display;
pub mod flow;
pub mod key;
pub mod netlink;
pub mod pattern;
#[cfg(test)]
mod samples;
pub mod stage;
pub mod uapi;
pub mod upcall;
pub mod vport;

pub use action::{Action, SetTunnel};
pub use attr::{Attr, AttrWriter, Attrs, TooLong};
pub use check::{Check, PortPrefix, Tracked};
pub use datapath::{Datapath, DatapathStats, UserFeatures};
pub use display::ActionList;
pub use flow::{Flow, FlowChange, FlowMatch, FlowStats};
pub use key::{FlowKey, PortNo, Tag, TunnelKey, Ufid, Vlans};
pub use netlink::DecodeError;
pub use pattern::{Masked, Pattern};
pub use stage::Stage;
pub use upcall::{Upcall, UpcallCommand, UpcallKey};
pub use vport::{Vport, VportKind, VportStats};
