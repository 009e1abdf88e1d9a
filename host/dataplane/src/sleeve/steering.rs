//! Distribution of datagrams among several sockets on one port: all datagrams of a neighbor go to the same socket.
//!
//! A classic BPF program in the kernel selects the socket. It sees the UDP payload (`reuseport_select_sock`,
//! net/core/sock_reuseport.c), which begins with the header of the sleeve. Datagrams that the kernel has joined
//! (`UDP_GRO`) have the same sender, and so the same slot.

use std::io;
use std::os::fd::AsFd;

use libc::{sock_filter, sock_fprog};
use nix::sys::socket::{setsockopt, sockopt};

/// Offset of the slot in a datagram
const SLOT: u32 = 1;

/// Directs each datagram for the port of `socket` to the socket with the number [`socket_of`]
///
/// The `count` sockets, bound with `SO_REUSEPORT`, are numbered in the order of their binding.
pub(super) fn steer(socket: &impl AsFd, count: u16) -> io::Result<()> {
    let step = |code: u32, k: u32| sock_filter {
        code: code as u16,
        jt: 0,
        jf: 0,
        k,
    };
    let mut program = [
        // For a shorter datagram, the load ends the program with 0: the thread of the first socket refuses and counts
        // the datagram.
        step(libc::BPF_LD | libc::BPF_H | libc::BPF_ABS, SLOT),
        step(
            libc::BPF_ALU | libc::BPF_MOD | libc::BPF_K,
            u32::from(count.max(1)),
        ),
        step(libc::BPF_RET | libc::BPF_A, 0),
    ];
    let program = sock_fprog {
        len: program.len() as u16,
        filter: program.as_mut_ptr(),
    };
    Ok(setsockopt(socket, sockopt::AttachReusePortCbpf, &program)?)
}

/// Returns the number of the socket that receives the datagrams of a slot
pub(super) fn socket_of(slot: u16, count: usize) -> usize {
    usize::from(slot) % count.max(1)
}

#[cfg(test)]
mod tests;
