//! Frames that weaved sends and receives itself.

pub(crate) mod announce;
pub mod arp;
mod ipv6;
pub(crate) mod loop_port;
pub(crate) mod packet;
mod queries;
pub mod tap;
