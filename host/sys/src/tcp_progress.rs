//! The kernel's counters of a TCP connection.

use std::io;
use std::net::TcpStream;

use crate::socket_option::get_option;

/// Data that one end has sent
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TcpProgress {
    /// Bytes that the other end has acknowledged
    pub acknowledged: u64,
    /// Segments, with those that were sent again
    pub segments: u32,
    /// Segments that were sent again
    pub retransmitted: u32,
}

impl TcpProgress {
    /// Reads the counters
    pub fn of(stream: &TcpStream) -> io::Result<Self> {
        // `struct tcp_info` up to `tcpi_segs_out`
        let info: [u32; 35] = get_option(stream, libc::IPPROTO_TCP, libc::TCP_INFO)?;
        let [[a, b, c, d], [e, f, g, h]] = [info[30], info[31]].map(u32::to_ne_bytes);
        Ok(Self {
            acknowledged: u64::from_ne_bytes([a, b, c, d, e, f, g, h]),
            segments: info[34],
            retransmitted: info[25],
        })
    }
}
