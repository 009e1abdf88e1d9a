//! Direct paths on demand: connections between two peers that exchange frames, which no record lists.
//!
//! Each has the handshake, keys and heartbeats of any other, but carries no gossip. It costs other peers
//! nothing. The types here keep the books; `mesh/direct.rs` and `mesh/attempts.rs` act on them.

mod attempts;
mod obstacle;
mod paths;

pub(crate) use attempts::{Action, Attempts};
pub use obstacle::{Decline, Obstacle};
pub use paths::MAX_DIRECT_PATHS;
pub(crate) use paths::{Due, Paths};
