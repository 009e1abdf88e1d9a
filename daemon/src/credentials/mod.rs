//! The credentials of this host: its identity, and the network's name and password.

pub(crate) mod admitted_tunnels;
pub(crate) mod identity;
pub(crate) mod key_cache;
pub(crate) mod network;
pub(crate) mod password;
pub(crate) mod password_variable;
mod strength;
