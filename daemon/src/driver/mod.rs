//! The driver of the control plane: its task, the client of that task, and the connections to peers.

pub(crate) mod connections;
pub(crate) mod control_client;
pub(crate) mod control_task;
pub(crate) mod dial;
