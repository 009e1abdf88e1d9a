//! Hosts as people have them: with VPNs, with networks and rules of their own, and with restarts.

pub(crate) mod guest;
pub(crate) mod narrow;
pub(crate) mod restarts;
