//! Reachability and MTU of the paths to a neighbor: what fastdp and the sleeve have in common.
//!
//! One [`PathProbe`] per neighbor and path sends and answers [`heartbeat`]s, measures the round trip, and searches the
//! path MTU; [`mtu`] converts it to the MTU of the overlay. [`too_big`] creates the ICMP errors for frames that exceed
//! it. [`headers`], [`checksum`] and [`vlan`] read and patch the frames.
//!
//! Not here: the choice between the paths, which is in `overlay`, and the encapsulation, which is in the kernel or in
//! `fallback-sleeve`. The crate has no I/O, no clock and no source of randomness: the caller provides them.
//!
//! ```
//! use model::PathKind;
//! use path::headers::Version;
//! use path::mtu::inner_mtu;
//!
//! assert_eq!(inner_mtu(1500, PathKind::Fastdp, Version::V4, 0), 1450);
//! ```
#![forbid(unsafe_code)]
#![deny(clippy::arithmetic_side_effects)]
#![cfg_attr(test, allow(clippy::disallowed_methods, clippy::arithmetic_side_effects))]

pub mod checksum;
pub mod headers;
pub mod heartbeat;
pub mod mtu;
pub mod probe;
pub mod too_big;
pub mod vlan;

pub use probe::PathProbe;
