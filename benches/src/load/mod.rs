//! Generated traffic: datagrams, requests and replies, frames of invented stations.
//!
//! Both ends are threads of this program with sockets in the namespaces of the two ends. System calls and clock
//! readings are slow in a guest, so measured traffic uses many messages per call.

pub(crate) mod batch;
pub mod first;
pub mod flood;
pub mod newcomers;
pub mod one_thread;
pub mod packets;
pub mod round_trips;
pub mod setups;
mod station;
pub mod streams;

use std::time::Duration;

/// Interval at which a receiver checks for the end
const PATIENCE: Duration = Duration::from_millis(100);

/// Size of the receive buffer; the kernel counts a small packet as nearly 1 KB
const RECEIVE_BUFFER: usize = 16 << 20;
