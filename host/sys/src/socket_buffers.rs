//! Sizes of socket buffers, and the packets that did not fit.
//!
//! The ordinary options are silently limited by `net.core.rmem_max` and `wmem_max`, 208 KiB by default before Linux
//! 6.18. They are the fallback for a process without `CAP_NET_ADMIN` in the initial user namespace.

use std::io;
use std::os::fd::AsFd;

use nix::sys::socket::{setsockopt, sockopt};

use crate::socket_option::get_option;

/// Sets the size of the receive buffer
pub fn set_receive_buffer(socket: &impl AsFd, bytes: usize) -> io::Result<()> {
    let forced = setsockopt(socket, sockopt::RcvBufForce, &bytes);
    Ok(forced.or_else(|_not_permitted| setsockopt(socket, sockopt::RcvBuf, &bytes))?)
}

/// Sets the size of the send buffer
pub fn set_send_buffer(socket: &impl AsFd, bytes: usize) -> io::Result<()> {
    let forced = setsockopt(socket, sockopt::SndBufForce, &bytes);
    Ok(forced.or_else(|_not_permitted| setsockopt(socket, sockopt::SndBuf, &bytes))?)
}

/// Returns the number of packets for this socket that the kernel dropped, as `ss --memory` shows it
pub fn socket_drops(socket: &impl AsFd) -> u64 {
    const FIELDS: usize = libc::SK_MEMINFO_DROPS as usize + 1;
    let fields = get_option::<FIELDS>(&socket.as_fd(), libc::SOL_SOCKET, libc::SO_MEMINFO);
    fields.map_or(0, |[.., drops]| drops.into())
}
