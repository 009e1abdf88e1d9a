//! Notifications about changes, and the cache that they keep current.

pub(crate) mod cache;
pub(crate) mod changes;
pub(crate) mod ingress_filters;
pub(crate) mod namespaces;
pub(crate) mod verdicts;
pub(crate) mod watch;
