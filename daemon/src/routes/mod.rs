//! The routes of the control API, of the metrics and of Weave Net's API, and their servers.

pub(crate) mod app;
pub(crate) mod latency;
pub(crate) mod listener;
pub(crate) mod metrics;
pub(crate) mod peers;
pub(crate) mod server;
pub(crate) mod weave_net;
