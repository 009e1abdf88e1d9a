//! Inputs of `benches/instructions.rs`, the benchmark of the time-critical components.
// All inputs consist of constants of this file.
#![allow(clippy::missing_panics_doc)]

pub mod mesh;
pub mod sleeve;
pub mod switch;
