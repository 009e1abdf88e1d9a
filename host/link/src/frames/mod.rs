//! Frames that weaved sends and receives itself.

pub(crate) mod announce;
pub mod arp;
pub(crate) mod loop_port;
pub(crate) mod packet;
pub mod tap;
