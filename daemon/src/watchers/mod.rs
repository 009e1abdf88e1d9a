//! Tasks that tell the control plane about changes of this host.

pub(crate) mod container_side;
pub(crate) mod own_addresses;
pub(crate) mod underlay_watch;
