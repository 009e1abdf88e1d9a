//! Simulation of many meshes on one virtual clock.
//!
//! `WEAVE_SEED` selects seeds, as described in the crate `sim`.
#![allow(
    clippy::disallowed_methods,
    reason = "the first instant of a virtual clock has to come from somewhere"
)]
#![allow(unreachable_pub, reason = "the modules of a test are its own")]
#![allow(
    clippy::unwrap_used,
    clippy::wildcard_enum_match_arm,
    clippy::print_stdout,
    reason = "a test"
)]

mod chaos;
mod direct;
mod scale;
mod scenarios;
mod world;
