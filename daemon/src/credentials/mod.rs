//! The credentials of this host: its identity, and the network's name and password.

pub(crate) mod identity;
pub(crate) mod network;
pub(crate) mod password;
pub(crate) mod password_variable;
mod strength;
