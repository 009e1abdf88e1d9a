//! Routes and neighbors: the way of a packet out of this host.

mod fixed_mtu;
pub(crate) mod floating;
pub(crate) mod kernel_mtu;
pub(crate) mod lookups;
pub(crate) mod neighbor_table;
pub(crate) mod nexthops;
pub(crate) mod routed;
pub(crate) mod rules;
pub(crate) mod underlay;
