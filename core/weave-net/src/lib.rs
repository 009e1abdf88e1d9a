//! The formats of Weave Net: the state that it stored on a host, and the output that scripts read.
//!
//! Weave Net keeps its state in a database of bolt, whose bucket `top` has one value of Go's `encoding/gob` for each
//! part of the state. This crate decodes the content of such a file and never writes one.
//!
//! | module | subject |
//! |---|---|
//! | `bolt` | pages of the database |
//! | `gob` | values in Go's self-describing encoding |
//! | `state` | meaning of the values |
//! | [`status`], `report` | the state of weaved as Weave Net would print it |
#![forbid(unsafe_code)]
#![deny(clippy::arithmetic_side_effects)]
#![cfg_attr(test, allow(clippy::disallowed_methods, clippy::arithmetic_side_effects))]

mod bolt;
#[cfg(fuzzing)]
pub mod fuzz;
mod gob;
mod report;
mod state;
pub mod status;

pub use report::report;
pub use state::State;

/// A file that cannot be decoded
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The file has no valid header of bolt
    #[error("not a database of Weave Net")]
    Foreign,
    /// A page is missing, or refers to bytes outside the file
    #[error("the database is truncated or damaged")]
    Damaged,
    /// Another version of Weave Net wrote the file
    #[error("the database has the unknown format version {0}")]
    Version(u8),
    /// A value has another type than expected, or is invalid
    #[error("the database has an invalid value of {0:?}")]
    Value(&'static str),
}
