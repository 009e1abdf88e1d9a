//! Replicated state: the protocol that makes it the same on every peer, and the keys that sign it.
//!
//! The owner of a state implements [`Replica`]. One [`Exchange`] per state produces the messages that keep the
//! copies of neighbors equal, and handles theirs; its user sends them over any reliable connection between
//! neighbors. Each peer has an [`Identity`], which signs the peer's data; [`Keys`] has the key of each name.
//!
//! A new feature needs no state of its own: it is a topic of the [`table`].
//!
//! Not here: the other states, which are in `ipam`, `dns` and `policy`, and connections, which are in `gossip`. The
//! crate has no I/O, no clock and no source of randomness.
//!
//! ```
//! use replica::{Identity, Purpose};
//! # use zeroize::Zeroizing;
//!
//! let identity = Identity::from_seed(Zeroizing::new([7; 32]));
//! let signature = identity.sign(Purpose::Names, b"web.weave.local");
//! assert!(identity.key().verify(Purpose::Names, b"web.weave.local", &signature));
//! ```
#![forbid(unsafe_code)]
#![deny(clippy::arithmetic_side_effects)]
#![cfg_attr(test, allow(clippy::disallowed_methods, clippy::arithmetic_side_effects))]

pub mod encoding;
mod exchange;
#[cfg(fuzzing)]
pub mod fuzz;
mod host_lists;
mod identity;
mod rate_limiter;
#[doc(hidden)]
pub mod simulation;
pub mod table;

#[doc(hidden)]
pub use exchange::hostile;
pub use exchange::{COMPARE, Delivery, Exchange, MAX_PART_BYTES, Malformed, Replica};
pub use host_lists::{HostLists, ListContent};
pub use identity::{Binding, DerivedKeys, Identity, IdentityKey, Keys, Purpose, Signature};
pub use rate_limiter::{MAX_BUCKETS, MAX_REPLY_DELAY, RateLimiter};

/// Maximum length of a message of an [`Exchange`]
pub const MAX_MESSAGE_BYTES: usize = (1 << 20) - 3;
