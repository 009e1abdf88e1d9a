//! The routes of the control API and of the metrics listener, and their servers.

pub(crate) mod app;
pub(crate) mod metrics;
pub(crate) mod server;
