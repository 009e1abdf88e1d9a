//! Forwarding of queries to upstream servers.

mod forward;
mod resolv_conf;

pub use forward::{ANSWER_TIMEOUT, Forward, ServerReply};
pub use resolv_conf::{MAX_SERVERS, servers};
